//! Feeds arbitrary lane messages from a peer to both halves of a lane. See [`crate::fuzz`].

use super::{inbound::Inbound, link::Resume, outbound::Outbound};
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    frame::{Class, Frame, Header, Kind},
    limits::LANE_BYTES_MAX,
};
use std::task::Waker;

/// Each byte selects an event on a lane. An event from the peer is followed by its number.
pub(crate) fn lanes(mut bytes: &[u8]) {
    resume(bytes);
    let mut out = Outbound::default();
    let mut inbound = Inbound::default();
    let mut received = 0;
    let mut large = 0;
    inbound.begin(1);
    while let Some((&event, rest)) = bytes.split_first() {
        bytes = rest;
        match event % 8 {
            0 => drop(out.push(frame(10, Class::Normal))),
            // Limit the number of large frames, to bound the test's memory.
            1 if large == 100 => {}
            1 => {
                large += 1;
                drop(out.push(frame(40 << 10, Class::Urgent)));
            }
            2 | 3 => drop(out.take(Waker::noop())),
            // An error would close the connection, and the next connection would resume.
            4 => drop(out.acknowledge(number(&mut bytes))),
            5 => drop(out.resume(Some(number(&mut bytes)).filter(|number| number % 2 == 0))),
            6 => {
                let session = u64::from(event >> 7);
                let first = number(&mut bytes);
                let fresh = inbound.fresh(session, first, vec![BytesMut::new(); 3]);
                assert!(fresh.len() <= 3 && (session == 1 || fresh.is_empty()));
                assert!(inbound.received() >= received, "a received frame stays received");
                received = inbound.received();
            }
            _ => drop(out.give_up()),
        }
        assert!(out.bytes() <= LANE_BYTES_MAX);
    }
}

/// Checks that a resume message survives a round trip.
fn resume(bytes: &[u8]) {
    if let Some(message) = bytes.get(..Resume::BYTES) {
        assert_eq!(Resume::read(message).write()[1..], *message);
    }
}

fn number(bytes: &mut &[u8]) -> u64 {
    let (number, rest) = bytes.split_first_chunk::<8>().unwrap_or((&[0xff; 8], &[]));
    *bytes = rest;
    u64::from_le_bytes(*number)
}

fn frame(size: usize, class: Class) -> Bytes {
    Frame::new(Header { class, ..Header::new(Kind::Tell) }, &[], &vec![0; size]).bytes().clone()
}
