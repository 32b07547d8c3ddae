//! Durable workflows: reminders, deliveries, tasks, idempotency keys, expiry and deletion.
//!
//! | module | contents |
//! |---|---|
//! | `record`, `reminder`, `task`, `receipt`, `reply`, `unresolved` | the data that is saved with an actor's state |
//! | `entries` | the indexed map for reminders, tasks and receipts |
//! | `overflow`, `batch` | the table with the entries of a large record |
//! | `samples` | the entries that stay in such a record |
//! | `size` | the size limits of a state |
//! | `migrate` | reads the records of earlier releases |
//! | `placeholder` | the keys and receipts of an actor that does not exist |
//! | `request` | the built-in message through which other actors, clients and agents reach that data |
//!
//! `odeon_cluster::workflow` has the rules.

mod batch;
mod entries;
mod migrate;
mod overflow;
mod placeholder;
mod receipt;
mod record;
mod reminder;
mod reply;
mod request;
mod samples;
mod size;
mod task;
mod unfinished;
mod unresolved;

pub use batch::DeliveryBatch;
pub use entries::{Entries, Entry, IndexChange};
pub use overflow::{KeyedId, KeyedKind, OVERFLOW_FIELD, Overflow, OverflowKey, append_overflow, overflow_row};
pub use placeholder::{PLACEHOLDER_PREFIX_BYTES, is_placeholder};
pub use receipt::{Receipt, ReceiptKey, Rejection};
pub use record::{
    Delivery, DeliveryId, Expiry, InvalidDeliveryId, StoredMessage, StoredValue, WORKFLOW_FIELD, WorkflowRecord,
    append_serialized, due_of,
};
pub use reminder::{CronSchedule, Reminder, ReminderIndex};
pub use reply::{KeyTotals, StoredReply};
pub use request::{
    Intervention, KeyedMessage, SentMessage, WORKFLOW_MESSAGE, WorkflowReply, WorkflowRequest, check_idempotency_key,
};
pub use size::{StateTooBig, check_state_size, size_of_fields};
pub use task::{FunctionIndex, MUST_RUN, StoredTask, TaskId, TaskIndex, TaskOutcome, task_type_id};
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
