//! Runs dynamic actor types in a worker.

use super::DynamicType;
use crate::worker::{Interpreter, Worker};

impl Worker {
    /// Creates a worker whose actors run on an interpreter's event loop. Call `run` on another thread.
    #[doc(hidden)]
    pub fn hosted(types: &[DynamicType], interpreter: Interpreter) -> Self {
        Self::in_interpreter(types.iter().map(|dynamic| dynamic.0).collect(), interpreter)
    }
}
