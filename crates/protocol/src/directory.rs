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
    level::{FIRST_LEVEL, REPLICAS_LEVEL, ROLLOUTS_LEVEL, STATES_LEVEL, TIERS_LEVEL},
    replica::{ReplicaCommand, ReplicaRecord},
    rollout::{DeploymentHistory, RolloutStep},
    state::{StateCopies, StateDatabase},
};
pub use denied::{Behind, Denied};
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
        /// The authority's private key; voters only.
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
        /// Who joins.
        joiner: Joiner,
        /// Seconds since 1970, against the token's expiry.
        now: u64,
    },
    /// A member's agent has restarted. The names of its previous incarnation become unplaced. Answered by [`Answer::Booted`].
    BootStarted {
        /// Whose.
        node: NodeId,
        /// Larger than every earlier one.
        boot: Boot,
        /// What other agents dial from now on.
        address: String,
        /// The feature level of its agent.
        level: u16,
        /// Whether it hosts no actors.
        witness: bool,
    },
    /// A member leaves of its own will, with all its actors stopped.
    Leave {
        /// Who.
        node: NodeId,
    },
    /// Evicts a member. Its names are freed when its lease has expired.
    Evict {
        /// Who.
        node: NodeId,
    },
    /// Makes a token.
    CreateToken {
        /// The token.
        token: Token,
        /// The key of its proof; voters only.
        secret: Secret,
        /// Seconds since 1970; tokens that expired before are forgotten.
        now: u64,
    },
    /// Makes a token useless.
    RevokeToken {
        /// Which.
        token: TokenId,
    },
    /// Asks for a name. Answered by [`Answer::Granted`], [`Answer::Held`], [`Answer::TypeMismatch`] or
    /// [`Answer::Changed`].
    Claim(Claim),
    /// The actor of that grant runs.
    Started {
        /// The name.
        name: Arc<str>,
        /// The grant.
        epoch: u64,
    },
    /// The start of that grant failed: the name is free, or dormant if an actor of it has run before.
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
        /// Whether the next message starts it again; else the name is free.
        dormant: bool,
    },
    /// A lease ran out: the host's names are unplaced, and its generation is one higher.
    ///
    /// Only a leader that watched the lease run out proposes it, itself and at once ([`Command::leader_only`]).
    LeaseLost {
        /// Whose.
        node: NodeId,
        /// The generation that ran out.
        generation: u64,
    },
    /// Declares an incarnation of an agent dead. Its addresses are permanently invalid.
    HostDead {
        /// Whose.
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
    /// From here on the log has commands of that level: every host understands them, and none is let in that does not.
    ///
    /// Only a leader proposes it, before the first such command.
    RaiseLevel {
        /// The level.
        level: u16,
        /// Who votes: these are fed the log whatever their standing.
        voters: Vec<NodeId>,
    },
    /// Frees a name that no host holds: a dormant one, or one that fits no host.
    Forget {
        /// The name.
        name: Arc<str>,
        /// Its last grant.
        epoch: u64,
    },
    /// Sets the hosts that store the states of durable actors. An empty list requests a state store, and the leader chooses the hosts.
    KeepStates {
        /// The [`StateCopies::number`] that this follows; else it changes nothing.
        number: u64,
        /// One, three or five.
        on: Vec<NodeId>,
    },
    /// A new replica has copied all states. It is denied if the host is not, or is no longer, a pending replica, because its copy is then
    /// insufficient.
    StatesFilled {
        /// Which host.
        node: NodeId,
        /// As in `KeepStates`.
        number: u64,
    },
    /// The actor of that grant has ended, and that host may claim the name next. Until then messages wait where it was.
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
        /// Which.
        database: Option<StateDatabase>,
        /// Whatever was kept elsewhere is left behind.
        adopts: bool,
    },
    /// Changes a deployment.
    Deploy {
        /// Which.
        name: String,
        /// The rollout that it begins, or is about.
        attempt: u64,
        /// How.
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
    /// Keeps a line for people in the directory, in place of the one before.
    #[cfg(feature = "next-level")]
    Note {
        /// The line.
        text: String,
    },
}

impl Command {
    /// The feature level that introduced the command: a leader logs it only where every host has that level.
    #[must_use]
    pub const fn level(&self) -> u16 {
        match self {
            Self::Found { .. }
            | Self::Admit { .. }
            | Self::BootStarted { .. }
            | Self::Leave { .. }
            | Self::Evict { .. }
            | Self::CreateToken { .. }
            | Self::RevokeToken { .. }
            | Self::Claim(_)
            | Self::Started { .. }
            | Self::StartFailed { .. }
            | Self::Released { .. }
            | Self::LeaseLost { .. }
            | Self::HostDead { .. }
            | Self::GivenUp { .. }
            | Self::RaiseLevel { .. }
            | Self::Forget { .. } => FIRST_LEVEL,
            Self::KeepStates { .. }
            | Self::StatesFilled { .. }
            | Self::KeepStatesIn { .. }
            | Self::Deploy { .. }
            | Self::HandOver { .. } => STATES_LEVEL,
            Self::Replicas(_) => REPLICAS_LEVEL,
            Self::Rollout { .. } => ROLLOUTS_LEVEL,
            Self::ClaimEpochs(_) | Self::Archive { .. } => TIERS_LEVEL,
            #[cfg(feature = "next-level")]
            Self::Note { .. } => crate::level::FEATURE_LEVEL,
        }
    }

