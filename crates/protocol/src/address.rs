//! Actor addresses and their text forms.
//!
//! | form | text |
//! |---|---|
//! | direct | `odeon:<node>.<boot>.<serial>`, node and boot in hexadecimal |
//! | named | `odeon:name/<global name>` |
//! | troupe | `odeon:troupe/<node>.<boot>.<serial>` |
//!
//! The id of a troupe (pool) has the same form as a direct address, and identifies the agent that manages the troupe.

use crate::{
    id::{Boot, NodeId, Serial},
    limits::NAME_BYTES_MAX,
};
use serde::{Deserialize, Deserializer, Serialize, de::Error as _};
use std::{
    fmt,
    hash::{Hash, Hasher},
    str::FromStr,
    sync::Arc,
};

/// The location of one actor instance: the agent, the agent's incarnation, and the actor's serial number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Direct {
    /// The agent.
    pub node: NodeId,
    /// The agent's incarnation.
    pub boot: Boot,
    /// The actor.
    pub serial: Serial,
}

impl Direct {
    /// The null address, used if a frame has no sender or if its receiver is known only by name.
    pub const NONE: Self = Self { node: NodeId(0), boot: Boot(0), serial: Serial(0) };

    /// Returns whether this is [`Direct::NONE`].
    #[must_use]
    pub fn is_none(&self) -> bool {
        *self == Self::NONE
    }

    /// Returns `self`, or `None` if it is [`Direct::NONE`].
    #[must_use]
    pub fn some(self) -> Option<Self> {
        (!self.is_none()).then_some(self)
    }
}

impl fmt::Display for Direct {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.node, self.boot, self.serial)
    }
}

impl FromStr for Direct {
    type Err = ParseAddressError;
    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let bad = || ParseAddressError::Direct(beginning(text));
        let mut parts = text.split('.');
        let mut next = || parts.next().ok_or_else(bad);
        let node = next()?;
        let boot = next()?;
        let serial = next()?;
        if parts.next().is_some() {
            return Err(bad());
        }
        Ok(Self {
            node: node.parse().map_err(|_| bad())?,
            boot: boot.parse().map_err(|_| bad())?,
            serial: Serial(serial.parse().map_err(|_| bad())?),
        })
    }
}

/// The serializable address of an actor or a troupe (pool).
///
/// `Eq` and `Hash` ignore the hint and the epoch, so two references to the same global name are equal wherever the actor runs.
#[derive(Clone, Debug, Serialize)]
pub enum Address {
    /// An actor, identified by its location.
    Direct(Direct),
    /// An actor, identified by its global name. The address stays valid when a new instance takes over the name.
    Named {
        /// The complete global name, for example `poll.question/pizza`.
        name: Arc<str>,
        /// Whether a message starts the actor if it is not running. This is set in references that `named` creates.
        starts: bool,
        /// The last known location of the actor, or [`Direct::NONE`] if none is known.
        hint: Direct,
        /// The name's epoch at that location.
        epoch: u64,
    },
    /// A troupe. The troupe's agent picks the member that receives a message.
    Troupe(Direct),
}

impl Address {
    /// Creates the address of a global name, without a location hint.
    #[must_use]
    pub fn named(name: impl Into<Arc<str>>, starts: bool) -> Self {
        Self::Named { name: name.into(), starts, hint: Direct::NONE, epoch: 0 }
    }

    /// Returns the address of the same actor with which a message never creates it.
    #[must_use]
    pub fn existing(mut self) -> Self {
        if let Self::Named { starts, .. } = &mut self {
            *starts = false;
        }
        self
    }

    /// Returns the global name, or `None` if this is not a named address.
    #[must_use]
    pub fn name(&self) -> Option<&Arc<str>> {
        match self {
            Self::Named { name, .. } => Some(name),
            Self::Direct(_) | Self::Troupe(_) => None,
        }
    }
}

/// The wire form of an address.
#[derive(Deserialize)]
enum Fields {
    Direct(Direct),
    Named { name: Arc<str>, starts: bool, hint: Direct, epoch: u64 },
    Troupe(Direct),
}

/// In JSON, an address may also be the string that commands print.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected an address: odeon:… or a global name")]
enum Written {
    Text(String),
    Fields(Fields),
}

impl From<Fields> for Address {
    fn from(fields: Fields) -> Self {
        match fields {
            Fields::Direct(place) => Self::Direct(place),
            Fields::Named { name, starts, hint, epoch } => Self::Named { name, starts, hint, epoch },
            Fields::Troupe(place) => Self::Troupe(place),
        }
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        if !deserializer.is_human_readable() {
            return Fields::deserialize(deserializer).map(Self::from);
        }
        match Written::deserialize(deserializer)? {
            Written::Text(text) => text.parse().map_err(D::Error::custom),
            Written::Fields(fields) => Ok(fields.into()),
        }
    }
}

