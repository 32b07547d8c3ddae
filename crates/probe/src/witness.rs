//! `probe.witness`: holds a global name, and logs the start, the end and the epoch of each message that it handles.
//!
//! The combined logs of a name's witnesses show whether two instances ever held the name at the same time.
//!
//! ```text
//! witness h3 probe.witness/17 4711           the host, the name, the process
//! begin 12 88172 5029411007300               epoch, the message's number, when
//! end 12 88172 5029413100411 3               epoch, the message's number, when, how many it has handled
//! ```

use crate::diary::{self, Diary};
use odeon::prelude::*;

/// Asks who holds the name.
#[message(reply = Held)]
#[derive(Clone, Debug)]
pub struct Claim {
    /// A unique number.
    pub id: u64,
}

/// The answer to [`Claim`].
#[data]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The instance's epoch.
    pub epoch: u64,
    /// The number of claims that this instance has handled, including this one.
    pub value: u64,
}

/// How long a claim takes. The runtime checks the lease before and after it. It is long enough that a suspended process usually has a claim
/// in flight.
const HANDLING: Duration = Duration::from_millis(20);

/// The actor.
#[derive(Debug, Default)]
pub struct Witness {
    handled: u64,
    diary: Option<Diary>,
}

#[actor("probe.witness")]
impl Witness {
    async fn claim(&mut self, claim: Claim, ctx: &mut Context<Self>) -> Held {
        let began = diary::now();
        let epoch = ctx.epoch();
        let diary = self.diary.get_or_insert_with(|| Diary::begin("witness", ctx.host(), ctx.global_name()));
        diary.note(format_args!("begin {epoch} {} {began}", claim.id));
        self.handled += 1;
        tokio::time::sleep(HANDLING).await;
        diary.note(format_args!("end {epoch} {} {} {}", claim.id, diary::now(), self.handled));
        Held { epoch, value: self.handled }
    }
}
