//! The lifecycle of a global name in the directory.
//!
//! ```text
//!            Claim                Started
//!   (free) ────────▶ starting ───────────▶ live
//!      ▲  StartFailed   │ ▲                 │ │
//!      ├────────────────┘ │ Claim           │ │ Released, dormant
//!      │  Released        ├── dormant ◀─────┼─┘
//!      ├──────────────────┼─────────────────┤
//!      │                  └── unplaced ◀────┘ LeaseLost, HostDead, BootStarted, Leave; GivenUp
//!      └── Forget: a dormant or unplaced name; Archive: a dormant or deactivated actor
//! ```
//!
//! If a start fails and an actor has run under the name before, the name becomes dormant. The next message then retries the start.

use super::{
    Answer, Change, Claim, Command, Decision, Declaration, Denied, Directory, NameRecord, NameState, Proven, Standing,
};
use odeon_protocol::{
    NodeId,
    address::check_name,
    limits::{
        ARGS_BYTES_MAX, EPOCHS_PER_GRANT, HOST_NAME_BYTES_MAX, NAMES_MAX, REQUIREMENT_BYTES_MAX, TYPE_NAME_BYTES_MAX,
    },
    planted::{self, Fault},
};
use std::sync::Arc;

pub(super) fn type_mismatch(record: &NameRecord, claim: &Claim) -> Answer {
    Answer::TypeMismatch {
        name: record.name.clone(),
        has: record.declaration.type_name.clone(),
        wanted: claim.declaration.type_name.clone(),
    }
}

fn changed(record: Option<&NameRecord>) -> Decision {
    Decision::unchanged(Answer::Changed { record: record.cloned().map(Box::new) })
}

impl Directory {
    /// Returns whether a host may send this command. Only the holder of a grant may report its outcome. Other commands are checked
    /// elsewhere.
    #[must_use]
    pub fn may_report(&self, from: NodeId, command: &Command) -> bool {
        let Some((name, epoch)) = command.reports_on() else { return true };
        let granted = self.name(name).filter(|record| record.epoch == epoch);
        granted.and_then(|record| record.holder).is_none_or(|holder| holder.node == from)
    }

    pub(super) fn claim(&self, claim: &Claim) -> Result<Decision, Denied> {
        if let Some(answer) = self.answered_before(claim) {
            return Ok(Decision::unchanged(answer));
        }
        check_texts(&claim.name, &claim.declaration)?;
        self.check_holder(claim)?;
        let Some(record) = self.name(&claim.name) else {
            if claim.epoch_seen != 0 {
                return Ok(changed(None));
            }
            if self.state.names.len() >= NAMES_MAX {
                return Err(Denied::TooMany { what: "global names".to_owned(), max: NAMES_MAX as u64 });
            }
            return Ok(self.grant_new(claim, Proven::Never));
        };
        if record.declaration.type_name != claim.declaration.type_name {
            return Ok(Decision::unchanged(type_mismatch(record, claim)));
        }
        let follows = claim.epoch_seen == record.epoch;
        // The holder or the host that it has handed the name over to may succeed the grant, whichever claims first.
        let may_follow =
            record.host == claim.holder.node || record.holder.is_some_and(|holder| holder.node == claim.holder.node);
        Ok(match record.state {
            NameState::Starting | NameState::Live if follows && may_follow => self.grant_again(claim),
            NameState::Starting | NameState::Live => Decision::unchanged(Answer::Held(Box::new(record.clone()))),
            NameState::Dormant if follows && !record.declaration.same_actor(&claim.declaration) => {
                self.grant_new(claim, Proven::Before(record.declaration.clone()))
            }
            NameState::Dormant | NameState::Unplaced | NameState::GivenUp
                if follows || (claim.epoch_seen == 0 && record.declaration.same_actor(&claim.declaration)) =>
            {
                self.grant_again(claim)
            }
            NameState::Dormant | NameState::Unplaced | NameState::GivenUp => changed(Some(record)),
        })
    }

    /// Decides a claim whose grant also reserves the following epochs.
    pub(super) fn claim_epochs(&self, claim: &Claim) -> Result<Decision, Denied> {
        let mut decision = self.claim(claim)?;
        if let (Answer::Granted { epoch, .. }, false) = (&decision.answer, decision.changes.is_empty())
            && !planted::is(Fault::EpochsNotReserved)
        {
            decision.changes.push(Change::EpochRaised(epoch + u64::from(EPOCHS_PER_GRANT) - 1));
        }
        Ok(decision)
    }

    /// Whether the claimant's agent may hold names at all.
    fn check_holder(&self, claim: &Claim) -> Result<(), Denied> {
        let node = claim.holder.node;
        let member = self.member(node).ok_or(Denied::NotMember(node))?;
        match member.standing {
            Standing::In => {}
            Standing::Left => return Err(Denied::NotMember(node)),
            Standing::Evicted => return Err(Denied::Evicted { name: member.name.clone(), node }),
        }
        if member.boot != claim.holder.boot || member.dead {
            return Err(Denied::BootOver { node, boot: claim.holder.boot });
        }
        if member.generation != claim.generation {
            return Err(Denied::LeaseOver { node, generation: claim.generation });
        }
        if !member.hosts_actors() {
            return Err(Denied::NoActors(member.name.clone()));
        }
        Ok(())
    }

