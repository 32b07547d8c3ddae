//! Sends one agent's saves and loads to the replicas until a quorum has answered. Events go in, and actions come out.
//!
//! - **CL-1.** Every request gets one answer. It fails after [`WAIT`], or after [`WAIT_MAX`] if it is queued behind requests that are
//!   completing.
//! - **CL-2.** Each replica has at most one batch in flight, and later requests form the next batch. Saves go before loads, so that
//!   waking many actors does not delay those that are running. Small saves go before large ones, which is safe because a replica keeps
//!   the save with the highest id. The size of a load is unknown, so the newest load goes before the oldest ones. An actor that wakes during
//!   a backlog of large states therefore does not wait for all of them. The pages of tables count as large saves.
//! - **CL-3.** A replica that is slower than the quorum still gets a save for [`LINGER`], unless [`STATES_LINGERING_BYTES`] are
//!   waiting. After that it is told how many it missed.
//! - **CL-4.** A request that still lacks its quorum is repeated to a replica that answered while it was incomplete, because that
//!   replica may have been refilled since then.
//! - **CL-5.** Small saves go at once only to the fastest quorum, at the pace of its slowest member. See [`pace`].
//! - **CL-6.** While the unfinished loads hold [`STATES_LOADING_BYTES`], only those loads are sent. The others wait for them.

mod answers;
mod pace;

use super::{SaveId, StateAnswers, StateBytes, StateCopies, StateReply, StateRequest, StateSave, is_agreed};
use answers::Answers;
use odeon_protocol::{
    NodeId, Reason, Time,
    control::Refusal,
    limits::{
        LARGE_FRAME_BYTES, STATE_REQUEST_BYTES, STATE_REQUESTS_MAX, STATES_LINGERING_BYTES, STATES_LOADING_BYTES,
        STATES_WAITING_BYTES,
    },
    planted::{self, Fault},
    table::PageName,
};
use pace::{ReplicaLatency, SPARE_DELAY};
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    time::Duration,
};

/// How long a request waits for a quorum of the replicas.
const WAIT: Duration = Duration::from_secs(5);
/// The limit for a request that waits while others complete.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long a committed save is still sent to the replicas that lack it.
const LINGER: Duration = Duration::from_secs(2);
/// The delay before a request is repeated to a replica that was unreachable or failed.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The same delay for a replica that uses another number for the replica set.
const MOVING: Duration = Duration::from_millis(20);
/// The interval between requests for a replica set while there is none.
const WANT_AGAIN: Duration = Duration::from_secs(1);

/// The size of a request without its state, roughly.
const REQUEST_BYTES: usize = 256;
const LOADS_PER_BATCH_MIN: usize = 64;
/// The number of loads that pass the queue in each batch (CL-2). More could fill a reply and starve the oldest load.
const NEWEST_LOADS: usize = 1;
const LARGE_SAVE_BYTES: usize = 64 << 10;

/// An input of the client. `R` is the handle through which a request is answered.
#[derive(Debug)]
pub enum ClientEvent<R> {
    /// A caller saves or loads a state.
    Ask {
        /// The save, load or read.
        request: StateRequest,
        /// The handle for the reply.
        reply: R,
    },
    /// A replica has replied to a batch, or the batch has failed.
    Answered {
        /// The replica.
        copy: NodeId,
        /// The number of the [`ClientAction::Ask`].
        turn: u64,
        /// The replica's replies, or the cause of the failure.
        answer: Result<StateAnswers, String>,
    },
    /// The name directory has refused to create a replica set.
    Refused {
        /// The reason, for error messages.
        why: String,
    },
}

