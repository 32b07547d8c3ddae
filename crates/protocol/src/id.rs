//! Identifier types. Nothing is ever identified by its IP address and port.

use serde::{Deserialize, Serialize};
use std::{fmt, num::ParseIntError, str::FromStr};

macro_rules! hex_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:x}", self.0)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({:x})"), self.0)
            }
        }
        impl FromStr for $name {
            type Err = ParseIntError;
            fn from_str(text: &str) -> Result<Self, ParseIntError> {
                u64::from_str_radix(text, 16).map(Self)
            }
        }
    };
}

hex_id! {
    /// An agent's identity: the first eight bytes of the blake3 hash of its public key. Zero means no agent.
    ///
    /// The directory admits no second key under a node id that it knows.
    NodeId
}
hex_id! {
    /// One incarnation (run) of an agent. It is larger than every earlier one of the same data directory. Zero means none.
    Boot
}
hex_id! {
    /// The id of a convention (cluster), which `--bootstrap` generates.
    ConventionId
}

/// An actor's number on its agent, which is unique within an incarnation. Zero means none.
///
/// Serials are leased in blocks of [`Serial::BLOCK`]. The block determines the worker to which a frame is routed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Serial(pub u64);

impl Serial {
    /// Serials in one block.
    pub const BLOCK: u64 = 1 << 20;

    /// The block that each agent reserves for troupes, so that an address shows whether it belongs to a troupe.
    pub const TROUPES: u64 = 1;

    /// The block that this serial belongs to.
    #[must_use]
    pub const fn block(self) -> u64 {
        self.0 / Self::BLOCK
    }

    /// Returns whether it belongs to a troupe.
    #[must_use]
    pub const fn is_troupe(self) -> bool {
        self.block() == Self::TROUPES
    }

    /// The first serial of a block.
    #[must_use]
    pub const fn first_of(block: u64) -> Self {
        Self(block * Self::BLOCK)
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// A worker process of one agent. An id is never reused within an incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct WorkerId(pub u32);

impl fmt::Display for WorkerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "w{}", self.0)
    }
}
