//! This agent's view of the leader and the voters. It comes from the local Raft log if the agent receives it, and otherwise from other
//! agents.

use crate::{
    raft::{confirm::Confirmations, group::RaftGroup},
    storage::TypeConfig,
    wire::{Leadership, LogPosition},
};
use odeon_protocol::{NodeId, Time};
use openraft::{RaftMetrics, rt::WatchReceiver};
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use tokio::{sync::Notify, time::Instant};

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct LeadershipView {
    me: NodeId,
    /// This agent's Raft instance, if it joined with a voter token.
    group: Option<RaftGroup>,
    confirmations: Option<Confirmations>,
    /// The leader that another agent last reported, or 0 for none.
    hint: AtomicU64,
    /// When other agents last reported the leader and the voters, and their report.
    heard: Mutex<(Option<Instant>, Leadership)>,
    /// When a leader last appended to the log.
    fed: Mutex<Option<Instant>>,
    /// Requests a search for the leader.
    pub(crate) search_requested: Notify,
}

impl LeadershipView {
    pub(crate) fn new(me: NodeId, group: Option<RaftGroup>) -> Self {
        Self {
            me,
            confirmations: group.as_ref().map(Confirmations::start),
            group,
            hint: AtomicU64::new(0),
            heard: Mutex::default(),
            fed: Mutex::default(),
            search_requested: Notify::new(),
        }
    }

    /// Discards the reports about the previous voters after a recovery.
    pub(crate) fn forget(&self) {
        *self.heard.lock() = Default::default();
    }

    /// Records that a leader appended to this agent's log.
    pub(crate) fn fed(&self) {
        *self.fed.lock() = Some(Instant::now());
    }

    /// Returns the leader, as far as this agent knows.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        let by_log = if self.prefers_reports() { None } else { self.leadership_by_log().leader };
        let by_log = by_log.filter(|leader| *leader != self.me || self.leads_by_log());
        let hint = Some(self.hint.load(Ordering::Relaxed)).filter(|hint| *hint != 0);
        by_log.or(hint.map(NodeId))
    }

    /// Returns whether other agents' reports override the local log. They do if they are recent and no leader is appending to the log.
    fn prefers_reports(&self) -> bool {
        !self.is_fed() && self.heard.lock().0.is_some_and(|when| when.elapsed() < SILENT_MAX)
    }

    /// Returns the leadership according to the local log, or the default on an agent without a log.
    fn leadership_by_log(&self) -> Leadership {
        let Some(group) = &self.group else { return Leadership::default() };
        let metrics = group.raft.metrics();
        let now = metrics.borrow_watched();
        let membership = now.membership_config.membership();
        let voters = membership.voter_ids().map(NodeId).collect();
        let stand_bys = membership.non_write_voter_ids().map(NodeId).collect();
        let (term, index) = now.membership_config.log_id().map_or((0, 0), |id| (id.leader_id.term, id.index));
        let members_since = LogPosition { recovery: group.log.recovery(), term, index };
        Leadership { term: now.current_term, leader: now.current_leader.map(NodeId), voters, stand_bys, members_since }
    }

    /// Records the leader that another agent reported. `None` starts a search, and means that the agent knew no leader or that the known
    /// leader did not reply.
    pub(crate) fn hint(&self, leader: Option<NodeId>) {
        self.hint.store(leader.map_or(0, |leader| leader.0), Ordering::Relaxed);
        if leader.is_none() {
            self.search_requested.notify_one();
        }
    }

    /// Records another agent's report of the leader and the voters.
    pub(crate) fn hear(&self, says: &Leadership) {
        let mut heard = self.heard.lock();
        let (when, known) = &mut *heard;
        if supersedes(says, known) {
            *when = Some(Instant::now());
            *known = says.clone();
            if says.leader.is_some() {
                self.hint(says.leader);
            }
        }
    }

    /// Returns this agent's best knowledge of the leader and the voters.
    pub(crate) fn known(&self) -> Leadership {
        let log = self.leadership_by_log();
        if log.voters.is_empty() || self.prefers_reports() { completed(self.heard.lock().1.clone(), log) } else { log }
    }

    /// Waits until the leader or the term changes. Never returns on an agent without a log.
    pub(crate) async fn changes(&self) {
        let Some(group) = &self.group else { return std::future::pending().await };
        let mut metrics = group.raft.metrics();
        let of = |now: &RaftMetrics<TypeConfig>| (now.current_term, now.current_leader);
        let before = of(&metrics.borrow_watched());
        if metrics.wait_until(|now| of(now) != before).await.is_err() {
            std::future::pending().await
        }
    }

    /// Asks a quorum to confirm this agent as the leader. On failure, returns the likely leader.
    pub(crate) async fn confirm(&self) -> Result<(), Option<NodeId>> {
        match &self.confirmations {
            Some(confirmations) => confirmations.confirm().await,
            None => Err(self.leader()),
        }
    }

    /// Returns whether a quorum has confirmed a round or a write that began at most `age` ago.
    pub(crate) fn is_confirmed_within(&self, age: Duration) -> bool {
        self.confirmations.as_ref().is_some_and(|confirmations| confirmations.is_recent(age))
    }

    /// Records that a quorum accepted a write that this leader began at `began`.
    pub(crate) fn confirmed(&self, began: Time) {
        if let Some(confirmations) = &self.confirmations {
            confirmations.confirmed(began);
        }
    }

    /// Returns whether this agent receives the Raft log: it is the leader, or a leader appended recently.
    pub(crate) fn is_fed(&self) -> bool {
        self.leads() || self.fed.lock().is_some_and(|when| when.elapsed() < SILENT_MAX)
    }

    /// Returns the voters, as far as this agent knows.
    pub(crate) fn voters(&self) -> BTreeSet<NodeId> {
        self.known().voters.into_iter().collect()
    }

    /// Returns whether the last voter change in the local log is complete and committed, so that it determines the quorum.
    pub(crate) fn voters_are_settled(&self) -> bool {
        let Some(group) = &self.group else { return true };
        let metrics = group.raft.metrics();
        let now = metrics.borrow_watched();
        let known = &now.membership_config;
        known.membership().get_joint_config().len() <= 1 && *known.log_id() <= now.last_applied
    }

    /// Returns whether this agent no longer receives the log, and other agents report that it is not a voter.
    pub(crate) fn is_dropped(&self) -> bool {
        self.prefers_reports() && !self.known().voters.contains(&self.me)
    }

    /// Returns whether this agent is the leader and is able to act as one.
    pub(crate) fn leads(&self) -> bool {
        // Raft is paused while the disk is full, and does not learn of new leaders in that time.
        self.leads_by_log() && self.group.as_ref().is_some_and(|group| !group.log.is_full())
    }

    /// Returns whether this agent is the leader, as far as it knows, even if its disk is full. In that case, only the next entry triggers
    /// the election of another leader.
    pub(crate) fn leads_by_log(&self) -> bool {
        let Some(group) = &self.group else { return false };
        let (state, term) = {
            let metrics = group.raft.metrics();
            let now = metrics.borrow_watched();
            (now.state, now.current_term)
        };
        // Raft also stalls while the disk is slow.
        state == openraft::ServerState::Leader && !self.knows_leader_after(term)
    }

    /// Returns whether other agents have reported a leader of a later term, which a quorum must have elected.
    fn knows_leader_after(&self, term: u64) -> bool {
        let heard = self.heard.lock();
        heard.1.leader.is_some() && heard.1.term > term
    }
}

