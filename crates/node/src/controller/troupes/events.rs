//! The inputs and outputs of [`Troupes`](super::Troupes).

use crate::controller::CreationReply;
use odeon_protocol::{
    Direct, Serial,
    control::{Policy, Refusal, Signal, Spec, Troupe},
    peer::PeerReply,
};
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;

pub(in crate::controller) type MembersReply = Box<dyn FnOnce(Result<Vec<Direct>, Refusal>) + Send>;
pub(in crate::controller) type KeeperReply = Box<dyn FnOnce(PeerReply) + Send>;

/// The name under which a troupe starts.
pub(in crate::controller) struct GrantedName {
    pub(super) name: Arc<str>,
    pub(super) epoch: u64,
}

/// Something that concerns the troupes of this agent.
pub(in crate::controller) enum TroupeEvent {
    /// Creates an anonymous troupe. The reply follows once the first member is placed, after a short wait for the other idle members.
    Create { spec: Box<Spec>, policy: Policy, reply: CreationReply },
    /// Starts a troupe under a global name that was granted to this host.
    Start { serial: Serial, spec: Box<Spec>, policy: Policy, name: GrantedName },
    /// Answers [`TroupeAction::CountWaiting`].
    Counted { serial: Serial, name: GrantedName, waiting: usize },
    /// Answers [`TroupeAction::AddMember`].
    MemberPlaced { serial: Serial, purpose: Purpose, result: Result<Direct, Refusal> },
    /// A member has exited or is stopping.
    MemberEnded { troupe: Direct, member: Direct },
    /// A member has failed to start. During the backoff, messages go to the existing members or are returned.
    MemberFailed { troupe: Direct, why: String },
    /// A running troupe was created again with other sizes. If its host is lost, it restarts with its original sizes.
    Resize { serial: Serial, size: Troupe },
    /// This host's router asks for the members.
    RouterAsks { serial: Serial, grow: bool },
    /// The router's list of members may be out of date.
    Publish(Serial),
    /// Another agent asks for the members, and reports which ones it has used.
    PeerAsks { troupe: Direct, grow: bool, used: Vec<Direct>, reply: KeeperReply },
    /// A program that routes by key or broadcasts asks for the members. It sends to them directly, so the router cannot see that the
    /// troupe is in use. The request therefore counts as a use of all members, and replaces the members that were lost.
    ListMembers { troupe: Direct, reply: MembersReply },
    /// Checks again whether the members that `waiter` waits for have been placed.
    CheckGrowth { serial: Serial, until: Instant, waiter: Waiter },
    /// The periodic report of the members that this host's router has used. Members that have been idle for `idle_for` retire.
    Used { serial: Serial, used: Vec<Direct>, idle_for: Duration },
    /// Other agents have had the time to learn that these members are retired.
    StopRetired(Vec<Direct>),
    /// Stops or kills all members, and removes the troupe.
    Stop { serial: Serial, kill: bool },
    /// This host may no longer hold the troupe's name. The next holder starts new members.
    LeaseLost(Serial),
}

/// Why a member is added.
pub(in crate::controller) enum Purpose {
    /// Nothing waits for this member.
    Spare,
    /// It is the first member of an anonymous troupe.
    Creation(CreationReply),
    /// It is the first member of a named troupe.
    Name(GrantedName),
    /// This host's router has asked for it.
    Router,
    /// Another agent has asked for it.
    Peer(KeeperReply),
}

/// Something that waits briefly for the members that are being placed.
pub(in crate::controller) enum Waiter {
    Creator(Box<dyn FnOnce() + Send>),
    Name(GrantedName),
    Listing(MembersReply),
}

/// What the controller has to do for the troupes, in the given order.
pub(in crate::controller) enum TroupeAction {
    /// Give the members to the router.
    Publish {
        troupe: Direct,
        members: Vec<Direct>,
        has_room: bool,
    },
    /// Return the troupe's queued messages to their senders.
    ReturnMessages {
        troupe: Direct,
        why: Refusal,
    },
    Signal {
        members: Vec<Direct>,
        signal: Signal,
    },
    /// Place a member, and report the result as [`TroupeEvent::MemberPlaced`]. The troupe is the member's parent.
    AddMember {
        spec: Box<Spec>,
        purpose: Purpose,
    },
    /// Count the messages that wait for the name, and report them as [`TroupeEvent::Counted`].
    CountWaiting {
        serial: Serial,
        name: GrantedName,
    },
    /// Report the event after the delay.
    After(Duration, TroupeEvent),
    /// Send a reply that has been prepared.
    Reply(Box<dyn FnOnce() + Send>),
    /// The wait for the members is over.
    Wake {
        serial: Serial,
        waiter: Waiter,
    },
    /// The first member of a named troupe could not be placed.
    StartFailed {
        serial: Serial,
        name: GrantedName,
        why: Refusal,
    },
    /// The troupe was stopped.
    Stopped {
        serial: Serial,
        name: Option<Arc<str>>,
    },
    /// The troupe was dropped, because the lease was lost.
    Dropped {
        serial: Serial,
        name: Option<Arc<str>>,
    },
}
