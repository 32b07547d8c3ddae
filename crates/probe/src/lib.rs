//! Actors for smoke tests, scenarios and operators. Each has one behavior that can be observed from outside.
//!
//! | type | purpose |
//! |---|---|
//! | `probe.echo` | tests round trips, timing and message sizes |
//! | `probe.alone` | an echo actor in its own process |
//! | `probe.counter` | a counter with a global name, which reports its epoch |
//! | `probe.saved`, `probe.careful` | counters whose state survives the loss of their host |
//! | `probe.board` | a leaderboard in two versions: the workers `probe board-v1` and `probe board-v2` |
//! | `probe.account` | a balance in many versions, for schema changes |
//! | `probe.payer`, `probe.alarm` | deliveries and reminders: the worker `probe workflows` |
//! | `probe.hall` | very many reminders, tasks and idempotency keys in one actor: the worker `probe hall` |
//! | `probe.speaker`, `probe.audience`, `probe.shard` | topics, streams and routing by key: the worker `probe live` |
//! | `probe.journal` | numbered rows in a table, in several versions: the worker `probe journal` |
//! | `probe.desk` | gets stuck, floods other actors and fails on request: the worker `probe incidents` |
//! | `probe.players` | sends scores to boards and tracks the outcome of each |
//! | `probe.crasher` | exits or crashes in every possible way |
//! | `probe.parent` | creates children and is notified when they exit |
//! | `probe.sequence` | detects lost, duplicated and reordered messages |
//! | `probe.relay` | sends at a given rate and tracks the outcome of every message |
//! | `probe.steward` | changes its host's capabilities and watches all hosts |
//! | `probe.crowd` | runs many relays at once and measures ask latency |
//! | `probe.namer` | creates global names as fast as they are granted |
//! | `probe.watch` | asks names at a steady rate and reports when a new instance replies |
//! | `probe.witness` | holds a name and logs each message that it handles |
//! | `probe.claimant` | asks witnesses at a steady rate and logs each reply |

pub mod account;
mod alone;
pub mod board;
mod claimant;
mod counter;
mod crasher;
mod crowd;
mod diary;
mod echo;
pub mod flawed;
pub mod hall;
pub mod incident;
pub mod journal;
pub mod live;
mod namer;
pub mod orders;
mod pace;
mod parent;
mod players;
pub mod pressure;
mod relay;
mod saved;
mod sequence;
pub mod siblings;
pub mod sleeper;
pub mod slow;
mod steward;
pub mod survey;
pub mod updater;
mod watch;
mod witness;
pub mod workflow;

pub use alone::{Alone, AloneCalls};
pub use claimant::{Claimant, ClaimantCalls, Claimed, Claims};
pub use counter::{Add, Count, Counter, CounterCalls, Get};
pub use crasher::{Abort, Alive, Crasher, CrasherCalls, Exit, Hang, Living, Panic};
pub use crowd::{Crowd, CrowdCalls, Flood, Time, Timing};
pub use echo::{Blob, Echo, Echoed, Echoer, EchoerCalls, Measured, Size, Sleep, Slept};
pub use namer::{Granted, Name, Namer, NamerCalls};
pub use parent::{Exited, Exits, Parent, ParentCalls, Spawn, StopChild};
pub use players::{Finish, Play, Played, Players, PlayersCalls, Progress};
pub use relay::{Relay, RelayCalls, Send, Sent};
pub use saved::{Careful, CarefulCalls, Fill, Kept, Look, Raise, Saved, SavedCalls, Savings};
pub use sequence::{Gaps, Next, Report, Sequence, SequenceCalls, Slow};
pub use steward::{Changes, Enable, Steward, StewardCalls};
pub use watch::{Bearer, Watch, Watched, Watcher, WatcherCalls};
pub use witness::{Claim, Held, Witness, WitnessCalls};

/// Returns the default worker, which runs the basic probe actors.
pub fn worker() -> odeon::Worker {
    odeon::worker![
        Saved, Careful, Echoer, Alone, Counter, Crasher, Parent, Sequence, Relay, Crowd, Steward, Namer, Watcher,
        Witness, Claimant, Players
    ]
}
