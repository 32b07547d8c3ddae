//! State that the actors share with the simulation: the current turn, the observed events, and the final counters of exited processes.
//!
//! It is thread-local, because a whole run executes on one thread.

use crate::balance;
use std::{cell::RefCell, mem, time::Duration};

/// A host, and the process whose actors run there.
pub(super) type StageTurn = (u64, u32);

/// The name that somebody holds, by its key, and the epoch under which it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bears {
    /// The key of the name.
    pub name: u64,
    /// The epoch of the holder.
    pub epoch: u64,
}

/// Something that an actor did, or that was done to its process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum StageEvent {
    /// The holder of a name begins to handle a message, or goes on with it.
    Handles {
        bears: Bears,
        /// Which of all instances of the run.
        instance: u64,
        /// The message and who sent it, where it begins.
        begins: Option<(u64, u64)>,
    },
    /// A member of the troupe begins to handle a message.
    Takes(u64),
    /// The holder of a name answers an ask.
    Answers { id: u64, bears: Bears },
    /// Of the durable actor with that key.
    Saver(u64, super::savers::SaverEvent),
    /// An event of the journal with that key.
    Journal(u64, super::journals::JournalEvent),
    /// An event of a relay.
    Relay(super::relays::RelayEvent),
    /// An event of a watch or a topic.
    Live(super::observers::LiveEvent),
    /// A user is asked to do something, by that number.
    Wanted(u64),
    /// It has done it.
    Done(u64),
    /// Somebody asks.
    Asks(u64),
    /// The answer: or whether the message may have been handled.
    Answered { id: u64, failed: Option<(bool, String)> },
    /// A tell is sent to a name. If the sender holds a name, the message is rejected once that name has been granted again.
    Tells { id: u64, by: u64, to: u64, bears: Option<Bears> },
    /// The message was accepted, before whatever has a higher number.
    Accepted { id: u64, at: u64 },
    /// It came back: whether it may have been handled, and why.
    Returned { id: u64, why: (bool, String) },
    /// So many messages of a user to a name were lost; they were accepted before whatever has that number or a higher one.
    Lost { by: u64, to: u64, count: u32, since: u64 },
    /// An actor has created another one.
    Born(String),
    /// It is told of that one's end.
    Ended(String),
    /// An agent has killed a worker that had run beside it for so long.
    Killed { beside: Duration },
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct ConventionStage {
    numbers: u64,
    turn: StageTurn,
    seen: Vec<(StageTurn, StageEvent)>,
    calm: bool,
    ended: Vec<balance::CountedProcess>,
}

thread_local! {
    static STAGE: RefCell<ConventionStage> = RefCell::default();
}

fn with<T>(change: impl FnOnce(&mut ConventionStage) -> T) -> T {
    STAGE.with_borrow_mut(change)
}

/// An empty stage.
pub(super) fn clear() {
    STAGE.replace(ConventionStage::default());
}

/// A number that no other thing of the run has; the next one is higher.
pub(super) fn number() -> u64 {
    with(|stage| {
        stage.numbers += 1;
        stage.numbers
    })
}

/// From now on nothing is broken.
pub(super) fn calm() {
    with(|stage| stage.calm = true);
}

/// Whether nothing is broken any more.
pub(super) fn is_calm() -> bool {
    with(|stage| stage.calm)
}

/// From now on actors of that process run.
pub(super) fn set_turn(turn: StageTurn) {
    with(|stage| stage.turn = turn);
}

/// Records an event for the current turn.
pub(super) fn saw(what: StageEvent) {
    with(|stage| stage.seen.push((stage.turn, what)));
}

/// What was seen since the last call, and whose turn it was.
pub(super) fn take_seen() -> Vec<(StageTurn, StageEvent)> {
    with(|stage| mem::take(&mut stage.seen))
}

/// A process has ended.
pub(super) fn ended(process: balance::CountedProcess) {
    with(|stage| stage.ended.push(process));
}

/// The processes that have ended since the last call.
pub(super) fn take_ended() -> Vec<balance::CountedProcess> {
    with(|stage| mem::take(&mut stage.ended))
}