/// An action for the agent to execute.
#[derive(Debug)]
pub enum ClientAction<R> {
    /// Send a batch to a replica. Answered by [`ClientEvent::Answered`].
    Ask {
        /// The replica.
        copy: NodeId,
        /// Echoed in the reply.
        turn: u64,
        /// The number of the replica set.
        number: u64,
        /// The batch.
        requests: Vec<StateRequest>,
    },
    /// Tell a replica that it has missed saves, so that it catches up.
    Missed {
        /// The replica.
        copy: NodeId,
        /// How many.
        count: u64,
    },
    /// Ask the name directory to create a replica set.
    Want,
    /// Reply to a caller.
    Reply {
        /// The handle that came with the request.
        reply: R,
        /// The result of the request.
        outcome: Result<StateOutcome, Refusal>,
    },
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateOutcome {
    /// The state is committed.
    Saved,
    /// The last committed state, if there is one.
    Loaded(Option<StateBytes>),
    /// The latest save that a read has found. It may be a tombstone.
    Read(Option<StateSave>),
}

/// One agent's client of the state replicas. See the module documentation.
#[derive(Debug)]
pub struct StateClient<R> {
    requests: BTreeMap<u64, Box<ClientRequest<R>>>,
    /// The replicas of both sets, each once.
    ways: Vec<CopyWay>,
    /// The number of the replica set to which the requests were sent.
    number: u64,
    next: u64,
    /// The total size of the pending requests.
    bytes: usize,
    /// The sum of the requests' `loaded_bytes`.
    loaded_bytes: usize,
    wanted: Option<Time>,
    /// Why the name directory refused to create a replica set, if it did.
    refused: Option<String>,
    /// When a request last reached a quorum.
    progressed: Option<Time>,
    /// When the saves that are held back from a replica have to be considered again.
    due: Option<Time>,
}

#[derive(Debug)]
struct ClientRequest<R> {
    request: StateRequest,
    answered: Answers,
    /// For a load or a read, the latest save that any replica has returned.
    latest: Option<Box<StateSave>>,
    /// The size of that save, until the caller has its reply.
    loaded_bytes: usize,
    /// The caller's handle, or `None` once a quorum has replied.
    reply: Option<R>,
    /// The state that a load has found, while it is written back.
    loaded: Option<Option<StateBytes>>,
    since: Time,
    why: Option<String>,
}

/// The queues of requests for one replica.
#[derive(Debug, Default)]
struct CopyWay {
    node: NodeId,
    saves: VecDeque<u64>,
    large_saves: VecDeque<u64>,
    loads: VecDeque<u64>,
    under_way: Option<(u64, Vec<u64>)>,
    rests_until: Time,
    latency: ReplicaLatency,
    /// Saves that were dropped before this replica acknowledged them.
    missed: u64,
    /// Requests that the replica answered while it was incomplete, and when they are repeated.
    uncounted: Vec<u64>,
    repeat_at: Time,
}

impl CopyWay {
    fn queue_of(&mut self, request: &StateRequest) -> &mut VecDeque<u64> {
        match request {
            StateRequest::Save(_) if bytes_of(request) >= LARGE_SAVE_BYTES => &mut self.large_saves,
            StateRequest::Save(save) if PageName::is_page(&save.name) => &mut self.large_saves,
            StateRequest::Save(_) => &mut self.saves,
            _ => &mut self.loads,
        }
    }
}

impl<R> Default for StateClient<R> {
    fn default() -> Self {
        Self {
            requests: BTreeMap::new(),
            ways: Vec::new(),
            number: 0,
            next: 0,
            bytes: 0,
            loaded_bytes: 0,
            wanted: None,
            refused: None,
            progressed: None,
            due: None,
        }
    }
}

fn position_of(ways: &[CopyWay], node: NodeId) -> Option<usize> {
    ways.iter().position(|way| way.node == node)
}

const fn bytes_of(request: &StateRequest) -> usize {
    match request {
        StateRequest::Save(StateSave { state: Some(state), .. }) => REQUEST_BYTES + state.0.len(),
        _ => REQUEST_BYTES,
    }
}

impl<R> StateClient<R> {
    /// Returns whether any request is pending.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Returns the arrival time of the oldest request that has no reply yet.
    #[must_use]
    pub fn oldest(&self) -> Option<Time> {
        self.requests.values().find(|asked| asked.reply.is_some()).map(|asked| asked.since)
    }

