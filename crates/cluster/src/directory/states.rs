//! Which store keeps the states of durable actors, and the moves of a replica set that is not managed yet.
//!
//! Such a move finishes when every member of the new set has reported. `replicas` has the commands of a managed set.

use super::{Change, Decision, Denied, Directory, Role, Standing, names::check_size};
use odeon_protocol::{
    NodeId,
    limits::DIAL_BYTES_MAX,
    state::{StateCopies, StateDatabase},
};
use std::collections::BTreeSet;

/// The maximum number of state replicas.
const COPIES_MAX: usize = 5;

impl Directory {
    /// Returns the hosts that store the states of durable actors.
    #[must_use]
    pub fn state_copies(&self) -> &StateCopies {
        &self.state.states
    }

    /// Returns the database that stores the states instead of the hosts, if there is one.
    #[must_use]
    pub fn state_database(&self) -> Option<&StateDatabase> {
        self.state.database.as_ref()
    }

    pub(super) fn keep_states_in(&self, database: Option<&StateDatabase>, adopts: bool) -> Result<Decision, Denied> {
        check_size("the database name", database.map_or(0, |database| database.label.len()), DIAL_BYTES_MAX)?;
        let changes = match (self.state_database(), database) {
            (Some(known), Some(said)) if known.id == said.id => said.mark > known.mark,
            (None, Some(_)) => adopts || self.state.states.number == 0,
            _ => adopts,
        };
        Ok(Decision::done(changes.then(|| Change::StateDatabase(database.cloned())).into_iter().collect()))
    }

    pub(super) fn keep_states(&self, number: u64, on: &[NodeId]) -> Result<Decision, Denied> {
        let copies = &self.state.states;
        let is_first = on.is_empty();
        let is_obsolete = number != copies.number || self.state.replicas.is_managed;
        if is_obsolete || is_first != (number == 0) || is_first && self.state.database.is_some() {
            return Ok(Decision::done(Vec::new()));
        }
        let next = if is_first { Vec::new() } else { self.check_replica_hosts(on)? };
        Ok(moved(StateCopies { number: number + 1, now: copies.now.clone(), next, filled: Vec::new() }))
    }

    /// Returns the hosts in order and without repetitions, if they can be a replica set.
    pub(super) fn check_replica_hosts(&self, hosts: &[NodeId]) -> Result<Vec<NodeId>, Denied> {
        let hosts: BTreeSet<NodeId> = hosts.iter().copied().collect();
        if hosts.is_empty() {
            return Err(Denied::StatesMoved);
        }
        if hosts.len() > COPIES_MAX {
            return Err(Denied::TooMany { what: "state replicas".to_owned(), max: COPIES_MAX as u64 });
        }
        let may_keep = |node: &NodeId| {
            self.member(*node).is_some_and(|member| member.standing == Standing::In && member.role == Role::Voter)
        };
        match hosts.iter().find(|node| !may_keep(node)) {
            Some(other) => Err(Denied::NotMember(*other)),
            None => Ok(hosts.into_iter().collect()),
        }
    }

    pub(super) fn states_filled(&self, node: NodeId, number: u64) -> Result<Decision, Denied> {
        let copies = &self.state.states;
        if number != copies.number || !copies.next.contains(&node) || self.state.replicas.is_managed {
            return Err(Denied::StatesMoved);
        }
        if copies.filled.contains(&node) {
            return Ok(Decision::done(Vec::new()));
        }
        let mut copies = copies.clone();
        copies.filled.push(node);
        if copies.filled.len() < copies.next.len() {
            return Ok(moved(copies));
        }
        Ok(moved(StateCopies { number: number + 1, now: copies.next, ..StateCopies::default() }))
    }
}

