//! Membership commands: founding, joining, agent incarnations (boots), leaving, eviction and lease loss.

use super::{
    Answer, Change, Convention, Decision, Denied, Directory, Joiner, Member, Role, Standing, TokenId, names::check_size,
};
use odeon_protocol::{
    Boot, NodeId,
    limits::{DIAL_BYTES_MAX, FORMER_MEMBERS_KEPT, HOST_NAME_BYTES_MAX, HOSTS_MAX},
    migrate::Revision,
};

/// An incarnation of a member's agent, as the agent reports it.
pub(super) struct MemberStart<'a> {
    pub(super) boot: Boot,
    pub(super) address: &'a str,
    pub(super) revision: Revision,
    pub(super) witness: bool,
}

impl Directory {
    pub(super) fn found(&self, convention: &Convention, founder: &Joiner) -> Result<Decision, Denied> {
        if let Some(founded) = &self.state.convention {
            return match self.member(founder.node) {
                Some(member) if founded == convention && member.key_hash == founder.key_hash => Ok(admitted(member)),
                _ => Err(Denied::Founded(founded.id)),
            };
        }
        check_joiner(founder)?;
        let member = Member { role: Role::Voter, ..new_member(founder) };
        Ok(Decision {
            answer: Answer::Admitted(Box::new(member.clone())),
            changes: vec![Change::Founded(convention.clone()), Change::Member(Box::new(member))],
        })
    }

    pub(super) fn admit(&self, token: TokenId, joiner: &Joiner, now: u64) -> Result<Decision, Denied> {
        check_joiner(joiner)?;
        let known = self.member(joiner.node);
        if known.is_some_and(|member| member.key_hash != joiner.key_hash) {
            return Err(Denied::KeyDiffers(joiner.node));
        }
        if let Some(other) = self
            .members()
            .find(|member| member.standing == Standing::In && member.name == joiner.name && member.node != joiner.node)
        {
            return Err(Denied::HostNameTaken { name: joiner.name.clone(), node: other.node });
        }
        if let Some(member) = known.filter(|member| member.standing == Standing::Evicted) {
            return Err(evicted(member));
        }
        self.check_revision(joiner.revision)?;
        match known {
            Some(member) if member.standing == Standing::In => self.admit_again(member, joiner),
            former => self.admit_by_token(former, token, joiner, now),
        }
    }

    /// Admits a member that retries its join or rejoins with its old key. This does not count as a use of a token.
    fn admit_again(&self, member: &Member, joiner: &Joiner) -> Result<Decision, Denied> {
        let Joiner { boot, address, revision, witness, .. } = joiner;
        let start = MemberStart { boot: *boot, address, revision: *revision, witness: *witness };
        let mut changes = self.new_boot(member, &start)?;
        if member.name == joiner.name {
            let now = changed_member(&changes).unwrap_or(member).clone();
            return Ok(Decision { answer: Answer::Admitted(Box::new(now)), changes });
        }
        let renamed = Member { name: joiner.name.clone(), ..changed_member(&changes).unwrap_or(member).clone() };
        changes.push(Change::Member(Box::new(renamed.clone())));
        Ok(Decision { answer: Answer::Admitted(Box::new(renamed)), changes })
    }

    fn admit_by_token(
        &self,
        former: Option<&Member>,
        token: TokenId,
        joiner: &Joiner,
        now: u64,
    ) -> Result<Decision, Denied> {
        let used = self.use_token(token, joiner.role, now)?;
        if self.members().filter(|member| member.standing == Standing::In).count() >= HOSTS_MAX {
            return Err(Denied::TooMany { what: "members".to_owned(), max: HOSTS_MAX as u64 });
        }
        if former.is_some_and(|former| joiner.boot <= former.boot) {
            return Err(Denied::BootOver { node: joiner.node, boot: joiner.boot });
        }
        let generation = former.map_or(1, |former| former.generation + 1);
        let member = Member { generation, ..new_member(joiner) };
        let mut changes = vec![Change::Member(Box::new(member.clone()))];
        changes.extend(used);
        Ok(Decision { answer: Answer::Admitted(Box::new(member)), changes })
    }

    pub(super) fn boot_started(&self, node: NodeId, start: &MemberStart<'_>) -> Result<Decision, Denied> {
        check_size("the address", start.address.len(), DIAL_BYTES_MAX)?;
        let member = self.member(node).ok_or(Denied::NotMember(node))?;
        match member.standing {
            Standing::In => {}
            Standing::Left => return Err(Denied::NotMember(node)),
            Standing::Evicted => return Err(evicted(member)),
        }
        self.check_revision(start.revision)?;
        let changes = self.new_boot(member, start)?;
        let generation = changed_member(&changes).unwrap_or(member).generation;
        Ok(Decision { answer: Answer::Booted { generation }, changes })
    }

    /// Returns the changes for a member's incarnation. There are none if it is already known.
    fn new_boot(&self, member: &Member, start: &MemberStart<'_>) -> Result<Vec<Change>, Denied> {
        let MemberStart { boot, address, revision, witness } = *start;
        if boot < member.boot || (boot == member.boot && member.dead) {
            return Err(Denied::BootOver { node: member.node, boot });
        }
        let now = Member { boot, dead: false, address: address.to_owned(), revision, witness, ..member.clone() };
        Ok(match boot > member.boot {
            true => self.take_names(now),
            false if now == *member => Vec::new(),
            false => vec![Change::Member(Box::new(now))],
        })
    }

