//! The receiving half of a lane, which counts frames and drops duplicates.

use bytes::BytesMut;
use odeon_protocol::{
    frame::{Kind, kind_of},
    planted::{self, Fault},
};

#[derive(Debug, Default)]
pub(super) struct Inbound {
    /// The peer's session that the count refers to.
    session: u64,
    /// All frames before this number have been received.
    received: u64,
}

impl Inbound {
    /// Returns the peer's session, or 0 if there is none yet.
    pub(super) fn session(&self) -> u64 {
        self.session
    }

    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Continues a session or starts a new one. A new session means that the peer has new lanes, whose numbering starts again.
    pub(super) fn begin(&mut self, session: u64) {
        if self.session != session {
            *self = Self { session, received: 0 };
        }
    }

    /// Returns the frames that have not been received before. `first` is the number of the first one. A gap means that the sender has
    /// abandoned frames, and void frames are dropped. Frames of another session are dropped too, because they come from a late reader of an
    /// earlier connection.
    pub(super) fn fresh(&mut self, session: u64, first: u64, mut frames: Vec<BytesMut>) -> Vec<BytesMut> {
        if session != self.session {
            return Vec::new();
        }
        let end = first.saturating_add(frames.len() as u64);
        let old = self.received.saturating_sub(first).min(frames.len() as u64) as usize;
        if !planted::is(Fault::DedupeOff) {
            frames.drain(..old);
        }
        self.received = self.received.max(end);
        frames.retain(|frame| kind_of(frame) != Some(Kind::Void));
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frames(names: &[&str]) -> Vec<BytesMut> {
        names.iter().map(|name| BytesMut::from(*name)).collect()
    }

    #[test]
    fn duplicates_are_dropped_and_gaps_are_accepted() {
        let mut lane = Inbound::default();
        lane.begin(1);
        assert_eq!(lane.fresh(1, 0, frames(&["a", "b"])), frames(&["a", "b"]));
        assert_eq!(lane.fresh(1, 0, frames(&["a"])), frames(&[]));
        lane.begin(1);
        assert_eq!(lane.fresh(1, 1, frames(&["b", "c"])), frames(&["c"]));
        assert_eq!((lane.received(), lane.fresh(1, 7, frames(&["h"]))), (3, frames(&["h"])));
        assert_eq!(lane.received(), 8);
        lane.begin(2);
        assert_eq!(lane.fresh(1, 8, frames(&["late"])), frames(&[]));
        assert_eq!(lane.fresh(2, 0, frames(&["x"])), frames(&["x"]));
    }
}
