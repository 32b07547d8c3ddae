//! Builds the directory of a new voter group from the data of one surviving host.
//!
//! When a majority of the voters is lost, so are the grants, boots, lease generations and steps that only they knew. Recovery therefore
//! raises every monotonic counter above any value that they might have issued. No name has a holder until it is granted again. The lost
//! hosts are evicted, so that the new group never accepts one of them as a member.

use super::{Denied, Directory, Joiner, Member, NameRecord, NameState, Role, Standing, members, replicas};
use odeon_protocol::NodeId;
use std::{collections::BTreeSet, sync::Arc};

/// The increase that does not rely on a clock. It is more than a group ever issues.
const RECOVERY_RAISES: u64 = 1 << 32;
/// If less time seems to have passed since the previous recovery, one of the clocks was wrong, because a recovery takes longer.
const INTERVAL_MIN_MS: u64 = 1000;
/// The increase for each millisecond since the previous recovery. It is more than a group issues in a millisecond. The numbers
/// stay below 2^53, which JSON represents exactly, until 2039.
const A_MILLISECOND: u64 = 1 << 12;

/// The parameters of a recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryRecovery {
    /// The only voter of the new group. An existing member keeps its record, and a new key is admitted.
    pub keeper: Joiner,
    /// The hosts that may have a log of the old group. They are evicted.
    pub lost: BTreeSet<NodeId>,
    /// The recovery's number: the time in milliseconds since 1970, or the previous recovery's number plus one.
    pub number: u64,
    /// The number of the recovery that the source data belongs to, or 0 if there was none.
    pub before: u64,
}

impl DirectoryRecovery {
    /// Returns the smallest number of a first recovery that raises the epoch 0 above `epoch`.
    #[must_use]
    pub const fn number_above(epoch: u64) -> u64 {
        epoch / A_MILLISECOND
    }

    /// Raises a monotonic counter. If the same data is recovered twice, the later recovery starts above every value that the earlier
    /// recovery's group has issued in the meantime.
    #[must_use]
    pub fn raise(&self, number: u64) -> u64 {
        let since = self.number.saturating_sub(self.before);
        // A fixed increase at every recovery would accumulate, and a restored backup from before those recoveries would fall behind.
        let fixed = if self.before == 0 || since < INTERVAL_MIN_MS { RECOVERY_RAISES } else { 0 };
        number.saturating_add(fixed).saturating_add(since.saturating_mul(A_MILLISECOND))
    }
}

impl Directory {
    /// Returns the name directory that the new group starts with.
    ///
    /// Members, tokens and declarations are kept. Names that had a holder become unplaced, because their last holder is unknown. Members
    /// must give up their leases. The keeper's replica becomes the whole state store.
    ///
    /// # Errors
    /// Fails if the cluster was never founded, or if the keeper was evicted, has left, or has another member's name.
    pub fn recovered(&self, recovery: &DirectoryRecovery) -> Result<Self, Denied> {
        if self.state.convention.is_none() {
            return Err(Denied::NotFounded);
        }
        let mut state = self.state.clone();
        state.version = recovery.raise(state.version);
        state.epoch = recovery.raise(state.epoch);
        let raised = |record: &Arc<NameRecord>| {
            let mut record = NameRecord { epoch: recovery.raise(record.epoch), ..(**record).clone() };
            if record.holder.take().is_some() {
                record.state = NameState::Unplaced;
            }
            record
        };
        state.names = state.names.iter().map(|(name, record)| (name.clone(), raised(record))).collect();
        for member in state.members.values_mut() {
            member.generation = recovery.raise(member.generation);
            if recovery.lost.contains(&member.node) && member.node != recovery.keeper.node {
                member.standing = Standing::Evicted;
                member.dead = true;
            }
        }
        if state.states.number != 0 {
            let mut view = self.replicas();
            let number = view.copies.number;
            let generation = view.record.generation.number;
            replicas::adopt(&mut view, recovery.keeper.node, recovery.raise(number), recovery.raise(generation));
            // The keeper ends this wait by itself if it has a replica that was complete.
            view.record.awaits_import = true;
            state.states = view.copies;
            state.replicas = view.record;
        }
        let mut directory = Self::from(state);
        directory.keep(&recovery.keeper)?;
        Ok(directory)
    }

