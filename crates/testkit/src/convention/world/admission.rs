//! Admits hosts, both at the start of a run and when they rejoin as new hosts.

use super::{AGREEMENT_TIMEOUT, ConventionWorld};
use crate::convention::machine::SimulatedHost;
use odeon_cluster::directory::{Joiner, Role};
use odeon_node::{convention::admit_simulated, identity::Belonging};
use odeon_protocol::{Boot, NodeId, Time, erase::boxed, migrate::Revision};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

/// The time after which a leader that has not replied is assumed to be gone.
const REPLY_TIMEOUT: Duration = Duration::from_secs(12);

/// A leader's reply, once it has arrived.
type AdmissionAnswer = Arc<Mutex<Option<Result<Belonging, String>>>>;

/// A host that waits to be admitted.
pub(super) struct Newcomer {
    pub(super) host: usize,
    /// Its previous identity, which is evicted first.
    was: Option<NodeId>,
    asked: Option<(Time, AdmissionAnswer)>,
}

impl Newcomer {
    pub(super) const fn new(host: usize, was: Option<NodeId>) -> Self {
        Self { host, was, asked: None }
    }
}

impl ConventionWorld {
    /// Returns a host that considers itself the leader. If there are several, it prefers the one that most hosts follow.
    pub(super) fn current_leader(&self) -> Option<usize> {
        let leads = |machine: &SimulatedHost| {
            let leader = machine.within(|handle| handle.status().leader).flatten();
            machine.runs() && leader == Some(machine.name())
        };
        let is_followed = |machine: &SimulatedHost| Some(machine.name()) == self.leader;
        let followed = self.machines.iter().position(|machine| is_followed(machine) && leads(machine));
        followed.or_else(|| self.machines.iter().position(leads))
    }

    /// Waits until a host is admitted.
    pub(super) fn admit(&mut self, mut newcomer: Newcomer) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        while !self.is_admitted(&mut newcomer) {
            if self.now > until {
                return Err(format!("h{} is not let in within {AGREEMENT_TIMEOUT:?}", newcomer.host + 1));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Starts a host that has lost its disk as soon as it is admitted.
    pub(super) fn reconcile_newcomer(&mut self) -> Result<(), String> {
        if !self.is_each(50) {
            return Ok(());
        }
        let Some(mut newcomer) = self.newcomer.take() else { return Ok(()) };
        if self.is_admitted(&mut newcomer) {
            return self.start(newcomer.host, false);
        }
        self.newcomer = Some(newcomer);
        Ok(())
    }

    /// The host that was asked may have lost the leadership since. Then the next leader is asked, as a joining agent would do.
    fn is_admitted(&self, newcomer: &mut Newcomer) -> bool {
        let Some((since, answer)) = newcomer.asked.take() else {
            let answer = self.current_leader().map(|leader| self.ask_to_admit(leader, newcomer));
            newcomer.asked = answer.map(|answer| (self.now, answer));
            return false;
        };
        let said = answer.lock().take();
        match said {
            Some(Ok(belonging)) => {
                self.machines[newcomer.host].join(belonging);
                return true;
            }
            Some(Err(why)) => tracing::info!(why, "a host is not let in"),
            None if self.now.since(since) > REPLY_TIMEOUT => {}
            None => newcomer.asked = Some((since, answer)),
        }
        false
    }

    fn ask_to_admit(&self, leader: usize, newcomer: &Newcomer) -> AdmissionAnswer {
        let machine = &self.machines[newcomer.host];
        let key = machine.key();
        let was = newcomer.was;
        let joiner = Joiner {
            node: key.node(),
            key_hash: key.public().hash(),
            name: machine.name(),
            address: machine.address.to_string(),
            boot: Boot(1),
            role: Role::Voter,
            witness: false,
            revision: Revision::CURRENT,
        };
        let answer = AdmissionAnswer::default();
        let outcome = answer.clone();
        self.machines[leader].within(|handle| {
            let handle = handle.clone();
            tokio::spawn(boxed(async move {
                let evicted = match was {
                    Some(was) => handle.evict(was).await.map_err(|error| error.to_string()),
                    None => Ok(()),
                };
                let belonging = match evicted {
                    Ok(()) => admit_simulated(&handle, key.public(), joiner).await,
                    Err(why) => Err(why),
                };
                *outcome.lock() = Some(belonging);
            }));
        });
        answer
    }
}
