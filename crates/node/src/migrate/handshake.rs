//! Recognizes a worker or client that was built with another release, so that its refusal can name both versions.

use odeon_protocol::{PROTOCOL_VERSION, appended::decode_known};

/// The versions of a process that this agent cannot communicate with.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it was built with Odeon {version} (protocol version {protocol}), but this agent runs Odeon {} (protocol version \
     {PROTOCOL_VERSION}). Rebuild it with the agent's version of Odeon, or install that version",
    env!("CARGO_PKG_VERSION")
)]
pub(crate) struct OtherProtocol {
    protocol: u8,
    version: String,
}

impl OtherProtocol {
    /// Reads only the beginning of a `Hello`, which is the same in every protocol version.
    pub(crate) fn of_hello(body: &[u8]) -> Option<Self> {
        const HELLO_TAG: u8 = 0;
        let (tag, protocol, version): (u8, u8, String) = decode_known(body).ok()?;
        (tag == HELLO_TAG && protocol != PROTOCOL_VERSION).then_some(Self { protocol, version })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hello_of_another_protocol_is_recognized_whatever_follows_its_versions() {
        let hello = |protocol| [&[0, protocol, 5][..], b"0.1.3", &[0xff; 9]].concat();
        let expected = OtherProtocol { protocol: 1, version: "0.1.3".to_owned() };
        assert_eq!(OtherProtocol::of_hello(&hello(1)), Some(expected));
        assert_eq!(OtherProtocol::of_hello(&hello(PROTOCOL_VERSION)), None);
    }
}
