//! Builds the frames for failed deliveries: returned messages, failures of asks, and retransmissions.

use bytes::BytesMut;
use odeon_protocol::{
    Direct, Failure,
    frame::{self, Class, Extension, Frame, FrameError, Header, Kind, flags},
};

/// How often a message for a name or a troupe may be rerouted before it is returned to its sender. A worker resets the
/// count if the message has reached a mailbox, or an instance that has handled another message.
pub(crate) const BOUNCES_MAX: u16 = 8;

/// The reason why a message is returned or an ask fails.
pub type Why = Failure;

const fn flag(why: &Why) -> u16 {
    if why.may_have_run { flags::MAY_HAVE_RUN } else { 0 }
}

/// Builds the frame that returns a message to its sender. It swaps `to` and `from`, adds the reason and keeps the body.
pub(crate) fn returned(message: &Frame, why: &Why) -> BytesMut {
    let header = Header {
        kind: Kind::Returned,
        class: Class::Urgent,
        to: message.header.from,
        from: message.header.to,
        to_epoch: message.header.from_epoch,
        from_epoch: message.header.to_epoch,
        flags: message.header.flags & !flags::MAY_HAVE_RUN | flag(why),
        ..message.header
    };
    with_reason(&header, message, Some(why))
}

/// Rebuilds the original message from a returned frame, so that it can be resent. This counts as one bounce.
pub(crate) fn again(returned: &Frame) -> BytesMut {
    let header = Header {
        kind: if returned.header.correlation == 0 { Kind::Tell } else { Kind::Ask },
        to: Direct::NONE,
        from: returned.header.to,
        to_epoch: 0,
        from_epoch: returned.header.to_epoch,
        flags: returned.header.flags & !flags::MAY_HAVE_RUN,
        ..returned.header
    };
    // Restore the class that the sender used. Returned frames are always urgent, but only fences and messages outside a flow were sent so.
    let class = if header.flow == 0 || header.has(flags::FENCE) { Class::Urgent } else { Class::Normal };
    let header = Header { flags: bounced(header.flags), class, ..header };
    with_reason(&header, returned, None)
}

/// Increments the bounce counter in the flags. The counter saturates at 15.
pub(crate) fn bounced(bits: u16) -> u16 {
    let most = 15 * flags::BOUNCED_LOW;
    if bits & most == most { bits } else { bits + flags::BOUNCED_LOW }
}

/// Sets the retransmission number of an encoded frame.
pub(crate) fn set_copy(frame: &mut [u8], copy: u8) {
    // The number is in the upper four bits of the flags' high byte.
    frame[9] = frame[9] & 0x0f | copy << 4;
}

/// Builds the failure frame for an ask whose body is no longer available.
pub(crate) fn failure(asker: Direct, correlation: u64, of: Direct, why: &Why) -> BytesMut {
    let header = Header {
        class: Class::Urgent,
        to: asker,
        from: of,
        correlation,
        flags: flag(why),
        ..Header::new(Kind::Failure)
    };
    let mut bytes = BytesMut::new();
    let reason = Extension::Reason { reason: why.reason, text: &why.text };
    frame::write(&mut bytes, &header, &[reason], why.text.as_bytes());
    bytes
}

/// Overwrites the sender of an encoded frame.
pub(crate) fn set_from(frame: &mut [u8], from: Direct) {
    frame[40..48].copy_from_slice(&from.node.0.to_le_bytes());
    frame[48..56].copy_from_slice(&from.boot.0.to_le_bytes());
    frame[56..64].copy_from_slice(&from.serial.0.to_le_bytes());
}

/// Clears the sender's epoch in an encoded frame.
pub(crate) fn clear_from_epoch(frame: &mut [u8]) {
    frame[72..80].fill(0);
}

/// Returns the address and correlation number that the reply goes to. This is the sender, unless the ask was forwarded.
pub(crate) fn asker(ask: &Frame) -> (Direct, u64) {
    ask.reply_to().unwrap_or((ask.header.from, ask.header.correlation))
}

