//! State that the actors share with the simulation: the current turn, the observed events, and the final counters of exited processes.
//!
//! It is thread-local, because a whole run executes on one thread.

use odeon_protocol::balance;
use std::{cell::RefCell, collections::BTreeMap, mem, time::Duration};

/// The host and the process whose actors are running.
pub(super) type StageTurn = (u64, u32);

/// A held name and the epoch under which it is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Holding {
    /// The key of the name.
    pub name: u64,
    /// The epoch of the holder.
    pub epoch: u64,
}

/// An event of an actor or of its process.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum StageEvent {
    /// The holder of a name begins or resumes handling a message.
    Handles {
        holding: Holding,
        /// An id that is unique among the instances of the run.
        instance: u64,
        /// The message and its sender, if the handler is beginning.
        begins: Option<(u64, u64)>,
    },
    /// A member of the troupe begins to handle a message.
    Takes(u64),
    /// The holder of a name replies to an ask.
    Answers { id: u64, holding: Holding },
    /// An event of the durable actor with this key.
    Saver(u64, super::savers::SaverEvent),
    /// An event of the journal with that key.
    Journal(u64, super::journals::JournalEvent),
    /// An event of a relay.
    Relay(super::relays::RelayEvent),
    /// An event of a watch or a topic.
    Live(super::observers::LiveEvent),
    /// A user is given the attempt with this number.
    Wanted(u64),
    /// The user has finished the attempt.
    Done(u64),
    /// An ask is sent.
    Asks(u64),
    /// An ask has finished. A failure includes whether the message may have been handled.
    Answered { id: u64, failed: Option<(bool, String)> },
    /// A tell is sent to a name. If the sender holds a name, the message is rejected once that name has been granted again.
    Tells { id: u64, by: u64, to: u64, holding: Option<Holding> },
    /// A message was accepted. `at` is its position in the order of all events.
    Accepted { id: u64, at: u64 },
    /// A message was returned. `why` has whether it may have been handled, and the reason.
    Returned { id: u64, why: (bool, String) },
    /// `count` messages from a user to a name were reported as lost. They were accepted before the position `since`.
    Lost { by: u64, to: u64, count: u32, since: u64 },
    /// An actor has created a child.
    Born(String),
    /// A parent is notified of a child's exit.
    Ended(String),
    /// An agent has killed a worker that had been running together with it for this long.
    Killed { beside: Duration },
    /// An event of the message scenario.
    Traffic(super::traffic::TrafficEvent),
}

/// The delays of a slow receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slowdown {
    /// The delay of each message.
    pub(super) delay: Duration,
    /// The sum of the remaining delays.
    pub(super) total: Duration,
}

/// See the module documentation.
#[derive(Debug, Default)]
pub(super) struct ConventionStage {
    numbers: u64,
    turn: StageTurn,
    seen: Vec<(StageTurn, StageEvent)>,
    calm: bool,
    /// The slow receivers, by key.
    slow: BTreeMap<u64, Slowdown>,
    ended: Vec<balance::CountedProcess>,
}

thread_local! {
    static STAGE: RefCell<ConventionStage> = RefCell::default();
}

fn with<T>(change: impl FnOnce(&mut ConventionStage) -> T) -> T {
    STAGE.with_borrow_mut(change)
}

/// Resets the stage.
pub(super) fn clear() {
    STAGE.replace(ConventionStage::default());
}

/// Returns a number that is higher than all earlier ones in the run.
pub(super) fn number() -> u64 {
    with(|stage| {
        stage.numbers += 1;
        stage.numbers
    })
}

/// Records that all faults have healed.
pub(super) fn calm() {
    with(|stage| stage.calm = true);
}

/// Returns whether all faults have healed.
pub(super) fn is_calm() -> bool {
    with(|stage| stage.calm)
}

/// Makes the receiver with this key slow.
pub(super) fn slow_down(key: u64, slowdown: Slowdown) {
    with(|stage| stage.slow.insert(key, slowdown));
}

/// Returns the delay of a receiver's next message.
pub(super) fn take_delay(key: u64) -> Duration {
    with(|stage| {
        let Some(slowdown) = stage.slow.get_mut(&key) else { return Duration::ZERO };
        let delay = slowdown.delay.min(slowdown.total);
        slowdown.total -= delay;
        delay
    })
}

/// Sets the process whose actors run from now on.
pub(super) fn set_turn(turn: StageTurn) {
    with(|stage| stage.turn = turn);
}

/// Records an event for the current turn.
pub(super) fn saw(what: StageEvent) {
    with(|stage| stage.seen.push((stage.turn, what)));
}

/// Returns the events since the last call, each with its turn.
pub(super) fn take_seen() -> Vec<(StageTurn, StageEvent)> {
    with(|stage| mem::take(&mut stage.seen))
}

/// Records the final counters of a process.
pub(super) fn ended(process: balance::CountedProcess) {
    with(|stage| stage.ended.push(process));
}

/// Returns the processes that have exited since the last call.
pub(super) fn take_ended() -> Vec<balance::CountedProcess> {
    with(|stage| mem::take(&mut stage.ended))
}
