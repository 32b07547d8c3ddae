//! Replays the feature levels in the Raft logs of releases before 0.2.0.
//!
//! Those releases logged commands that were denied because of a level. A replay has to deny them again, or it would end with another
//! directory. No agent proposes [`Command::RaiseRevision`](crate::directory::Command::RaiseRevision) any more.

use crate::directory::{Change, Decision, Denied, Directory, Member, Standing};
use odeon_protocol::{NodeId, migrate::Revision};

impl Directory {
    /// Returns whether the state store may have the pages of tables.
    #[must_use]
    pub const fn has_tables(&self) -> bool {
        self.state.revision.0 >= Revision::CURRENT.0
    }

    /// Records [`Self::has_tables`] as the last level, which the releases with levels raised before they wrote the first page.
    pub(in crate::directory) fn use_tables(&self) -> Decision {
        Decision::done(Vec::from_iter((!self.has_tables()).then_some(Change::RevisionRaised(Revision::CURRENT))))
    }

    fn revision(&self) -> Revision {
        self.state.revision.max(Revision::FIRST)
    }

    /// Raises the level, unless a voter or a live host has a lower one.
    pub(in crate::directory) fn raise_revision(
        &self,
        revision: Revision,
        voters: &[NodeId],
    ) -> Result<Decision, Denied> {
        if revision <= self.revision() {
            return Ok(Decision::done(Vec::new()));
        }
        let follows = |member: &Member| member.standing == Standing::In && member.role.is_host() && !member.dead;
        if self.members().any(|member| member.revision < revision && (follows(member) || voters.contains(&member.node)))
        {
            return Err(Denied::Outdated);
        }
        Ok(Decision::done(vec![Change::RevisionRaised(revision)]))
    }

    /// Refuses an agent whose level is below that of the directory.
    pub(in crate::directory) fn check_revision(&self, revision: Revision) -> Result<(), Denied> {
        if revision < self.revision() { Err(Denied::Outdated) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::{Answer, Command, Joiner, Role, Secret, Token, TokenId},
        states::ReplicaCommand,
        testing::{boot, founded, joiner, node},
    };

    const DENIED: Answer = Answer::Denied(Denied::Outdated);

    fn admit(host: u64, role: Role, level: u16) -> Command {
        Command::Admit {
            token: TokenId(1),
            joiner: Joiner { role, revision: Revision(level), ..joiner(host) },
            now: 10,
        }
    }

    fn started(host: u64, number: u64, level: u16) -> Command {
        let address = "h:7400".to_owned();
        Command::BootStarted {
            node: node(host),
            boot: boot(number),
            address,
            revision: Revision(level),
            witness: false,
        }
    }

    /// Voters 1 to 3 and the member 4. The first `upgraded` of them have level 2, and the others level 1.
    fn four(upgraded: u64) -> Directory {
        let mut directory = founded();
        let token = Token { id: TokenId(1), role: Role::Voter, admin: false, expires: 1_000, uses: None };
        directory.apply(&Command::CreateToken { token, secret: Secret(vec![7; 32]), now: 0 });
        for (host, role) in [(2, Role::Voter), (3, Role::Voter), (4, Role::Member)] {
            assert!(matches!(directory.apply(&admit(host, role, 1)).answer, Answer::Admitted(_)));
        }
        for host in 1..=upgraded {
            directory.apply(&started(host, 2, 2));
        }
        directory
    }

    fn raise<const N: usize>(directory: &mut Directory, voters: [u64; N]) -> Answer {
        directory.apply(&Command::RaiseRevision { revision: Revision(2), voters: voters.map(node).into() }).answer
    }

    #[test]
    fn a_raise_needs_every_live_host_and_then_keeps_lower_levels_out() {
        assert_eq!(raise(&mut four(3), [1, 2, 3]), DENIED);
        let mut directory = four(4);
        assert_eq!(raise(&mut directory, [1, 2, 3]), Answer::Done);
        assert_eq!(directory.apply(&started(4, 5, 1)).answer, DENIED);
        assert_eq!(directory.apply(&admit(5, Role::Member, 1)).answer, DENIED);
        assert!(matches!(directory.apply(&admit(5, Role::Member, 3)).answer, Answer::Admitted(_)));
    }

    #[test]
    fn dead_and_former_members_block_a_raise_only_if_they_vote() {
        let mut directory = four(2);
        directory.apply(&Command::HostDead { node: node(3), boot: boot(1) });
        directory.apply(&Command::HostDead { node: node(4), boot: boot(1) });
        assert_eq!(raise(&mut directory, [1, 2, 3]), DENIED);
        directory.apply(&Command::Evict { node: node(3) });
        assert_eq!(raise(&mut directory, [1, 2, 3]), DENIED);
        assert_eq!(raise(&mut directory, [1, 2]), Answer::Done);
    }

    #[test]
    fn tables_do_not_wait_for_hosts_that_have_not_started_since_their_upgrade() {
        let use_tables = Command::Replicas(ReplicaCommand::UseTables);
        let mut directory = four(0);
        assert!(!directory.has_tables());
        assert_eq!(directory.apply(&use_tables).answer, Answer::Done);
        assert_eq!(directory.apply(&use_tables).delta, None);
        assert!(matches!(directory.apply(&started(4, 2, Revision::CURRENT.0)).answer, Answer::Booted { .. }));

        let snapshot = postcard::to_stdvec(&directory).unwrap();
        assert!(postcard::from_bytes::<Directory>(&snapshot).unwrap().has_tables());
    }
}
