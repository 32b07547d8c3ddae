//! Chooses the host for an actor. The choice may have to wait for more information about the hosts, or for a host that meets the
//! requirements.
//!
//! - **W-1.** All creations that wait for a host are in one list. They are retried when the capabilities or actor types of a host change.

use super::{
    Controller, HostFacts,
    create::may_try_another,
    placer::{CachedHosts, HostRequest},
};
use odeon_cluster::HostView;
use odeon_protocol::{NodeId, Reason, control::Refusal};
use std::time::Duration;

/// The interval at which a creation checks for new information about the hosts.
const FACTS_PAUSE: Duration = Duration::from_millis(100);

/// Called with the chosen host, or with the reason why there is none.
pub(super) type WithHost = Box<dyn FnOnce(&mut Controller, Result<(NodeId, HostRequest), Refusal>) + Send>;

impl Controller {
    /// Chooses a host for an actor and calls `then`. If no host is suitable, it waits briefly, because capabilities take a moment to spread
    /// and a new agent may not have joined yet. It waits longer if the creator's timeout allows that.
    pub(super) fn choose_host(&mut self, wanted: HostRequest, then: WithHost) {
        // An attached worker may need a new actor to finish its work, even if all hosts are stopping.
        let is_near =
            wanted.spec.near.is_some_and(|near| self.here.contains(near)) && !wanted.not.contains(&self.here.node);
        if is_near && self.evacuation.shutdown.is_some() && self.processes.attached_runs_type(&wanted.spec.type_name) {
            return self.chosen(wanted, Ok(self.here.node), then);
        }
        let mut cached = self.placer.take_hosts().unwrap_or_else(|| CachedHosts::new(self.parts.convention.hosts()));
        HostFacts::of(self).update_own_host(&mut cached.hosts);
        if let Ok(host) = self.placer.choose(&wanted, &cached.hosts, &self.processes) {
            self.placer.keep_hosts(cached);
            return self.chosen(wanted, Ok(host), then);
        }
        let hosts = self.hosts();
        match self.placer.choose(&wanted, &hosts, &self.processes) {
            Err(why) if may_try_another(&why) && wanted.may_learn(self.here.node, &hosts, &self.processes) => {
                self.effects.later(FACTS_PAUSE, move |controller| controller.choose_host(wanted, then));
            }
            chosen => self.chosen(wanted, chosen, then),
        }
    }

    /// Retries the waiting creations, because the hosts may have changed.
    pub(super) fn retry_waiting_creations(&mut self) {
        let waiting = self.placer.take_waiting();
        if waiting.is_empty() {
            return;
        }
        let hosts = self.hosts();
        for (wanted, then) in waiting {
            let chosen = self.placer.choose(&wanted, &hosts, &self.processes);
            self.chosen(wanted, chosen, then);
        }
    }

    fn chosen(&mut self, wanted: HostRequest, chosen: Result<NodeId, Refusal>, then: WithHost) {
        match chosen {
            Err(why) if may_try_another(&why) && !self.stopping && self.placer.may_wait(&wanted) => {
                self.placer.wait(wanted, then)
            }
            Err(why) if why.reason == Reason::NoSuchType => {
                let why = self.deployment_is_down(&wanted.spec.type_name).unwrap_or(why);
                then(self, Err(why));
            }
            chosen => then(self, chosen.map(|host| (host, wanted.spent()))),
        }
    }

    /// Returns the refusal for a type that a deployment has. That type is not unknown, for example while all hosts are restarting.
    fn deployment_is_down(&self, type_name: &str) -> Option<Refusal> {
        let owner = self.parts.convention.directory(|directory| directory.owner_of(type_name).map(str::to_owned))?;
        let text = format!(
            "the type {type_name} belongs to the deployment {owner}, but none of its workers is running. Retry, or see \
             `odeon deployments`"
        );
        Some(Refusal::new(Reason::NoHost, text))
    }

    /// See [`HostFacts::hosts`].
    pub(super) fn hosts(&self) -> Vec<HostView> {
        HostFacts::of(self).hosts()
    }
}
