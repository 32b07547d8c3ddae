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

pub(crate) use attempt::{Attempt, AttemptState};
pub use kind::TaskOptions;
pub(crate) use kind::{TaskBody, TaskKind, typed_body};
pub use output::{TaskOutput, TaskValue};
pub(crate) use pool::TaskPool;

use crate::{actor::Actor, core::clock, message::Message, system::System};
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
        let (alarm, _asleep) = (time.timers.sleep_until(until), Asleep(&self.0));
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
    pub may_have_run: bool,
}
