//! Live messaging: watches, inboxes, topics, streaming replies and the members of troupes (pools).
//!
//! Everything except topics is built from ordinary asks, so it inherits their routing and failure detection.
//! `docs/decisions/0026-live-messaging.md` has the reasons.

pub(crate) mod inbox;
mod members;
pub(crate) mod runtime_actor;
pub(crate) mod stream;
pub(crate) mod topic;
pub(crate) mod watch;

pub use inbox::Inbox;
pub use members::Members;
pub(crate) use runtime_actor::waits_by_design;
pub use stream::{ReplyStream, StreamSender};
pub(crate) use topic::TopicHub;
pub use topic::{Missed, Subscription, Topic};
pub use watch::{Reachable, Terminated, Unreachable, Watch};

use odeon_protocol::{Address, simulated::RandomState};
use std::{collections::HashMap, sync::Arc};

/// The watches and subscriptions of one actor. Only actors that use these features have it.
#[derive(Default)]
pub(crate) struct LiveState {
    /// Who watches this actor. They stay when it restarts in place or is deactivated.
    pub(crate) watchers: watch::Watchers,
    pub(crate) interests: Interests,
}

/// What the current instance of an actor listens to. Dropping it cancels everything.
#[derive(Default)]
pub(crate) struct Interests {
    watches: HashMap<Address, watch::WatchGuard, RandomState>,
    /// By topic and message type.
    subscriptions: HashMap<(Arc<str>, u64), topic::SubscriptionGuard, RandomState>,
}

impl Interests {
    pub(crate) fn is_empty(&self) -> bool {
        self.watches.is_empty() && self.subscriptions.is_empty()
    }
}