    /// Whether the command rests on what the leader has seen since its election. Such a command is never forwarded and
    /// never proposed again by a later leader: that one may have confirmed the very lease that this one saw run out.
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
    /// The same for every repetition of this claim: it is granted once.
    pub request: RequestId,
    /// The whole global name.
    pub name: Arc<str>,
    /// What to start. Of a known name with `epoch_seen` 0 another declaration is answered [`Answer::Changed`], so that the
    /// claimant decides by the record. One that follows a dormant record takes its place; an unplaced name keeps its own.
    pub declaration: Arc<Declaration>,
    /// The place that the actor will have.
    pub holder: Direct,
    /// The lease generation under which the holder's agent works.
    pub generation: u64,
    /// 0 to take a name that nobody holds; else the epoch that this claim follows: the claimant's own earlier grant
    /// (its worker was lost, its actor restarts), or that of an unplaced or dormant record.
    pub epoch_seen: u64,
}

/// Makes repetitions of a request recognisable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestId {
    /// Who asks.
    pub node: NodeId,
    /// The requester's incarnation.
    pub boot: Boot,
    /// A number never used twice in it.
    pub number: u64,
}

/// What came of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Answer {
    /// It was carried out, or had been before.
    Done,
    /// The joiner is a member.
    Admitted(Box<Member>),
    /// The boot is known; renew the lease under this generation.
    Booted {
        /// The member's lease generation.
        generation: u64,
    },
    /// The name is the claimant's.
    Granted {
        /// The fencing token, larger than every earlier one of the convention.
        epoch: u64,
    },
    /// Another holds the name.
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
        /// The name now; nothing if it is free.
        record: Option<Box<NameRecord>>,
    },
    /// It was not carried out.
    Denied(Denied),
}

/// What the convention is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Convention {
    /// Minted at its founding.
    pub id: ConventionId,
    /// The authority's certificate, DER.
    pub ca_cert: Vec<u8>,
}

/// Who wants to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Joiner {
    /// Made from the key.
    pub node: NodeId,
    /// The blake3 hash of its public key.
    pub key_hash: [u8; 32],
    /// The host's name.
    pub name: String,
    /// What other agents dial.
    pub address: String,
    /// The incarnation of its agent.
    pub boot: Boot,
    /// The part that it wants to take, which its token has to allow.
    pub role: Role,
    /// Votes, hosts no actors.
    pub witness: bool,
    /// The feature level of its agent.
    pub level: u16,
}

/// A host (or outside client) of the convention, as the directory knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Made from the key.
    pub node: NodeId,
    /// The host's name; unique among those that are [`Standing::In`].
    pub name: String,
    /// Its part.
    pub role: Role,
    /// Votes, hosts no actors.
    pub witness: bool,
    /// The blake3 hash of its public key.
    pub key_hash: [u8; 32],
    /// What other agents dial.
    pub address: String,
    /// Its newest boot.
    pub boot: Boot,
    /// Whether that boot was found dead.
    pub dead: bool,
    /// Under which it renews; one higher whenever its names were taken from it.
    pub generation: u64,
    /// Whether it belongs.
    pub standing: Standing,
    /// The feature level of its agent in that boot.
    pub level: u16,
}

impl Member {
    /// Whether actors may run there: a host that belongs and whose boot is not known to be dead.
    #[must_use]
    pub const fn hosts_actors(&self) -> bool {
        matches!(self.standing, Standing::In) && !self.dead && !self.witness && self.role.is_host()
    }
}

/// Whether a member belongs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Standing {
    /// It does.
    #[default]
    In,
    /// It left; it may come back with a token.
    Left,
    /// It was evicted.
    Evicted,
}

/// The role that a token grants to its holder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Role {
    /// May become a voter, thus leader.
    #[default]
    Voter,
    /// Follows the directory.
    Member,
    /// Sends and asks; hosts nothing.
    Client,
}

impl Role {
    /// The word in tokens and on the command line.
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

    /// Whether a token for `self` lets its holder take the part `wanted`.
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

/// A token's public name, the fourth part of its text; in hexadecimal.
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
    /// Its public name.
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

/// Bytes that only voters have; shown as stars.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(***)")
    }
}

/// One step of the directory, as followers get it: without secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    /// The directory's version after it; a follower applies it to the version before.
    pub version: u64,
    /// What changed, in order.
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
    /// A member that left long ago is forgotten.
    MemberGone(NodeId),
    /// A name was declared, or its record has changed.
    Name(Arc<NameRecord>),
    /// A known name has moved on in its life.
    NameMoved {
        /// The name.
        name: Arc<str>,
        /// Where it stands now.
        state: NameState,
        /// The holder's place.
        holder: Option<Direct>,
        /// The grant.
        epoch: u64,
    },
    /// A name is free.
    NameGone(Arc<str>),
    /// Every name starting or live on that node is unplaced.
    Unplaced(NodeId),
    /// A token is new or has changed.
    Token(Token),
    /// A token is gone.
    TokenGone(TokenId),
    /// Commands of that feature level may follow.
    LevelRaised(u16),
    /// Other hosts keep the states of durable actors, or are about to.
    StatesMoved(StateCopies),
    /// Another database keeps them, none, or it has come further.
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
    /// The line for people is another one.
    #[cfg(feature = "next-level")]
    Noted(String),
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_not_shown() {
        assert_eq!(format!("{:?}", Secret(b"hush".to_vec())), "Secret(***)");
    }

    #[test]
    fn roles_are_read_back_and_never_raise_their_bearer() {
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
    fn a_token_id_is_read_back() {
        let id = TokenId(0xfeed);
        assert_eq!(id.to_string(), "000000000000feed");
        assert_eq!(id.to_string().parse(), Ok(id));
    }
}
