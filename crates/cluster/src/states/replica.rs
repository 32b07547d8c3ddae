//! What one replica does when the directory changes: whether it trusts its disk, serves requests, or merges the others.

use super::{Condition, ReplicaCommand, ReplicaRecord, StateCopies, sources_needed};
use odeon_protocol::{
    NodeId,
    directory::Command,
    planted::{self, Fault},
};
use serde::{Deserialize, Serialize};

/// The parts of the directory that concern the replicas.
///
/// A replica acts only on a directory that already lists the current boot of its agent. That directory is at least as new as any
/// that an earlier boot saw, so the replica never returns to an older number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaView {
    /// The replica set.
    pub copies: StateCopies,
    /// Watermarks and the generation.
    pub record: ReplicaRecord,
}

impl ReplicaView {
    /// Returns whether the host is in the current or the next replica set.
    #[must_use]
    pub fn has(&self, node: NodeId) -> bool {
        self.copies.now.contains(&node) || self.copies.next.contains(&node)
    }

    /// Returns the members of the current and the next replica set, each one once.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        let joining = self.copies.next.iter().filter(|node| !self.copies.now.contains(node));
        self.copies.now.iter().chain(joining).copied().collect()
    }

    /// Returns the command that reports a member of the next set as filled.
    #[must_use]
    pub const fn filled(&self, node: NodeId) -> Command {
        let number = self.copies.number;
        match self.record.is_managed {
            true => Command::Replicas(ReplicaCommand::Filled { node, number }),
            false => Command::StatesFilled { node, number },
        }
    }

    fn is_adopting(&self, node: NodeId) -> bool {
        let generation = &self.record.generation;
        // After the first watermark, a disk of another generation is no longer the one that the operator accepted.
        generation.is_adopted && generation.kept_by.contains(&node) && !self.record.watermarks.contains_key(&node)
    }
}

/// A replica's description of its own data. It is stored with that data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaMark {
    /// How much of the store the replica has.
    pub condition: Condition,
    /// The generation of the data.
    pub generation: u64,
    /// Raised on disk first and then in the directory, at every start and while states change.
    pub watermark: u64,
}

/// The situation when a replica opened its files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Opening {
    /// The number of the replica set. Acknowledgements that were lost before the opening have this number at most.
    pub number: u64,
    /// The watermark after the first [`ReplicaMark::follow`].
    pub watermark: u64,
}

/// What has to happen to a replica's data before it takes a new mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// The data stays as it is.
    None,
    /// The tombstones from before this time are removed.
    Purge(u64),
    /// The files are renamed, and the replica continues with empty ones.
    SetAside,
}

/// The next thing that a replica has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Duty {
    /// Nothing, apart from catching up.
    None,
    /// Wait for the directory to change.
    Wait,
    /// Propose a command.
    Propose(Command),
    /// Once this many other intact members of the current set can be read, raise the watermark on disk and then propose it.
    Register(usize),
    /// Merge this many other intact members of the current set. Then become complete, and report that to a move.
    Fill(usize),
}

impl ReplicaMark {
    /// Returns the mark that the replica has under this directory, and what must happen to its data first.
    #[must_use]
    pub fn follow(self, view: &ReplicaView, me: NodeId) -> (Self, Cleanup) {
        let copies = &view.copies;
        let generation = &view.record.generation;
        if !view.has(me) {
            let condition = if self.condition == Condition::Complete { Condition::Outdated } else { self.condition };
            return (Self { condition, ..self }, Cleanup::None);
        }
        if view.is_adopting(me) && self.generation != generation.number {
            if self.ends_import(view, me) {
                return (self, Cleanup::None);
            }
            return (Self { condition: Condition::Complete, generation: generation.number, ..self }, Cleanup::None);
        }
        let recorded = view.record.watermarks.get(&me).copied();
        let is_old_copy = recorded.is_some_and(|recorded| self.watermark < recorded);
        let was_kept = generation.kept_by.contains(&me) && !generation.is_adopted && !is_old_copy;
        let cleanup = match self.generation {
            _ if self.condition == Condition::Blank => Cleanup::None,
            own if own == generation.number => Cleanup::None,
            own if own + 1 == generation.number && was_kept => Cleanup::Purge(generation.purged_before),
            _ => Cleanup::SetAside,
        };
        let is_joining = !copies.now.contains(&me) && !copies.filled.contains(&me);
        if planted::is(Fault::JoiningReplicaErases) && is_joining && self.condition.was_complete() {
            return (Self { condition: Condition::Filling, generation: generation.number, ..self }, Cleanup::SetAside);
        }
        let is_blank = self.condition == Condition::Blank || cleanup == Cleanup::SetAside;
        let condition = match self.condition {
            _ if is_blank && view.record.is_managed && recorded.is_none() => Condition::Filling,
            _ if is_blank || is_old_copy && !planted::is(Fault::OldDiskIsTrusted) => Condition::Lost,
            condition => condition,
        };
        let watermark = self.watermark.max(recorded.unwrap_or(0));
        (Self { condition, generation: generation.number, watermark }, cleanup)
    }

