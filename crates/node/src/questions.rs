//! Matches the answers of workers to the requests that the agent has sent them.

use odeon_protocol::{WorkerId, control::ToAgent};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc};
use tokio::sync::oneshot;

/// The requests to workers that have not been answered. Clones share everything.
#[derive(Clone, Default)]
pub(crate) struct WorkerQuestions(Arc<Mutex<OpenQuestions>>);

#[derive(Default)]
struct OpenQuestions {
    next: u64,
    open: BTreeMap<(WorkerId, u64), oneshot::Sender<ToAgent>>,
}

impl WorkerQuestions {
    pub(crate) fn answered(&self, worker: WorkerId, request: u64, answer: ToAgent) {
        if let Some(asker) = self.0.lock().open.remove(&(worker, request)) {
            // The caller may have timed out.
            drop(asker.send(answer));
        }
    }

    /// Returns the number for a new request, and the receiver of its answer.
    pub(crate) fn open(&self, worker: WorkerId) -> (u64, oneshot::Receiver<ToAgent>) {
        let (asker, answer) = oneshot::channel();
        let mut questions = self.0.lock();
        questions.open.retain(|_, asker| !asker.is_closed());
        questions.next += 1;
        let request = questions.next;
        questions.open.insert((worker, request), asker);
        (request, answer)
    }
}
