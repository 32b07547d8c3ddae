//! A worker that its agent has not started. It connects through the agent's socket, and speaks for actors in other processes.

use super::{DynamicSystem, DynamicType};
use crate::{
    clock,
    error::{Error, Result},
    link::{Link, LinkState, external::ExternalReport, thread::AgentDial},
    runtime::{core::activity::inspect, system::System},
    worker::{Worker, abandon},
};
use odeon_protocol::{activity::Activity, api::HostRow, control::ToAgent, erase::boxed, operator::OperatorCommand};
use parking_lot::Mutex;
use serde_json::json;
use std::{os::fd::OwnedFd, sync::Arc, task::Waker, time::Duration};

/// See the module documentation. A stopping agent waits until its system has stopped.
#[derive(Clone, Debug)]
pub struct Attachment {
    system: System,
    link: Arc<Link>,
}

impl Attachment {
    /// Registers a worker whose own actors run on an event loop. They are killed if the agent is lost.
    pub async fn open(socket: OwnedFd, name: String, types: Vec<DynamicType>, event_loop: Waker) -> Result<Self> {
        let kinds = types.iter().map(|dynamic| dynamic.0).collect();
        let worker = Worker::on_event_loop(name, kinds, event_loop);
        let (system, link, _) = worker.attached(AgentDial::Inherited(socket)).await?;
        link.external.get_or_init(Mutex::default);
        let running = system.clone();
        let mut state = link.watch();
        system.inner.tokio.spawn(boxed(async move {
            drop(state.wait_for(|state| matches!(state, LinkState::Lost(_))).await);
            if !running.inner.is_stopping() {
                abandon(&running).await;
            }
        }));
        Ok(Self { system, link })
    }

    /// Returns the system of the worker's own actors.
    #[must_use]
    pub fn system(&self) -> DynamicSystem {
        DynamicSystem(self.system.clone())
    }

    /// Returns `true` when the agent begins to stop, or `false` when the connection has closed.
    pub async fn stop_requested(self) -> bool {
        let mut state = self.link.watch();
        matches!(state.wait_for(|state| !matches!(state, LinkState::Up)).await.as_deref(), Ok(LinkState::Stop))
    }

    /// Returns the time of `CLOCK_BOOTTIME` until which named actors may run.
    #[must_use]
    pub fn lease(&self) -> Duration {
        let until = self.system.inner.gate.until();
        let is_lost = matches!(*self.link.watch().borrow(), LinkState::Lost(_));
        if is_lost || until == clock::NEVER { Duration::ZERO } else { Duration::from_nanos(until) }
    }

    /// Counts the messages in the mailboxes of the worker's own actors.
    #[must_use]
    pub fn queued_messages(&self) -> usize {
        self.system.inner.registry.all().iter().map(|cell| inspect::queued_messages(cell.head())).sum()
    }

    /// Returns the rows of `odeon hosts`.
    pub async fn hosts(self) -> Result<Vec<HostRow>> {
        let json = self.system.inner.backend().operate(&OperatorCommand::Hosts).await?;
        serde_json::from_str(&json).map_err(Error::other)
    }

    /// Takes the JSON of an `ExternalReport`.
    pub fn report(&self, json: &str) -> Result {
        let ExternalReport { actors, activity } = serde_json::from_str(json).map_err(Error::other)?;
        self.link.external.get_or_init(Mutex::default).lock().update(actors);
        if activity != Activity::default() {
            self.link.say(&ToAgent::Activity(json!(activity).to_string()));
        }
        Ok(())
    }
}
