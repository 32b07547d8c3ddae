//! Dead letters: reports of returned or lost messages, which listeners on any host can receive.

use crate::{
    address::{Address, Direct},
    frame::{Codec, Frame, flags},
    limits::{DEAD_LETTER_BODY_BYTES, DEAD_LETTER_TEXT_BYTES, TYPE_NAME_BYTES_MAX},
    reason::Reason,
};
use serde::{Deserialize, Serialize};

/// A report of a message that was not handled successfully.
///
/// Either the message is known not to have been handled, or it was a tell whose handler failed. One dead letter can also represent several
/// messages that were lost with their receiver's process or host. See [`DeadLetter::count`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeadLetter {
    /// The name of the host on which the message was returned.
    pub host: String,
    /// The sender's address.
    pub from: Address,
    /// The receiver's address.
    pub to: Address,
    /// The message's name, for example `poll.Response`.
    ///
    /// If no process on the route knows the name, this is `#` followed by the type id in hexadecimal. It is empty if only
    /// [`DeadLetter::count`] is known.
    pub message: String,
    /// The FNV-1a hash of the message's full name, or 0 if the message was sent by name as JSON.
    pub type_id: u64,
    /// The reason why the message was returned.
    pub reason: Reason,
    /// A human-readable explanation of at most 1 KiB.
    pub text: String,
    /// Whether the message's handler may have run.
    pub may_have_run: bool,
    /// The encoding of the body. It is [`Codec::Raw`] if the handler consumed the message, in which case no body is left.
    pub codec: Codec,
    /// The first 4 KiB of the body.
    pub body: Vec<u8>,
    /// The full length of the body in bytes.
    pub body_bytes: u64,
    /// The number of messages since the previous dead letter that were not reported, because too many were returned at once.
    pub missed: u64,
    /// The number of messages that this dead letter represents.
    ///
    /// It is 1, except when messages of one sender were lost with their receiver's process or host. Their handlers may have run, and
    /// nothing else is known about them.
    #[serde(default = "one")]
    pub count: u32,
}

impl DeadLetter {
    /// Creates a dead letter from a `Returned` frame that is on its way to the original sender on `host`.
    #[must_use]
    pub fn of_frame(frame: &Frame, host: &str) -> Self {
        let header = &frame.header;
        let (reason, text) = frame.reason().unwrap_or((Reason::Protocol, "no reason was given"));
        let address = |name: Option<&str>, place: Direct, starts| match name {
            Some(name) => Address::named(name, starts),
            None => Address::Direct(place),
        };
        let body = frame.body();
        Self {
            host: host.to_owned(),
            from: address(frame.from_name(), header.to, false),
            to: frame
                .troupe()
                .map_or_else(|| address(frame.to_name(), header.from, header.has(flags::STARTS)), Address::Troupe),
            message: frame.message_name().map_or_else(|| unnamed(header.type_id), str::to_owned),
            type_id: header.type_id,
            reason,
            text: text.to_owned(),
            may_have_run: header.has(flags::MAY_HAVE_RUN),
            codec: header.codec,
            body_bytes: body.len() as u64,
            body: body[..body.len().min(DEAD_LETTER_BODY_BYTES)].to_vec(),
            missed: 0,
            count: 1,
        }
    }

    /// Returns whether [`DeadLetter::body`] is truncated.
    #[must_use]
    pub fn is_cut(&self) -> bool {
        (self.body.len() as u64) < self.body_bytes
    }

    /// Returns whether the message's name is unknown, because no process on the route knew it.
    #[must_use]
    pub fn is_unnamed(&self) -> bool {
        self.message == unnamed(self.type_id)
    }

    /// Returns the number of messages that go unreported if this dead letter is dropped.
    #[must_use]
    pub fn stands_for(&self) -> u64 {
        self.missed.saturating_add(u64::from(self.count))
    }

    /// Truncates the body and the strings to their size limits.
    #[must_use]
    pub fn bounded(mut self) -> Self {
        self.body_bytes = self.body_bytes.max(self.body.len() as u64);
        self.body.truncate(DEAD_LETTER_BODY_BYTES);
        cut(&mut self.text, DEAD_LETTER_TEXT_BYTES);
        cut(&mut self.message, TYPE_NAME_BYTES_MAX);
        self.count = self.count.max(1);
        if self.message.is_empty() && self.type_id != 0 {
            self.message = unnamed(self.type_id);
        }
        self
    }
}

fn unnamed(type_id: u64) -> String {
    format!("#{type_id:016x}")
}

fn one() -> u32 {
    1
}

fn cut(text: &mut String, bytes: usize) {
    text.truncate(text.floor_char_boundary(bytes));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        frame::{Extension, Header, Kind},
        id::{Boot, NodeId, Serial},
    };

    fn place(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(2), serial: Serial(serial) }
    }

    #[test]
    fn a_dead_letter_is_built_from_a_returned_frame() {
        let header = Header {
            to: place(3),
            from: place(4),
            type_id: 0xfeed,
            codec: Codec::Postcard,
            flags: flags::MAY_HAVE_RUN,
            ..Header::new(Kind::Returned)
        };
        let reason = Extension::Reason { reason: Reason::Failed, text: "no" };
        let letter = DeadLetter::of_frame(&Frame::new(header, &[reason, Extension::To("n")], &[7; 5000]), "eu-1");
        assert_eq!((letter.from.clone(), letter.to.clone()), (place(3).into(), Address::named("n", false)));
        assert_eq!((letter.reason, &*letter.text, letter.may_have_run), (Reason::Failed, "no", true));
        assert_eq!((&*letter.message, letter.is_unnamed(), &*letter.host), ("#000000000000feed", true, "eu-1"));
        assert_eq!((letter.body.len(), letter.body_bytes, letter.is_cut()), (DEAD_LETTER_BODY_BYTES, 5000, true));
        assert_eq!(letter.clone().bounded(), letter);
        let named = DeadLetter::of_frame(&Frame::new(header, &[Extension::Message("t.Add")], b"{}"), "eu-1");
        assert_eq!((&*named.message, named.is_unnamed(), named.is_cut()), ("t.Add", false, false));
        assert_eq!(named.to, place(4).into());
    }

    #[test]
    fn long_strings_are_truncated_at_a_character_boundary() {
        let frame = Frame::new(Header::new(Kind::Returned), &[], b"");
        let mut letter = DeadLetter::of_frame(&frame, "");
        letter.text = "é".repeat(2000);
        letter.body = vec![1; 9000];
        letter.count = 0;
        let letter = letter.bounded();
        assert_eq!((letter.count, letter.stands_for()), (1, 1));
        assert_eq!(letter.text.len(), DEAD_LETTER_TEXT_BYTES);
        assert_eq!((letter.body.len(), letter.body_bytes), (DEAD_LETTER_BODY_BYTES, 9000));
    }
}