    fn grant_new(&self, claim: &Claim, proven: Proven) -> Decision {
        let epoch = self.state.epoch + 1;
        let record = NameRecord {
            name: claim.name.clone(),
            declaration: claim.declaration.clone(),
            state: NameState::Starting,
            holder: Some(claim.holder),
            host: claim.holder.node,
            epoch,
            proven,
        };
        let is_first = self.name(&claim.name).is_none() && !self.state.used_names.may_have(&claim.name);
        Decision { answer: Answer::Granted { epoch, is_first }, changes: vec![Change::Name(Arc::new(record))] }
    }

    /// Grants a known name again. The name keeps its declaration.
    fn grant_again(&self, claim: &Claim) -> Decision {
        let planted = planted::is(Fault::EpochNotRaised).then(|| self.name(&claim.name).map(|record| record.epoch));
        let epoch = planted.flatten().unwrap_or(self.state.epoch + 1);
        let change = Change::NameMoved {
            name: claim.name.clone(),
            state: NameState::Starting,
            holder: Some(claim.holder),
            epoch,
        };
        Decision { answer: Answer::Granted { epoch, is_first: false }, changes: vec![change] }
    }

    pub(super) fn started(&self, name: &Arc<str>, epoch: u64) -> Decision {
        match self.name(name) {
            Some(record) if record.epoch == epoch && record.state == NameState::Starting => {
                Decision::done(vec![moved(record, NameState::Live)])
            }
            Some(record) if record.epoch == epoch && record.state == NameState::Live => Decision::done(Vec::new()),
            record => changed(record),
        }
    }

    pub(super) fn start_failed(&self, name: &Arc<str>, epoch: u64) -> Decision {
        match self.name(name) {
            Some(record) if record.epoch == epoch && record.state == NameState::Starting => {
                Decision::done(vec![match &record.proven {
                    Proven::Never => Change::NameGone(name.clone()),
                    Proven::Now => moved(record, NameState::Dormant),
                    Proven::Before(declaration) => sleeps_on(record, declaration),
                }])
            }
            Some(record) if record.epoch == epoch && record.state == NameState::Dormant => Decision::done(Vec::new()),
            None => Decision::done(Vec::new()),
            record => changed(record),
        }
    }

    pub(super) fn forget(&self, name: &Arc<str>, epoch: u64) -> Decision {
        match self.name(name) {
            Some(record) if record.epoch == epoch && record.holder.is_none() => {
                Decision::done(vec![Change::NameGone(name.clone())])
            }
            None => Decision::done(Vec::new()),
            record => changed(record),
        }
    }

    pub(super) fn released(&self, name: &Arc<str>, epoch: u64, dormant: bool) -> Decision {
        match self.name(name) {
            // An unplaced name stays: its host may have stopped the actor only because it lost the lease.
            Some(record) if record.epoch == epoch && record.holder.is_some() => {
                Decision::done(vec![match &record.proven {
                    Proven::Before(declaration) => sleeps_on(record, declaration),
                    _ if dormant => moved(record, NameState::Dormant),
                    _ => Change::NameGone(name.clone()),
                }])
            }
            Some(record) if record.epoch == epoch && record.state == NameState::Dormant => Decision::done(Vec::new()),
            None if !dormant => Decision::done(Vec::new()),
            record => changed(record),
        }
    }

    pub(super) fn hand_over(&self, name: &Arc<str>, epoch: u64, to: NodeId) -> Decision {
        match self.name(name) {
            Some(record) if record.epoch == epoch && record.holder.is_some() => {
                Decision::done(vec![Change::Name(Arc::new(NameRecord { host: to, ..record.clone() }))])
            }
            record => changed(record),
        }
    }

    pub(super) fn given_up(&self, name: &Arc<str>, epoch: u64) -> Decision {
        match self.name(name) {
            Some(record) if record.epoch == epoch && record.holder.is_some() => {
                Decision::done(vec![moved(record, NameState::GivenUp)])
            }
            Some(record) if record.epoch == epoch && record.state.is_unplaced() => Decision::done(Vec::new()),
            record => changed(record),
        }
    }
}

/// Restores the dormant actor's declaration after its replacement did not start.
fn sleeps_on(record: &NameRecord, declaration: &Arc<Declaration>) -> Change {
    Change::Name(Arc::new(NameRecord {
        declaration: declaration.clone(),
        state: NameState::Dormant,
        holder: None,
        proven: Proven::Now,
        ..record.clone()
    }))
}

/// Changes the state of a grant. Only a starting or live name has a holder.
fn moved(record: &NameRecord, state: NameState) -> Change {
    let holder = record.holder.filter(|_| matches!(state, NameState::Starting | NameState::Live));
    Change::NameMoved { name: record.name.clone(), state, holder, epoch: record.epoch }
}

pub(super) fn check_texts(name: &str, declaration: &Declaration) -> Result<(), Denied> {
    check_name(name).map_err(|why| Denied::BadName(why.to_string()))?;
    let policy = &declaration.policy;
    let on = declaration.on.as_deref().unwrap_or_default();
    check_size("the type name", declaration.type_name.len(), TYPE_NAME_BYTES_MAX)?;
    check_size("the actor's argument list", declaration.args.len(), ARGS_BYTES_MAX)?;
    check_size("the requirement", policy.requires.len(), REQUIREMENT_BYTES_MAX)?;
    check_size("the host name", on.len(), HOST_NAME_BYTES_MAX)
}

pub(super) fn check_size(what: &str, size: usize, max: usize) -> Result<(), Denied> {
    if size <= max {
        return Ok(());
    }
    Err(Denied::TooBig { what: what.to_owned(), size: size as u64, max: max as u64 })
}
