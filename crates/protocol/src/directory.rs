//! The data that the voters replicate (members, global names and join tokens), and the commands that change it.
//!
//! A [`Command`] is an entry of the directory's log and is sent between agents. An [`Answer`] is its result. Every voter applies commands
//! with the same code, which is in `odeon-cluster`.
//!
//! A command contains every input that its result depends on. No clock is read when it is applied, so the few commands that need the
//! current date include it.

mod denied;
mod names;

use crate::{
    address::Direct,
    deployment::{DeployStep, DeploymentRecord},
    id::{Boot, ConventionId, NodeId},
    migrate::Revision,
    replica::{ReplicaCommand, ReplicaRecord},
    rollout::{DeploymentHistory, RolloutStep},
    state::{StateCopies, StateDatabase},
};
pub use denied::Denied;
pub use names::{Declaration, NameRecord, NameState, Proven};
use serde::{Deserialize, Serialize};
use std::{fmt, num::ParseIntError, str::FromStr, sync::Arc};

/// A change to the name directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Founds the convention, once. Answered by [`Answer::Admitted`].
    Found {
        /// The convention.
        convention: Convention,
        /// The private key of the certificate authority. Only voters have it.
        ca_key: Secret,
        /// The first member, a voter.
        founder: Joiner,
    },
    /// Admits a host, or an outside client, by its token. Answered by [`Answer::Admitted`].
    ///
    /// The proposer has checked the proof of the token's secret. A member with the same key is admitted again
    /// without consuming a use of the token.
    Admit {
        /// The token.
        token: TokenId,
        /// The joining host or client.
        joiner: Joiner,
        /// The time in seconds since 1970, which is compared with the token's expiry.
        now: u64,
    },
    /// A member's agent has restarted. The names of its previous incarnation become unplaced. Answered by [`Answer::Booted`].
    BootStarted {
        /// The member.
        node: NodeId,
        /// The new incarnation, which is larger than every earlier one.
        boot: Boot,
        /// The address that other agents dial from now on.
        address: String,
        /// The revision of the directory's format that its agent writes.
        revision: Revision,
        /// Whether it hosts no actors.
        witness: bool,
    },
    /// A member leaves voluntarily, after it has stopped all its actors.
    Leave {
        /// The member.
        node: NodeId,
    },
    /// Evicts a member. Its names are freed when its lease has expired.
    Evict {
        /// The member.
        node: NodeId,
    },
    /// Creates a token.
    CreateToken {
        /// The token.
        token: Token,
        /// The key with which a joiner proves that it has the token. Only voters have it.
        secret: Secret,
        /// The time in seconds since 1970. Tokens that have expired by then are removed.
        now: u64,
    },
    /// Revokes a token.
    RevokeToken {
        /// The token.
        token: TokenId,
    },
    /// Claims a name. Answered by [`Answer::Granted`], [`Answer::Held`], [`Answer::TypeMismatch`] or [`Answer::Changed`].
    Claim(Claim),
    /// The actor of this grant is running.
    Started {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
    },
    /// The actor of this grant failed to start. The name is freed, or becomes dormant if one of its actors has run before.
    StartFailed {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
    },
    /// The actor of that grant has stopped.
    Released {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
        /// Whether the next message starts it again. Otherwise the name is freed.
        dormant: bool,
    },
    /// A lease has expired. The host's names become unplaced, and its generation increases by one.
    ///
    /// Only the leader that observed the expiry proposes it, and it does so immediately ([`Command::leader_only`]).
    LeaseLost {
        /// The member.
        node: NodeId,
        /// The generation that has expired.
        generation: u64,
    },
    /// Declares an incarnation of an agent dead. Its addresses are permanently invalid.
    HostDead {
        /// The member.
        node: NodeId,
        /// The incarnation.
        boot: Boot,
    },
    /// The host of that grant no longer runs its actor, and another host must start it.
    GivenUp {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
    },
    /// Raises the revision of the directory's format. It occurs only in stored logs. See [`migrate`](crate::migrate).
    RaiseRevision {
        /// The new revision.
        revision: Revision,
        /// The voters, which receive the log regardless of their standing.
        voters: Vec<NodeId>,
    },
    /// Frees a name that no host holds, because it is dormant or no host meets its requirement.
    Forget {
        /// The name.
        name: Arc<str>,
        /// Its last grant.
        epoch: u64,
    },
    /// Sets the hosts that store the states of durable actors. An empty list requests a state store, and the leader chooses the hosts.
    KeepStates {
        /// The expected [`StateCopies::number`]. The command has no effect if the number differs.
        number: u64,
        /// One, three or five hosts.
        on: Vec<NodeId>,
    },
    /// A new replica has copied all states. It is denied if the host is not, or is no longer, a pending replica, because its copy is then
    /// insufficient.
    StatesFilled {
        /// The replica's host.
        node: NodeId,
        /// As in `KeepStates`.
        number: u64,
    },
    /// The actor of this grant has ended, and the given host may claim the name next. Until then, messages wait on the previous host.
    HandOver {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
        /// Its next host.
        to: NodeId,
    },
    /// Records the database that stores the states, and its progress. `None` means the voters' disks. The command has no effect if the
    /// states are already stored elsewhere, unless an operator `adopts` the store.
    KeepStatesIn {
        /// The database.
        database: Option<StateDatabase>,
        /// Whether to switch even if that abandons the states in another store.
        adopts: bool,
    },
    /// Changes a deployment.
    Deploy {
        /// The deployment.
        name: String,
        /// The number of the rollout that the step begins or belongs to.
        attempt: u64,
        /// The change.
        step: DeployStep,
    },
    /// Changes the replicas of the state store.
    Replicas(ReplicaCommand),
    /// Begins, reviews or aborts a rollout.
    Rollout {
        /// The deployment.
        name: String,
        /// The rollout's number.
        attempt: u64,
        /// The change.
        step: RolloutStep,
    },
    /// Claims a name like [`Command::Claim`]. The grant reserves [`EPOCHS_PER_GRANT`](crate::limits::EPOCHS_PER_GRANT) epochs, so
    /// that its holder can reactivate the actor without another command.
    ClaimEpochs(Claim),
    /// Removes the record of a durable actor that is not running and whose state is in the store.
    ///
    /// If the name alone does not determine how to start the actor, the record stays and becomes dormant.
    Archive {
        /// The global name.
        name: Arc<str>,
        /// The epoch of its last grant.
        epoch: u64,
    },
}