    /// Returns whether this host was recovered and has the states, which the directory does not know yet.
    fn ends_import(self, view: &ReplicaView, me: NodeId) -> bool {
        let is_unadopted = view.is_adopting(me) && self.generation != view.record.generation.number;
        is_unadopted && view.record.awaits_import && self.condition.was_complete()
    }

    /// Returns whether the replica may answer requests. The mark must be the result of [`Self::follow`].
    ///
    /// After every opening, a replica registers a new watermark before it acknowledges anything. The directory can then tell a lost
    /// disk from a first start, and detects every copy of the disk from before this opening.
    #[must_use]
    pub fn serves(self, view: &ReplicaView, me: NodeId, opening: Opening) -> bool {
        let is_registered = view.record.watermarks.get(&me).is_some_and(|recorded| *recorded > opening.watermark);
        view.has(me) && (!view.record.is_managed || is_registered)
    }

    /// Returns whether the replica's answers count toward a majority of the current set.
    #[must_use]
    pub fn counts(self, view: &ReplicaView, me: NodeId) -> bool {
        self.condition == Condition::Complete && view.copies.now.contains(&me)
    }

    /// Returns what the replica has to do next. The mark must be the result of [`Self::follow`].
    #[must_use]
    pub fn duty(self, view: &ReplicaView, me: NodeId, opening: Opening) -> Duty {
        let StateCopies { number, now, next, filled } = &view.copies;
        if !view.has(me) {
            return Duty::None;
        }
        if self.ends_import(view, me) {
            return Duty::Propose(Command::Replicas(ReplicaCommand::EndImport));
        }
        if !self.serves(view, me, opening) {
            // A new watermark would turn the lost files into an old copy. If they are the last hope, the operator can still put them back.
            return Duty::Register(if self.condition.is_intact() { 0 } else { sources_needed(now.len()) });
        }
        let is_awaited = next.contains(&me) && !filled.contains(&me);
        if self.condition == Condition::Complete && !is_awaited {
            return Duty::None;
        }
        let is_intact = self.condition.is_intact();
        if !is_intact && (*number <= opening.number || filled.contains(&me)) {
            match (view.record.is_managed, next.is_empty()) {
                (true, _) => {
                    return Duty::Propose(Command::Replicas(ReplicaCommand::Fence { node: me, number: *number }));
                }
                // Only a move raises the number of a set that is not managed yet.
                (false, true) => return Duty::Propose(Command::KeepStates { number: *number, on: now.clone() }),
                (false, false) if !is_awaited => return Duty::Wait,
                (false, false) => {}
            }
        }
        if planted::is(Fault::CopyCountsUnfilled) {
            return Duty::Fill(0);
        }
        Duty::Fill(sources_needed(now.len()) - usize::from(is_intact && now.contains(&me)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        states::Generation,
        testing::{copies, node},
    };
    use Condition::{Blank, Complete, Filling, Lost, Outdated};

    /// Every member has registered the watermark 5.
    fn view(now: &[u64], next: &[u64]) -> ReplicaView {
        let watermarks = now.iter().chain(next).map(|host| (node(*host), 5)).collect();
        let record = ReplicaRecord { is_managed: true, watermarks, ..ReplicaRecord::default() };
        ReplicaView { copies: copies(now, next), record }
    }

    fn mark(condition: Condition) -> ReplicaMark {
        ReplicaMark { condition, generation: 0, watermark: 5 }
    }

    fn followed(mark: ReplicaMark, view: &ReplicaView) -> (Condition, Cleanup) {
        let (next, cleanup) = mark.follow(view, node(1));
        assert_eq!(next.follow(view, node(1)), (next, Cleanup::None), "a second call changes nothing");
        (next.condition, cleanup)
    }

    #[test]
    fn no_change_of_the_replica_set_touches_the_data() {
        let sets: [&[u64]; 5] = [&[], &[1], &[2], &[1, 2, 3], &[2, 3, 4]];
        for (now, next) in sets.into_iter().flat_map(|now| sets.map(|next| (now, next))) {
            for condition in [Lost, Filling, Outdated, Complete] {
                assert_eq!(followed(mark(condition), &view(now, next)).1, Cleanup::None, "{now:?} to {next:?}");
            }
        }
        assert_eq!(followed(mark(Complete), &view(&[2], &[])).0, Outdated);
    }

    #[test]
    fn an_empty_disk_is_lost_only_if_the_replica_had_registered() {
        let mut view = view(&[1, 2, 3], &[]);
        assert_eq!(followed(ReplicaMark::default(), &view).0, Lost);
        view.record.watermarks.remove(&node(1));
        assert_eq!(followed(ReplicaMark::default(), &view).0, Filling);
        assert_eq!(mark(Filling).duty(&view, node(1), Opening::default()), Duty::Register(0));
    }

    #[test]
    fn a_replica_registers_after_every_opening_before_it_serves() {
        let serves = |watermark| mark(Complete).serves(&view(&[1], &[]), node(1), Opening { number: 1, watermark });
        assert_eq!([4, 5].map(serves), [true, false]);
    }

    #[test]
    fn a_lost_replica_registers_only_when_it_can_be_refilled() {
        let duty = |now| mark(Lost).duty(&view(now, &[]), node(1), Opening { number: 1, watermark: 5 });
        assert_eq!([duty(&[1]), duty(&[1, 2, 3])], [Duty::Register(1), Duty::Register(2)]);
    }

    #[test]
    fn an_old_copy_of_the_disk_is_detected() {
        let old = ReplicaMark { watermark: 4, ..mark(Complete) };
        assert_eq!(old.follow(&view(&[1, 2, 3], &[]), node(1)), (mark(Lost), Cleanup::None));
    }

    #[test]
    fn data_that_missed_a_generation_is_set_aside() {
        let mut view = view(&[1, 2, 3], &[]);
        view.record.generation = Generation { number: 1, kept_by: vec![node(1)], is_adopted: false, purged_before: 9 };
        assert_eq!(followed(mark(Complete), &view), (Complete, Cleanup::Purge(9)));
        assert_eq!(followed(ReplicaMark { watermark: 4, ..mark(Complete) }, &view), (Lost, Cleanup::SetAside));
        view.record.generation.number = 2;
        assert_eq!(followed(mark(Complete), &view), (Lost, Cleanup::SetAside));
        view.record.generation = Generation { number: 1, kept_by: vec![node(2)], ..Generation::default() };
        view.record.watermarks.clear();
        assert_eq!(followed(mark(Outdated), &view), (Filling, Cleanup::SetAside));
    }

    #[test]
    fn an_adoption_applies_to_one_disk_only() {
        let mut view = view(&[1], &[]);
        view.record.generation = Generation { number: 7, kept_by: vec![node(1)], is_adopted: true, purged_before: 0 };
        assert_eq!(followed(mark(Blank), &view).0, Lost, "the disk was wiped after the adoption");
        view.record.watermarks.clear();
        for condition in [Blank, Lost, Filling, Outdated, Complete] {
            assert_eq!(followed(mark(condition), &view), (Complete, Cleanup::None));
        }
    }

    #[test]
    fn a_recovered_host_lets_actors_start_only_if_it_has_the_states() {
        let mut view = view(&[1], &[]);
        let generation = Generation { number: 7, kept_by: vec![node(1)], is_adopted: true, purged_before: 0 };
        view.record = ReplicaRecord { is_managed: true, generation, awaits_import: true, ..ReplicaRecord::default() };
        let duty = |condition| mark(condition).follow(&view, node(1)).0.duty(&view, node(1), Opening::default());
        let end = Duty::Propose(Command::Replicas(ReplicaCommand::EndImport));
        assert_eq!([Complete, Outdated].map(duty), [end.clone(), end]);
        assert!([Blank, Lost, Filling].map(duty).iter().all(|duty| *duty == Duty::Register(0)));
    }

    #[test]
    fn survivors_merge_the_old_set_like_new_members() {
        let duty =
            |condition, now: &[u64], next: &[u64]| mark(condition).duty(&view(now, next), node(1), Opening::default());
        assert_eq!(duty(Complete, &[1, 2, 3], &[]), Duty::None);
        assert_eq!(duty(Complete, &[1, 2, 3], &[1, 2, 4]), Duty::Fill(1));
        assert_eq!(duty(Complete, &[2, 3, 4], &[1, 2, 3]), Duty::Fill(2), "its old data does not count");
        assert_eq!(duty(Complete, &[1, 2, 3, 4, 5], &[1, 2, 3]), Duty::Fill(2));
        assert_eq!(duty(Complete, &[1, 2], &[1]), Duty::Fill(0), "one of a pair continues alone");
        assert_eq!(duty(Filling, &[], &[1]), Duty::Fill(0));
        assert_eq!(duty(Filling, &[1, 2, 3], &[]), Duty::Fill(1), "it has everything that it acknowledged");
        assert_eq!(duty(Lost, &[1, 2, 3], &[]), Duty::Fill(2));
        assert_eq!(duty(Lost, &[1], &[]), Duty::Fill(1), "it waits for an operator instead of starting empty");
    }

    #[test]
    fn a_lost_replica_raises_the_number_before_it_merges() {
        let mut view = view(&[1, 2, 3], &[]);
        let fence = Command::Replicas(ReplicaCommand::Fence { node: node(1), number: 1 });
        assert_eq!(mark(Lost).duty(&view, node(1), Opening { number: 1, watermark: 0 }), Duty::Propose(fence));
        view.record = ReplicaRecord::default();
        let move_in_place = Command::KeepStates { number: 1, on: view.copies.now.clone() };
        assert_eq!(mark(Lost).duty(&view, node(1), Opening { number: 1, watermark: 0 }), Duty::Propose(move_in_place));
    }
}
