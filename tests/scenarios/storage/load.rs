//! Raises counters while hosts come and go, and remembers what was acknowledged.

use super::{counter, value};
use crate::harness::{Agent, wait_for};
use odeon::{Address, client::Admin};
use std::{
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::{runtime::Runtime, task::JoinSet, time::sleep};

const COUNTERS: usize = 8;
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Shared {
    /// The agent that the counters are asked through.
    socket: PathBuf,
    acknowledged: [i64; COUNTERS],
    lost: Vec<String>,
}

/// Each counter has one client, so its replies must strictly grow. The load ends when this is dropped.
pub(crate) struct Load {
    shared: Arc<Mutex<Shared>>,
    _runtime: Runtime,
}

pub(crate) fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime")
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().expect("no thread panics with this lock")
}

fn address(key: impl std::fmt::Display) -> Address {
    counter(key).parse().expect("a name")
}

impl Load {
    pub(crate) fn start(agent: &Agent) -> Self {
        Self::paced(agent, PAUSE)
    }

    /// Each client waits for `pause` after each reply.
    pub(crate) fn paced(agent: &Agent, pause: Duration) -> Self {
        let shared = Arc::new(Mutex::new(Shared { socket: agent.data.join("agent.sock"), ..Shared::default() }));
        let runtime = runtime();
        (0..COUNTERS).for_each(|key| drop(runtime.spawn(raise_for_ever(shared.clone(), key, pause))));
        let load = Self { shared, _runtime: runtime };
        load.continues();
        load
    }

    /// Uses this agent once the current one has stopped.
    pub(crate) fn fall_back_to(&self, agent: &Agent) {
        lock(&self.shared).socket = agent.data.join("agent.sock");
    }

    /// Returns the highest acknowledged value of each counter.
    #[track_caller]
    pub(crate) fn acknowledged(&self) -> [i64; COUNTERS] {
        let shared = lock(&self.shared);
        assert!(shared.lost.is_empty(), "{:?}", shared.lost);
        shared.acknowledged
    }

    /// Waits until every counter has acknowledged more changes.
    #[track_caller]
    pub(crate) fn continues(&self) {
        let before = self.acknowledged();
        let has_grown = || self.acknowledged().iter().zip(before).all(|(now, before)| *now > before + 2);
        wait_for("every counter to be raised", || has_grown().then_some(()));
    }
}

async fn raise_for_ever(shared: Arc<Mutex<Shared>>, key: usize, pause: Duration) {
    let name = address(format!("load{key}"));
    loop {
        let socket = lock(&shared).socket.clone();
        if let Ok(admin) = Admin::connect(&socket).await {
            while let Ok(reply) = admin.ask_json(&name, "Raise", r#"{"by": 1}"#, Duration::from_secs(5)).await {
                {
                    let value: i64 = reply.parse().expect("a number");
                    let mut shared = lock(&shared);
                    let before = std::mem::replace(&mut shared.acknowledged[key], value);
                    shared.lost.extend((value <= before).then(|| format!("{name} replied {value} after {before}")));
                }
                sleep(pause).await;
            }
        }
        sleep(PAUSE).await;
    }
}

#[track_caller]
pub(crate) fn assert_at_least(agent: &Agent, acknowledged: [i64; COUNTERS]) {
    for (key, least) in acknowledged.into_iter().enumerate() {
        let found = value(agent, format!("load{key}"));
        assert!(found >= least, "counter {key} has {found}, but {least} was acknowledged");
    }
}

/// Sends one message to each of the counters `large0`, `large1` and so on, `at_once` at a time. Returns the replies or the errors.
pub(crate) fn ask_large(
    agent: &Agent,
    count: usize,
    at_once: usize,
    message: &str,
    fields: &str,
) -> Vec<Result<String, String>> {
    runtime().block_on(async {
        let admin = Admin::connect(&agent.data.join("agent.sock")).await.expect("the agent runs");
        let mut asked = JoinSet::new();
        let mut replies = Vec::new();
        for key in 0..count {
            if asked.len() == at_once {
                replies.extend(asked.join_next().await.map(|reply| reply.expect("no panic")));
            }
            let admin = admin.clone();
            let message = message.to_owned();
            let fields = fields.to_owned();
            asked.spawn(async move {
                let reply =
                    admin.ask_json(&address(format!("large{key}")), &message, &fields, Duration::from_secs(30)).await;
                reply.map_err(|failure| failure.text)
            });
        }
        replies.extend(asked.join_all().await);
        replies
    })
}

/// Creates counters with the value 7 and states of 500 KB. Returns their number.
#[track_caller]
pub(crate) fn fill(agent: &Agent, megabytes: usize) -> usize {
    for (message, fields) in [("Raise", r#"{"by": 7}"#), ("Fill", r#"{"bytes": 500000}"#)] {
        let replies = ask_large(agent, 2 * megabytes, 8, message, fields);
        assert!(replies.iter().all(|reply| reply.as_deref() == Ok("7")), "{replies:?}");
    }
    2 * megabytes
}

/// Checks every state that [`fill`] created, without waking its actor.
#[track_caller]
pub(crate) fn assert_filled(agent: &Agent, count: usize) {
    let list = wait_for("the states to be listed", || {
        Some(agent.odeon(&["state", "list", "--json"])).filter(|ran| ran.code == 0)
    });
    let list = list.json();
    let large = list.as_array().expect("a list").iter().filter(|state| state["bytes"].as_u64() > Some(500_000));
    assert_eq!(large.count(), count);
    assert_eq!([0, count - 1].map(|key| value(agent, format!("large{key}"))), [7, 7]);
}
