//! The name directory: the replicated state machine that holds members, global names and tokens.
//!
//! [`Directory::apply`] applies one [`Command`]. It is total and deterministic, so the same commands in the same order produce the same
//! bytes on every voter. It works in two steps. First it *decides* the command against the current directory, which modifies nothing and
//! yields an [`Answer`] and a list of [`Change`]s. Then it applies the changes with the same code that followers run
//! ([`Directory::follow`]). A follower's view therefore cannot diverge from the leader's.
//!
//! These invariants always hold:
//!
//! - The epoch never decreases, and every grant of any name increases it.
//! - A name has a holder exactly while it is starting or live. The holder's boot (agent incarnation) was the newest of its member at the
//!   time of the grant.
//! - A retried claim is granted at most once.
//! - Secrets never appear in a [`Delta`].
//!
//! A clone shares its names with the original until they change. Cloning therefore takes constant time, even with a million names.

mod archive;
mod deployments;
mod follow;
mod history;
mod members;
pub mod migrate;
mod names;
mod parts;
mod recovery;
mod replicas;
mod requests;
mod reverts;
mod rollouts;
mod states;
mod tokens;
mod used_names;

#[cfg(test)]
mod tests;

pub(crate) use deployments::all_are;
pub use follow::{Feed, Gap};
pub use history::{History, Lineage};
pub use odeon_protocol::directory::*;
pub use parts::{DirectoryPart, Draft};
pub use recovery::DirectoryRecovery;

use imbl::{OrdMap, OrdSet};
use members::MemberStart;
use odeon_protocol::{
    Boot, NodeId,
    api::PinnedNames,
    appended::added as read_added,
    deployment::DeploymentRecord,
    limits::DRAIN_NAMES_SHOWN,
    migrate::Revision,
    replica::ReplicaRecord,
    rollout::DeploymentHistory,
    state::{StateCopies, StateDatabase},
};
use requests::AnsweredRequests;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{collections::BTreeMap, sync::Arc};
use used_names::UsedNames;

/// The state that the voters replicate, and that every other agent follows without its secrets.
#[derive(Clone, Debug, Default)]
pub struct Directory {
    state: DirectoryState,
    /// The names that each node holds. Derived from the records.
    held: BTreeMap<NodeId, OrdSet<Arc<str>>>,
    /// The names that wait for a host. Derived from the records.
    unplaced: OrdSet<Arc<str>>,
    /// The names that may run only on the host with a given name. Derived from the records.
    pinned: OrdMap<String, OrdSet<Arc<str>>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct DirectoryState {
    /// The revision of the format. See [`migrate`].
    revision: Revision,
    version: u64,
    epoch: u64,
    convention: Option<Convention>,
    members: BTreeMap<NodeId, Member>,
    #[serde(deserialize_with = "names")]
    names: OrdMap<Arc<str>, Arc<NameRecord>>,
    tokens: BTreeMap<TokenId, Token>,
    private: Private,
    /// Always serialized, because later fields are identified by their position after it.
    #[serde(deserialize_with = "read_added")]
    states: StateCopies,
    #[serde(deserialize_with = "read_added")]
    database: Option<StateDatabase>,
    #[serde(deserialize_with = "read_added")]
    deployments: BTreeMap<String, Arc<DeploymentRecord>>,
    #[serde(deserialize_with = "read_added")]
    replicas: ReplicaRecord,
    #[serde(deserialize_with = "read_added")]
    histories: BTreeMap<String, Arc<DeploymentHistory>>,
    /// Whether any actor has ever been archived.
    #[serde(deserialize_with = "read_added")]
    has_archive: bool,
    #[serde(deserialize_with = "read_added")]
    used_names: UsedNames,
}

/// Deserializes the names one by one, because imbl would preallocate as many entries as the input claims to have.
fn names<'de, D: Deserializer<'de>>(deserializer: D) -> Result<OrdMap<Arc<str>, Arc<NameRecord>>, D::Error> {
    Ok(BTreeMap::<Arc<str>, Arc<NameRecord>>::deserialize(deserializer)?.into_iter().collect())
}

/// The part of the state that followers do not receive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Private {
    /// It is shared between clones, because it has tens of thousands of entries.
    requests: Arc<AnsweredRequests>,
    ca_key: Secret,
    tokens: BTreeMap<TokenId, Secret>,
}

