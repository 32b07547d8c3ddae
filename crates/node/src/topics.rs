//! Manages the subscriptions of this host's processes, and announces their topics to the other hosts. The router copies the publications.

use odeon_cluster::{
    Liveness,
    topics::{Announcer, TooManyTopics},
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{
    NodeId, Reason, WorkerId,
    control::{FromAgent, Refusal},
    limits::{SUBSCRIBE_WAIT, TOPICS_MAX},
    peer::{PeerReply, PeerRequest},
    topic::{TopicChanges, check_topic},
};
use odeon_router::RouterHandle;
use odeon_sys::task::boxed;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(250);

/// See the module documentation. Clones share the state.
#[derive(Clone)]
pub(crate) struct HostTopics {
    convention: ConventionHandle,
    router: RouterHandle,
    state: Arc<Mutex<TopicsState>>,
}

#[derive(Default)]
struct TopicsState {
    announcer: Announcer,
    /// The subscriptions that wait for other hosts to learn of them, oldest first.
    unconfirmed: VecDeque<Unconfirmed>,
}

struct Unconfirmed {
    process: WorkerId,
    request: u64,
    topic: Arc<str>,
    deadline: Instant,
}

impl HostTopics {
    pub(crate) fn new(convention: &ConventionHandle, router: &RouterHandle) -> Self {
        Self { convention: convention.clone(), router: router.clone(), state: Arc::default() }
    }

    pub(crate) fn subscribe(&self, process: WorkerId, request: u64, topic: Arc<str>) {
        let too_many = |TooManyTopics| {
            Refusal::new(Reason::Full, format!("this host has reached its limit of {TOPICS_MAX} topics"))
        };
        let added = check_topic(&topic).map_err(|why| Refusal::new(Reason::Decode, why));
        let added = added.and_then(|()| self.router.topics(|table| table.subscribe(process, &topic)).map_err(too_many));
        if added.is_err() {
            return self.reply(process, request, added);
        }
        let mut state = self.state.lock();
        state.announcer.set(&topic, true);
        state.unconfirmed.push_back(Unconfirmed { process, request, topic, deadline: Instant::now() + SUBSCRIBE_WAIT });
        drop(state);
        self.reconcile();
    }

    pub(crate) fn unsubscribe(&self, process: WorkerId, topic: &Arc<str>) {
        if self.router.topics(|table| table.unsubscribe(process, topic)) {
            self.end(std::slice::from_ref(topic));
        }
    }

    pub(crate) fn forget_process(&self, process: WorkerId) {
        self.end(&self.router.topics(|table| table.forget_process(process)));
    }

    fn end(&self, topics: &[Arc<str>]) {
        topics.iter().for_each(|topic| self.state.lock().announcer.set(topic, false));
        self.reconcile();
    }

    /// Sends the announcements that are due, and confirms the subscriptions that are ready. It must be called periodically.
    pub(crate) fn reconcile(&self) {
        let mut state = self.state.lock();
        if state.announcer.is_unused() && state.unconfirmed.is_empty() {
            return;
        }
        let me = self.convention.me();
        state.announcer.set_peers(&self.convention.directory(|directory| {
            let peers = directory.hosts().filter(|host| host.node != me && !host.dead);
            peers.map(|host| (host.node, host.boot)).collect()
        }));
        for (node, changes) in state.announcer.requests(self.convention.boot()) {
            tokio::spawn(boxed(self.clone().announce(node, changes)));
        }
        let TopicsState { announcer, unconfirmed } = &mut *state;
        let is_down = |node| self.convention.liveness(node) == Liveness::Down;
        let is_ready =
            |next: &mut Unconfirmed| announcer.uninformed(&next.topic).all(is_down) || next.deadline <= Instant::now();
        while let Some(Unconfirmed { process, request, .. }) = unconfirmed.pop_front_if(is_ready) {
            self.reply(process, request, Ok(()));
        }
    }

    async fn announce(self, node: NodeId, changes: TopicChanges) {
        let number = changes.number;
        let reply = self.convention.call(node, PeerRequest::Topics(changes), CALL_TIMEOUT).await;
        let has_arrived = matches!(reply, Ok(PeerReply::Done));
        if !has_arrived {
            sleep(RETRY_DELAY).await;
        }
        self.state.lock().announcer.finish(node, number, has_arrived);
        // After a failure, the controller's next tick retries. This task must not outlive the agent.
        if has_arrived {
            self.reconcile();
        }
    }

    fn reply(&self, process: WorkerId, request: u64, result: Result<(), Refusal>) {
        self.router.control(process, &FromAgent::Subscribed { request, result });
    }
}
