//! Reviews a build that starts without `odeon deploy`: a `--worker`, or a standalone program.
//!
//! It makes the plan of a rollout, with the recorded schema in place of a running version.
//!
//! - **ST-1.** A type is refused if that plan has a value that is lost or unreadable, unless the operator accepts the loss.
//! - **ST-2.** A type whose schema is the recorded one is accepted without reading any state.
//! - **ST-3.** An accepted loss stays accepted between the same two schemas, so both builds can restart while they run side by side.
//! - **ST-4.** Without a record, the schema that has saved the newest state is accepted, so a restore stops no program.
//! - **ST-5.** Messages count if they wait in reminders, deliveries or tasks, or if another worker runs the type now.
//!   Replies count if they are stored for an idempotency key, or if another worker runs the type. Stream items count only then.
//!
//! | module | job |
//! |---|---|
//! | `records` | the accepted schema of each type |
//! | `review` | compares a build with the records and the stored states |
//! | `imports` | checks an imported state against its record |
//! | `gate` | which types of which processes on one host may take actors |

#[cfg(feature = "agent")]
mod gate;
mod imports;
mod records;
mod review;

#[cfg(feature = "agent")]
pub use gate::{Admission, BuildGate};
pub use records::SchemaRecords;
pub use review::{ChangedTypes, StartReview, StartTerms, Verdict};
