//! The thread that owns the replica's files. In a simulation it is a task.
//!
//! All requests that are waiting go into one commit, and are answered after its fsync.

use super::{
    error::ReplicaError,
    local::{LocalReplica, Requests, Summary},
};
use odeon_cluster::states::{StateAnswers, StateReply, StateRequest};
use odeon_protocol::Time;
use odeon_sys::{clock::now, medium::Medium, queue::Queue, task::boxed};
use parking_lot::Mutex;
use std::{
    mem,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

/// The interval of maintenance while no requests arrive.
const TICK: Duration = Duration::from_millis(250);
/// A commit takes no further batch once it has this many bytes.
const COMMIT_BYTES: usize = 8 << 20;

enum Work {
    Answer(Requests, oneshot::Sender<StateAnswers>),
    Run(Job),
    Close(oneshot::Sender<()>),
}

/// Returns the function that sends its result. That is called after the summary has been updated.
type Job = Box<dyn FnOnce(&mut LocalReplica) -> Box<dyn FnOnce()> + Send>;

/// The handle to the thread. The number of waiting requests is limited by the connections that they arrive on.
pub(super) struct Writer {
    state: Mutex<WriterState>,
    shared: Arc<Mutex<Published>>,
    closed: CancellationToken,
}

enum WriterState {
    NotStarted(Box<LocalReplica>),
    Thread(mpsc::Sender<Work>),
    Task(Arc<Queue<Work>>),
    Closed,
}

#[derive(Default)]
struct Published {
    summary: Summary,
    busy_since: Option<Time>,
}

impl Writer {
    pub(super) fn new(local: LocalReplica) -> Self {
        let state = Mutex::new(WriterState::NotStarted(Box::new(local)));
        Self { state, shared: Arc::default(), closed: CancellationToken::new() }
    }

    /// Returns a token that is cancelled by [`Self::close`].
    pub(super) const fn closed(&self) -> &CancellationToken {
        &self.closed
    }

    pub(super) fn is_started(&self) -> bool {
        !matches!(*self.state.lock(), WriterState::NotStarted(_))
    }

    /// Returns the replica's summary after its last piece of work.
    pub(super) fn summary(&self) -> Summary {
        self.shared.lock().summary.clone()
    }

    /// Returns how long the current piece of work has taken.
    pub(super) fn busy_for(&self) -> Option<Duration> {
        self.shared.lock().busy_since.map(|since| now().since(since))
    }

    pub(super) async fn answer(&self, number: u64, requests: Vec<StateRequest>) -> StateAnswers {
        let (count, (reply, answers)) = (requests.len(), oneshot::channel());
        self.send(Work::Answer(Requests { number, requests }, reply));
        let stopping = |_| vec![StateReply::Failed(ReplicaError::Stopping.to_string()); count];
        answers.await.unwrap_or_else(|error| StateAnswers::Replies { is_whole: false, replies: stopping(error) })
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut LocalReplica) -> Result<T, ReplicaError> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        let (reply, outcome) = oneshot::channel();
        self.send(Work::Run(Box::new(move |local| {
            let result = job(local);
            Box::new(move || drop(reply.send(result)))
        })));
        outcome.await.unwrap_or_else(|_| Err(ReplicaError::Stopping))
    }

    pub(super) async fn close(&self) {
        self.closed.cancel();
        let (reply, closed) = oneshot::channel();
        let state = mem::replace(&mut *self.state.lock(), WriterState::Closed);
        state.send(Work::Close(reply));
        _ = closed.await;
    }

    fn send(&self, work: Work) {
        let mut state = self.state.lock();
        *state = match mem::replace(&mut *state, WriterState::Closed) {
            WriterState::NotStarted(local) => Worker { local: *local, shared: self.shared.clone() }.start(),
            started => started,
        };
        state.send(work);
    }
}

impl WriterState {
    /// Dropping the work tells its sender that the agent is stopping.
    fn send(&self, work: Work) {
        match self {
            Self::Thread(works) => drop(works.send(work)),
            Self::Task(queue) => queue.push(work),
            Self::NotStarted(_) | Self::Closed => {}
        }
    }
}

struct Worker {
    local: LocalReplica,
    shared: Arc<Mutex<Published>>,
}

impl Worker {
    fn start(self) -> WriterState {
        if let Medium::Simulated(_) = self.local.medium() {
            let queue = Arc::<Queue<Work>>::default();
            tokio::spawn(boxed(self.run_task(queue.clone())));
            return WriterState::Task(queue);
        }
        let (works, queue) = mpsc::channel();
        match thread::Builder::new().name("odeon-states".into()).spawn(move || self.run_thread(&queue)) {
            Ok(_) => WriterState::Thread(works),
            Err(error) => {
                tracing::error!(%error, "the thread of the state replica cannot be started. Restart the agent");
                WriterState::Closed
            }
        }
    }

    fn run_thread(mut self, queue: &mpsc::Receiver<Work>) {
        loop {
            let first = match self.local.needs_maintenance() {
                true => queue.recv_timeout(TICK),
                false => queue.recv().map_err(Into::into),
            };
            if matches!(first, Err(mpsc::RecvTimeoutError::Disconnected))
                || !self.work(first.into_iter().chain(queue.try_iter()).collect())
            {
                return;
            }
        }
    }

    async fn run_task(mut self, queue: Arc<Queue<Work>>) {
        loop {
            let works = match self.local.needs_maintenance() {
                true => timeout(TICK, queue.take()).await.unwrap_or_default(),
                false => queue.take().await,
            };
            if let (Medium::Simulated(disk), false) = (self.local.medium(), works.is_empty()) {
                self.shared.lock().busy_since = Some(now());
                sleep(disk.sync_takes()).await;
            }
            if !self.work(works) {
                return queue.close();
            }
        }
    }

    /// Returns whether the replica is still open.
    fn work(&mut self, works: Vec<Work>) -> bool {
        let (mut batches, mut replies, mut bytes) = (Vec::new(), Vec::new(), 0);
        self.publish(true);
        for work in works {
            if bytes >= COMMIT_BYTES || !matches!(work, Work::Answer(..)) {
                self.commit(&mem::take(&mut batches), mem::take(&mut replies));
                bytes = 0;
            }
            match work {
                Work::Answer(requests, reply) => {
                    bytes += requests.bytes();
                    batches.push(requests);
                    replies.push(reply);
                }
                Work::Run(job) => {
                    let reply = job(&mut self.local);
                    self.publish(true);
                    reply();
                }
                Work::Close(reply) => {
                    self.local.close();
                    _ = reply.send(());
                    return false;
                }
            }
        }
        self.commit(&batches, replies);
        self.local.maintain();
        self.publish(false);
        true
    }

    fn commit(&mut self, batches: &[Requests], replies: Vec<oneshot::Sender<StateAnswers>>) {
        if !batches.is_empty() {
            let answers = self.local.answer(batches);
            self.publish(true);
            replies.into_iter().zip(answers).for_each(|(reply, answers)| drop(reply.send(answers)));
        }
    }

    fn publish(&self, is_busy: bool) {
        *self.shared.lock() = Published { summary: self.local.summary(), busy_since: is_busy.then(now) };
    }
}