    /// Checks whether the member may leave now. If the only member leaves, the cluster ends.
    ///
    /// # Errors
    /// Fails if the node is unknown, or if no other host could vote.
    pub fn may_leave(&self, node: NodeId) -> Result<(), Denied> {
        let member = self.member(node).ok_or(Denied::NoSuchHost(node))?;
        if self.hosts().all(|host| host.node == node) { Ok(()) } else { self.check_voters_without(member) }
    }

    pub(super) fn leave(&self, node: NodeId) -> Result<Decision, Denied> {
        let member = self.member(node).ok_or(Denied::NoSuchHost(node))?;
        if member.standing != Standing::In {
            return Ok(Decision::done(Vec::new()));
        }
        self.may_leave(node)?;
        let mut changes = self.take_names(Member { standing: Standing::Left, dead: true, ..member.clone() });
        changes.extend(self.forget_former(node));
        Ok(Decision::done(changes))
    }

    /// Evicts the member. It keeps its names until its lease has expired, because it may not know about the eviction yet.
    pub(super) fn evict(&self, node: NodeId) -> Result<Decision, Denied> {
        let member = self.member(node).ok_or(Denied::NoSuchHost(node))?;
        if member.standing == Standing::Evicted {
            return Ok(Decision::done(Vec::new()));
        }
        self.check_voters_without(member)?;
        let evicted = Member { standing: Standing::Evicted, ..member.clone() };
        let mut changes = vec![Change::Member(Box::new(evicted))];
        changes.extend(self.forget_former(node));
        Ok(Decision::done(changes))
    }

    /// Refuses to remove the last host that may vote, because the name directory could never change again.
    fn check_voters_without(&self, member: &Member) -> Result<(), Denied> {
        let may_vote = |host: &Member| host.role == Role::Voter && !host.dead;
        let is_last = may_vote(member) && !self.hosts().any(|host| host.node != member.node && may_vote(host));
        if is_last { Err(Denied::OnlyVoter(member.name.clone())) } else { Ok(()) }
    }

    pub(super) fn lease_lost(&self, node: NodeId, generation: u64) -> Decision {
        match self.member(node) {
            Some(member) if member.generation == generation => Decision::done(self.take_names(member.clone())),
            _ => Decision::done(Vec::new()),
        }
    }

    pub(super) fn host_dead(&self, node: NodeId, boot: Boot) -> Decision {
        match self.member(node) {
            Some(member) if member.boot == boot && !member.dead => {
                Decision::done(self.take_names(Member { dead: true, ..member.clone() }))
            }
            _ => Decision::done(Vec::new()),
        }
    }

    /// Stores the member under a new lease generation, and marks its names as unplaced.
    fn take_names(&self, member: Member) -> Vec<Change> {
        let node = member.node;
        let member = Member { generation: member.generation + 1, ..member };
        let mut changes = vec![Change::Member(Box::new(member))];
        if self.names_held(node) > 0 {
            changes.push(Change::Unplaced(node));
        }
        changes
    }

    /// Makes room for one more former member. Members that left are removed before evicted ones, and older ones first.
    fn forget_former(&self, but: NodeId) -> Option<Change> {
        let former = || {
            self.members().filter(move |member| {
                member.node != but && member.standing != Standing::In && self.names_held(member.node) == 0
            })
        };
        if former().count() < FORMER_MEMBERS_KEPT {
            return None;
        }
        let oldest = former().min_by_key(|member| (member.standing, member.boot, member.node))?;
        Some(Change::MemberGone(oldest.node))
    }
}

fn admitted(member: &Member) -> Decision {
    Decision::unchanged(Answer::Admitted(Box::new(member.clone())))
}

fn evicted(member: &Member) -> Denied {
    Denied::Evicted { name: member.name.clone(), node: member.node }
}

fn changed_member(changes: &[Change]) -> Option<&Member> {
    changes.iter().rev().find_map(|change| match change {
        Change::Member(member) => Some(&**member),
        _ => None,
    })
}

pub(super) fn new_member(joiner: &Joiner) -> Member {
    Member {
        node: joiner.node,
        name: joiner.name.clone(),
        role: joiner.role,
        witness: joiner.witness,
        key_hash: joiner.key_hash,
        address: joiner.address.clone(),
        boot: joiner.boot,
        dead: false,
        generation: 1,
        standing: Standing::In,
        revision: joiner.revision,
    }
}

pub(super) fn check_joiner(joiner: &Joiner) -> Result<(), Denied> {
    check_size("the host name", joiner.name.len(), HOST_NAME_BYTES_MAX)?;
    check_size("the address", joiner.address.len(), DIAL_BYTES_MAX)?;
    if joiner.name.is_empty() || joiner.name.chars().any(|c| c.is_control() || c.is_whitespace()) {
        return Err(Denied::BadName(format!(
            "{:?} is not a valid host name. Use letters, digits, dots and hyphens, for example --name eu-1",
            joiner.name
        )));
    }
    Ok(())
}
