//! Durable tasks: the types that programs use, and the code that runs one attempt. `core::workflow` decides when an attempt begins.
//!
//! | module | job |
//! |---|---|
//! | `kind` | describes one task function of an actor type |
//! | `output` | converts its return value |
//! | `attempt` | runs it once, with its timeout |
//! | `pool` | what all attempts of a system share |

mod attempt;
mod kind;
mod limit;
mod output;
mod pool;

pub(crate) use attempt::{Attempt, AttemptGroup, AttemptState};
pub use kind::TaskOptions;
pub(crate) use kind::{TaskBody, TaskKind, typed_body};
pub use output::{TaskOutput, TaskValue};
pub(crate) use pool::TaskPool;

use crate::{
    clock,
    data::message::Message,
    runtime::{actor::Actor, system::System},
};
use odeon_cluster::workflow::tasks::AttemptResult;
use std::{
    fmt,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

/// An actor that has a task with the input `M`. `#[task]` implements this.
#[diagnostic::on_unimplemented(
    message = "actor `{Self}` has no task that takes `{M}`",
    label = "no task for this message",
    note = "add a `#[task] async fn(input: {M}, task: odeon::Task)` to its `#[actor]` block"
)]
pub trait TaskHandler<M: Message>: Actor {
    #[doc(hidden)]
    const OPTIONS: TaskOptions;

    #[doc(hidden)]
    fn attempt(input: M, task: Task) -> impl Future<Output = AttemptResult> + Send + 'static;
}

/// Describes the running attempt to a `#[task]` function. See [`Context::run_task`](crate::Context::run_task).
///
/// The manual's page "Tasks" explains the common cases. The rules below cover the rarer ones, and also apply to Python tasks.
///
/// # Running
///
/// A task function returns a message that the actor handles, `()`, or a `Result` of one of these.
///
/// Attempts beyond the function's `concurrency` are queued, and their timeouts have not begun. Actors take turns, and a wait of 15 s for a turn is
/// logged. An attempt pauses when its host's lease expires, like a handler.
///
/// An actor with a task does not expire, and its deletion waits for the task. A failed task that no handler takes cancels the deletion.
///
/// If the running build lacks the function or cannot read the input, the task waits for another build, and uses no attempts. A deployment of such a
/// build needs `--allow-data-loss`.
///
/// # Limits
///
/// Once an actor has 24 MiB of tasks, it refuses some messages with `Error::Full` until tasks finish or are cancelled. These are the
/// message types whose handlers have already added a task in this process. One handler can add 3 MiB, and one input can have 1 MiB.
/// The tasks of a function begin in the order of their creation. They wait while the running tasks of their actor have 1 MiB of inputs.
///
/// A result that exceeds 512 KiB or cannot be serialized causes [`TaskFailed`] at once, because a retry would only repeat the effect. An actor
/// saves at most 512 KiB of results that it could not handle. The tasks whose results do not fit run again.
///
/// # Keys
///
/// `odeon tasks` shows how many runs each task has prevented by holding its key. The metric `odeon_task_runs_skipped_total` has the total.
///
/// A failed task whose key is used again stays listed under a key such as `export#5f0c19d2`, until its [`TaskFailed`] is handled. If an operator
/// retries it, it runs beside the later task. An actor without a handler for [`TaskFailed`] keeps the first and the nine latest failures of each
/// key, and logs the others as it removes them. It keeps fewer if their inputs would fill its room for tasks.
///
/// # Tasks that crash their worker
///
/// A task is delayed and reported if its actor crashes three times during the task.
///
/// A task that exits its process or runs out of memory interrupts all tasks of that worker. To find the cause, Odeon separates the tasks that have
/// `attempts`. After two crashes of their worker in a row, at most 256 of them run in a process. After three crashes, each runs alone among the tasks
/// that were interrupted so often.
///
/// If the worker crashes again while a task runs alone, all crashes in that row count as the task's attempts. A task with `attempts` of 4 or less
/// therefore fails after four crashes, and one with `attempts = 10` fails after ten. A task without `attempts` is retried with a delay of up to a
/// minute.
///
/// A stop, a deployment, and a crash of only the actor use no attempt.
///
/// # The statuses in `odeon tasks`
///
/// | status | meaning |
/// |---|---|
/// | `active` | An attempt is running or queued. |
/// | `waiting` | The task is between two attempts. |
/// | `failed` | The actor has not handled the failure. `retry` makes another attempt, and `cancel` removes the task. |
/// | `succeeded` | The actor has not handled the result. `cancel` discards it although the call has taken effect, so prefer to fix the handler. |
///
/// `cancel` also removes the earlier failures under that key. `odeon inspect` and the dashboard show the tasks of one actor with their ids.
#[derive(Clone)]
pub struct Task(pub(crate) Arc<AttemptState>);

impl Task {
    /// Returns a UUID that is the same in every attempt, and that no other task has. Pass it to other services as an idempotency key.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the key that was passed to `run_task`.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.0.key
    }

    /// Returns the global name of the task's actor.
    #[must_use]
    pub fn actor(&self) -> &str {
        &self.0.actor
    }

    /// Returns the number of this attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.0.number
    }

    /// Returns the system that the task runs in.
    #[must_use]
    pub fn system(&self) -> System {
        System { inner: self.0.system.clone() }
    }

    /// Returns the one value of type `T` that all tasks of this process share, such as an HTTP client or a connection pool.
    ///
    /// The first call awaits `create`, and concurrent calls wait for it. To share two values of one type, wrap them in your own types.
    ///
    /// # Errors
    ///
    /// Returns the error of `create`. The next call then tries again.
    pub async fn shared<T: Send + Sync + 'static>(
        &self,
        create: impl Future<Output = crate::Result<T>>,
    ) -> crate::Result<Arc<T>> {
        self.0.system.tasks.shared::<T>().get_or_try_init(|| async { create.await.map(Arc::new) }).await.cloned()
    }

    /// Waits on the actors' clock. Unlike `tokio::time::sleep`, it takes no real time in a [`TestSystem`](crate::testing::TestSystem).
    pub async fn sleep(&self, duration: Duration) {
        /// Ends the sleep for a test system, also if the future is dropped.
        struct Asleep<'a>(&'a AttemptState);
        impl Drop for Asleep<'_> {
            fn drop(&mut self) {
                self.0.sleeps_until.store(0, Ordering::SeqCst);
            }
        }
        let time = &self.0.system.clock;
        let until = time.monotonic().saturating_add(clock::nanos(duration));
        let alarm = time.timers.sleep_until(until);
        let _asleep = Asleep(&self.0);
        self.0.sleeps_until.store(until, Ordering::SeqCst);
        alarm.await;
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the task {:?} of {}", self.key(), self.actor())
    }
}

/// A task has used its attempts, has returned a [permanent](crate::Error::permanent) error, or was cancelled by an operator.
///
/// If the actor has no handler for this message, the task stays and is reported, until an operator retries or cancels it. It does not
/// keep a later task from using its key.
#[crate::message(name = "odeon.TaskFailed", internal)]
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TaskFailed {
    /// The key that was passed to `run_task`.
    pub key: String,
    /// See [`Task::id`].
    pub id: String,
    /// The last error.
    pub error: String,
    /// The number of attempts.
    pub attempts: u32,
    /// Whether some attempt may have had an effect, for example because it has timed out or has lost its connection.
    ///
    /// It is false only if the first attempt has returned a permanent error, or if no attempt has begun.
    pub may_have_run: bool,
}
