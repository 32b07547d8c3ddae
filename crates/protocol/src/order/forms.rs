//! Binary forms of the operators' types whose own serialization works only as JSON, because it skips fields or has JSON values.
//!
//! They are serde's remote definitions, so the compiler checks that each has exactly the fields of its type.

use crate::api::{
    ActorDetail, ActorRow, ActorStatus, ActorTimer, HandlerFailure, MessageDetail, Page, PlannedMoves, QueuedMessages,
    RebalanceHost, RunningHandler, StuckHandler, TypeDetail, WorkflowDetail,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, de::Error as _, ser::Error as _};
use serde_json::Value;

/// Declares the form of a list whose items have the form `$form`.
macro_rules! list_form {
    ($list:ident, $item:ty, $form:literal) => {
        pub(super) struct $list;

        impl $list {
            pub(super) fn serialize<S: Serializer>(items: &[$item], serializer: S) -> Result<S::Ok, S::Error> {
                #[derive(Serialize)]
                struct Item<'a>(#[serde(with = $form)] &'a $item);
                serializer.collect_seq(items.iter().map(Item))
            }

            pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<$item>, D::Error> {
                #[derive(Deserialize)]
                struct Item(#[serde(with = $form)] $item);
                let items = Vec::<Item>::deserialize(deserializer)?;
                Ok(items.into_iter().map(|item| item.0).collect())
            }
        }
    };
}

list_form!(ActorRows, ActorRow, "ActorRowForm");
list_form!(MessageDetails, MessageDetail, "MessageDetailForm");
list_form!(StuckHandlers, StuckHandler, "StuckHandlerForm");
list_form!(TypeDetails, TypeDetail, "TypeDetailForm");

/// The form of a field that is a JSON document, such as a JSON Schema. Agents pass it on without looking into it.
struct Document;

impl Document {
    fn serialize<T: Serialize, S: Serializer>(document: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&serde_json::to_string(document).map_err(S::Error::custom)?)
    }

    /// Accepts only the text that [`Self::serialize`] writes, so that a message does not grow when it is encoded again.
    fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: Serialize + DeserializeOwned,
        D: Deserializer<'de>,
    {
        let text = String::deserialize(deserializer)?;
        let document = serde_json::from_str(&text).map_err(D::Error::custom)?;
        match serde_json::to_string(&document) {
            Ok(written) if written == text => Ok(document),
            _ => Err(D::Error::custom("the JSON document is not in its canonical form")),
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Page<ActorRow>")]
pub(super) struct ActorPage {
    #[serde(with = "ActorRows")]
    items: Vec<ActorRow>,
    next: Option<String>,
    missing: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "ActorRow")]
struct ActorRowForm {
    address: String,
    place: String,
    type_name: String,
    name: Option<String>,
    host: String,
    worker: String,
    pid: Option<u32>,
    local_name: Option<String>,
    parent: Option<String>,
    mailbox: u64,
    handled: u64,
    epoch: u64,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "ActorDetail")]
pub(super) struct ActorDetailForm {
    address: String,
    name: Option<String>,
    type_name: String,
    host: Option<String>,
    worker: Option<String>,
    pid: Option<u32>,
    local_name: Option<String>,
    epoch: u64,
    status: ActorStatus,
    #[serde(with = "Document")]
    state: Option<Value>,
    tables: Vec<String>,
    mailbox: u64,
    handled: u64,
    running: Option<RunningHandler>,
    senders: Vec<QueuedMessages>,
    timers: Vec<ActorTimer>,
    workflow: Option<WorkflowDetail>,
    last_failures: Vec<HandlerFailure>,
    notes: Vec<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "TypeDetail")]
struct TypeDetailForm {
    type_name: String,
    requires: String,
    durable: bool,
    #[serde(with = "Document")]
    args: Value,
    #[serde(with = "MessageDetails")]
    messages: Vec<MessageDetail>,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "MessageDetail")]
struct MessageDetailForm {
    name: String,
    doc: String,
    internal: bool,
    #[serde(with = "Document")]
    schema: Value,
    #[serde(with = "Document")]
    reply: Value,
    #[serde(with = "Document")]
    example: Value,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "StuckHandler")]
struct StuckHandlerForm {
    actor: String,
    type_name: String,
    host: String,
    worker: String,
    pid: Option<u32>,
    mailbox: u64,
    running: RunningHandler,
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "RebalanceHost")]
pub(super) struct RebalanceHostForm {
    host: String,
    names: usize,
    movable: usize,
    work: Option<f64>,
    moves: Vec<PlannedMoves>,
    obstacles: Vec<String>,
    moving: usize,
    automatic: bool,
    paused: Option<String>,
    error: Option<String>,
}
