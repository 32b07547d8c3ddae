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
use parking_lot::{Mutex, MutexGuard};
use std::{
    io, mem,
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

/// Takes the answers to a batch. It is called once, on any thread, and must not block.
pub(crate) type AnswersTo = Box<dyn FnOnce(StateAnswers) + Send>;

/// The answers that a batch is owed. If it is dropped, its requests fail.
struct Owed {
    count: usize,
    then: Option<AnswersTo>,
}

impl Owed {
    fn answer(mut self, answers: StateAnswers) {
        if let Some(then) = self.then.take() {
            then(answers);
        }
    }

    fn fail(&mut self, why: &ReplicaError) {
        if let Some(then) = self.then.take() {
            let replies = vec![StateReply::Failed(why.to_string()); self.count];
            then(StateAnswers::Replies { is_whole: false, replies });
        }
    }
}

impl Drop for Owed {
    fn drop(&mut self) {
        self.fail(&ReplicaError::Stopping);
    }
}

enum Work {
    Answer(Requests, Owed),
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
    new_thread: fn() -> thread::Builder,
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
        Self { state, shared: Arc::default(), closed: CancellationToken::new(), new_thread: thread::Builder::new }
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

    pub(super) fn answer(&self, number: u64, requests: Vec<StateRequest>, then: AnswersTo) {
        let mut owed = Owed { count: requests.len(), then: Some(then) };
        match self.started() {
            Ok(state) => state.send(Work::Answer(Requests { number, requests }, owed)),
            Err(why) => owed.fail(&why),
        }
    }

    pub(super) async fn run<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut LocalReplica) -> Result<T, ReplicaError> + Send + 'static,
    ) -> Result<T, ReplicaError> {
        let (reply, outcome) = oneshot::channel();
        self.started()?.send(Work::Run(Box::new(move |local| {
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

    /// Starts the thread if it does not run yet. If that fails, the next call tries again.
    fn started(&self) -> Result<MutexGuard<'_, WriterState>, ReplicaError> {
        let mut state = self.state.lock();
        if let WriterState::NotStarted(local) = &*state {
            let start = Worker::prepare(local.medium(), (self.new_thread)());
            let (started, worker) = start.map_err(|error| self.note_no_thread(&error))?;
            if let WriterState::NotStarted(local) = mem::replace(&mut *state, started) {
                drop(worker.send(Worker { local: *local, shared: self.shared.clone() }));
            }
        }
        Ok(state)
    }

    fn note_no_thread(&self, error: &io::Error) -> ReplicaError {
        let why = ReplicaError::NoThread(error.to_string());
        if self.shared.lock().summary.report.fault.replace(why.to_string()).is_none() {
            tracing::error!(%why, "failed to start this host's state replica; retrying");
        }
        why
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
    /// Starts a thread or a task that runs the worker which it is sent.
    fn prepare(medium: &Medium, thread: thread::Builder) -> io::Result<(WriterState, oneshot::Sender<Self>)> {
        let (sender, worker) = oneshot::channel::<Self>();
        if let Medium::Simulated(_) = medium {
            let queue = Arc::<Queue<Work>>::default();
            let state = WriterState::Task(queue.clone());
            tokio::spawn(boxed(async move {
                if let Ok(worker) = worker.await {
                    worker.run_task(queue).await;
                }
            }));
            return Ok((state, sender));
        }
        let (works, queue) = mpsc::channel();
        thread
            .name("odeon-states".into())
            .spawn(move || worker.blocking_recv().map(|worker| worker.run_thread(&queue)))?;
        Ok((WriterState::Thread(works), sender))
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
        let mut batches = Vec::new();
        let mut replies = Vec::new();
        let mut bytes = 0;
        self.shared.lock().busy_since = Some(now());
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

    fn commit(&mut self, batches: &[Requests], replies: Vec<Owed>) {
        if !batches.is_empty() {
            let answers = self.local.answer(batches);
            self.publish(true);
            replies.into_iter().zip(answers).for_each(|(reply, answers)| reply.answer(answers));
        }
    }

    fn publish(&self, is_busy: bool) {
        *self.shared.lock() = Published { summary: self.local.summary(), busy_since: is_busy.then(now) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{ConventionId, NodeId};

    #[tokio::test]
    async fn a_thread_that_cannot_start_is_a_fault_until_a_later_attempt_succeeds() {
        let folder = tempfile::tempdir().unwrap();
        let medium = Medium::File(folder.path().join("states.redb"));
        let mut writer = Writer::new(LocalReplica::new(medium, NodeId(1), ConventionId(1), Arc::default()));
        writer.new_thread = || thread::Builder::new().stack_size(1 << 60);
        assert!(matches!(writer.run(|_| Ok(())).await, Err(ReplicaError::NoThread(_))));
        assert!(writer.summary().report.fault.unwrap().contains("thread"));
        writer.new_thread = thread::Builder::new;
        assert_eq!((writer.run(|_| Ok(7)).await, writer.summary().report.fault), (Ok(7), None));
        writer.close().await;
    }
}
