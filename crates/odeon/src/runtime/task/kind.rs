//! Describes one task function of an actor type.

use super::{Task, TaskHandler};
use crate::{
    data::{
        message::Message,
        shape::{ShapeWriter, WrittenAs},
    },
    error::Result,
    runtime::backend::BoxFuture,
};
use odeon_cluster::workflow::{task_type_id, tasks::AttemptResult};
use odeon_protocol::{
    hash::fnv1a,
    limits::{TASK_CONCURRENCY, TASK_TIMEOUT},
};
use std::{fmt, sync::Arc, time::Duration};

/// The options of `#[task]`.
#[derive(Clone, Copy, Debug)]
pub struct TaskOptions {
    /// The timeout of one attempt.
    pub timeout: Duration,
    /// How many attempts may fail.
    pub attempts: u32,
    /// How many attempts run at once in one process.
    pub concurrency: u32,
}

impl TaskOptions {
    /// The options of a task that sets none.
    pub const DEFAULT: Self = Self { timeout: TASK_TIMEOUT, attempts: u32::MAX, concurrency: TASK_CONCURRENCY };
}

/// Deserializes the input, and returns the future of one attempt.
pub(crate) type TaskBody =
    Arc<dyn Fn(&WrittenAs, &[u8], Task) -> Result<BoxFuture<'static, AttemptResult>> + Send + Sync>;

pub(crate) fn typed_body<M: Message, F>(function: impl Fn(M, Task) -> F + Send + Sync + 'static) -> TaskBody
where
    F: Future<Output = AttemptResult> + Send + 'static,
{
    Arc::new(move |written, bytes, task| Ok(Box::pin(function(written.read(bytes)?, task))))
}

/// One task function. It is identified by its input, to which the names and the schema belong.
pub(crate) struct TaskKind {
    pub(crate) name: &'static str,
    pub(crate) former_names: &'static [&'static str],
    pub(crate) fingerprint: u64,
    pub(crate) shape: Box<dyn Fn() -> ShapeWriter + Send + Sync>,
    pub(crate) options: TaskOptions,
    pub(crate) body: TaskBody,
}

impl TaskKind {
    pub(crate) fn of<A: TaskHandler<M>, M: Message>() -> Self {
        Self {
            name: M::NAME,
            former_names: M::FORMER_NAMES,
            fingerprint: M::FINGERPRINT,
            shape: Box::new(ShapeWriter::written::<M>),
            options: A::OPTIONS,
            body: typed_body(A::attempt),
        }
    }

    /// Returns the ids under which a stored task is recognized. New tasks get the first one.
    pub(crate) fn type_ids(&self) -> impl Iterator<Item = u64> {
        self.former_names.iter().chain([&self.name]).map(|name| task_type_id(fnv1a(name)))
    }
}

impl fmt::Debug for TaskKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TaskKind").field(&self.name).finish()
    }
}