/// Parses a frame from a copy of `bytes`.
pub(crate) fn read(bytes: &[u8]) -> Result<Frame, FrameError> {
    Frame::read(bytes.to_vec().into())
}

fn with_reason(header: &Header, original: &Frame, why: Option<&Why>) -> BytesMut {
    // The reason goes first, so that there is room for it however many extensions the sender added.
    let reason = why.map(|why| Extension::Reason { reason: why.reason, text: &why.text });
    let others = original.extensions().flatten().filter(|extension| !matches!(extension, Extension::Reason { .. }));
    let extensions: Vec<_> = reason.into_iter().chain(others).collect();
    let mut bytes = BytesMut::new();
    frame::write(&mut bytes, header, &extensions, &original.body());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Reason;
    use odeon_protocol::{Boot, NodeId, Serial};

    fn place(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
    }

    fn ask(extensions: &[Extension<'_>]) -> Frame {
        let header = Header {
            to: place(2),
            from: place(3),
            to_epoch: 8,
            from_epoch: 9,
            flow: 4,
            sequence: 5,
            correlation: 6,
            flags: flags::STARTS,
            ..Header::new(Kind::Ask)
        };
        Frame::new(header, extensions, b"body")
    }

    #[test]
    fn a_returned_message_can_be_resent() {
        let ask = ask(&[Extension::To("n"), Extension::Chain(b"chain")]);
        let why = Why::not_run(Reason::ActorStopped, "it stopped");
        let back = read(&returned(&ask, &why)).unwrap();
        assert_eq!((back.header.kind, back.header.to, back.header.from), (Kind::Returned, place(3), place(2)));
        assert_eq!((back.header.flow, back.header.sequence, back.header.correlation), (4, 5, 6));
        assert_eq!(back.reason(), Some((Reason::ActorStopped, "it stopped")));
        let out = read(&again(&back)).unwrap();
        assert_eq!((out.header.kind, out.header.from, out.header.bounced()), (Kind::Ask, place(3), 1));
        assert_eq!((out.header.from_epoch, out.header.to_epoch), (9, 0));
        assert!(out.header.to.is_none() && out.header.has(flags::STARTS));
        assert_eq!((out.to_name(), out.reason()), (Some("n"), None));
        assert_eq!(&out.body()[..], b"body");
    }

    #[test]
    fn a_reason_replaces_an_earlier_one() {
        let first = read(&returned(&ask(&[]), &Why::not_run(Reason::Moved, "one"))).unwrap();
        let second = Why { reason: Reason::WorkerLost, text: "two".into(), may_have_run: true };
        let back = read(&returned(&first, &second)).unwrap();
        assert_eq!(back.reason(), Some((Reason::WorkerLost, "two")));
        assert!(back.header.has(flags::MAY_HAVE_RUN));
    }

    #[test]
    fn the_sender_is_rewritten_in_place() {
        let mut bytes = BytesMut::from(&ask(&[Extension::To("n")]).bytes()[..]);
        set_from(&mut bytes, place(99));
        let frame = read(&bytes).unwrap();
        assert_eq!((frame.header.from, frame.header.to, frame.to_name()), (place(99), place(2), Some("n")));
    }

    #[test]
    fn a_forwarded_ask_is_answered_to_the_original_asker() {
        assert_eq!(asker(&ask(&[])), (place(3), 6));
        assert_eq!(asker(&ask(&[Extension::ReplyTo { to: place(9), correlation: 77 }])), (place(9), 77));
    }

    #[test]
    fn a_failure_carries_its_reason() {
        let why = Why { reason: Reason::WorkerLost, text: "gone".into(), may_have_run: true };
        let failure = read(&failure(place(3), 6, place(2), &why)).unwrap();
        assert_eq!((failure.header.to, failure.header.correlation), (place(3), 6));
        assert_eq!(failure.reason(), Some((Reason::WorkerLost, "gone")));
        assert!(failure.header.has(flags::MAY_HAVE_RUN));
    }
}