/// The result of [`Directory::apply`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The reply to the proposer.
    pub answer: Answer,
    /// The update for followers, or `None` if nothing changed.
    pub delta: Option<Delta>,
}

/// A command that has been decided but not yet applied.
struct Decision {
    answer: Answer,
    changes: Vec<Change>,
}

impl Decision {
    fn unchanged(answer: Answer) -> Self {
        Self { answer, changes: Vec::new() }
    }

    fn done(changes: Vec<Change>) -> Self {
        Self { answer: Answer::Done, changes }
    }
}

impl From<Denied> for Decision {
    fn from(denied: Denied) -> Self {
        Self::unchanged(Answer::Denied(denied))
    }
}

impl Directory {
    /// Applies a command.
    pub fn apply(&mut self, command: &Command) -> Applied {
        let Decision { answer, changes } = self.decide(command);
        if !changes.is_empty() {
            self.state.version += 1;
            for change in &changes {
                self.carry_out(change);
            }
        }
        self.keep_private(command, &answer, !changes.is_empty());
        let delta = (!changes.is_empty()).then_some(Delta { version: self.state.version, changes });
        Applied { answer, delta }
    }

    fn decide(&self, command: &Command) -> Decision {
        let decided = match command {
            Command::Found { convention, founder, .. } => self.found(convention, founder),
            _ if self.state.convention.is_none() => Err(Denied::NotFounded),
            Command::Admit { token, joiner, now } => self.admit(*token, joiner, *now),
            Command::BootStarted { node, boot, address, revision, witness } => {
                self.boot_started(*node, &MemberStart { boot: *boot, address, revision: *revision, witness: *witness })
            }
            Command::Leave { node } => self.leave(*node),
            Command::Evict { node } => self.evict(*node),
            Command::CreateToken { token, secret, now } => self.create_token(token, secret, *now),
            Command::RevokeToken { token } => self.revoke_token(*token),
            Command::Claim(claim) => self.claim(claim),
            Command::ClaimEpochs(claim) => self.claim_epochs(claim),
            Command::Archive { name, epoch } => Ok(self.archive(name, *epoch)),
            Command::Started { name, epoch } => Ok(self.started(name, *epoch)),
            Command::StartFailed { name, epoch } => Ok(self.start_failed(name, *epoch)),
            Command::Released { name, epoch, dormant } => Ok(self.released(name, *epoch, *dormant)),
            Command::LeaseLost { node, generation } => Ok(self.lease_lost(*node, *generation)),
            Command::HostDead { node, boot } => Ok(self.host_dead(*node, *boot)),
            Command::GivenUp { name, epoch } => Ok(self.given_up(name, *epoch)),
            Command::HandOver { name, epoch, to } => Ok(self.hand_over(name, *epoch, *to)),
            Command::RaiseRevision { revision, voters } => self.raise_revision(*revision, voters),
            Command::Forget { name, epoch } => Ok(self.forget(name, *epoch)),
            Command::KeepStates { number, on } => self.keep_states(*number, on),
            Command::KeepStatesIn { database, adopts } => self.keep_states_in(database.as_ref(), *adopts),
            Command::Deploy { name, attempt, step } => self.deploy(name, *attempt, step),
            Command::Rollout { name, attempt, step } => self.change_rollout(name, *attempt, step),
            Command::StatesFilled { node, number } => self.states_filled(*node, *number),
            Command::Replicas(command) => self.change_replicas(command),
            _ => Ok(Decision::unchanged(Answer::Done)),
        };
        decided.unwrap_or_else(Decision::from)
    }

    /// Applies the part of a command that only voters store: secrets, and the replies to requests that may be retried.
    fn keep_private(&mut self, command: &Command, answer: &Answer, changed: bool) {
        let private = &mut self.state.private;
        match command {
            Command::Found { ca_key, .. } if changed => private.ca_key = ca_key.clone(),
            Command::CreateToken { token, secret, .. } if changed => {
                private.tokens.insert(token.id, secret.clone());
            }
            Command::Claim(claim) | Command::ClaimEpochs(claim) => {
                Arc::make_mut(&mut private.requests).remember(claim.request, answer)
            }
            _ => {}
        }
    }

