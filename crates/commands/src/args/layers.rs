//! Support for settings that come in layers, in which the flags override a file.

use clap::{Arg, builder::BoolishValueParser};
use odeon_protocol::control::Value;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// Declares a struct of settings, and derives the methods that treat all of its fields alike.
macro_rules! layered {
    (
        $(#[$about:meta])*
        $visibility:vis struct $settings:ident {
            $($(#[$attribute:meta])* $field_visibility:vis $field:ident: $type:ty,)*
        }
    ) => {
        $(#[$about])*
        $visibility struct $settings {
            $($(#[$attribute])* $field_visibility $field: $type,)*
        }

        impl $settings {
            /// The names of the fields, which are also the keys of the file.
            $visibility const KEYS: &[&str] = &[$(stringify!($field)),*];

            /// Takes each setting that is not set from `fallback`. A list is taken as a whole.
            $visibility fn or(mut self, fallback: Self) -> Self {
                $(if self.$field == <$type>::default() {
                    self.$field = fallback.$field;
                })*
                self
            }

            /// Returns the keys whose values differ in `other`.
            $visibility fn changed_keys(&self, other: &Self) -> Vec<&'static str> {
                let mut keys = Vec::new();
                $(if self.$field != other.$field {
                    keys.push(stringify!($field));
                })*
                keys
            }
        }
    };
}
pub(super) use layered;

/// Adds `#[arg(switch())]` to the attributes of clap.
pub(super) trait Switch {
    /// Makes a boolean flag that also takes a value, so that `--flag=false` can override the file.
    fn switch(self) -> Self;
}

impl Switch for Arg {
    fn switch(self) -> Self {
        self.value_name("BOOL")
            .value_parser(BoolishValueParser::new())
            .hide_possible_values(true)
            .num_args(0..=1)
            .require_equals(true)
            .default_missing_value("true")
    }
}

/// The values of a repeatable flag, in any of the forms that a file allows.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string, a list of strings, or a table")]
pub(crate) enum Repeated {
    One(String),
    Several(Vec<String>),
    /// Each entry stands for `KEY=VALUE`.
    Table(BTreeMap<String, toml::Value>),
}

impl Repeated {
    fn into_texts(self, format_value: fn(&toml::Value) -> String) -> Vec<String> {
        match self {
            Self::One(text) => vec![text],
            Self::Several(texts) => texts,
            Self::Table(table) => table.iter().map(|(key, value)| format!("{key}={}", format_value(value))).collect(),
        }
    }
}

/// Deserializes the values of a repeatable flag.
pub(super) fn repeated<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Repeated::deserialize(deserializer)?.into_texts(bare))
}

/// Deserializes capabilities. A quoted value in a table is always a string, even if it looks like a number.
pub(super) fn capabilities<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<String>, D::Error> {
    Ok(Repeated::deserialize(deserializer)?.into_texts(|value| match value {
        toml::Value::String(text) => Value::Text(text.clone()).to_string(),
        other => other.to_string(),
    }))
}

/// Deserializes a value of any type as the text that a flag would have.
pub(super) fn any_value<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    Ok(Some(bare(&toml::Value::deserialize(deserializer)?)))
}

/// Formats a value, without quotes if it is a string.
pub(crate) fn bare(value: &toml::Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