    /// Makes the keeper a current member with the voter role.
    fn keep(&mut self, keeper: &Joiner) -> Result<(), Denied> {
        let node = keeper.node;
        match self.state.members.get_mut(&node) {
            Some(member) if member.key_hash != keeper.key_hash => return Err(Denied::KeyDiffers(node)),
            Some(member) if member.standing == Standing::In => {
                member.role = Role::Voter;
                return Ok(());
            }
            Some(member) if member.standing == Standing::Evicted => {
                return Err(Denied::Evicted { name: member.name.clone(), node });
            }
            Some(_) => return Err(Denied::NotMember(node)),
            None => {}
        }
        members::check_joiner(keeper)?;
        if let Some(other) = self.host_named(&keeper.name) {
            return Err(Denied::HostNameTaken { name: keeper.name.clone(), node: other.node });
        }
        let member = Member { role: Role::Voter, ..members::new_member(keeper) };
        self.state.members.insert(node, member);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Answer, Claim, Command, Feed, Secret, Token, TokenId},
        lease::{Arrived, LeaseTable, TIMING},
        testing::{boot, claim, claim_of, founded, joiner, named, node},
    };
    use odeon_protocol::{
        Time,
        peer::{Renewal, Renewed},
    };

    /// Voters 1 to 3 and member 4, which holds `b`; `a` is on the voter 2, `c` is dormant.
    fn convention() -> Directory {
        let mut directory = founded();
        let token = Token { id: TokenId(1), role: Role::Voter, admin: false, expires: 1_000, uses: None };
        directory.apply(&Command::CreateToken { token, secret: Secret(vec![7; 32]), now: 0 });
        for host in 2..=4 {
            let role = if host == 4 { Role::Member } else { Role::Voter };
            let joiner = Joiner { role, ..joiner(host) };
            directory.apply(&Command::Admit { token: TokenId(1), joiner, now: 10 });
        }
        for (name, host) in [("a", 2), ("b", 4), ("c", 3)] {
            let answer = directory.apply(&claim(host, name, host, 0)).answer;
            assert!(matches!(answer, Answer::Granted { .. }), "{answer:?}");
        }
        directory.apply(&Command::Started { name: named("b"), epoch: 2 });
        directory.apply(&Command::Released { name: named("c"), epoch: 3, dormant: true });
        directory
    }

    fn recovery(keeper: u64, lost: impl IntoIterator<Item = u64>) -> DirectoryRecovery {
        DirectoryRecovery { keeper: joiner(keeper), lost: lost.into_iter().map(node).collect(), number: 0, before: 0 }
    }

    #[test]
    fn new_epochs_exceed_all_that_the_lost_voters_may_have_granted() {
        let old = convention();
        let mut lost = old.clone();
        // A grant that only the lost voters saw.
        lost.apply(&claim(50, "unseen", 2, 0));
        let mut new = old.recovered(&recovery(1, [1, 2, 3])).unwrap();
        assert_eq!(new.epoch(), old.epoch() + RECOVERY_RAISES);
        for record in new.names() {
            assert_eq!(record.epoch, old.name(&record.name).unwrap().epoch + RECOVERY_RAISES);
        }
        let generation = new.member(node(1)).unwrap().generation;
        let fresh = Command::Claim(Claim { generation, ..claim_of(51, "unseen", 1, 0) });
        let Answer::Granted { epoch, .. } = new.apply(&fresh).answer else { panic!("the name is free here") };
        assert!(epoch > lost.epoch() + 1_000_000);
    }

    #[test]
    fn a_second_recovery_of_the_same_copy_exceeds_the_epochs_of_the_first() {
        const BEGAN: u64 = 1_800_000_000_000;
        let at = |old: &Directory, number, before| {
            old.recovered(&DirectoryRecovery { number, before, ..recovery(1, [1, 2, 3]) }).unwrap()
        };
        // The copy comes from a recovery a minute ago. It is recovered twice, one second apart, with one grant per millisecond in between.
        let old = at(&convention(), BEGAN, 0);
        let mut first = at(&old, BEGAN + 60_000, BEGAN);
        let second = at(&old, BEGAN + 61_000, BEGAN);
        let generation = first.member(node(1)).unwrap().generation;
        for number in 0..1_000 {
            first.apply(&Command::Claim(Claim { generation, ..claim_of(100 + number, &format!("n{number}"), 1, 0) }));
        }
        assert_eq!(first.names().count(), 1_003);
        assert!(second.epoch() > first.epoch() + 99_000 && second.version() > first.version() + 99_000);
        assert!(second.member(node(1)).unwrap().generation > generation);
        assert!(second.names().all(|record| record.epoch > first.epoch()));
        assert!(second.epoch() < 1 << 53, "JSON carries it exactly");
    }

    #[test]
    fn a_copy_from_any_generation_restarts_above_all_later_generations() {
        for choices in 0..720 {
            // Each entry has the number of a recovery, and a counter in a backup from just after it.
            let mut backups = vec![(0, 5)];
            let mut highest = 1000;
            let mut choices = choices;
            for step in 1..=6 {
                let (before, counter) = backups[choices % step];
                let number = 1_800_000_000_000 + 3000 * step as u64;
                let raised = DirectoryRecovery { number, before, ..recovery(1, []) }.raise(counter);
                assert!(raised > highest, "{raised} after {highest}, with {backups:?}");
                backups.push((number, raised));
                highest = raised + 1_000_000;
                choices /= step;
            }
        }
    }

    #[test]
    fn a_clock_that_has_gone_back_does_not_reduce_the_increase() {
        assert!(DirectoryRecovery { number: 5001, before: 5000, ..recovery(1, []) }.raise(0) > RECOVERY_RAISES);
    }

    #[test]
    fn recovery_removes_all_holders_and_keeps_declarations() {
        let old = convention();
        let new = convention().recovered(&recovery(1, [1, 2, 3])).unwrap();
        let states: Vec<_> = new.names().map(|record| (&*record.name, record.state, record.holder)).collect();
        let expected = [("a", NameState::Unplaced), ("b", NameState::Unplaced), ("c", NameState::Dormant)];
        assert_eq!(states, expected.map(|(name, state)| (name, state, None)));
        assert!(old.names().zip(new.names()).all(|(old, new)| old.declaration == new.declaration));
        assert_eq!((new.unplaced().len(), new.names_held(node(4))), (2, 0));
        assert_eq!(new.tokens().count(), 1);
        assert_eq!(new.token_secret(TokenId(1)), old.token_secret(TokenId(1)));
        assert!(new.ca_key().is_some());
    }

    #[test]
    fn lost_voters_are_evicted_and_their_names_can_be_reused() {
        let mut new = convention().recovered(&recovery(1, [1, 2, 3])).unwrap();
        let standing = |number| new.member(node(number)).unwrap().standing;
        let expected = [Standing::In, Standing::Evicted, Standing::Evicted, Standing::In];
        assert_eq!([1, 2, 3, 4].map(standing), expected);
        let again = Joiner { name: joiner(2).name, ..joiner(12) };
        let answer = new.apply(&Command::Admit { token: TokenId(1), joiner: again, now: 10 }).answer;
        assert!(matches!(answer, Answer::Admitted(_)), "{answer:?}");
    }

    #[test]
    fn a_running_member_loses_its_lease_and_keeps_its_incarnation() {
        let old = convention();
        let new = convention().recovered(&recovery(1, [1, 2, 3])).unwrap();
        let generation = old.member(node(4)).unwrap().generation;
        let renewal = Renewal { node: node(4), boot: boot(1), generation, number: 1 };
        let raised = generation + RECOVERY_RAISES;
        let mut leases = LeaseTable::new(TIMING, Time::ZERO);
        let arrived = leases.arrived(renewal, &new, Time::ZERO);
        assert_eq!(arrived, Arrived::Answer(Renewed::Lost { generation: raised }));
        let renewal = Renewal { node: node(2), boot: boot(1), generation: raised, number: 1 };
        assert_eq!(leases.arrived(renewal, &new, Time::ZERO), Arrived::Answer(Renewed::NotMember));
    }

    #[test]
    fn a_follower_that_was_ahead_takes_the_whole_directory() {
        let old = convention();
        let mut ahead = old.clone();
        for number in 0..100 {
            ahead.apply(&claim(100 + number, &format!("n{number}"), 2, 0));
        }
        let mut new = old.recovered(&recovery(1, [1, 2, 3])).unwrap();
        let mut feed = Feed::default();
        let before = new.version();
        assert!(before > ahead.version());
        assert_eq!(feed.since(ahead.version(), new.version(), 9), None);
        let delta = new.apply(&Command::Leave { node: node(4) }).delta.unwrap();
        feed.push(Arc::new(delta));
        assert_eq!(feed.since(ahead.version(), new.version(), 9), None);
        assert_eq!(feed.since(before, new.version(), 9).map(|steps| steps.len()), Some(1));
    }

    #[test]
    fn a_new_host_may_be_the_keeper() {
        let keeper = Joiner { name: joiner(2).name, role: Role::Member, ..joiner(9) };
        let all = DirectoryRecovery { keeper, ..recovery(9, [1, 2, 3]) };
        let new = convention().recovered(&all).unwrap();
        let member = new.member(node(9)).unwrap();
        assert_eq!((member.role, member.standing), (Role::Voter, Standing::In));
        let voters = new.hosts().filter(|host| host.role == Role::Voter).map(|host| host.node);
        assert_eq!(voters.collect::<Vec<_>>(), [node(9)]);
    }

    #[test]
    fn an_unsuitable_keeper_is_refused_with_the_reason() {
        assert_eq!(Directory::default().recovered(&recovery(1, [])), Err(Denied::NotFounded));
        let mut old = convention();
        let taken = Joiner { name: joiner(4).name, ..joiner(9) };
        let denied = old.recovered(&DirectoryRecovery { keeper: taken, ..recovery(9, [1, 2, 3]) });
        assert!(matches!(denied, Err(Denied::HostNameTaken { .. })), "{denied:?}");
        let stranger = Joiner { key_hash: [0; 32], ..joiner(1) };
        let denied = old.recovered(&DirectoryRecovery { keeper: stranger, ..recovery(1, [2]) });
        assert_eq!(denied, Err(Denied::KeyDiffers(node(1))));
        old.apply(&Command::Evict { node: node(3) });
        assert!(matches!(old.recovered(&recovery(3, [1, 2])), Err(Denied::Evicted { .. })));
    }
}
