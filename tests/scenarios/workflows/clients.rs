//! Sends many asks through all hosts of a cluster, and reconnects when a host is lost.

use crate::harness::Convention;
use odeon::{Address, Reason, client::Admin};
use serde_json::Value;
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
    time::{Duration, Instant},
};
use tokio::{sync::Mutex, task::JoinSet, time::sleep};

const AT_ONCE: usize = 256;
/// A number of asks that is never reached.
const ENDLESS: usize = usize::MAX / 2;
/// An ask is repeated for at most this long. It is less than the time for which an idempotency key is kept.
const PATIENCE: Duration = Duration::from_secs(55);

pub(crate) struct Request {
    pub(crate) name: String,
    pub(crate) message: &'static str,
    pub(crate) fields: Value,
    pub(crate) repeat: Repeat,
}

/// What happens after an error.
pub(crate) enum Repeat {
    /// The ask is repeated only if it has not run.
    IfNotRun,
    /// The message is idempotent.
    Always,
    WithKey(String),
}

/// Asks that run on a background thread.
pub(crate) struct Asks {
    begun: Arc<AtomicUsize>,
    thread: thread::JoinHandle<Vec<Value>>,
}

struct Host {
    socket: PathBuf,
    admin: Mutex<Option<Admin>>,
}

impl Asks {
    pub(crate) fn begin(
        convention: &Convention,
        count: usize,
        request: impl Fn(usize) -> Request + Send + Sync + 'static,
    ) -> Self {
        Self::spawn(convention, count, (AT_ONCE, None), request)
    }

    /// Sends up to this many asks a second until [`Self::stop`] is called.
    pub(crate) fn paced(
        convention: &Convention,
        rate: usize,
        request: impl Fn(usize) -> Request + Send + Sync + 'static,
    ) -> Self {
        Self::spawn(convention, ENDLESS, (rate, Some(Duration::from_secs(1))), request)
    }

    /// Sends asks as fast as they are answered until [`Self::stop`] is called.
    pub(crate) fn unpaced(convention: &Convention, request: impl Fn(usize) -> Request + Send + Sync + 'static) -> Self {
        Self::begin(convention, ENDLESS, request)
    }

    /// Waits for the asks in flight, and returns the number of all asks.
    pub(crate) fn stop(self) -> usize {
        self.begun.store(ENDLESS, Ordering::Relaxed);
        self.replies().len()
    }

    fn spawn(
        convention: &Convention,
        count: usize,
        (at_once, pause): (usize, Option<Duration>),
        request: impl Fn(usize) -> Request + Send + Sync + 'static,
    ) -> Self {
        let host =
            |agent: &crate::harness::Agent| Host { socket: agent.data.join("agent.sock"), admin: Mutex::default() };
        let shared = Arc::new((Vec::from_iter(convention.agents.iter().map(host)), request));
        let begun = Arc::new(AtomicUsize::new(0));
        let next = begun.clone();
        let client = move || {
            let shared = shared.clone();
            let next = next.clone();
            async move {
                let mut replies = Vec::new();
                let (hosts, request) = &*shared;
                while let Some(index) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|index| *index < count) {
                    replies.push((index, ask(hosts, index, request(index)).await));
                    if let Some(pause) = pause {
                        sleep(pause).await;
                    }
                }
                replies
            }
        };
        let thread = thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            let clients = async { JoinSet::from_iter((0..at_once).map(|_| client())).join_all().await };
            let mut replies = runtime.block_on(clients).concat();
            replies.sort_by_key(|(index, _)| *index);
            replies.into_iter().map(|(_, reply)| reply).collect()
        });
        Self { begun, thread }
    }

    pub(crate) fn begun(&self) -> usize {
        self.begun.load(Ordering::Relaxed)
    }

    /// Waits for the replies, and returns them in the order of the requests.
    pub(crate) fn replies(self) -> Vec<Value> {
        self.thread.join().expect("every ask succeeds")
    }
}

/// Sends an idempotent message without fields to the actors `TYPE/0`, `TYPE/1` and so on.
pub(crate) fn read_all(convention: &Convention, kind: &'static str, count: usize, message: &'static str) -> Vec<Value> {
    let request =
        move |key| Request { name: format!("{kind}/{key}"), message, fields: Value::Null, repeat: Repeat::Always };
    Asks::begin(convention, count, request).replies()
}

async fn ask(hosts: &[Host], first_host: usize, Request { name, message, fields, repeat }: Request) -> Value {
    let target = Address::named(name, true);
    let began = Instant::now();
    let fields = if fields.is_null() { String::new() } else { fields.to_string() };
    let wait = Duration::from_secs(10);
    for host in hosts.iter().cycle().skip(first_host % hosts.len()) {
        let Some(admin) = host.connect().await else {
            assert!(began.elapsed() < PATIENCE, "no agent is reachable");
            sleep(Duration::from_millis(10)).await;
            continue;
        };
        let outcome = match &repeat {
            Repeat::WithKey(key) => admin.ask_json_with_key(&target, key, message, &fields, wait).await,
            Repeat::IfNotRun | Repeat::Always => admin.ask_json(&target, message, &fields, wait).await,
        };
        let failure = match outcome {
            Ok(reply) => return serde_json::from_str(&reply).unwrap_or_default(),
            Err(failure) => failure,
        };
        let may_repeat = !(failure.may_have_run && matches!(repeat, Repeat::IfNotRun));
        assert!(may_repeat && began.elapsed() < PATIENCE, "{target}: {failure:?}");
        host.admin.lock().await.take_if(|_| failure.reason == Reason::Unreachable);
        sleep(Duration::from_millis(50)).await;
    }
    unreachable!("a cluster has hosts")
}

impl Host {
    async fn connect(&self) -> Option<Admin> {
        let mut admin = self.admin.lock().await;
        if admin.is_none() {
            *admin = Admin::connect(&self.socket).await.ok();
        }
        admin.clone()
    }
}
