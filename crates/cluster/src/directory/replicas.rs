//! The commands that move, fence and adopt the replicas of the state store. [`crate::states`] explains why they lose nothing.

use super::{
    Answer, Change, Decision, Declaration, Denied, Directory, NameRecord, NameState, Proven, Standing,
    names::check_texts,
};
use crate::states::{Generation, ReplicaCommand, ReplicaRecord, ReplicaView, StateCopies, majority};
use odeon_protocol::{Boot, NodeId, erase::CollectTree, limits::NAMES_MAX};
use std::sync::Arc;

impl Directory {
    /// Returns the parts of the directory that concern the replicas.
    #[must_use]
    pub fn replicas(&self) -> ReplicaView {
        ReplicaView { copies: self.state.states.clone(), record: self.state.replicas.clone() }
    }

    /// Returns whether the built-in store has started without its states and waits for an operator.
    #[must_use]
    pub fn awaits_import(&self) -> bool {
        // Before its first watermark, the recovered host may still find that it has the states.
        let record = &self.state.replicas;
        record.awaits_import && !record.watermarks.is_empty() && self.state.database.is_none()
    }

    /// Returns whether a running agent waits for the replica to be moved off this host.
    #[must_use]
    pub fn is_retiring(&self, node: NodeId) -> bool {
        self.state.replicas.retiring.get(&node).is_some_and(|(by, boot)| self.boot_lives(*by, *boot))
    }

    pub(super) fn change_replicas(&self, command: &ReplicaCommand) -> Result<Decision, Denied> {
        let mut view = self.replicas();
        if let ReplicaCommand::Move { number, .. }
        | ReplicaCommand::Filled { number, .. }
        | ReplicaCommand::Fence { number, .. }
        | ReplicaCommand::Adopt { number, .. }
        | ReplicaCommand::Purge { number, .. } = command
            && (*number != view.copies.number || *number == 0)
        {
            return Err(Denied::StatesMoved);
        }
        match command {
            // The leader has planned this move before it learned that the host leaves.
            ReplicaCommand::Move { to, .. } if to.iter().any(|node| self.is_retiring(*node) && !view.has(*node)) => {
                return Err(Denied::StatesMoved);
            }
            ReplicaCommand::Move { to, .. } => begin_move(&mut view, self.check_replica_hosts(to)?),
            ReplicaCommand::Filled { node, .. } => note_filled(&mut view, *node)?,
            ReplicaCommand::Fence { node, .. } => {
                view.copies.number += 1;
                view.copies.filled.retain(|filled| filled != node);
            }
            ReplicaCommand::Watermark { node, generation, watermark } => {
                if !view.has(*node) || *generation != view.record.generation.number {
                    return Err(Denied::StatesMoved);
                }
                let recorded = view.record.watermarks.entry(*node).or_default();
                *recorded = (*recorded).max(*watermark);
            }
            ReplicaCommand::Retire { node, by } => self.retire(&mut view.record, *node, *by)?,
            ReplicaCommand::Adopt { node, .. } => {
                self.check_replica_hosts(&[*node])?;
                let number = view.copies.number + 1;
                let generation = view.record.generation.number + 1;
                adopt(&mut view, *node, number, generation);
            }
            ReplicaCommand::Purge { before, .. } => {
                let number = view.record.generation.number + 1;
                let kept_by = view.members();
                view.record.generation = Generation { number, kept_by, is_adopted: false, purged_before: *before };
                view.copies.number += 1;
            }
            ReplicaCommand::ReserveEpoch { name, declaration } => {
                return self.reserve_epoch(name, declaration.as_ref());
            }
            ReplicaCommand::EndImport => view.record.awaits_import = false,
            ReplicaCommand::UseTables => return Ok(self.use_tables()),
            ReplicaCommand::OpenArchive => return Ok(Decision::done(vec![Change::ArchiveOpened])),
        }
        // A former replica keeps its watermark as long as its host can return, because `History` compares it.
        let members = view.members();
        let may_return = |node: NodeId| self.member(node).is_some_and(|member| member.standing != Standing::Evicted);
        view.record.watermarks.retain(|node, _| members.contains(node) || may_return(*node));
        let moved = (view.copies != self.state.states).then_some(Change::StatesMoved(view.copies));
        let changed = (view.record != self.state.replicas).then(|| Change::Replicas(Box::new(view.record)));
        Ok(Decision::done(moved.into_iter().chain(changed).collect()))
    }