impl Command {
    /// Returns whether the command depends on the leader's observations since its election. Such a command is never forwarded or proposed
    /// again by a later leader, because that leader may have renewed the lease that this one saw expire.
    #[must_use]
    pub const fn leader_only(&self) -> bool {
        matches!(self, Self::LeaseLost { .. } | Self::HostDead { .. })
    }

    /// Returns the name and epoch of the grant whose outcome the command reports, or `None` for other commands.
    #[must_use]
    pub const fn reports_on(&self) -> Option<(&Arc<str>, u64)> {
        match self {
            Self::Started { name, epoch }
            | Self::StartFailed { name, epoch }
            | Self::Released { name, epoch, .. }
            | Self::HandOver { name, epoch, .. }
            | Self::Archive { name, epoch }
            | Self::GivenUp { name, epoch } => Some((name, *epoch)),
            _ => None,
        }
    }
}

/// A claim of a global name for an actor that is about to start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    /// The same in every retry of this claim, so that it is granted only once.
    pub request: RequestId,
    /// The whole global name.
    pub name: Arc<str>,
    /// The actor to start. If the name is known with another declaration and `epoch_seen` is 0, the answer is [`Answer::Changed`], so that
    /// the claimant can decide using the record. A claim that follows a dormant record replaces its declaration. An unplaced name keeps its
    /// own.
    pub declaration: Arc<Declaration>,
    /// The place that the actor will have.
    pub holder: Direct,
    /// The lease generation of the holder's agent.
    pub generation: u64,
    /// 0 to claim a free name. Otherwise the epoch that this claim follows, which is that of an unplaced or dormant record, or of the
    /// claimant's own earlier grant (if its worker was lost or its actor restarts).
    pub epoch_seen: u64,
}

