//! Actor types and their messages.

use super::Listed;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;

/// One actor type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TypeRow {
    /// Its name.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The names of its messages.
    pub takes: Vec<String>,
    /// The requirement that its hosts must meet.
    pub requires: String,
}

impl Listed for TypeRow {
    fn key(&self) -> Cow<'_, str> {
        Cow::Borrowed(&self.type_name)
    }

    fn type_name(&self) -> Option<&str> {
        Some(&self.type_name)
    }
}

/// The reply to `types TYPE`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TypeDetail {
    /// Its name.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The requirement that its hosts must meet.
    pub requires: String,
    /// Whether its state is persisted.
    pub durable: bool,
    /// The JSON Schema of its arguments.
    pub args: Value,
    /// Its messages, in the order of their names.
    pub messages: Vec<MessageDetail>,
}

/// One message of an actor type.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MessageDetail {
    /// Its full name, such as `shop.Add`.
    pub name: String,
    /// Its doc comment.
    pub doc: String,
    /// Whether HTTP and the command line refuse it.
    pub internal: bool,
    /// The JSON Schema of its body.
    pub schema: Value,
    /// The JSON Schema of its reply.
    pub reply: Value,
    /// A body that matches the schema.
    pub example: Value,
}
