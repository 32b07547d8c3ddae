//! The directory's record of a global name.

use crate::{
    address::Direct,
    control::{Policy, WireCodec},
    id::NodeId,
};
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// The actor to start under a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The type's name.
    pub type_name: Arc<str>,
    /// Its arguments.
    pub args: Vec<u8>,
    /// The encoding of the arguments.
    pub codec: WireCodec,
    /// Its policy.
    pub policy: Policy,
    /// The name of the only host on which it may run.
    pub on: Option<String>,
    /// The parent, which is notified when the actor exits, or [`Direct::NONE`].
    pub parent: Direct,
}

impl Declaration {
    /// Returns whether both would start the same actor. The parent is ignored.
    #[must_use]
    pub fn same_actor(&self, other: &Self) -> bool {
        (&self.type_name, &self.args, self.codec, &self.policy, &self.on)
            == (&other.type_name, &other.args, other.codec, &other.policy, &other.on)
    }

    /// Returns whether the actor was started by its key, so that its name alone determines how to start it again.
    #[must_use]
    pub fn follows_from(&self, name: &str) -> bool {
        let is_own = |(type_name, key): (&str, &str)| *type_name == *self.type_name && key.as_bytes() == self.args;
        self.codec == WireCodec::Key
            && self.on.is_none()
            && self.parent.is_none()
            && name.split_once('/').is_some_and(is_own)
    }
}

/// A global name, as the directory knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRecord {
    /// The whole global name.
    pub name: Arc<str>,
    /// The actor that holds it.
    pub declaration: Arc<Declaration>,
    /// Its state.
    pub state: NameState,
    /// The holder's location. It is set exactly while the name is starting or live.
    pub holder: Option<Direct>,
    /// Its current or last host, or the host to which it is handed over.
    pub host: NodeId,
    /// The last grant.
    pub epoch: u64,
    /// Determines what happens to the record if a start fails.
    pub proven: Proven,
}

/// Whether an actor may have run with a name's declaration. If so, only the user can free the name, and a failed start leaves it dormant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proven {
    /// No actor has run, so a failed start frees the name.
    Never,
    /// An actor has run with the current declaration.
    Now,
    /// An actor has run with this earlier declaration, and was dormant when another was created in its place. The declaration is kept until
    /// the new actor runs.
    Before(Arc<Declaration>),
}

/// The lifecycle state of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NameState {
    /// It is granted, and its actor is starting.
    Starting,
    /// Its actor runs.
    Live,
    /// Its actor has stopped. The next message or creation starts it.
    Dormant,
    /// Its host was lost, so it has to be started elsewhere.
    Unplaced,
    /// Its host stopped it gracefully or can no longer run it, so it has to be started elsewhere. No host was lost.
    GivenUp,
}

impl NameState {
    /// Returns the state's name in lists.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Live => "live",
            Self::Dormant => "dormant",
            Self::Unplaced | Self::GivenUp => "unplaced",
        }
    }

    /// Returns whether it has to be started on any suitable host, without waiting for a message.
    #[must_use]
    pub const fn is_unplaced(self) -> bool {
        matches!(self, Self::Unplaced | Self::GivenUp)
    }
}

impl fmt::Display for NameState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}