    fn retire(&self, record: &mut ReplicaRecord, node: NodeId, by: Option<(NodeId, Boot)>) -> Result<(), Denied> {
        self.member(node).ok_or(Denied::NoSuchHost(node))?;
        let is_pending = |other: NodeId| self.is_retiring(other) && self.hosts().any(|host| host.node == other);
        record.retiring.retain(|other, _| *other != node && is_pending(*other));
        record.retiring.extend(by.map(|by| (node, by)));
        Ok(())
    }

    fn reserve_epoch(&self, name: &Arc<str>, declaration: Option<&Arc<Declaration>>) -> Result<Decision, Denied> {
        let epoch = self.state.epoch + 1;
        let change = match (self.name(name), declaration) {
            // The record takes the epoch, because a later deletion of the state uses the record's epoch.
            (Some(record), _) if record.holder.is_none() => {
                Change::NameMoved { name: name.clone(), state: record.state, holder: None, epoch }
            }
            (Some(_), _) | (None, None) => Change::EpochRaised(epoch),
            (None, Some(declaration)) => {
                check_texts(name, declaration)?;
                if self.state.names.len() >= NAMES_MAX {
                    return Err(Denied::TooMany { what: "global names".to_owned(), max: NAMES_MAX as u64 });
                }
                Change::Name(Arc::new(NameRecord {
                    name: name.clone(),
                    declaration: declaration.clone(),
                    state: NameState::Dormant,
                    holder: None,
                    host: self.hosts().next().map(|host| host.node).unwrap_or_default(),
                    epoch,
                    proven: Proven::Now,
                }))
            }
        };
        // The operator may save under this epoch, so the name counts as used although it gets no record.
        let used = (self.name(name).is_none() && declaration.is_none()).then(|| Change::NameGone(name.clone()));
        let changes = used.into_iter().chain([change]).collect();
        Ok(Decision { answer: Answer::Granted { epoch, is_first: false }, changes })
    }
}

fn begin_move(view: &mut ReplicaView, to: Vec<NodeId>) {
    if !std::mem::replace(&mut view.record.is_managed, true) {
        // These replicas have acknowledged saves without registering.
        view.record.watermarks = view.members().into_iter().map(|node| (node, 0)).collect_tree();
    }
    let copies = &mut view.copies;
    copies.number += 1;
    copies.next = to;
    copies.filled = Vec::new();
}

fn note_filled(view: &mut ReplicaView, node: NodeId) -> Result<(), Denied> {
    let copies = &mut view.copies;
    if !view.record.is_managed || !copies.next.contains(&node) {
        return Err(Denied::StatesMoved);
    }
    if !copies.filled.contains(&node) {
        copies.filled.push(node);
    }
    if copies.filled.len() >= majority(copies.next.len()) {
        *copies = StateCopies { number: copies.number + 1, now: copies.next.clone(), ..StateCopies::default() };
    }
    Ok(())
}

