//! The requests and replies on the control connection between two agents. Each request has one reply, and both use postcard.
//!
//! Directory changes are sent separately, as a long-lived stream of [`crate::directory::Delta`]s.

use crate::{
    address::{Address, Direct},
    control::{ActorInfo, Placed, Refusal, Spec},
    dead_letter::DeadLetter,
    deployment::BuildId,
    directory::{Answer, Command, Declaration, NameRecord},
    id::{Boot, NodeId, WorkerId},
    order::{HostOrder, HostReport},
    reason::ExitCause,
    replica::{ReplicaReply, ReplicaRequest},
    state::{StateAnswers, StateBytes, StateRecord, StateRequest},
    topic::TopicChanges,
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The exit of a child.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildEnd {
    /// The parent.
    pub parent: Direct,
    /// The child.
    pub child: Address,
    /// Why it ended.
    pub cause: ExitCause,
}

/// How much a request for a named actor may do. Each variant allows more than the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Intent {
    /// Reaches the actor, and starts it only if its name is declared.
    Reach,
    /// Also starts the actor if its name alone determines what to start.
    Start,
    /// Creates the actor. The creator's request overrides the declaration of a dormant name.
    Create,
}

/// A request from one agent to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PeerRequest {
    /// Place and start an actor on the asked host. Answered by [`PeerReply::Placed`] as soon as it is placed.
    Place {
        /// The actor to create.
        spec: Box<Spec>,
        /// How much the request may do. An anonymous actor is always created.
        intent: Intent,
    },
    /// The leader's request to claim and start names that have lost their host. Answered by [`PeerReply::Adopted`].
    Adopt(Vec<Adoption>),
    /// Stop or kill an actor that lives on the asked host.
    End {
        /// The actor.
        target: Address,
        /// Whether to end it immediately.
        kill: bool,
    },
    /// The asked host's actors. Answered by [`PeerReply::Actors`].
    Actors,
    /// Actors whose parents live on the asked host have ended. Answered by [`PeerReply::Done`] once the exits are accepted.
    ChildrenEnded {
        /// The incarnation of the sending agent.
        boot: Boot,
        /// The incarnation of the receiving agent, to which the parents belong.
        of: Boot,
        /// The position of the first entry among all exits that this incarnation of the sender reports to the receiver.
        first: u64,
        /// The exits.
        ends: Vec<ChildEnd>,
    },
    /// Propose commands. Only the leader accepts this. Answered by [`PeerReply::Answers`].
    Propose(Vec<Command>),
    /// A name as the leader knows it, confirmed by a quorum. Answered by [`PeerReply::Name`].
    ReadName(Arc<str>),
    /// Renew a lease. Only the leader accepts this. Answered by [`PeerReply::Renewed`].
    Renew(Renewal),
    /// A digest of the capability maps. Answered by [`PeerReply::Facts`]. `odeon-cluster` serializes both.
    Facts(Vec<u8>),
    /// The members of a troupe that the asked host manages. Answered by [`PeerReply::Troupe`].
    Troupe {
        /// The troupe.
        troupe: Direct,
        /// Whether every member known to the asking host is busy.
        grow: bool,
        /// The members that the asking host has used since its last request.
        used: Vec<Direct>,
    },
    /// Worker processes of the asking host are gone. Messages to their actors may have run.
    Lost {
        /// The incarnation of the sending agent.
        boot: Boot,
        /// The blocks of serials that are gone.
        blocks: Vec<u64>,
    },
    /// Dead letters of the sending host, for the subscribers on the receiving host.
    DeadLetters(Vec<DeadLetter>),
    /// Requests to a replica of the state store. Answered by [`PeerReply::States`].
    States {
        /// The [`StateCopies::number`](crate::state::StateCopies::number) that the sender knows.
        number: u64,
        /// The requests.
        requests: Vec<StateRequest>,
    },
    /// A page of a replica's states, ordered by name. Answered by [`PeerReply::StatePage`].
    StatePage {
        /// As in [`Self::States`], or 0 for a list, which does not depend on it.
        number: u64,
        /// The name after which the page begins, or `None` for the first page.
        after: Option<Arc<str>>,
        /// The name before which all pages end, if there is one.
        before: Option<Arc<str>>,
        /// Whether to leave out the states themselves.
        is_list: bool,
    },
    /// The shape that has this fingerprint. Answered by [`PeerReply::Shape`].
    Shape(u64),
    /// An order to the controller of the asked host. Answered by [`PeerReply::Report`].
    Order(Box<HostOrder>),
    /// Some bytes of an executable, from that offset. Answered by [`PeerReply::Build`].
    Build(BuildId, u64),
    /// A request to the host's replica of the state store. Answered by [`PeerReply::Replica`].
    Replica(ReplicaRequest),
    /// The topics of the sending host have changed.
    Topics(TopicChanges),
    /// Like [`Self::Troupe`], for a program that addresses the members itself.
    TroupeMembers(Direct),
}

