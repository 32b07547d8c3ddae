//! Machines that restart with an empty disk. Each rejoins as a new host under its old name and address.
//!
//! The old host is evicted first, as an operator would do before admitting the new one.

use super::{AGREEMENT_TIMEOUT, ConventionWorld, admission::Newcomer, breaking::ActiveFault};
use crate::convention::faults::ConventionFault;
use odeon_protocol::{
    erase::boxed,
    peer::{PeerReply, PeerRequest, Renewal, Renewed},
};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

/// The replies of a leader.
type DiskAnswers = Arc<Mutex<Vec<PeerReply>>>;

/// The time for another leader to admit a host, and for that host to request its lease.
const CUT_OFF: Duration = Duration::from_secs(15);

impl ConventionWorld {
    /// Each host in turn loses its disk and rejoins as a new host.
    pub(in crate::convention) fn disks_lost(&mut self) -> Result<(), String> {
        self.form()?;
        for host in 0..self.machines.len() {
            self.lose_disk(host)?;
        }
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    /// A host loses its disk while no other fault is active, and rejoins as a new host.
    pub(super) fn lose_disk(&mut self, host: usize) -> Result<(), String> {
        self.tell(format!("h{} has lost its disk", host + 1));
        *self.report.faults.entry(ConventionFault::LostDisk).or_default() += 1;
        self.kill(host);
        let newcomer = self.replace_disk(host);
        let until = self.now + Duration::from_millis(500 + self.random.below(4000));
        while self.now < until {
            self.step()?;
        }
        self.admit(newcomer)?;
        self.start(host, false)?;
        self.until_agreed(AGREEMENT_TIMEOUT)
    }

    /// A leader is cut off, so it learns of neither its successor nor a newly admitted host. It must not tell that host
    /// that it is not a member.
    pub(in crate::convention) fn admission_past_a_former_leader(&mut self) -> Result<(), String> {
        self.form()?;
        let led = self.current_leader().ok_or("nobody leads")?;
        let host = (led + 1 + self.random.below(self.machines.len() as u64 - 1) as usize) % self.machines.len();
        self.tell(format!("h{}, which leads, is cut off from all but h{}, which has lost its disk", led + 1, host + 1));
        let until = self.now + CUT_OFF;
        let others = (0..self.machines.len()).filter(|other| *other != host && *other != led);
        self.active.extend(others.map(|other| ActiveFault { fault: ConventionFault::Split, host: led, other, until }));
        self.update_paths();
        self.kill(host);
        let newcomer = self.replace_disk(host);
        self.admit(newcomer)?;
        self.start(host, false)?;
        let answers = DiskAnswers::default();
        while self.now < until {
            self.step()?;
            if self.is_each(500) {
                self.renew_with(host, led, &answers);
            }
        }
        let answers = std::mem::take(&mut *answers.lock());
        if answers.is_empty() || answers.contains(&PeerReply::Renewed(Renewed::NotMember)) {
            return Err(format!("h{} answered h{} {answers:?}", led + 1, host + 1));
        }
        self.until_agreed(AGREEMENT_TIMEOUT)
    }

    /// Sends a lease renewal to another host, as if that host were the leader.
    fn renew_with(&self, host: usize, leader: usize, answers: &DiskAnswers) {
        let leader = self.machines[leader].key().node();
        let answers = answers.clone();
        self.machines[host].within(|handle| {
            let handle = handle.clone();
            let renewal = Renewal { node: handle.me(), boot: handle.boot(), generation: 1, number: 1 };
            tokio::spawn(boxed(async move {
                let answer = handle.call(leader, PeerRequest::Renew(renewal), AGREEMENT_TIMEOUT).await;
                answers.lock().extend(answer);
            }));
        });
    }

    /// Gives a stopped machine an empty disk, so that it has to be admitted as a new host.
    pub(super) fn replace_disk(&mut self, host: usize) -> Newcomer {
        let was = self.machines[host].key().node();
        self.machines[host].wipe();
        Newcomer::new(host, Some(was))
    }
}
