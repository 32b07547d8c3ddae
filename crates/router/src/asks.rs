//! Tracks open asks, so that the asker gets an error if the process or agent that has the ask is lost.
//!
//! - **A-1.** An ask is identified by its asker and the asker's correlation number. Only its latest destination is tracked.
//! - **A-2.** At most [`ASKS_MAX`] asks are tracked. If an untracked ask is lost, its asker has to wait for the timeout.

use super::written_off::{MessageKey, message_of};
use odeon_protocol::{Direct, NodeId, Time, WorkerId, fast_hash::FastHash, frame::Header, limits::ASKS_MAX};
use std::{
    collections::{HashMap, hash_map::Entry},
    time::Duration,
};

/// The destination of an ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Towards {
    /// A process of this host.
    Process(WorkerId),
    /// Another agent.
    Peer(NodeId),
}

/// The asker's address and the correlation number that it gave the ask.
pub(crate) type AskKey = (Direct, u64);

#[derive(Clone, Copy, Debug)]
struct OpenAsk {
    towards: Towards,
    /// The receiver. If it is a troupe member, the ask counts towards that member's load.
    of: Direct,
    /// The message that currently carries the ask. Forwarding replaces it with a new message.
    message: MessageKey,
    until: Time,
}

impl OpenAsk {
    const fn lost(&self, key: AskKey) -> LostAsk {
        LostAsk { key, of: self.of, message: self.message }
    }
}

/// An ask that is no longer open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LostAsk {
    pub(crate) key: AskKey,
    /// The receiver of the ask.
    pub(crate) of: Direct,
    /// The message that carried the ask.
    pub(super) message: MessageKey,
}

/// The table of unanswered asks.
#[derive(Debug, Default)]
pub(crate) struct AskTable {
    open: HashMap<AskKey, OpenAsk, FastHash>,
}

/// How long an ask is tracked after its timeout, because the reply may still be in flight.
const SLACK: Duration = Duration::from_secs(2);
/// The timeout that is assumed for an ask without one.
const UNLIMITED: Duration = Duration::from_secs(3600);

impl AskTable {
    /// Records the destination of an ask. Returns the replaced entry if the ask was forwarded, or the ask itself if the table is full.
    pub(crate) fn insert(&mut self, key: AskKey, towards: Towards, header: &Header, now: Time) -> Option<LostAsk> {
        let limit = match header.remaining_ms {
            0 => UNLIMITED,
            left => Duration::from_millis(u64::from(left)),
        };
        let ask = OpenAsk { towards, of: header.to, message: message_of(header), until: now + limit + SLACK };
        let full = self.open.len() >= ASKS_MAX;
        match self.open.entry(key) {
            Entry::Occupied(mut entry) => Some(entry.insert(ask).lost(key)),
            Entry::Vacant(_) if full => Some(ask.lost(key)),
            Entry::Vacant(entry) => {
                entry.insert(ask);
                None
            }
        }
    }

    /// Removes an ask that was answered or returned.
    pub(crate) fn remove(&mut self, key: &AskKey) -> Option<LostAsk> {
        self.open.remove(key).map(|ask| ask.lost(*key))
    }

    /// Removes an ask only if `message` is the message that currently carries it.
    pub(super) fn remove_message(&mut self, key: &AskKey, message: MessageKey) -> Option<LostAsk> {
        if self.open.get(key)?.message == message { self.remove(key) } else { None }
    }

    /// Removes the asks that were sent to the given process or agent.
    pub(crate) fn lose(&mut self, towards: Towards) -> Vec<LostAsk> {
        self.lose_where(|ask| ask.towards == towards)
    }

    /// Removes the asks whose receiver matches `are`.
    pub(crate) fn lose_of(&mut self, are: impl Fn(Direct) -> bool) -> Vec<LostAsk> {
        self.lose_where(|ask| are(ask.of))
    }

    fn lose_where(&mut self, is_lost: impl Fn(&OpenAsk) -> bool) -> Vec<LostAsk> {
        self.open.extract_if(|_, ask| is_lost(ask)).map(|(key, ask)| ask.lost(key)).collect()
    }

