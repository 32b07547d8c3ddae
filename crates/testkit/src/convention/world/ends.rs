//! Processes that exit while another host cannot be notified.

use super::{AGREEMENT_TIMEOUT, ConventionWorld, SimulatedHost};
use crate::convention::{faults::ConventionFault, programs::WorkerProgram, world::breaking::ActiveFault};
use odeon_cluster::lease::TIMING;
use odeon_node::convention::ConventionHandle;
use odeon_protocol::{Boot, NodeId};
use std::{collections::BTreeSet, time::Duration};

/// The time for names to be used and children to be created.
const WARM_UP: Duration = Duration::from_secs(5);
/// The length of the partition. It exceeds the lifetime of a child.
const PARTITION_LENGTH: Duration = Duration::from_secs(8);
/// The time for an agent to react to a change in its view of the directory.
const NEWS: Duration = Duration::from_millis(40);

impl ConventionWorld {
    /// Two hosts cannot reach each other. Meanwhile, the worker process of one host exits, and so do some children. If `restarts` is set,
    /// the other host's agent restarts.
    pub(in crate::convention) fn ends_unheard(&mut self, restarts: bool) -> Result<(), String> {
        self.form()?;
        self.pass(WARM_UP)?;
        let (host, other) = self.pair();
        self.tell(format!("h{} and h{} do not reach each other", host + 1, other + 1));
        self.active.push(ActiveFault {
            fault: ConventionFault::Split,
            host,
            other,
            until: self.now + PARTITION_LENGTH,
        });
        self.update_paths();
        self.pass(PARTITION_LENGTH / 4)?;
        self.machines[host].programs.lock().iter_mut().for_each(WorkerProgram::kill);
        if restarts {
            self.kill(other);
            self.start(other, false)?;
        }
        self.pass(PARTITION_LENGTH)?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// An agent is frozen for the maximum time, and is declared dead as it resumes. A link that was closed for this
    /// reason must not be reopened, because the new link would not know which messages were already accepted.
    pub(in crate::convention) fn wakes_too_late(&mut self) -> Result<(), String> {
        self.form()?;
        self.pass(WARM_UP)?;
        let (host, other) = self.pair();
        let start = self.machines[host].within(|handle| (handle.me(), handle.boot())).ok_or("it runs")?;
        let lasts = TIMING.dead - Duration::from_millis(self.random.below(400));
        self.tell(format!("the agent of h{} stands still for {lasts:?}", host + 1));
        self.machines[host].frozen = true;
        self.active.push(ActiveFault { fault: ConventionFault::FreezeAgent, host, other, until: self.now + lasts });
        self.update_paths();
        self.pass(lasts)?;
        let until = self.now + WARM_UP;
        let mut closed = BTreeSet::new();
        while self.now < until {
            self.step()?;
            self.links_stay_closed(start, &mut closed)?;
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// `closed` has the machines that had no link to the incarnation when they knew that it was dead.
    fn links_stay_closed(&self, start: (NodeId, Boot), closed: &mut BTreeSet<usize>) -> Result<(), String> {
        for (number, machine) in self.machines.iter().enumerate() {
            let is_over = machine.within(|handle| handle.directory(|all| !all.boot_lives(start.0, start.1)));
            let links = machine.within(ConventionHandle::links).unwrap_or_default();
            let mut to_start = links.iter().filter(|link| (link.node, link.boot) == start).peekable();
            if is_over != Some(true) {
                closed.remove(&number);
            } else if to_start.peek().is_none() {
                // A link whose connection was already being set up is closed at the agent's next check.
                closed.insert(number);
            } else if closed.contains(&number) && to_start.any(|link| link.connected) {
                return Err(format!("{} takes up a link to a start that is over", machine.name()));
            }
        }
        Ok(())
    }

    /// Agents are killed and restart immediately. Messages must go to the new incarnations as soon as those are known.
    pub(in crate::convention) fn immediate_restarts(&mut self) -> Result<(), String> {
        self.form()?;
        for _ in 0..self.machines.len() {
            self.pass(WARM_UP)?;
            let (host, _) = self.pair();
            self.tell(format!("h{} ends", host + 1));
            self.kill(host);
            self.start(host, false)?;
            let start =
                self.machines[host].within(|handle| (handle.me(), handle.boot())).ok_or("it has just started")?;
            self.until_known(start)?;
            self.pass(NEWS)?;
            self.no_link_to_a_former(start)?;
        }
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    fn until_known(&mut self, (node, boot): (NodeId, Boot)) -> Result<(), String> {
        let until = self.now + AGREEMENT_TIMEOUT;
        let knows = |machine: &SimulatedHost| {
            let known = machine.within(|handle| handle.directory(|all| all.member(node).map(|member| member.boot)));
            known.flatten() == Some(boot)
        };
        while !self.machines.iter().all(knows) {
            if self.now > until {
                return Err(format!("not everybody knows of the start {boot} of {node}"));
            }
            self.step()?;
        }
        Ok(())
    }

    fn no_link_to_a_former(&self, (node, boot): (NodeId, Boot)) -> Result<(), String> {
        let former = |machine: &SimulatedHost| {
            let links = machine.within(ConventionHandle::links).unwrap_or_default();
            links.iter().any(|link| link.node == node && link.boot < boot)
        };
        match self.machines.iter().find(|machine| former(machine)) {
            Some(machine) => Err(format!("{} keeps a link to a former start of {node}", machine.name())),
            None => Ok(()),
        }
    }

    fn pass(&mut self, span: Duration) -> Result<(), String> {
        let until = self.now + span;
        while self.now < until {
            self.step()?;
        }
        Ok(())
    }

    fn pair(&mut self) -> (usize, usize) {
        let hosts = self.machines.len() as u64;
        let host = self.random.below(hosts);
        (host as usize, ((host + 1 + self.random.below(hosts - 1)) % hosts) as usize)
    }
}