impl PartialEq for Address {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Direct(one), Self::Direct(two)) | (Self::Troupe(one), Self::Troupe(two)) => one == two,
            (Self::Named { name: one, .. }, Self::Named { name: two, .. }) => one == two,
            _ => false,
        }
    }
}

impl Eq for Address {}

impl Hash for Address {
    fn hash<H: Hasher>(&self, state: &mut H) {
        match self {
            Self::Direct(place) => (0u8, place).hash(state),
            Self::Named { name, .. } => (1u8, name).hash(state),
            Self::Troupe(place) => (2u8, place).hash(state),
        }
    }
}

impl From<Direct> for Address {
    fn from(place: Direct) -> Self {
        Self::Direct(place)
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Direct(place) => write!(f, "odeon:{place}"),
            Self::Named { name, .. } => write!(f, "odeon:name/{name}"),
            Self::Troupe(place) => write!(f, "odeon:troupe/{place}"),
        }
    }
}

impl FromStr for Address {
    type Err = ParseAddressError;

    /// Parses the text form. A string without the prefix `odeon:` is treated as a global name.
    fn from_str(text: &str) -> Result<Self, ParseAddressError> {
        let Some(rest) = text.strip_prefix("odeon:") else {
            check_name(text)?;
            return Ok(Self::named(text, true));
        };
        if let Some(name) = rest.strip_prefix("name/") {
            check_name(name)?;
            return Ok(Self::named(name, true));
        }
        match rest.strip_prefix("troupe/") {
            Some(place) => place.parse().map(Self::Troupe),
            None => rest.parse().map(Self::Direct),
        }
    }
}

/// Validates a complete global name.
///
/// # Errors
/// Returns `ParseAddressError::Name` if the name is empty, is longer than [`NAME_BYTES_MAX`] bytes, begins with `odeon:`, or contains a
/// control character.
pub fn check_name(name: &str) -> Result<(), ParseAddressError> {
    let why = if name.is_empty() {
        "it is empty"
    } else if name.len() > NAME_BYTES_MAX {
        "it is longer than 512 bytes"
    } else if name.starts_with("odeon:") {
        "it begins with odeon:"
    } else if name.chars().any(char::is_control) {
        "it contains a control character"
    } else {
        return Ok(());
    };
    Err(ParseAddressError::Name { name: beginning(name), why })
}

fn beginning(text: &str) -> String {
    text.chars().take(80).collect()
}

/// The error returned when a string is not a valid address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseAddressError {
    /// The string does not have the form of a direct address or a troupe address.
    #[error("{0:?} is not a valid address: expected odeon:<node>.<boot>.<serial>")]
    Direct(String),
    /// The string is not a valid global name.
    #[error("{name:?} is not a valid global name: {why}")]
    Name {
        /// The first 80 characters of the string.
        name: String,
        /// The reason why the name is invalid.
        why: &'static str,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place() -> Direct {
        Direct { node: NodeId(0xab), boot: Boot(0x10), serial: Serial(7) }
    }

    #[test]
    fn text_forms_round_trip() {
        for (address, text) in [
            (Address::Direct(place()), "odeon:ab.10.7"),
            (Address::named("poll.question/pizza", true), "odeon:name/poll.question/pizza"),
            (Address::Troupe(place()), "odeon:troupe/ab.10.7"),
        ] {
            assert_eq!(address.to_string(), text);
            assert_eq!(text.parse::<Address>().unwrap(), address);
        }
        assert_eq!("c1".parse::<Address>().unwrap(), Address::named("c1", true));
    }

    #[test]
    fn json_has_the_text_or_the_fields() {
        for address in [Address::Direct(place()), Address::named("n", true), Address::Troupe(place())] {
            for json in [serde_json::json!(address.to_string()), serde_json::to_value(&address).unwrap()] {
                assert_eq!(serde_json::from_value::<Address>(json.clone()).unwrap(), address, "{json}");
            }
            let bytes = postcard::to_allocvec(&address).unwrap();
            assert_eq!(postcard::from_bytes::<Address>(&bytes).unwrap(), address);
        }
        assert!(
            serde_json::from_str::<Address>("\"odeon:1.2\"").unwrap_err().to_string().contains("not a valid address")
        );
    }

    #[test]
    fn invalid_addresses_are_refused() {
        for text in ["", "odeon:", "odeon:1.2", "odeon:1.2.3.4", "odeon:x.y.z", "odeon:name/", "a\nb", "odeon:troupe/1"]
        {
            assert!(text.parse::<Address>().is_err(), "{text:?}");
        }
        assert!("x".repeat(NAME_BYTES_MAX + 1).parse::<Address>().is_err());
    }

    #[test]
    fn equality_ignores_hint_and_epoch() {
        let here = Address::Named { name: "n".into(), starts: false, hint: place(), epoch: 3 };
        assert_eq!(here, Address::named("n", true));
    }
}
