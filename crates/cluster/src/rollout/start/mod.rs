//! Reviews a build that starts without `odeon deploy`: a `--worker`, or a standalone program.
//!
//! It uses the same analysis as the plan of a rollout. No operator is there to read a plan, and refusing would stop a program, so
//! the rules are narrower:
//!
//! - **ST-1.** A durable type is refused only for a suspected rename between fields of compatible types. Every other value that is
//!   dropped, overwritten or unreadable is reported as a problem.
//! - **ST-2.** A type whose schema is the recorded one is accepted without reading any state.
//! - **ST-3.** The schema before the recorded one is never refused, so two builds can run side by side, and going back works.
//! - **ST-4.** Without a record, a type that has already saved a state is never refused, so upgrading Odeon stops no program.
//! - **ST-5.** These rules also cover the messages that wait for the type in reminders and deliveries. A message is a suspected rename
//!   if it loses its handler and a new handler accepts all its fields. Without a record, they are only reported.
//!
//! | module | job |
//! |---|---|
//! | `records` | the accepted schema of each durable type |
//! | `review` | compares a build with the records and the stored states |
//! | `gate` | which types of which processes on one host may take actors |

#[cfg(feature = "agent")]
mod gate;
mod records;
mod review;

#[cfg(feature = "agent")]
pub use gate::{Admission, BuildGate};
pub use records::SchemaRecords;
pub use review::{ChangedTypes, StartReview, StartTerms, Verdict};