/// The answer to a [`PeerRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PeerReply {
    /// The request succeeded.
    Done,
    /// The request was refused.
    Refused(Refusal),
    /// The asked agent is not the leader. It names the leader if it knows one.
    NotLeader(Option<NodeId>),
    /// Where the actor was placed.
    Placed {
        /// Its address and host.
        placed: Placed,
        /// Its place now; [`Direct::NONE`] for a troupe.
        place: Direct,
        /// Its name's epoch; 0 without a name.
        epoch: u64,
    },
    /// The names that the host could not take, and why.
    Adopted {
        /// Name and reason.
        refused: Vec<(Arc<str>, Refusal)>,
    },
    /// Actors, each with its worker.
    Actors(Vec<(WorkerId, ActorInfo)>),
    /// One answer for each command, in order.
    Answers(Vec<Answer>),
    /// The name's record, if it has one.
    Name(Option<Box<NameRecord>>),
    /// Whether the lease was renewed.
    Renewed(Renewed),
    /// The facts that the asking agent did not know yet.
    Facts(Vec<u8>),
    /// A troupe.
    Troupe {
        /// Its members.
        members: Vec<Direct>,
        /// Whether it may grow.
        room: bool,
    },
    /// A replica's replies.
    States(StateAnswers),
    /// A page of a replica's states, or `None` if the replica uses a different number or is incomplete.
    StatePage(Option<Vec<(Arc<str>, StateRecord)>>),
    /// The shape, if the asked agent knows it.
    Shape(Option<Vec<u8>>),
    /// The report of an order.
    Report(Box<HostReport>),
    /// A part of an executable, or `None` if the host does not have it.
    Build(Option<StateBytes>),
    /// A replica's answer.
    Replica(ReplicaReply),
    /// The name has no record, but the cluster has archived actors, so the state store may know it.
    NameMayBeArchived,
}

/// A name to be started on the asked host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    /// The name.
    pub name: Arc<str>,
    /// The epoch that the claim has to follow.
    pub epoch: u64,
    /// The actor to start.
    pub declaration: Arc<Declaration>,
}

/// A request to renew a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renewal {
    /// The member.
    pub node: NodeId,
    /// The incarnation of its agent.
    pub boot: Boot,
    /// Its lease generation.
    pub generation: u64,
    /// Echoed in the reply, so that the agent can tell when it sent this renewal.
    pub number: u64,
}

/// The answer to a [`Renewal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Renewed {
    /// The lease is renewed. Its duration counts from the time when the renewal was sent.
    Held {
        /// Copied from the renewal.
        number: u64,
    },
    /// The lease generation expired. The agent must pause every named actor, then renew under the new generation.
    Lost {
        /// The member's generation now.
        generation: u64,
    },
    /// The incarnation has ended. The agent must stop every worker and begin a new incarnation.
    BootOver,
    /// The agent is not a member, or was evicted.
    NotMember,
}