/// Identifies a request across its retries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// The requesting agent.
    pub node: NodeId,
    /// The requester's incarnation.
    pub boot: Boot,
    /// A number that is unique within that incarnation.
    pub number: u64,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// The command was applied, now or earlier.
    Done,
    /// The joiner is a member.
    Admitted(Box<Member>),
    /// The incarnation is recorded. The agent renews its lease under this generation.
    Booted {
        /// The member's lease generation.
        generation: u64,
    },
    /// The claimant holds the name.
    Granted {
        /// The fencing token, larger than every earlier one of the convention.
        epoch: u64,
        /// Whether it is certain that no actor or operator has had an epoch for this name before.
        is_first: bool,
    },
    /// Another actor holds the name.
    Held(Box<NameRecord>),
    /// The name belongs to an actor of another type.
    TypeMismatch {
        /// The name.
        name: Arc<str>,
        /// The type that holds it.
        has: Arc<str>,
        /// The type that was claimed.
        wanted: Arc<str>,
    },
    /// The name's record differs from the one that the command assumed. The proposer must decide again, using this record.
    Changed {
        /// The current record, or `None` if the name is free.
        record: Option<Box<NameRecord>>,
    },
    /// The command was rejected.
    Denied(Denied),
}

/// The identity of a convention (cluster).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Convention {
    /// Generated when the cluster is founded.
    pub id: ConventionId,
    /// The certificate of the certificate authority, in DER.
    pub ca_cert: Vec<u8>,
}

/// A host or client that wants to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joiner {
    /// Its id, which is derived from its key.
    pub node: NodeId,
    /// The blake3 hash of its public key.
    pub key_hash: [u8; 32],
    /// The host's name.
    pub name: String,
    /// The address that other agents dial.
    pub address: String,
    /// The incarnation of its agent.
    pub boot: Boot,
    /// The requested role, which its token has to allow.
    pub role: Role,
    /// Whether it votes but hosts no actors.
    pub witness: bool,
    /// The revision of the directory's format that its agent writes.
    pub revision: Revision,
}

/// A host (or outside client) of the convention, as the directory knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its id, which is derived from its key.
    pub node: NodeId,
    /// The host's name; unique among those that are [`Standing::In`].
    pub name: String,
    /// Its role.
    pub role: Role,
    /// Whether it votes but hosts no actors.
    pub witness: bool,
    /// The blake3 hash of its public key.
    pub key_hash: [u8; 32],
    /// The address that other agents dial.
    pub address: String,
    /// The latest incarnation of its agent.
    pub boot: Boot,
    /// Whether that incarnation was declared dead.
    pub dead: bool,
    /// The generation under which it renews its lease. It increases each time the member loses its names.
    pub generation: u64,
    /// Whether it is still a member.
    pub standing: Standing,
    /// The revision of the directory's format that its agent writes.
    pub revision: Revision,
}

impl Member {
    /// Returns whether actors may run on it. That needs a current member that is a host, and is neither a witness nor declared dead.
    #[must_use]
    pub const fn hosts_actors(&self) -> bool {
        matches!(self.standing, Standing::In) && !self.dead && !self.witness && self.role.is_host()
    }
}

/// The membership status of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Standing {
    /// It is a member.
    #[default]
    In,
    /// It has left, and may rejoin with a token.
    Left,
    /// It was evicted.
    Evicted,
}

/// The role that a token grants to its holder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// It may become a voter, and therefore the leader.
    #[default]
    Voter,
    /// It keeps a local view of the directory.
    Member,
    /// It sends messages, but hosts no actors.
    Client,
}

impl Role {
    /// Returns the role's name in tokens and on the command line.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Voter => "voter",
            Self::Member => "member",
            Self::Client => "client",
        }
    }

    /// Whether the holder runs an agent.
    #[must_use]
    pub const fn is_host(self) -> bool {
        matches!(self, Self::Voter | Self::Member)
    }

    /// Returns whether a token for `self` lets its holder take the role `wanted`.
    #[must_use]
    pub const fn allows(self, wanted: Self) -> bool {
        matches!(
            (self, wanted),
            (Self::Voter, Self::Voter | Self::Member) | (Self::Member, Self::Member) | (Self::Client, Self::Client)
        )
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

impl FromStr for Role {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        [Self::Voter, Self::Member, Self::Client]
            .into_iter()
            .find(|role| role.word() == text)
            .ok_or_else(|| format!("{text:?} is not a valid role. Use voter, member or client"))
    }
}