/// Returns the report, with the voters and standbys of the local log if those are newer.
fn completed(report: Leadership, log: Leadership) -> Leadership {
    let is_log_newer = !log.voters.is_empty() && log.members_since > report.members_since;
    if is_log_newer { Leadership { term: report.term, leader: report.leader, ..log } } else { report }
}

/// Returns whether a new report replaces the known one. A report that names a leader wins, then the higher term, and then the newer voters.
/// The term alone is not enough, because a voter that was removed while offline keeps raising its term without knowing a leader.
fn supersedes(says: &Leadership, known: &Leadership) -> bool {
    let order = |of: &Leadership| (of.leader.is_some(), of.term, of.members_since);
    order(says) > order(known) || order(says) == order(known) && says.leader.is_some()
}

/// A stream is considered broken after this long without a message.
pub(crate) const SILENT_MAX: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_with_a_leader_beats_a_removed_voters_higher_term() {
        let of = |term, leader: Option<u64>| Leadership { term, leader: leader.map(NodeId), ..Leadership::default() };
        assert!(supersedes(&of(17, Some(1)), &of(35, None)) && !supersedes(&of(36, None), &of(17, Some(1))));
        assert!(supersedes(&of(18, Some(2)), &of(17, Some(1))) && !supersedes(&of(16, Some(3)), &of(17, Some(1))));
        assert!(supersedes(&of(17, Some(1)), &of(17, Some(1))), "a repeated report refreshes the known one");
        assert!(supersedes(&of(2, None), &of(1, None)) && !supersedes(&of(2, None), &of(2, None)));
    }

    fn with_voter(voter: u64, recovery: u64, index: u64) -> Leadership {
        let members_since = LogPosition { recovery, term: 1, index };
        Leadership { term: 3, leader: Some(NodeId(2)), voters: vec![NodeId(voter)], stand_bys: vec![], members_since }
    }

    #[test]
    fn the_old_voters_of_a_standby_that_is_catching_up_replace_no_newer_ones() {
        let old = with_voter(1, 0, 0);
        let new = with_voter(2, 0, 184);
        assert!(supersedes(&new, &old) && !supersedes(&old, &new));
        let deposed = Leadership { term: 7, leader: None, ..new.clone() };
        assert_eq!(completed(old, deposed), new);
    }

    #[test]
    fn reported_voters_replace_those_of_an_older_log() {
        for reported in [with_voter(1, 0, 185), with_voter(1, 1, 0)] {
            assert_eq!(completed(reported.clone(), with_voter(2, 0, 184)), reported);
        }
    }
}