    /// Returns when [`Self::handle`] has to be called next, if that may be sooner than usual.
    #[must_use]
    pub const fn due(&self) -> Option<Time> {
        self.due
    }

    /// Handles the events since the last call, given the current replica set, and returns the actions to execute.
    ///
    /// Call it at least every 20 ms while the client is busy, because timeouts expire and the replica set may change. Also call it
    /// at [`Self::due`].
    pub fn handle(
        &mut self,
        copies: &StateCopies,
        now: Time,
        events: impl IntoIterator<Item = ClientEvent<R>>,
    ) -> Vec<ClientAction<R>> {
        let mut turn = ClientTurn { client: self, copies, now, actions: Vec::new() };
        if turn.client.number != copies.number {
            turn.move_to_others();
        }
        for event in events {
            match event {
                ClientEvent::Ask { request, reply } => turn.ask(request, reply),
                ClientEvent::Answered { copy, turn: number, answer } => turn.answered(copy, number, answer),
                ClientEvent::Refused { why } => turn.client.refused = Some(why),
            }
        }
        turn.give_up_late();
        turn.repeat_uncounted();
        turn.send();
        turn.actions
    }
}

/// The context of one call of `handle`.
struct ClientTurn<'a, R> {
    client: &'a mut StateClient<R>,
    copies: &'a StateCopies,
    now: Time,
    actions: Vec<ClientAction<R>>,
}

