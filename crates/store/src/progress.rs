//! The progress of long operations, which the command line polls while it waits for their result.

use odeon_protocol::{Reason, control::Refusal};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};

const OPERATIONS_MAX: usize = 64;

/// The operations that are running, each with one line about its progress.
#[derive(Clone, Default)]
pub struct Operations(Arc<Mutex<BTreeMap<String, String>>>);

/// One running operation. It ends when this is dropped.
pub struct Progress {
    operations: Operations,
    name: String,
}

impl Operations {
    /// Registers an operation, unless the same one is running.
    pub fn begin(&self, name: String) -> Result<Progress, Refusal> {
        let mut running = self.0.lock();
        if let Some(progress) = running.get(&name) {
            let text = format!("`{name}` is already running in the agent, and will finish by itself: {progress}");
            return Err(Refusal { reason: Reason::Taken, text });
        }
        if running.len() >= OPERATIONS_MAX {
            return Err(Refusal {
                reason: Reason::Full,
                text: format!("{OPERATIONS_MAX} operations are already running"),
            });
        }
        running.insert(name.clone(), format!("{name}: in progress"));
        Ok(Progress { operations: self.clone(), name })
    }

    /// Returns the progress of each running operation.
    pub fn list(&self) -> BTreeMap<String, String> {
        self.0.lock().clone()
    }
}

impl Progress {
    /// Replaces the line about its progress.
    pub fn set(&self, text: String) {
        self.operations.0.lock().insert(self.name.clone(), text);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.operations.0.lock().remove(&self.name);
    }
}