    /// Returns the number of deltas applied so far. A version means the same state on every host.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.state.version
    }

    /// Returns the highest epoch that has been granted or reserved.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.state.epoch
    }

    /// The convention, once it was founded.
    #[must_use]
    pub fn convention(&self) -> Option<&Convention> {
        self.state.convention.as_ref()
    }

    /// Returns a member, even if it has left or was evicted.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Member> {
        self.state.members.get(&node)
    }

    /// Returns all recorded members, including those that have left or were evicted.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.state.members.values()
    }

    /// Returns the agents that are current members, including witnesses.
    pub fn hosts(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| member.standing == Standing::In && member.role.is_host())
    }

    /// Returns the current member that is a host and has this name.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Member> {
        self.hosts().find(|member| member.name == name)
    }

    /// Returns whether frames from this incarnation may still arrive. The node must be a current member. The incarnation must be its latest
    /// one and not be dead, or be a newer one that this view does not contain yet.
    #[must_use]
    pub fn boot_lives(&self, node: NodeId, boot: Boot) -> bool {
        let is_over = |member: &Member| boot < member.boot || boot == member.boot && member.dead;
        self.member(node).is_some_and(|member| !is_over(member) && member.standing == Standing::In)
    }

    /// The record of a global name.
    #[must_use]
    pub fn name(&self, name: &str) -> Option<&NameRecord> {
        self.state.names.get(name).map(|record| &**record)
    }

    /// All global names, in order.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &NameRecord> {
        self.state.names.values().map(|record| &**record)
    }

    /// The names that are starting or live on a node.
    pub fn names_of(&self, node: NodeId) -> impl Iterator<Item = &NameRecord> {
        self.held.get(&node).into_iter().flatten().filter_map(|name| self.name(name))
    }

    /// How many names are starting or live on a node.
    #[must_use]
    pub fn names_held(&self, node: NodeId) -> usize {
        self.held.get(&node).map_or(0, OrdSet::len)
    }

    /// Returns the names that wait for a host.
    pub fn unplaced(&self) -> impl ExactSizeIterator<Item = &NameRecord> {
        self.unplaced.iter().filter_map(|name| self.name(name)).collect::<Vec<_>>().into_iter()
    }

    /// Returns the names that may run only on this host, whether or not their actors are running.
    #[must_use]
    pub fn pinned_to(&self, host: &str) -> PinnedNames {
        let Some(names) = self.pinned.get(host) else { return PinnedNames::default() };
        PinnedNames {
            count: names.len(),
            first: names.iter().take(DRAIN_NAMES_SHOWN).map(ToString::to_string).collect(),
        }
    }

    /// Returns the hosts that names are pinned to, and that are not members.
    pub fn missing_hosts(&self) -> impl Iterator<Item = &str> {
        self.pinned.keys().map(String::as_str).filter(|host| self.host_named(host).is_none())
    }

    /// Returns the tokens that have not been revoked or removed.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.state.tokens.values()
    }

    /// A token.
    #[must_use]
    pub fn token(&self, id: TokenId) -> Option<&Token> {
        self.state.tokens.get(&id)
    }

    /// Returns the key for a token's proof. Only voters have it.
    #[must_use]
    pub fn token_secret(&self, id: TokenId) -> Option<&Secret> {
        self.state.private.tokens.get(&id)
    }

    /// Returns the certificate authority's private key. Only voters have it.
    #[must_use]
    pub fn ca_key(&self) -> Option<&Secret> {
        Some(&self.state.private.ca_key).filter(|key| !key.0.is_empty())
    }

    /// Returns a copy for followers, without secrets and without the cached replies to requests.
    #[must_use]
    pub fn without_secrets(&self) -> Self {
        let mut copy = self.clone();
        copy.state.private = Private::default();
        copy
    }
}

impl PartialEq for Directory {
    fn eq(&self, other: &Self) -> bool {
        self.state == other.state
    }
}

impl From<DirectoryState> for Directory {
    fn from(state: DirectoryState) -> Self {
        let names = state.names.clone();
        let mut directory = Self { state, ..Self::default() };
        names.values().for_each(|record| directory.note_place(record));
        directory
    }
}

impl Serialize for Directory {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.state.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Directory {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        DirectoryState::deserialize(deserializer).map(Self::from)
    }
}
