//! The wire format of topics.
//!
//! A publication is a frame of kind [`Kind::Publish`](crate::frame::Kind::Publish). Its receiver's name is the topic, and its sender is
//! the publishing process. Its body is the message in postcard, whose length is in `correlation`, followed by the message as JSON or by
//! nothing. Its `sequence` counts the publications of that process to that topic, so a subscriber detects a loss anywhere on the way.
//! Its `to_epoch` identifies that process, because a client gets another address when it reconnects.

use crate::{
    Boot, Direct,
    frame::{Frame, Header, flags},
    limits::{NAME_BYTES_MAX, TOPIC_PUBLISHERS_MAX},
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

/// Checks the name of a topic.
///
/// # Errors
/// Returns the reason why the name is invalid.
pub fn check_topic(topic: &str) -> Result<(), String> {
    if (1..=NAME_BYTES_MAX).contains(&topic.len()) && !topic.contains(char::is_control) {
        return Ok(());
    }
    let beginning = &topic[..topic.floor_char_boundary(40)];
    let rest = if beginning == topic { String::new() } else { format!("… ({} bytes)", topic.len()) };
    Err(format!(
        "{beginning:?}{rest} is not a valid topic. A topic has 1 to {NAME_BYTES_MAX} bytes and no control characters"
    ))
}

/// Returns the postcard and the JSON part of a publication.
#[must_use]
pub fn bodies(frame: &Frame) -> (&[u8], &[u8]) {
    let body = frame.body_slice();
    body.split_at(usize::try_from(frame.header.correlation).map_or(body.len(), |length| length.min(body.len())))
}

/// A change in the set of topics that a host subscribes to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicChanges {
    /// The incarnation of the sending agent.
    pub boot: Boot,
    /// Increases with every request, so that a late one is ignored.
    pub number: u64,
    /// Whether the receiver first forgets all topics of the sender.
    pub replaces: bool,
    /// Each topic, and whether the host now subscribes to it.
    pub topics: Vec<(Arc<str>, bool)>,
}

/// Detects the gaps in the publications of one topic.
#[derive(Debug, Default)]
pub struct Gaps {
    publishers: BTreeMap<u64, Publisher>,
    received: u64,
}

#[derive(Clone, Copy, Debug)]
struct Publisher {
    expected: u32,
    /// The value of `Gaps::received` at its last publication.
    heard: u64,
    address: Direct,
    /// Its address before it reconnected.
    former: Option<Direct>,
}

impl Gaps {
    /// Records a publication, and returns how many of its publisher were lost before it.
    ///
    /// Returns `None` if it was overtaken while its publisher reconnected, and was therefore already counted as lost.
    pub fn before(&mut self, header: &Header) -> Option<u64> {
        let known = self.publishers.get(&header.to_epoch).copied();
        let step = known.map_or(0, |known| header.sequence.wrapping_sub(known.expected).cast_signed());
        if step < 0 && known.is_some_and(|known| known.former == Some(header.from)) {
            return None;
        }
        self.received += 1;
        let former =
            known.and_then(|known| if known.address == header.from { known.former } else { Some(known.address) });
        let expected = header.sequence.wrapping_add(1);
        self.publishers
            .insert(header.to_epoch, Publisher { expected, heard: self.received, address: header.from, former });
        if self.publishers.len() > TOPIC_PUBLISHERS_MAX {
            let recent = self.received - TOPIC_PUBLISHERS_MAX as u64 / 2;
            self.publishers.retain(|_, publisher| publisher.heard > recent);
        }
        // A step backwards means that the publisher has begun to count again, and its first publications were lost.
        Some(if header.has(flags::OPENS) { 0 } else { u64::try_from(step).unwrap_or(header.sequence.into()) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Serial, frame::Kind};

    fn publication(publisher: u64, sequence: u32) -> Header {
        Header { to_epoch: publisher, sequence, ..Header::new(Kind::Publish) }
    }

    #[test]
    fn a_publisher_that_reconnects_keeps_its_count_and_its_order() {
        let mut gaps = Gaps::default();
        let via = |(address, number)| Header {
            from: Direct { serial: Serial(address), ..Direct::NONE },
            ..publication(1, number)
        };
        let received = [(1, 0), (1, 1), (2, 5), (1, 2), (2, 6), (1, 8), (2, 7)];
        let expected = [Some(0), Some(0), Some(3), None, Some(0), Some(1), None];
        assert_eq!(received.map(|each| gaps.before(&via(each))), expected);
    }

    #[test]
    fn gaps_are_counted_for_each_publisher() {
        let mut gaps = Gaps::default();
        let received = [(1, 7), (2, u32::MAX), (1, 8), (2, 2), (1, 12), (1, 3)];
        assert_eq!(
            received.map(|(from, number)| gaps.before(&publication(from, number))),
            [0, 0, 0, 2, 3, 3].map(Some)
        );
        assert_eq!(gaps.before(&Header { flags: flags::OPENS, ..publication(1, 0) }), Some(0));
    }

    #[test]
    fn only_silent_publishers_are_forgotten() {
        let mut gaps = Gaps::default();
        for round in 0..3 * TOPIC_PUBLISHERS_MAX as u32 {
            gaps.before(&publication(u64::from(round) + 1, 0));
            assert_eq!(gaps.before(&publication(0, 2 * round)), Some(u64::from(round > 0)));
        }
        assert!(gaps.publishers.len() <= TOPIC_PUBLISHERS_MAX);
    }
}
