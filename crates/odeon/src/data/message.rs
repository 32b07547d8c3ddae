//! The trait for message types.

use crate::data::schema::Schema;
use odeon_protocol::hash::fnv1a;

/// A message that can be sent to an actor with `tell` or `ask`.
///
/// You normally implement this trait with `#[message]` or `#[message(reply = T)]`. A manual implementation looks like this:
///
/// ```
/// use odeon::{Fingerprint, Message, Schema};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Add { amount: u32 }
///
/// impl Schema for Add {
///     const FINGERPRINT: u64 = Fingerprint::new("struct").part("amount", u32::FINGERPRINT).finish();
/// }
/// impl Message for Add {
///     type Reply = u32;
///     const NAME: &'static str = "calculator.Add";
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    note = "write `#[message]` on it, or `#[message(reply = T)]` if it has a reply",
    note = "if this is a helper method, move it from the `#[actor]` block to a plain `impl` block"
)]
pub trait Message: Schema + Send + 'static {
    /// The type of the reply, or `()` if the reply carries no data.
    type Reply: Schema + Send + 'static;
    /// The name of the message on the wire. By default it consists of the crate name and the type name, as in `poll.Response`.
    const NAME: &'static str;
    /// The former names of the message, oldest first. Actors accept the message under any of its names.
    const FORMER_NAMES: &'static [&'static str] = &[];
    /// Identifies the message in frames. It is the hash of its oldest name, so that builds from before a rename accept it.
    const TYPE_ID: u64 = fnv1a(if let [oldest, ..] = Self::FORMER_NAMES { oldest } else { Self::NAME });
    /// Whether it is safe to handle the message twice. Odeon itself never delivers a message twice, even if this is `true`.
    const IDEMPOTENT: bool = false;
    /// Whether HTTP, the dashboard and the command line refuse the message, so that only Rust code can send it.
    const INTERNAL: bool = false;
    /// The doc comment, for `odeon types`.
    #[doc(hidden)]
    const DOC_COMMENT: &'static str = "";
}
