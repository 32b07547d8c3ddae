use super::*;
use crate::testing::{copies, node};

/// A client of the replicas 1 to 3. A request's reply handle is its name.
#[derive(Default)]
struct Harness {
    client: StateClient<&'static str>,
    now: Time,
    /// The turn and the requests of the batch that each replica has to answer.
    batches: BTreeMap<NodeId, (u64, Vec<StateRequest>)>,
    replies: Vec<(&'static str, Result<StateOutcome, Reason>)>,
    missed: Vec<(NodeId, u64)>,
    incomplete: Option<u64>,
    /// What every load finds.
    stored: Option<StateSave>,
}

impl Harness {
    fn handle(&mut self, events: Vec<ClientEvent<&'static str>>) {
        for action in self.client.handle(&copies(&[1, 2, 3], &[]), self.now, events) {
            match action {
                ClientAction::Ask { copy, turn, requests, .. } => drop(self.batches.insert(copy, (turn, requests))),
                ClientAction::Reply { reply, outcome } => self.replies.push((reply, outcome.map_err(|why| why.reason))),
                ClientAction::Missed { copy, count } => self.missed.push((copy, count)),
                ClientAction::Want => panic!("the store exists"),
            }
        }
    }

    fn pass(&mut self, time: Duration) {
        self.now = self.now + time;
        self.handle(Vec::new());
    }

