//! Parsers for the attribute values that several macros share: names, opaque labels and durations.

use crate::errors::Errors;
use std::time::Duration;
use syn::{Attribute, LitStr, Token, meta::ParseNestedMeta, parse::Parse, token::Bracket};

/// A copy of the protocol's `TYPE_NAME_BYTES_MAX`, because this crate does not depend on the protocol. The `tidy` test compares them.
const NAME_BYTES_MAX: usize = 128;

/// Checks the name of an actor type or a message.
pub(crate) fn check_name(name: &LitStr, errors: &mut Errors) {
    let text = name.value();
    let why = if text.is_empty() {
        "is empty"
    } else if text.len() > NAME_BYTES_MAX {
        "is longer than 128 bytes"
    } else if text.starts_with("odeon:") {
        "begins with `odeon:`, which is reserved for addresses"
    } else if text.contains(|c: char| c.is_whitespace() || c.is_control() || c == '/') {
        "contains a space, a control character or `/`, which separates a type name from a key"
    } else {
        return;
    };
    errors.at(name, format!("the name {why}. Write the crate and the type, for example \"poll.question\""));
}

/// Parses the value of `key = value`.
pub(crate) fn value<T: Parse>(meta: &ParseNestedMeta<'_>) -> syn::Result<T> {
    meta.value()?.parse()
}

/// Reads `key = one` or `key = [one, other]`.
pub(crate) fn values<T: Parse>(meta: &ParseNestedMeta<'_>) -> syn::Result<Vec<T>> {
    let input = meta.value()?;
    if !input.peek(Bracket) {
        return Ok(vec![input.parse()?]);
    }
    let items;
    syn::bracketed!(items in input);
    Ok(items.parse_terminated(T::parse, Token![,])?.into_iter().collect())
}

/// Removes `#[message(..)]` and `#[data(..)]` from a field or variant, and returns their options.
pub(crate) fn take_field_options(attributes: &mut Vec<Attribute>, errors: &mut Errors) -> FieldOptions {
    let mut options = FieldOptions::default();
    attributes.retain(|attribute| {
        if !attribute.path().is_ident("message") && !attribute.path().is_ident("data") {
            return true;
        }
        let parsed = attribute.parse_nested_meta(|meta| {
            match &meta.path {
                word if word.is_ident("opaque") => options.opaque = Some(value(&meta)?),
                word if word.is_ident("was") => options.was.extend(values(&meta)?),
                word if word.is_ident("was_opaque") => options.was_opaque = Some(value(&meta)?),
                word if word.is_ident("skip") => options.skip = Some(word.clone()),
                _ => {
                    return Err(meta.error(
                        "a field takes `opaque = \"v1\"`, `was = \"old_name\"`, `was_opaque = \"v1\"` and `skip`",
                    ));
                }
            }
            Ok(())
        });
        errors.take(parsed);
        false
    });
    options
}

/// The options of a field or variant.
#[derive(Default)]
pub(crate) struct FieldOptions {
    pub(crate) opaque: Option<LitStr>,
    /// Its former names, the oldest first.
    pub(crate) was: Vec<LitStr>,
    /// The label that it had while it was opaque.
    pub(crate) was_opaque: Option<LitStr>,
    /// The word `skip`, if the field is not saved.
    pub(crate) skip: Option<syn::Path>,
}

/// Reads `"10s"`: `ms`, `s`, `m`, `h` or `d`.
pub(crate) fn duration(text: &LitStr) -> syn::Result<Duration> {
    let value = text.value();
    let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let millis = match &value[digits.len()..] {
        "ms" => Some(1),
        "s" => Some(1_000),
        "m" => Some(60_000),
        "h" => Some(3_600_000),
        "d" => Some(86_400_000),
        _ => None,
    };
    let is_decimal = digits.bytes().all(|byte| byte.is_ascii_digit() || b"+.".contains(&byte));
    let number = digits.parse::<f64>().ok().filter(|number| is_decimal && *number <= f64::from(u32::MAX));
    let total = number.zip(millis).map(|(number, millis): (f64, u32)| number * f64::from(millis));
    // The generated code counts in milliseconds, so a finer duration would be changed silently.
    match total.filter(|total| (total - total.round()).abs() < 1e-3) {
        Some(total) => Ok(Duration::from_millis(total.round() as u64)),
        None => Err(syn::Error::new_spanned(
            text,
            "a duration is a number followed by `ms`, `s`, `m`, `h` or `d`, in whole milliseconds, for example \"10s\"",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_may_have_a_fraction_if_it_is_whole_milliseconds() {
        let millis = |text| {
            duration(&LitStr::new(text, proc_macro2::Span::call_site())).ok().map(|duration| duration.as_millis())
        };
        assert_eq!(["10s", "1.5s", "0.1s", "1.1h"].map(millis), [10_000, 1500, 100, 3_960_000].map(Some));
        assert_eq!(["0.5ms", "1e3s", "-1s", "1.2.3s", "s", "5"].map(millis), [None; 6]);
    }
}
