//! Hands the attempts of durable tasks to the interpreter, which fetches them because no thread of the runtime may call it.

use super::{ActorContext, DynamicMessage, DynamicSystem, MessageType, Scope};
use crate::task::{Task, TaskKind, TaskOptions};
use odeon_cluster::workflow::tasks::{AttemptError, AttemptResult, ErrorKind};
use std::sync::Arc;
use tokio::sync::mpsc;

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
}

impl DynamicAttempt {
    /// Reports that the function has ended. The result is ignored if the attempt has timed out or was cancelled.
    pub fn finish(&self, result: Result<Option<DynamicMessage>, AttemptError>) {
        drop(self.result.try_send(result.map(|message| message.map(DynamicMessage::into_sent))));
    }

    /// Waits until the runtime has taken the result, or no longer wants one.
    pub fn ended(&self) -> impl Future<Output = ()> + use<> {
        let result = self.result.clone();
        async move { result.closed().await }
    }
}

/// The attempts that the interpreter has not fetched yet.
pub(crate) struct AttemptQueue(mpsc::Sender<DynamicAttempt>, tokio::sync::Mutex<mpsc::Receiver<DynamicAttempt>>);

impl Default for AttemptQueue {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(QUEUED_MAX);
        Self(sender, receiver.into())
    }
}

impl DynamicSystem {
    /// Waits for the next attempt that has to run.
    pub async fn next_attempt(self) -> Option<DynamicAttempt> {
        self.0.inner.tasks.for_interpreter.1.lock().await.recv().await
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
    let context = ScopeEnd(ActorContext::without_state(task.0.cell.upgrade().ok_or_else(abandoned)?));
    let (scope, system) = (Scope::new(context.0.clone(), None), task.0.system.clone());
    drop(system.tasks.for_interpreter.0.send(DynamicAttempt { function, input, task, scope, result }).await);
    finished.recv().await.ok_or_else(abandoned)?
}