fn moved(copies: StateCopies) -> Decision {
    Decision::done(vec![Change::StatesMoved(copies)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::Answer,
        directory::Command,
        testing::{four_voters, node},
    };

    fn voters<const N: usize>(numbers: [u64; N]) -> BTreeSet<NodeId> {
        numbers.map(node).into()
    }

    /// Acts as the leader of these voters. Returns whether a command was needed.
    fn lead(directory: &mut Directory, voters: &BTreeSet<NodeId>) -> bool {
        let copies = directory.state_copies();
        let sought = if copies.next.is_empty() { &copies.now } else { &copies.next };
        let on = Vec::from_iter(voters.iter().copied());
        let command =
            (copies.number != 0 && *sought != on).then_some(Command::KeepStates { number: copies.number, on });
        command.map(|command| assert_eq!(directory.apply(&command).answer, Answer::Done)).is_some()
    }

    fn fill(directory: &mut Directory, host: u64) {
        let number = directory.state_copies().number;
        directory.apply(&Command::StatesFilled { node: node(host), number });
    }

    #[test]
    fn replicas_follow_the_voters_once_the_store_is_in_use() {
        let mut directory = four_voters();
        assert!(!lead(&mut directory, &voters([1, 2, 3])), "nobody wants any");
        for _ in 0..2 {
            directory.apply(&Command::KeepStates { number: 0, on: Vec::new() });
            assert_eq!(directory.state_copies(), &StateCopies { number: 1, ..StateCopies::default() });
        }
        assert!(lead(&mut directory, &voters([1, 2, 3])) && !lead(&mut directory, &voters([1, 2, 3])));
        [3, 1, 1].into_iter().for_each(|host| fill(&mut directory, host));
        let copies = directory.state_copies();
        assert_eq!((copies.number, copies.now.len(), copies.filled.len()), (2, 0, 2));
        fill(&mut directory, 2);
        let all = StateCopies { number: 3, now: [1, 2, 3].map(node).into(), ..StateCopies::default() };
        assert_eq!(directory.state_copies(), &all);
        assert!(lead(&mut directory, &voters([1, 2, 4])), "another host votes");
        assert!(lead(&mut directory, &voters([1, 3, 4])), "and another one before it is filled");
        let copies = directory.state_copies();
        assert_eq!((copies.number, &copies.now, &copies.next), (5, &all.now, &[1, 3, 4].map(node).into()));
    }

    #[test]
    fn the_first_store_stays_until_another_is_adopted() {
        let say = |directory: &mut Directory, (id, mark), adopts| {
            directory.apply(&Command::KeepStatesIn {
                database: Some(StateDatabase { id, mark, label: "db".into() }),
                adopts,
            });
            directory.state_database().map(|database| (database.id, database.mark))
        };
        let mut fresh = four_voters();
        let mut used = four_voters();
        for said in [(1, 5), (1, 4), (2, 9)] {
            assert_eq!(say(&mut fresh, said, false), Some((1, 5)));
        }
        let want = Command::KeepStates { number: 0, on: Vec::new() };
        assert_eq!(fresh.apply(&want).delta, None);
        used.apply(&want);
        assert_eq!((say(&mut used, (1, 5), false), say(&mut used, (2, 1), true)), (None, Some((2, 1))));
    }

    #[test]
    fn a_command_for_another_replica_set_changes_nothing() {
        let mut directory = four_voters();
        let unchanged = |directory: &mut Directory, command: Command| assert_eq!(directory.apply(&command).delta, None);
        unchanged(&mut directory, Command::KeepStates { number: 0, on: vec![node(1)] });
        directory.apply(&Command::KeepStates { number: 0, on: Vec::new() });
        unchanged(&mut directory, Command::KeepStates { number: 1, on: Vec::new() });
        unchanged(&mut directory, Command::StatesFilled { node: node(1), number: 1 });
        directory.apply(&Command::KeepStates { number: 1, on: vec![node(1)] });
        unchanged(&mut directory, Command::KeepStates { number: 1, on: vec![node(2)] });
        unchanged(&mut directory, Command::StatesFilled { node: node(1), number: 1 });
        unchanged(&mut directory, Command::StatesFilled { node: node(2), number: 2 });
        let stranger = directory.apply(&Command::KeepStates { number: 2, on: vec![node(9)] }).answer;
        assert_eq!(stranger, Answer::Denied(Denied::NotMember(node(9))));
    }

    #[test]
    fn a_directory_without_its_appended_fields_is_readable_and_has_no_replicas() {
        let mut directory = four_voters();
        let bytes = postcard::to_stdvec(&directory).unwrap();
        let added =
            (StateCopies::default(), None::<StateDatabase>, directory.deployments(), directory.replicas().record);
        let nothing = postcard::to_stdvec(&added).unwrap();
        let shorter = &bytes[..bytes.len() - nothing.len()];
        assert_eq!(postcard::from_bytes::<Directory>(shorter).unwrap(), directory);
        directory.apply(&Command::KeepStates { number: 0, on: Vec::new() });
        let bytes = postcard::to_stdvec(&directory).unwrap();
        assert_eq!(postcard::from_bytes::<Directory>(&bytes).unwrap().state_copies().number, 1);
    }
}
