//! Has a worker load stored states without starting their actors, so that an upgrade or an import fails before it changes anything.

use crate::questions::WorkerQuestions;
use odeon_cluster::states::ListedState;
use odeon_protocol::{
    Reason, WorkerId,
    control::{FromAgent, Refusal, ToAgent},
    deployment::StateTrial,
    state::{StateBytes, StateSave},
};
use odeon_router::RouterHandle;
use std::time::Duration;
use tokio::time::timeout;

/// A request has at most this many states, and ends with the one that exceeds this size.
const BATCH_STATES_MAX: usize = 256;
const BATCH_BYTES: usize = 1 << 20;
const BATCH_TIMEOUT: Duration = Duration::from_secs(60);

/// The worker that tries the states.
#[derive(Clone)]
pub(crate) struct StateTrials {
    pub(crate) router: RouterHandle,
    pub(crate) questions: WorkerQuestions,
    /// `None` if it has exited.
    pub(crate) worker: Option<WorkerId>,
}

impl StateTrials {
    /// Tries the selected states of a page.
    pub(super) async fn of_page<'a>(
        &self,
        page: &'a [ListedState],
        is_selected: impl Fn(&str, &[u8]) -> bool,
    ) -> Result<Vec<(&'a StateSave, &'a [u8], StateTrial)>, Refusal> {
        let states = page.iter().filter_map(|listed| Some((&listed.save, listed.save.state.as_ref()?)));
        let mut selected = Vec::from_iter(states.filter(|(save, state)| is_selected(&save.type_name, &state.0)));
        selected.sort_by(|(one, _), (other, _)| one.type_name.cmp(&other.type_name));
        let mut results = Vec::new();
        let mut rest = &selected[..];
        while let Some((first, _)) = rest.first() {
            let mut batch = Vec::new();
            let mut bytes = 0;
            for (save, state) in rest.iter().take(BATCH_STATES_MAX) {
                if save.type_name != first.type_name || bytes > BATCH_BYTES {
                    break;
                }
                bytes += state.0.len();
                batch.push((*state).clone());
            }
            let (tried, later) = rest.split_at(batch.len());
            let trials = self.run(&first.type_name, batch).await?;
            results.extend(tried.iter().zip(trials).map(|((save, state), trial)| (*save, &state.0[..], trial)));
            rest = later;
        }
        Ok(results)
    }

    /// Tries some states of one type.
    pub(crate) async fn run(&self, type_name: &str, states: Vec<StateBytes>) -> Result<Vec<StateTrial>, Refusal> {
        let failed =
            |reason, what| Refusal::new(reason, format!("the worker {what} while it loaded states of {type_name}"));
        let exited = || failed(Reason::WorkerLost, "has exited");
        let worker = self.worker.ok_or_else(exited)?;
        let (request, answer) = self.questions.open(worker);
        if !self
            .router
            .try_send_control(worker, &FromAgent::TryStates { request, type_name: type_name.to_owned(), states })
        {
            return Err(exited());
        }
        match timeout(BATCH_TIMEOUT, answer).await {
            Ok(Ok(ToAgent::TriedStates { trials, .. })) => Ok(trials),
            Ok(_) => Err(exited()),
            Err(_) => Err(failed(Reason::Deadline, "has not answered for a minute")),
        }
    }
}