/// A token's public id. It is the fourth part of the token's text, in hexadecimal.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct TokenId(pub u64);

impl fmt::Display for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for TokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenId({self})")
    }
}

impl FromStr for TokenId {
    type Err = ParseIntError;
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        u64::from_str_radix(text, 16).map(Self)
    }
}

/// A join token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its public id.
    pub id: TokenId,
    /// The role that its holder may take.
    pub role: Role,
    /// Whether a client with it may also create, evict and make tokens.
    pub admin: bool,
    /// The expiry time, in seconds since 1970.
    pub expires: u64,
    /// The number of remaining uses, or `None` if unlimited.
    pub uses: Option<u32>,
}

impl Token {
    /// The `uses` that mark an admin's token as one for backups. The stored record has no field for that, and no other token has
    /// this value.
    pub const BACKUP_USES: Option<u32> = Some(0);

    /// Returns whether its holder may take backups. It has none of an admin's other rights.
    #[must_use]
    pub fn is_for_backups(&self) -> bool {
        self.admin && self.uses == Self::BACKUP_USES
    }
}

/// Bytes that only voters have. `Debug` prints asterisks instead.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(***)")
    }
}

/// One update of the directory as followers receive it, without secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The directory's version after the update. A follower applies it to the preceding version.
    pub version: u64,
    /// The changes, in order.
    pub changes: Vec<Change>,
}

/// A part of a [`Delta`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Change {
    /// The convention was founded.
    Founded(Convention),
    /// A member is new or has changed.
    Member(Box<Member>),
    /// The record of a member that left long ago is removed.
    MemberGone(NodeId),
    /// A name was declared, or its record has changed.
    Name(Arc<NameRecord>),
    /// The state of a known name has changed.
    NameMoved {
        /// The name.
        name: Arc<str>,
        /// Its new state.
        state: NameState,
        /// The holder's place.
        holder: Option<Direct>,
        /// The grant.
        epoch: u64,
    },
    /// A name is free.
    NameGone(Arc<str>),
    /// Every name that is starting or live on this node becomes unplaced.
    Unplaced(NodeId),
    /// A token is new or has changed.
    Token(Token),
    /// A token is gone.
    TokenGone(TokenId),
    /// The revision of the directory's format was raised.
    RevisionRaised(Revision),
    /// The hosts that store the states of durable actors have changed, or are about to.
    StatesMoved(StateCopies),
    /// The database that stores the states was replaced or removed, or its mark has advanced.
    StateDatabase(Option<StateDatabase>),
    /// The deployment of that name was created, changed or removed.
    Deployment(String, Option<Arc<DeploymentRecord>>),
    /// The record of the replicas has changed.
    Replicas(Box<ReplicaRecord>),
    /// This epoch was reserved for an operator.
    EpochRaised(u64),
    /// The history of this deployment has changed or is gone.
    History(String, Option<Arc<DeploymentHistory>>),
    /// The first actor was archived. From now on, a name without a record may still have an actor.
    ArchiveOpened,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        assert_eq!(format!("{:?}", Secret(b"hush".to_vec())), "Secret(***)");
    }

    #[test]
    fn roles_round_trip_and_never_allow_a_higher_role() {
        for role in [Role::Voter, Role::Member, Role::Client] {
            assert_eq!(role.word().parse(), Ok(role));
            assert!(role.allows(role));
        }
        assert!(Role::Voter.allows(Role::Member));
        assert!(!Role::Member.allows(Role::Voter));
        assert!(!Role::Client.allows(Role::Member));
        assert!("boss".parse::<Role>().is_err());
    }

    #[test]
    fn token_ids_round_trip() {
        let id = TokenId(0xfeed);
        assert_eq!(id.to_string(), "000000000000feed");
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}