    /// The replica answers its batch, with at most `loads` loads.
    fn answer(&mut self, host: u64, mut loads: usize) {
        let Some((turn, requests)) = self.batches.remove(&node(host)) else { return };
        let reply = |request: &StateRequest| match request {
            StateRequest::Save(_) => StateReply::Saved,
            _ if loads == 0 => StateReply::Failed("the reply is full".into()),
            _ => {
                loads -= 1;
                StateReply::Loaded(self.stored.clone())
            }
        };
        let is_whole = self.incomplete != Some(host);
        let answer = Ok(StateAnswers::Replies { is_whole, replies: requests.iter().map(reply).collect() });
        self.handle(vec![ClientEvent::Answered { copy: node(host), turn, answer }]);
    }
}

fn save(name: &'static str) -> ClientEvent<&'static str> {
    save_of_size(name, 1)
}

fn save_of_size(name: &'static str, bytes: usize) -> ClientEvent<&'static str> {
    let id = SaveId { epoch: 1, number: 1 };
    let save = StateSave { name: name.into(), id, type_name: "t".into(), at: 0, state: Some(vec![1; bytes].into()) };
    ClientEvent::Ask { request: StateRequest::Save(save), reply: name }
}

fn load(name: &'static str) -> ClientEvent<&'static str> {
    ClientEvent::Ask { request: StateRequest::Load { name: name.into(), epoch: 1 }, reply: name }
}

#[test]
fn a_save_needs_a_quorum_and_fails_without_one() {
    let mut harness = Harness::default();
    harness.handle(vec![save("a")]);
    harness.answer(1, 0);
    assert!(harness.replies.is_empty());
    harness.answer(2, 0);
    harness.handle(vec![save("b")]);
    harness.answer(1, 0);
    harness.pass(WAIT);
    assert_eq!(harness.replies, [("a", Ok(StateOutcome::Saved)), ("b", Err(Reason::NoQuorum))]);
}

#[test]
fn loads_that_do_not_fit_into_one_reply_all_complete_and_do_not_delay_saves() {
    let mut harness = Harness::default();
    harness.handle((0..100).map(|_| load("large")).collect());
    harness.handle(vec![save("small")]);
    // This takes 10 s, which is longer than a request waits without progress.
    for _ in 0..51 {
        [1, 2, 3].into_iter().for_each(|host| harness.answer(host, 2));
        harness.pass(Duration::from_millis(200));
    }
    assert_eq!(harness.replies[0], ("small", Ok(StateOutcome::Saved)));
    assert_eq!(harness.replies[1..], vec![("large", Ok(StateOutcome::Loaded(None))); 100]);
}

#[test]
fn new_loads_pass_a_backlog_without_starving_it() {
    let mut harness = Harness::default();
    harness.handle((0..100).map(|_| load("backlog")).collect());
    for _ in 0..10 {
        harness.handle(vec![load("new")]);
        [1, 2, 3].into_iter().for_each(|host| harness.answer(host, 2));
    }
    let count = |name| harness.replies.iter().filter(|(of, outcome)| *of == name && outcome.is_ok()).count();
    assert!(count("new") >= 7 && count("backlog") >= 7, "{:?}", harness.replies);
}

/// Returns the bytes of all states that the client holds.
fn held_bytes(harness: &Harness) -> usize {
    let found = harness.client.requests.values().filter_map(|asked| asked.latest.as_deref());
    harness.client.bytes + found.map(StateSave::bytes).sum::<usize>()
}

#[test]
fn many_large_loads_hold_few_bytes_however_fast_each_replica_is() {
    let state = StateBytes::from(vec![0_u8; 3 << 20]);
    let id = SaveId { epoch: 0, number: 1 };
    let stored = StateSave { name: "large".into(), id, type_name: "t".into(), at: 0, state: Some(state.clone()) };
    for turns in [vec![1_u64, 2, 3], vec![1, 2], vec![1, 1, 1, 1, 1, 1, 2], vec![1, 2, 1, 2, 1, 2, 3]] {
        let mut harness = Harness { stored: Some(stored.clone()), ..Harness::default() };
        harness.handle((0..400).map(|_| load("large")).collect());
        for host in turns.repeat(1000) {
            harness.answer(host, 4);
            assert!(held_bytes(&harness) < 2 * STATES_LINGERING_BYTES, "{turns:?}");
        }
        let is_loaded = |outcome: &_| matches!(outcome, Ok(StateOutcome::Loaded(Some(_))));
        assert_eq!(harness.replies.iter().filter(|(_, outcome)| is_loaded(outcome)).count(), 400, "{turns:?}");
        assert_eq!(harness.client.loaded_bytes, 0);
    }
}

#[test]
fn saves_for_a_silent_replica_do_not_fill_the_queue() {
    let mut harness = Harness::default();
    for _ in 0..100 {
        harness.handle(vec![save_of_size("large", 3 << 20)]);
        [1, 2].into_iter().for_each(|host| harness.answer(host, 0));
    }
    assert_eq!(harness.replies, vec![("large", Ok(StateOutcome::Saved)); 100]);
    harness.pass(LINGER);
    harness.answer(3, 0);
    assert_eq!(harness.missed, [(node(3), 100)]);
}

#[test]
fn small_saves_overtake_large_ones_without_starving_them() {
    let mut harness = Harness::default();
    let large = (0..20).map(|_| save_of_size("large", 900_000));
    harness.handle(large.chain((0..2 * STATE_REQUESTS_MAX).map(|_| save("small"))).collect());
    [1, 2].into_iter().for_each(|host| harness.answer(host, 0));
    let count = |name| harness.replies.iter().filter(|(of, _)| *of == name).count();
    assert_eq!(["small", "large"].map(count), [STATE_REQUESTS_MAX, 1]);
    [1, 2].repeat(10).into_iter().for_each(|host| harness.answer(host, 0));
    let saved = harness.replies.iter().filter(|(_, outcome)| outcome.is_ok()).count();
    assert_eq!(saved, 2 * STATE_REQUESTS_MAX + 20, "later batches carry the rest");
}

#[test]
fn a_full_queue_accepts_saves_again_after_a_commit_or_a_timeout() {
    let state = StateBytes::from(vec![0_u8; STATES_WAITING_BYTES / 128 - REQUEST_BYTES]);
    let id = SaveId { epoch: 1, number: 1 };
    let large = StateSave { name: "large".into(), id, type_name: "t".into(), at: 0, state: Some(state) };
    let ask = || ClientEvent::Ask { request: StateRequest::Save(large.clone()), reply: "large" };
    for responding in [vec![1_u64, 2, 3], vec![1, 2], vec![]] {
        let mut harness = Harness::default();
        harness.handle((0..128).map(|_| ask()).chain([save("refused")]).collect());
        assert_eq!(harness.replies, [("refused", Err(Reason::Full))]);
        responding.repeat(128).into_iter().for_each(|host| harness.answer(host, 0));
        harness.pass(WAIT);
        assert_eq!((harness.replies.len(), harness.client.bytes), (129, 0));
        harness.handle(vec![save("later")]);
        [1, 2, 1, 2].into_iter().for_each(|host| harness.answer(host, 0));
        assert_eq!(harness.replies[129..], [("later", Ok(StateOutcome::Saved))]);
    }
}

#[test]
fn a_replica_is_told_how_many_saves_it_missed() {
    let mut harness = Harness::default();
    for name in ["a", "b", "c"] {
        harness.handle(vec![save(name)]);
        [1, 2].into_iter().for_each(|host| harness.answer(host, 0));
    }
    harness.pass(LINGER);
    assert!(!harness.client.is_busy() && harness.missed.is_empty());
    harness.answer(3, 0);
    assert_eq!(harness.missed, [(node(3), 3)]);
}

#[test]
fn requests_complete_once_a_replica_that_they_need_has_been_refilled() {
    let mut harness = Harness { incomplete: Some(2), ..Harness::default() };
    harness.handle(vec![save("a"), load("b")]);
    for round in 0..6 {
        assert!(round > 3 || harness.replies.is_empty());
        harness.incomplete = harness.incomplete.filter(|_| round < 3);
        [1, 2].into_iter().for_each(|host| harness.answer(host, 1));
        harness.pass(RETRY_DELAY);
    }
    assert_eq!(harness.replies, [("a", Ok(StateOutcome::Saved)), ("b", Ok(StateOutcome::Loaded(None)))]);
}

const MILLISECOND: Duration = Duration::from_millis(1);

/// Returns a client that has seen the replicas take 1, 2 and 3 ms.
fn with_known_latencies() -> Harness {
    let mut harness = Harness::default();
    harness.handle(vec![save("first")]);
    for host in 1..=3 {
        harness.pass(MILLISECOND);
        harness.answer(host, 0);
    }
    harness.replies.clear();
    harness
}

fn asked_hosts(harness: &Harness) -> Vec<u64> {
    (1..=3).filter(|host| harness.batches.contains_key(&node(*host))).collect()
}

#[test]
fn the_slowest_replica_gets_its_saves_together_and_soon() {
    let mut harness = with_known_latencies();
    let saves = SPARE_DELAY.as_millis() as usize;
    for _ in 0..saves {
        harness.handle(vec![save("a")]);
        assert_eq!(asked_hosts(&harness), [1, 2]);
        assert!(harness.client.due().is_some_and(|due| due <= harness.now + SPARE_DELAY));
        harness.pass(MILLISECOND);
        [1, 2].into_iter().for_each(|host| harness.answer(host, 0));
    }
    assert_eq!((harness.replies.len(), harness.batches[&node(3)].1.len()), (saves, saves));
    harness.answer(3, 0);
    assert!(!harness.client.is_busy() && harness.client.due().is_none());
}

#[test]
fn the_spare_replaces_a_replica_that_hangs_or_is_incomplete() {
    for hangs in [true, false] {
        let mut harness = Harness { incomplete: Some(2), ..with_known_latencies() };
        harness.handle(vec![save("a")]);
        harness.answer(1, 0);
        match hangs {
            true => harness.pass(harness.client.due().unwrap().since(harness.now)),
            false => harness.answer(2, 0),
        }
        assert!(harness.now <= Time::ZERO + 9 * MILLISECOND);
        harness.answer(3, 0);
        assert_eq!(harness.replies, [("a", Ok(StateOutcome::Saved))]);
        harness.handle(vec![save("b")]);
        [1, 3].into_iter().for_each(|host| harness.answer(host, 0));
        assert_eq!(harness.replies.len(), 2, "later saves do not wait");
    }
}

#[test]
fn loads_and_large_saves_go_to_all_replicas_at_once() {
    for request in [load("a"), save_of_size("a", LARGE_SAVE_BYTES)] {
        let mut harness = with_known_latencies();
        harness.handle(vec![request]);
        assert_eq!(asked_hosts(&harness), [1, 2, 3]);
    }
}

#[test]
fn the_fastest_replica_waits_for_the_rest_of_its_quorum_unless_that_is_late() {
    for is_late in [false, true] {
        let mut harness = with_known_latencies();
        harness.handle(vec![save("a")]);
        harness.pass(MILLISECOND);
        harness.answer(1, 0);
        harness.handle(vec![save("b")]);
        harness.handle(vec![save("c")]);
        assert_eq!(asked_hosts(&harness), [2]);
        match is_late {
            true => harness.pass(harness.client.due().unwrap().since(harness.now)),
            false => harness.answer(2, 0),
        }
        assert!(harness.now <= Time::ZERO + 7 * MILLISECOND);
        assert_eq!(harness.batches[&node(1)].1.len(), 2, "one sync takes both saves");
    }
}