/// Makes one host's data the whole store, under a new number and generation.
pub(super) fn adopt(view: &mut ReplicaView, node: NodeId, number: u64, generation: u64) {
    view.copies = StateCopies { number, now: vec![node], ..StateCopies::default() };
    let generation = Generation { number: generation, kept_by: vec![node], is_adopted: true, purged_before: 0 };
    view.record = ReplicaRecord { is_managed: true, generation, ..ReplicaRecord::default() };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::Command,
        testing::{boot, claim, declaration, four_voters, named, node},
    };

    /// Hosts 1 to 4, of which a durable actor has asked for the store.
    fn four() -> Directory {
        let mut directory = four_voters();
        directory.apply(&Command::KeepStates { number: 0, on: Vec::new() });
        directory
    }

    fn apply(directory: &mut Directory, command: impl FnOnce(u64) -> ReplicaCommand) -> Answer {
        let mut follower = directory.without_secrets();
        let applied = directory.apply(&Command::Replicas(command(directory.state_copies().number)));
        applied.delta.iter().for_each(|delta| follower.follow(delta).unwrap());
        assert_eq!(follower, directory.without_secrets());
        applied.answer
    }

    fn move_to(directory: &mut Directory, hosts: &[u64], filled: &[u64]) {
        apply(directory, |number| ReplicaCommand::Move { number, to: hosts.iter().copied().map(node).collect() });
        for host in filled {
            apply(directory, |number| ReplicaCommand::Filled { node: node(*host), number });
        }
    }

    #[test]
    fn a_move_finishes_with_a_majority_of_the_new_set() {
        let mut directory = four();
        move_to(&mut directory, &[1, 2, 3], &[3, 3]);
        assert!(directory.state_copies().now.is_empty());
        move_to(&mut directory, &[1, 2, 3], &[3, 1]);
        assert_eq!(directory.state_copies().now, [1, 2, 3].map(node));
        move_to(&mut directory, &[1, 2], &[1]);
        assert_eq!(directory.state_copies().now.len(), 3, "a pair needs both");
    }

    #[test]
    fn reports_under_the_old_rules_do_not_finish_a_move_under_the_new_ones() {
        let mut directory = four();
        directory.apply(&Command::KeepStates { number: 1, on: [1, 2, 3].map(node).into() });
        directory.apply(&Command::StatesFilled { node: node(1), number: 2 });
        let filled = apply(&mut directory, |number| ReplicaCommand::Filled { node: node(2), number });
        assert_eq!(filled, Answer::Denied(Denied::StatesMoved));
        move_to(&mut directory, &[1, 2, 3], &[2]);
        assert_eq!(directory.apply(&Command::StatesFilled { node: node(1), number: 3 }).delta, None);
        assert_eq!(directory.apply(&Command::KeepStates { number: 3, on: vec![node(1)] }).delta, None);
        assert_eq!(directory.replicas().record.watermarks.len(), 3, "they may have acknowledged saves");
    }

    #[test]
    fn a_fence_withdraws_only_the_lost_replicas_report() {
        let mut directory = four();
        move_to(&mut directory, &[1, 2, 3], &[1]);
        apply(&mut directory, |number| ReplicaCommand::Fence { node: node(2), number });
        assert_eq!((directory.state_copies().number, directory.state_copies().filled.len()), (3, 1));
        apply(&mut directory, |number| ReplicaCommand::Fence { node: node(1), number });
        assert_eq!((directory.state_copies().number, directory.state_copies().filled.len()), (4, 0));
    }

    #[test]
    fn a_watermark_of_the_previous_generation_does_not_end_an_adoption() {
        let mut directory = four();
        move_to(&mut directory, &[1, 2, 3], &[1, 2]);
        apply(&mut directory, |number| ReplicaCommand::Adopt { node: node(1), number });
        apply(&mut directory, |_| ReplicaCommand::Watermark { node: node(1), generation: 0, watermark: 9 });
        assert!(directory.replicas().record.watermarks.is_empty());
    }

    #[test]
    fn a_former_replica_keeps_its_watermark_until_its_host_is_evicted() {
        let mut directory = four();
        move_to(&mut directory, &[1, 2], &[1, 2]);
        apply(&mut directory, |_| ReplicaCommand::Watermark { node: node(2), generation: 0, watermark: 9 });
        move_to(&mut directory, &[1], &[1]);
        assert_eq!(directory.history(0, 0, node(2)).watermark, Some(9));
        directory.apply(&Command::Evict { node: node(2) });
        move_to(&mut directory, &[1, 3], &[]);
        assert_eq!(directory.history(0, 0, node(2)).watermark, None);
    }

    #[test]
    fn a_host_that_retires_gets_no_replica() {
        let mut directory = four();
        apply(&mut directory, |_| ReplicaCommand::Retire { node: node(4), by: Some((node(2), boot(1))) });
        let answer = apply(&mut directory, |number| ReplicaCommand::Move { number, to: vec![node(4)] });
        assert_eq!(answer, Answer::Denied(Denied::StatesMoved));
        assert_eq!(apply(&mut directory, |number| ReplicaCommand::Move { number, to: vec![node(3)] }), Answer::Done);
    }

    #[test]
    fn a_retirement_expires_with_the_agent_that_waits_for_it() {
        let mut directory = four();
        apply(&mut directory, |_| ReplicaCommand::Retire { node: node(1), by: Some((node(2), boot(1))) });
        assert!(directory.is_retiring(node(1)));
        directory.apply(&Command::HostDead { node: node(2), boot: boot(1) });
        assert!(!directory.is_retiring(node(1)));
    }

    #[test]
    fn an_imported_state_gets_a_dormant_name_and_an_epoch_above_its_holders() {
        let mut directory = four();
        directory.apply(&claim(1, "held", 2, 0));
        for (name, epoch) in [("held", 2), ("free", 3), ("free", 4)] {
            let declaration = Some(Arc::new(declaration()));
            let answer = apply(&mut directory, |_| ReplicaCommand::ReserveEpoch { name: named(name), declaration });
            assert_eq!((answer, directory.epoch()), (Answer::Granted { epoch, is_first: false }, epoch));
        }
        let record = |name| directory.name(name).map(|record| (record.state, record.epoch));
        assert_eq!([record("held"), record("free")], [Some((NameState::Starting, 1)), Some((NameState::Dormant, 4))]);
    }
}