    /// Removes the asks of askers that are gone.
    pub(crate) fn lose_askers(&mut self, gone: impl Fn(Direct) -> bool) -> Vec<LostAsk> {
        self.open.extract_if(|(asker, _), _| gone(*asker)).map(|(key, ask)| ask.lost(key)).collect()
    }

    /// Removes the asks that have timed out.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<LostAsk> {
        self.lose_where(|ask| ask.until <= now)
    }

    /// Returns the number of open asks.
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, Serial, frame::Kind};

    fn place(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
    }

    /// Builds the header of an ask to the given address.
    fn ask(of: Direct, remaining_ms: u32) -> Header {
        Header { from: place(1), to: of, flow: 3, sequence: 4, remaining_ms, ..Header::new(Kind::Ask) }
    }

    const W1: Towards = Towards::Process(WorkerId(1));
    const W2: Towards = Towards::Process(WorkerId(2));

    #[test]
    fn a_forwarded_ask_is_tracked_at_its_latest_destination() {
        let mut asks = AskTable::default();
        assert_eq!(asks.insert((place(1), 7), W1, &ask(place(5), 0), Time::ZERO), None);
        let before = asks.insert((place(1), 7), W2, &ask(place(6), 0), Time::ZERO);
        assert_eq!(before.map(|before| before.of), Some(place(5)));
        assert!(asks.lose(W1).is_empty() && asks.lose_of(|of| of == place(5)).is_empty());
        assert_eq!(
            asks.lose(W2),
            [LostAsk {
                key: (place(1), 7),
                of: place(6),
                message: MessageKey { sender: place(1), flow: 3, sequence: 4 }
            }]
        );
        assert_eq!(asks.len(), 0);
    }

    #[test]
    fn an_answered_ask_is_forgotten() {
        let mut asks = AskTable::default();
        asks.insert((place(1), 7), W1, &ask(place(5), 0), Time::ZERO);
        assert_eq!(asks.remove(&(place(1), 7)).map(|ask| ask.of), Some(place(5)));
        assert_eq!(asks.remove(&(place(1), 7)), None);
        assert!(asks.lose(W1).is_empty());
    }

    #[test]
    fn an_ask_expires_shortly_after_its_timeout() {
        let mut asks = AskTable::default();
        asks.insert((place(1), 7), W1, &ask(place(5), 1000), Time::ZERO);
        assert!(asks.expire(Time::ZERO + Duration::from_secs(2)).is_empty());
        assert_eq!(asks.expire(Time::ZERO + Duration::from_secs(3)).len(), 1);
    }

    #[test]
    fn an_ask_stays_open_when_another_message_carries_it() {
        let mut asks = AskTable::default();
        asks.insert((place(1), 7), W1, &ask(place(5), 0), Time::ZERO);
        assert_eq!(asks.remove_message(&(place(1), 7), MessageKey { sender: place(5), flow: 8, sequence: 1 }), None);
        assert!(
            asks.remove_message(&(place(1), 7), MessageKey { sender: place(1), flow: 3, sequence: 4 }).is_some()
                && asks.len() == 0
        );
    }

    #[test]
    fn the_asks_of_a_lost_asker_are_removed() {
        let mut asks = AskTable::default();
        asks.insert((place(1), 7), W1, &ask(place(5), 0), Time::ZERO);
        asks.insert((place(2), 7), W1, &ask(place(5), 0), Time::ZERO);
        assert_eq!(asks.lose_askers(|asker| asker == place(1)).len(), 1);
        assert_eq!(asks.len(), 1);
    }

    #[test]
    fn a_full_table_tracks_asks_again_after_a_reply() {
        let mut asks = AskTable::default();
        let asker = place(1);
        let header = ask(place(5), 0);
        let open = OpenAsk { towards: W1, of: header.to, message: message_of(&header), until: Time::ZERO };
        asks.open.extend((1..=ASKS_MAX as u64).map(|number| ((asker, number), open)));
        assert!(asks.insert((asker, 0), W1, &header, Time::ZERO).is_some());
        assert!(asks.remove(&(asker, 1)).is_some());
        assert_eq!(asks.insert((asker, 0), W1, &header, Time::ZERO), None);
        assert!(asks.remove(&(asker, 0)).is_some());
    }
}
