//! The directory's record of a global name.

use crate::{
    address::Direct,
    control::{Policy, WireCodec},
    id::NodeId,
};
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// What to start under a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    /// The type's name.
    pub type_name: Arc<str>,
    /// Its arguments.
    pub args: Vec<u8>,
    /// How they are written.
    pub codec: WireCodec,
    /// What becomes of it, and where it may run.
    pub policy: Policy,
    /// Only on this host, by name.
    pub on: Option<String>,
    /// Who is told of its end; [`Direct::NONE`] for nobody.
    pub parent: Direct,
}

impl Declaration {
    /// Whether both would start the same actor; who is told of its end does not matter.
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
    /// What holds it.
    pub declaration: Arc<Declaration>,
    /// Where it stands.
    pub state: NameState,
    /// The holder's place; set exactly while starting and live.
    pub holder: Option<Direct>,
    /// Where it is, was last, or is handed over to.
    pub host: NodeId,
    /// The last grant.
    pub epoch: u64,
    /// What is left of it if its start fails.
    pub proven: Proven,
}

/// Whether an actor may have run with what a name declares: then nobody but its user ends it, and a start that fails leaves the
/// name dormant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proven {
    /// None has: a start that fails frees the name.
    Never,
    /// One has.
    Now,
    /// One has with this declaration, and was dormant when another one was created in its place. It is kept until that one runs.
    Before(Arc<Declaration>),
}

/// Where a name stands in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum NameState {
    /// Granted; its actor is being started.
    Starting,
    /// Its actor runs.
    Live,
    /// Stopped; the next message or creation starts it.
    Dormant,
    /// Its host was lost; to be started elsewhere.
    Unplaced,
    /// Its host stopped it in order, or cannot run it any more; to be started elsewhere. Nobody was lost.
    GivenUp,
}

impl NameState {
    /// The word in lists.
    #[must_use]
    pub const fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Live => "live",
            Self::Dormant => "dormant",
            Self::Unplaced | Self::GivenUp => "unplaced",
        }
    }

    /// Whether it is to be started on whatever host fits, without anybody asking for it.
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
