//! Durable workflows: reminders, deliveries, tasks, idempotency keys, expiry and deletion.
//!
//! | module | contents |
//! |---|---|
//! | `record`, `task`, `unresolved` | the data that is saved with an actor's state |
//! | `additions`, `wrapping`, `size` | how the remaining parts of that data are stored, and its size limits |
//! | `overflow`, `batch` | the table with the deliveries and receipts that do not fit into a state |
//! | `placeholder` | the keys and receipts of an actor that does not exist |
//! | `request` | the built-in message through which other actors, clients and agents reach that data |
//!
//! `odeon_cluster::workflow` has the rules.

mod additions;
mod batch;
mod overflow;
mod placeholder;
mod record;
mod request;
mod size;
mod task;
mod unfinished;
mod unresolved;
mod wrapping;

pub use batch::DeliveryBatch;
pub use overflow::{OVERFLOW_FIELD, Overflow, OverflowKey, append_overflow, overflow_row};
pub use placeholder::{PLACEHOLDER_PREFIX_BYTES, is_placeholder};
pub use record::{
    CronSchedule, Delivery, DeliveryId, Expiry, InvalidDeliveryId, Receipt, Rejection, Reminder, StoredMessage,
    StoredReply, StoredValue, WORKFLOW_FIELD, WorkflowRecord, append_serialized, due_of,
};
pub use request::{
    Intervention, KeyedMessage, SentMessage, WORKFLOW_MESSAGE, WorkflowReply, WorkflowRequest, check_idempotency_key,
};
pub use size::{StateTooBig, check_state_size, size_of_fields};
pub use task::{MUST_RUN, StoredTask, TaskId, TaskOutcome, task_type_id};
pub use unfinished::{may_have_work, refusal_to_forget};
pub use unresolved::{CancellationCause, CancelledDeletion, RejectedDelivery};

use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A point in time, in milliseconds since 1970 (UTC).
pub type UnixMillis = u64;

/// An entry of the state store's due index: the time at which an actor has work to do, and its global name.
pub type DueEntry = (UnixMillis, Arc<str>);

/// The time of day that an agent gives to its workers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterClock {
    /// The milliseconds that turn this host's `CLOCK_BOOTTIME` into a [`UnixMillis`].
    pub offset: i64,
    /// Whether the agent has compared it with the voters' clocks. Durable actors start only after that.
    pub is_checked: bool,
}
