//! Hands the attempts of durable tasks to the interpreter, which fetches them because no thread of the runtime may call it.

use super::{ActorContext, DynamicSystem, Scope, binding::SystemBinding};
use crate::runtime::{
    binding::{DynamicMessage, MessageType},
    task::{Task, TaskKind, TaskOptions},
};
use odeon_cluster::workflow::tasks::{AttemptError, AttemptResult, ErrorKind};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::{OwnedRwLockReadGuard, RwLock, mpsc};

const QUEUED_MAX: usize = 256;

/// A task function of a dynamic actor type.
#[derive(Debug)]
pub struct DynamicTask {
    /// Its input.
    pub input: &'static MessageType,
    /// Its options.
    pub options: TaskOptions,
    /// The number by which the interpreter finds it.
    pub function: usize,
}

/// One attempt. The interpreter runs its code in [`Self::scope`], and then calls [`Self::finish`].
#[derive(Debug)]
pub struct DynamicAttempt {
    /// See [`DynamicTask::function`].
    pub function: usize,
    /// The serialized input.
    pub input: Vec<u8>,
    /// The description of the attempt.
    pub task: Task,
    /// It pauses with the actor, and ends with the attempt.
    pub scope: Scope,
    result: mpsc::Sender<AttemptResult>,
    /// A share of [`AttemptQueue::running`].
    running: Mutex<Option<OwnedRwLockReadGuard<()>>>,
}

impl DynamicAttempt {
    /// Reports that the function has ended. The result is ignored if the attempt has timed out or was cancelled.
    pub fn finish(&self, result: Result<Option<DynamicMessage>, AttemptError>) {
        drop(self.result.try_send(result.map(|message| message.map(DynamicMessage::into_sent))));
    }

    /// Reports that the attempt's code has finished its cleanup, so that a system that stops need not wait for it.
    pub fn note_cleaned_up(&self) {
        self.running.lock().take();
    }

    /// Waits until the runtime has taken the result, or no longer wants one.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let result = self.result.clone();
        async move { result.closed().await }
    }
}

/// The attempts that the interpreter has not fetched yet, or has not finished.
pub(super) struct AttemptQueue {
    sender: mpsc::Sender<DynamicAttempt>,
    receiver: tokio::sync::Mutex<mpsc::Receiver<DynamicAttempt>>,
    /// Each attempt holds it for reading, from when it is fetched until it has cleaned up.
    running: Arc<RwLock<()>>,
}

impl AttemptQueue {
    /// Waits until the interpreter has finished the attempts that it has fetched.
    pub(super) async fn cleaned_up(&self) {
        drop(self.running.write().await);
    }
}

impl Default for AttemptQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        Self { sender, receiver: receiver.into(), running: Arc::default() }
    }
}

impl DynamicSystem {
    /// Waits for the next attempt that has to run.
    pub async fn next_attempt(self) -> Option<DynamicAttempt> {
        let queue = &SystemBinding::install(&self.0.inner).attempts;
        let attempt = queue.receiver.lock().await.recv().await?;
        *attempt.running.lock() = queue.running.clone().try_read_owned().ok();
        Some(attempt)
    }
}

impl From<DynamicTask> for TaskKind {
    fn from(DynamicTask { input, options, function }: DynamicTask) -> Self {
        Self {
            name: input.name,
            former_names: input.former_names,
            fingerprint: input.body.fingerprint,
            shape: Box::new(|| input.body.shape()),
            options,
            body: Arc::new(move |written, bytes, task| {
                Ok(Box::pin(run(function, input.body.read(written, bytes)?, task)))
            }),
        }
    }
}

/// Ends the scope of an attempt, so that its code cannot continue after a timeout or a cancellation (DY-2).
struct ScopeEnd(ActorContext);

impl Drop for ScopeEnd {
    fn drop(&mut self) {
        self.0.end();
    }
}

async fn run(function: usize, input: Vec<u8>, task: Task) -> AttemptResult {
    let abandoned = || AttemptError::new(ErrorKind::Temporary, "the attempt has ended without a result");
    let (result, mut finished) = mpsc::channel(1);
    let context = ScopeEnd(ActorContext::for_attempt(task.0.cell.upgrade().ok_or_else(abandoned)?));
    let scope = Scope::new(context.0.clone(), None);
    let system = task.0.system.clone();
    let attempt = DynamicAttempt { function, input, task, scope, result, running: Mutex::default() };
    drop(SystemBinding::install(&system).attempts.sender.send(attempt).await);
    finished.recv().await.ok_or_else(abandoned)?
}
