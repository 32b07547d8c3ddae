//! Fuzz targets for this crate's decoders and for the code that consumes the decoded values, called by `tests/fuzz`. They must not panic on
//! any input. Not part of the public API.

use crate::{
    Directory, Requirement,
    anti_entropy::{Digest, Facts, FactsDelta, Hint},
    capability::{self, Map},
    directory::{Command, Draft, Feed},
    gossip::{Datagram, Gossip},
    host::HostView,
};
use odeon_protocol::{
    Boot, NodeId, Time,
    control::{Value, decode, encode},
    directory::Delta,
    fuzz::{Target, again},
    limits::REQUIREMENT_BYTES_MAX,
};
use std::time::Duration;

/// Every decoder.
pub const TARGETS: &[Target] = &[
    ("capability", capability_text),
    ("requirement", requirement),
    ("gossip", gossip),
    ("digest", again::<Digest>),
    ("hint", again::<Hint>),
    ("facts", facts),
    ("directory", directory),
    ("directory_copy", directory_copy),
];

fn capability_text(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    if let Ok((key, value)) = capability::parse(text) {
        assert_eq!(capability::parse(&format!("{key}={value}")), Ok((key, value)));
    }
}

fn requirement(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    match text.parse::<Requirement>() {
        Ok(requirement) => {
            let understood = requirement.understood();
            // `understood` puts parentheses around every part, which can exceed the limit on nesting.
            if text.matches(['!', '(']).count() < 16 && understood.len() <= REQUIREMENT_BYTES_MAX {
                assert_eq!(understood.parse::<Requirement>().map(|read| read.understood()), Ok(understood));
            }
            let host = Map::from([("a".to_owned(), Value::Bool(true)), ("gpu".to_owned(), Value::Micros(2_000_000))]);
            assert_eq!(requirement.explain(&host).is_none(), requirement.fits(&host));
        }
        Err(error) => assert!(error.to_string().len() < 4 * text.len() + 4096, "{error}"),
    }
}

/// Decodes a peer's datagram and passes it to a host that knows two others.
fn gossip(bytes: &[u8]) {
    let Some(datagram) = Datagram::decode(bytes) else { return };
    assert_eq!(Datagram::decode(&datagram.encode()), Some(datagram.clone()));
    let Datagram::Swim(body) = datagram else { return };
    let mut gossip = Gossip::new(NodeId(1), Boot(1), 7);
    let mut now = Time::ZERO;
    gossip.set_members([(NodeId(2), Boot(1)), (NodeId(3), Boot(1))], now);
    let _ = gossip.received(&body, now);
    for _ in 0..4 {
        now = gossip.due().unwrap_or(now) + Duration::from_millis(1);
        gossip.tick(now);
    }
    let known = [NodeId(1), NodeId(2), NodeId(3)];
    assert!(gossip.states().keys().all(|node| known.contains(node)), "strangers are not seen");
    for (to, body) in gossip.take_datagrams() {
        assert!(known[1..].contains(&to) && body.len() <= 1200, "{} bytes to {to}", body.len());
    }
}

/// Decodes a peer's facts about hosts, and passes them through two hosts in turn.
fn facts(bytes: &[u8]) {
    let Ok(delta) = decode::<FactsDelta>(bytes) else { return };
    again::<FactsDelta>(bytes);
    let host = |node: u64| {
        let mut facts = Facts::new(NodeId(node), Boot(1));
        facts.set_members((1..=4).map(NodeId));
        facts
    };
    let mut one = host(1);
    let mut two = host(2);
    one.take(delta);
    two.take(one.answer(&two.digest()));
    let view = |facts: &Facts, node: u64, boot: Boot| {
        let mut view = HostView { node: NodeId(node), boot, ..HostView::default() };
        facts.fill(&mut view).then_some(view)
    };
    for (node, boot) in (3..=4).flat_map(|node| (0..4).map(move |boot| (node, Boot(boot)))) {
        assert_eq!(view(&one, node, boot), view(&two, node, boot), "the next host learns the same");
    }
}

/// Decodes a member's commands, a voter's deltas, and the version from which a follower requests more.
fn directory(bytes: &[u8]) {
    let Ok((commands, steps, after)) = decode::<(Vec<Command>, Vec<Delta>, u64)>(bytes) else { return };
    let mut leader = Directory::default();
    let mut follower = Directory::default();
    let mut feed = Feed::default();
    for command in &commands {
        let applied = leader.apply(command);
        again::<odeon_protocol::directory::Answer>(&encode(&applied.answer));
        if let Some(step) = applied.delta {
            assert_eq!(follower.follow(&step), Ok(()));
            feed.push(step.into());
        }
    }
    assert_eq!(leader.without_secrets(), follower, "a follower has what the leader has");
    let _ = feed.since(after, leader.version(), 10);
    for step in steps {
        let _ = follower.follow(&step);
        feed.push(step.into());
    }
    let _ = feed.since(after, follower.version(), 10);
    let copy = decode::<Directory>(&encode(&follower));
    assert_eq!(copy.as_ref(), Ok(&follower), "a copy of it is the same");
    assert_eq!(in_parts(&follower), follower, "and so is one that was sent in parts");
}

fn in_parts(directory: &Directory) -> Directory {
    let mut draft = Draft::default();
    directory.parts().for_each(|part| assert_eq!(draft.take(&part.encode()), Ok(())));
    draft.finish().unwrap_or_default()
}

/// Decodes the input as a whole directory, as the first part of one, and as a later part.
fn directory_copy(bytes: &[u8]) {
    if let Ok(directory) = decode::<Directory>(bytes) {
        // The input may omit appended fields, which the encoding has, so compare values instead of bytes.
        assert_eq!(decode(&encode(&directory)), Ok(directory));
    }
    for first in [bytes, &encode(&Directory::default())] {
        let mut draft = Draft::default();
        if draft.take(first).and_then(|()| draft.take(bytes)).is_ok() {
            // The first part may store a record under the wrong name. One round trip through parts corrects that.
            let directory = in_parts(&draft.finish().unwrap_or_default());
            assert_eq!(in_parts(&directory), directory);
        }
    }
}