impl<R> ClientTurn<'_, R> {
    /// Switches to a new replica set. Replies that were given under the previous number no longer count.
    fn move_to_others(&mut self) {
        let Self { client, copies, .. } = self;
        client.number = copies.number;
        client.requests.retain(|_, asked| asked.reply.is_some());
        client.bytes = client.requests.values().map(|asked| bytes_of(&asked.request)).sum();
        for asked in client.requests.values_mut() {
            asked.answered = Answers::default();
            asked.latest = None;
        }
        // Every replica compares itself with the others under a new number, so it needs no count of missed saves.
        let nodes = copies.now.iter().chain(copies.next.iter().filter(|node| !copies.now.contains(node)));
        client.ways = nodes.map(|node| CopyWay { node: *node, ..CopyWay::default() }).collect();
        for (id, asked) in &client.requests {
            client.ways.iter_mut().for_each(|way| way.queue_of(&asked.request).push_back(*id));
        }
    }

    fn ask(&mut self, request: StateRequest, reply: R) {
        let bytes = bytes_of(&request);
        if self.client.bytes + bytes > STATES_WAITING_BYTES {
            let text = "too many states are waiting to be saved. Check whether the state store's disks are slow";
            let refusal = Refusal { reason: Reason::Full, text: text.to_owned() };
            return self.actions.push(ClientAction::Reply { reply, outcome: Err(refusal) });
        }
        self.client.bytes += bytes;
        self.client.next += 1;
        let asked = ClientRequest {
            request,
            answered: Answers::default(),
            latest: None,
            loaded_bytes: 0,
            reply: Some(reply),
            loaded: None,
            since: self.now,
            why: None,
        };
        let id = self.client.next;
        self.client.ways.iter_mut().for_each(|way| way.queue_of(&asked.request).push_back(id));
        self.client.requests.insert(id, Box::new(asked));
    }

    fn answered(&mut self, copy: NodeId, turn: u64, answer: Result<StateAnswers, String>) {
        let Some(position) = position_of(&self.client.ways, copy) else { return };
        let way = &mut self.client.ways[position];
        let Some((_, asked)) = way.under_way.take_if(|(under_way, _)| *under_way == turn) else { return };
        let is_failure = |reply: &StateReply| matches!(reply, StateReply::Failed(_));
        let counts =
            matches!(&answer, Ok(StateAnswers::Replies { is_whole: true, replies }) if !replies.iter().all(is_failure));
        way.latency.answered(counts, self.now);
        let (is_whole, replies) = match answer {
            Ok(StateAnswers::Replies { is_whole, replies }) => (is_whole, replies),
            Ok(_) => return self.rest(position, asked, MOVING),
            Err(why) => {
                for id in &asked {
                    if let Some(asked) = self.client.requests.get_mut(id) {
                        asked.why = Some(why.clone());
                    }
                }
                return self.rest(position, asked, RETRY_DELAY);
            }
        };
        let has_progressed = !replies.iter().all(is_failure);
        if has_progressed && way.missed > 0 {
            self.actions.push(ClientAction::Missed { copy, count: mem::take(&mut way.missed) });
        }
        if !is_whole && self.copies.now.contains(&copy) {
            way.uncounted.extend(&asked);
        }
        let mut failed = Vec::new();
        for (id, reply) in asked.into_iter().zip(replies) {
            let Some(asked) = self.client.requests.get_mut(&id) else { continue };
            match (reply, &asked.request) {
                (StateReply::Saved, StateRequest::Save(_)) => {}
                (StateReply::Loaded(save), StateRequest::Load { .. } | StateRequest::Read { .. }) => {
                    let latest = asked.latest.as_ref().map(|save| save.id);
                    if asked.reply.is_some() && save.as_ref().map(|save| save.id) > latest {
                        self.client.loaded_bytes -= asked.loaded_bytes;
                        asked.loaded_bytes = save.as_ref().map_or(0, StateSave::bytes);
                        self.client.loaded_bytes += asked.loaded_bytes;
                        asked.latest = save.map(Box::new);
                    }
                }
                (StateReply::Fenced { by }, _) => {
                    self.fenced(id, by);
                    continue;
                }
                (StateReply::Failed(why), _) => {
                    asked.why = Some(why);
                    failed.push(id);
                    continue;
                }
                // This is a late reply to a load that has already become its write-back.
                _ => continue,
            }
            asked.answered.add(position, is_whole);
            let ways = &self.client.ways;
            let has_quorum =
                asked.reply.is_some() && is_agreed(self.copies, |node| asked.answered.of(position_of(ways, node)?));
            let has_all = asked.answered.count() == ways.len();
            let is_answered = if has_quorum { self.advance(id) } else { asked.reply.is_none() };
            if is_answered && has_all {
                self.remove(id);
            }
        }
        if !failed.is_empty() {
            // A replica refuses the loads that do not fit into one reply.
            self.rest(position, failed, if has_progressed { Duration::ZERO } else { RETRY_DELAY });
        }
    }

    /// Puts requests back at the front of a replica's queues, and pauses sending to that replica for `span`.
    fn rest(&mut self, position: usize, asked: Vec<u64>, span: Duration) {
        let way = &mut self.client.ways[position];
        way.rests_until = self.now + span;
        for id in asked.into_iter().rev() {
            if let Some(asked) = self.client.requests.get(&id) {
                way.queue_of(&asked.request).push_front(id);
            }
        }
    }

    fn repeat_uncounted(&mut self) {
        for (position, way) in self.client.ways.iter_mut().enumerate().filter(|(_, way)| way.repeat_at <= self.now) {
            way.repeat_at = self.now + RETRY_DELAY;
            for id in mem::take(&mut way.uncounted) {
                let Some(asked) = self.client.requests.get(&id) else { continue };
                if asked.reply.is_some() && asked.answered.of(position) == Some(false) {
                    way.queue_of(&asked.request).push_back(id);
                }
            }
        }
    }

    fn fenced(&mut self, id: u64, by: u64) {
        let Some(asked) = self.remove(id) else { return };
        let name = match &asked.request {
            StateRequest::Load { name, .. } | StateRequest::Save(StateSave { name, .. }) => name.clone(),
            _ => "".into(),
        };
        let text = format!("{name}: a newer instance (epoch {by}) has taken over the actor's state");
        self.reply(asked.reply, Err(Refusal { reason: Reason::Fenced, text }));
    }

    fn remove(&mut self, id: u64) -> Option<Box<ClientRequest<R>>> {
        let asked = self.client.requests.remove(&id)?;
        self.client.bytes -= bytes_of(&asked.request);
        self.client.loaded_bytes -= asked.loaded_bytes;
        Some(asked)
    }

    fn reply(&mut self, reply: Option<R>, outcome: Result<StateOutcome, Refusal>) {
        self.actions.extend(reply.map(|reply| ClientAction::Reply { reply, outcome }));
    }

    /// Advances a request for which a quorum has replied. Returns whether its caller has been answered.
    fn advance(&mut self, id: u64) -> bool {
        let Some(asked) = self.client.requests.get_mut(&id) else { return false };
        self.client.progressed = Some(self.now);
        let latest = asked.latest.take().map(|save| *save);
        let outcome = match &asked.request {
            StateRequest::Load { .. } if planted::is(Fault::LoadWithoutWriteBack) => {
                StateOutcome::Loaded(latest.and_then(|save| save.state))
            }
            StateRequest::Load { name, epoch } => {
                // Save the state again under this instance's epoch, so that no later instance can load a different one.
                let id_now = SaveId { epoch: *epoch, number: 0 };
                let nothing = || StateSave { name: name.clone(), id: id_now, type_name: "".into(), at: 0, state: None };
                let save = StateSave { id: id_now, ..latest.unwrap_or_else(nothing) };
                let before = bytes_of(&asked.request);
                asked.loaded = Some(save.state.clone());
                asked.request = StateRequest::Save(save);
                asked.answered = Answers::default();
                self.client.bytes += bytes_of(&asked.request) - before;
                self.client.ways.iter_mut().for_each(|way| way.queue_of(&asked.request).push_back(id));
                return false;
            }
            StateRequest::Read { .. } => StateOutcome::Read(latest),
            _ => asked.loaded.take().map_or(StateOutcome::Saved, StateOutcome::Loaded),
        };
        self.client.loaded_bytes -= mem::take(&mut asked.loaded_bytes);
        let reply = asked.reply.take();
        self.reply(reply, Ok(outcome));
        true
    }

    fn give_up_late(&mut self) {
        let is_progressing = self.client.progressed.is_some_and(|when| self.now.since(when) < LINGER);
        let linger = if self.client.bytes > STATES_LINGERING_BYTES { Duration::ZERO } else { LINGER };
        let late = |asked: &ClientRequest<R>| {
            let wait = if is_progressing { WAIT_MAX } else { WAIT };
            self.now.since(asked.since) >= if asked.reply.is_some() { wait } else { linger }
        };
        // The requests are numbered in the order of their arrival, so the oldest come first.
        let is_old = |asked: &ClientRequest<R>| self.now.since(asked.since) >= linger;
        let old = self.client.requests.iter().take_while(|(_, asked)| is_old(asked));
        let late: Vec<u64> = old.filter(|(_, asked)| late(asked)).map(|(id, _)| *id).collect();
        for id in late {
            let Some(asked) = self.remove(id) else { continue };
            if asked.reply.is_none() && matches!(asked.request, StateRequest::Save(_)) {
                let ways = self.client.ways.iter_mut().enumerate();
                ways.filter(|(position, _)| asked.answered.of(*position).is_none())
                    .for_each(|(_, way)| way.missed += 1);
            }
            let hosts = self.copies.now.len().max(self.copies.next.len());
            let incomplete = asked.answered.incomplete();
            let why = asked.why.map(|why| format!(": {why}")).unwrap_or_default();
            let text = match hosts {
                0 => match &self.client.refused {
                    Some(why) => format!("the state store has no replicas: {why}"),
                    None => "the state store has no replicas yet. Check that a majority of the voters is reachable"
                        .to_owned(),
                },
                _ if incomplete > 0 => format!(
                    "the state store has no quorum, because {incomplete} of its {hosts} replicas lack data{why}. Run `odeon doctor`"
                ),
                1 => format!("the state store is unavailable{why}"),
                _ => format!("the state store cannot reach a quorum of its {hosts} replicas{why}"),
            };
            self.reply(asked.reply, Err(Refusal { reason: Reason::NoQuorum, text }));
        }
    }

    fn send(&mut self) {
        let client = &mut *self.client;
        let now = self.now;
        if client.number == 0 && client.is_busy() && client.wanted.is_none_or(|when| now.since(when) >= WANT_AGAIN) {
            client.wanted = Some(now);
            self.actions.push(ClientAction::Want);
        }
        client.due = None;
        for position in 0..client.ways.len() {
            if self.held_until(position).is_none() {
                self.send_batch(position);
            }
        }
        self.client.due = (0..self.client.ways.len()).filter_map(|position| self.held_until(position)).min();
    }

    /// Returns until when the waiting saves are held back from a replica, if they are (CL-5).
    fn held_until(&self, position: usize) -> Option<Time> {
        let StateClient { ways, requests, bytes, .. } = &*self.client;
        let way = ways
            .get(position)
            .filter(|way| way.under_way.is_none() && way.large_saves.is_empty() && way.loads.is_empty())?;
        let oldest = requests.get(way.saves.front()?)?;
        // A batch that outgrows a small frame could not use the data link.
        if !self.copies.next.is_empty() || *bytes >= LARGE_FRAME_BYTES / 2 {
            return None;
        }
        let all = ways.iter().map(|way| way.latency);
        let until = pace::spare_until(way.latency, all.clone(), self.now).or_else(|| {
            let first = way.saves.front();
            let lacks_it = |other: &&CopyWay| other.saves.front().is_some_and(|own| Some(own) <= first);
            pace::ahead_until(way.latency, ways.iter().filter(lacks_it).map(|way| way.latency), all, self.now)
        })?;
        Some(until.min(oldest.since + SPARE_DELAY)).filter(|until| self.now < *until)
    }

    fn send_batch(&mut self, position: usize) {
        let client = &mut *self.client;
        let now = self.now;
        let is_free = |way: &&mut CopyWay| way.under_way.is_none() && way.rests_until <= now;
        let Some(way) = client.ways.get_mut(position).filter(is_free) else { return };
        let mut asked = Vec::with_capacity(way.saves.len().min(STATE_REQUESTS_MAX));
        let mut requests = Vec::with_capacity(asked.capacity());
        let mut bytes = 0;
        let mut paused = VecDeque::new();
        if client.loaded_bytes >= STATES_LOADING_BYTES {
            let has_begun = |id: &u64| client.requests.get(id).is_none_or(|asked| asked.loaded_bytes > 0);
            (way.loads, paused) = mem::take(&mut way.loads).into_iter().partition(has_begun);
        }
        way.loads.rotate_right(way.loads.len().min(NEWEST_LOADS));
        // A large save and a few loads go with every batch, so that a stream of small saves cannot starve them.
        let queues =
            [(&mut way.saves, 0, true), (&mut way.large_saves, 1, true), (&mut way.loads, LOADS_PER_BATCH_MIN, false)];
        for (queue, least, has_saves) in queues {
            let most = STATE_REQUESTS_MAX.max(requests.len() + least);
            let most_bytes = STATE_REQUEST_BYTES.max(bytes + least * REQUEST_BYTES);
            while requests.len() < most
                && bytes < most_bytes
                && let Some(id) = queue.pop_front()
            {
                let Some(request) = client.requests.get(&id).map(|asked| &asked.request) else { continue };
                // A load that has become its write-back is in another queue too.
                if has_saves || !matches!(request, StateRequest::Save(_)) {
                    bytes += bytes_of(request);
                    asked.push(id);
                    requests.push(request.clone());
                }
            }
        }
        way.loads.append(&mut paused);
        if requests.is_empty() {
            return;
        }
        client.next += 1;
        way.under_way = Some((client.next, asked));
        way.latency.sent(now);
        self.actions.push(ClientAction::Ask { copy: way.node, turn: client.next, number: client.number, requests });
    }
}

#[cfg(test)]
mod tests;
