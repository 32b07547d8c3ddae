//! The sending half of a lane, as a state machine without I/O.
//!
//! Small frames accumulate in one buffer, which the writer takes as one batch. A batch is retained until the peer has acknowledged its last
//! frame, so that a new connection can resume with the oldest batch.

use super::Undelivered;
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    frame::{Header, Kind, is_urgent, write},
    limits::{
        LANE_BYTES_MAX, LANE_KEPT_BYTES, LANE_QUEUE_BYTES, LARGE_FRAME_BYTES, LARGE_LANE_BYTES, LARGE_LANE_BYTES_MAX,
    },
};
use std::{collections::VecDeque, task::Waker, time::Duration};
use tokio::time::Instant;

/// A frame of at least this size becomes its own batch, which avoids a copy.
const OWN_BATCH_BYTES: usize = 32 << 10;
/// A peer that has acknowledged nothing for this long is sent no more frames. If it is gone, the unsent frames can then go to other hosts.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(500);

/// The limits of a lane, in bytes.
#[derive(Clone, Copy, Debug)]
struct Limits {
    unsent: usize,
    kept: usize,
    /// The limit of unsent and unacknowledged bytes together, which applies to urgent frames too.
    all: usize,
}

#[derive(Debug)]
pub(super) struct Outbound {
    limits: Limits,
    /// Unacknowledged and unsent batches, the oldest first.
    batches: VecDeque<LaneBatch>,
    /// The index of the first batch that has not been written to the current connection.
    cursor: usize,
    /// The index of the first batch that has not been written to any connection.
    fresh: usize,
    gathering: BytesMut,
    gathered: u64,
    /// The number of the next batch's first frame.
    next: u64,
    /// The size of the batches before `fresh`. `unsent_bytes` is the size of the remaining batches and of `gathering`.
    kept_bytes: usize,
    unsent_bytes: usize,
    /// The time since which an acknowledgement has been outstanding on the current connection.
    owed: Option<Instant>,
    writer: Option<Waker>,
}

#[derive(Clone, Debug)]
struct LaneBatch {
    first: u64,
    count: u64,
    bytes: Bytes,
    /// The batch must not be sent until the peer has received all frames before this position in another lane.
    after: Option<LanePosition>,
}

/// A position in another lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LanePosition {
    pub(super) lane: usize,
    pub(super) number: u64,
}

impl Default for Outbound {
    fn default() -> Self {
        Self::new(Limits { unsent: LANE_QUEUE_BYTES, kept: LANE_KEPT_BYTES, all: LANE_BYTES_MAX })
    }
}

impl LaneBatch {
    fn end(&self) -> u64 {
        self.first + self.count
    }
}

impl Outbound {
    fn new(limits: Limits) -> Self {
        Self {
            limits,
            batches: VecDeque::new(),
            cursor: 0,
            fresh: 0,
            gathering: BytesMut::new(),
            gathered: 0,
            next: 0,
            kept_bytes: 0,
            unsent_bytes: 0,
            owed: None,
            writer: None,
        }
    }

    /// Creates the lane of large frames.
    pub(super) fn of_large() -> Self {
        Self::new(Limits { unsent: LARGE_LANE_BYTES, kept: LARGE_LANE_BYTES, all: LARGE_LANE_BYTES_MAX })
    }

    /// Queues a frame, and returns the writer to wake.
    pub(super) fn push(&mut self, frame: Bytes) -> Result<Option<Waker>, Bytes> {
        if !is_urgent(&frame) && !self.has_room() || self.bytes() >= self.limits.all {
            return Err(frame);
        }
        self.queue(frame);
        Ok(self.writer.take())
    }

    /// Queues small frames if there is room, and returns the writer to wake.
    pub(super) fn push_run(&mut self, run: &[BytesMut]) -> Option<Option<Waker>> {
        if !self.has_room() || self.bytes() >= self.limits.all {
            return None;
        }
        let bytes = run.iter().map(BytesMut::len).sum();
        self.gathering.reserve(bytes);
        run.iter().for_each(|frame| self.gathering.extend_from_slice(frame));
        self.unsent_bytes += bytes;
        self.gathered += run.len() as u64;
        Some(self.writer.take())
    }

    /// Queues a large frame, or a small frame that must follow one. A small frame is never refused.
    pub(super) fn push_large(&mut self, frame: Bytes, after: LanePosition) -> Result<Option<Waker>, Bytes> {
        let small = frame.len() <= LARGE_FRAME_BYTES;
        let room = is_urgent(&frame) && self.bytes() < self.limits.all || self.has_room();
        if !small && !room {
            return Err(frame);
        }
        self.queue(frame);
        if !small && let Some(batch) = self.batches.back_mut() {
            batch.after = Some(after);
        }
        Ok(self.writer.take())
    }

    /// Returns the number that follows the last frame. Later frames start a new batch.
    pub(super) fn end(&mut self) -> u64 {
        self.seal();
        self.next
    }

    /// Returns the number of the first unacknowledged frame.
    pub(super) fn outstanding_from(&self) -> u64 {
        self.batches.front().map_or(self.next, |batch| batch.first)
    }

    /// Returns the position in another lane that the next batch waits for.
    pub(super) fn next_after(&self) -> Option<LanePosition> {
        self.batches.get(self.cursor)?.after
    }

    /// Records that another lane now ends at `end`, so that large frames do not wait for later numbers in it.
    pub(super) fn follow_at_most(&mut self, end: LanePosition) {
        let afters = self.batches.iter_mut().filter_map(|batch| batch.after.as_mut());
        afters.filter(|after| after.lane == end.lane).for_each(|after| after.number = after.number.min(end.number));
    }

    /// Registers the writer's waker, as [`Outbound::take`] does when there is no batch.
    pub(super) fn wait(&mut self, writer: &Waker) {
        self.writer = Some(writer.clone());
    }

    /// Takes the writer's waker.
    pub(super) fn writer(&mut self) -> Option<Waker> {
        self.writer.take()
    }

    fn queue(&mut self, frame: Bytes) {
        self.unsent_bytes += frame.len();
        if frame.len() >= OWN_BATCH_BYTES {
            self.seal();
            self.append(frame, 1);
        } else {
            self.gathering.extend_from_slice(&frame);
            self.gathered += 1;
        }
    }

    pub(super) fn has_room(&self) -> bool {
        self.unsent_bytes < self.limits.unsent && self.kept_bytes < self.limits.kept
    }

    pub(super) fn bytes(&self) -> usize {
        self.kept_bytes + self.unsent_bytes
    }

    /// Turns the accumulated frames into a batch.
    fn seal(&mut self) {
        if self.gathered > 0 {
            let bytes = self.gathering.split().freeze();
            let count = std::mem::take(&mut self.gathered);
            self.append(bytes, count);
        }
    }

    fn append(&mut self, bytes: Bytes, count: u64) {
        self.batches.push_back(LaneBatch { first: self.next, count, bytes, after: None });
        self.next += count;
    }

    /// Starts a new connection. The peer has received all frames before `received`, which is `None` if it does not know this numbering.
    /// Returns the number of the first frame that will be sent.
    pub(super) fn resume(&mut self, received: Option<u64>) -> Result<u64, ExcessiveAck> {
        if let Some(received) = received {
            self.acknowledge(received)?;
        }
        self.cursor = 0;
        self.owed = None;
        Ok(self.batches.front().map_or(self.next, |batch| batch.first))
    }

    /// Records that the peer has received all frames before `received`.
    pub(super) fn acknowledge(&mut self, received: u64) -> Result<(), ExcessiveAck> {
        let handed = self.batches.get(self.fresh).map_or(self.next, |batch| batch.first);
        if received > handed {
            return Err(ExcessiveAck { received, handed });
        }
        while self.batches.front().is_some_and(|batch| batch.end() <= received) {
            if let Some(batch) = self.batches.pop_front() {
                self.kept_bytes -= batch.bytes.len();
                self.cursor = self.cursor.saturating_sub(1);
                self.fresh -= 1;
            }
        }
        self.owed = (self.cursor > 0).then(Instant::now);
        Ok(())
    }

    /// Returns whether an acknowledgement is so overdue that the peer may be gone.
    pub(super) fn is_silent(&self) -> bool {
        self.owed.is_some_and(|since| since.elapsed() > SILENCE_TIMEOUT)
    }

    /// Returns the next batch for the current connection. If there is none, it registers the writer for a wake-up.
    pub(super) fn take(&mut self, writer: &Waker) -> Option<Bytes> {
        if self.cursor == self.batches.len() {
            self.seal();
        }
        let Some(batch) = self.batches.get(self.cursor) else {
            self.writer = Some(writer.clone());
            return None;
        };
        self.cursor += 1;
        self.owed.get_or_insert_with(Instant::now);
        if self.cursor > self.fresh {
            self.fresh = self.cursor;
            self.kept_bytes += batch.bytes.len();
            self.unsent_bytes -= batch.bytes.len();
        }
        Some(batch.bytes.clone())
    }

    /// Removes and returns all unacknowledged frames. Numbers that were never sent are reused.
    pub(super) fn give_up(&mut self) -> Undelivered {
        self.seal();
        let mut unsent = self.batches.split_off(self.fresh);
        let mut unknown = std::mem::take(&mut self.batches);
        if let Some(batch) = unsent.front() {
            self.next = batch.first;
        }
        self.cursor = 0;
        self.fresh = 0;
        self.kept_bytes = 0;
        self.unsent_bytes = 0;
        self.owed = None;
        Undelivered { unsent: frames(unsent.make_contiguous()), unknown: frames(unknown.make_contiguous()) }
    }

    /// Takes back the unacknowledged frames for which `fits` returns `true`, and keeps the others in order. A frame that was already sent
    /// is replaced by a void frame. The peer may have received the original, so its number must not be reused.
    pub(super) fn take_back(&mut self, fits: impl Fn(&[u8]) -> bool) -> Undelivered {
        self.seal();
        let unsent = self.batches.split_off(self.fresh);
        if let Some(batch) = unsent.front() {
            self.next = batch.first;
        }
        self.unsent_bytes = 0;
        let mut back = Undelivered::default();
        for batch in &mut self.batches {
            let parts = frames(std::slice::from_ref(batch));
            if !parts.iter().any(|frame| fits(frame)) {
                continue;
            }
            self.kept_bytes -= batch.bytes.len();
            let mut bytes = BytesMut::with_capacity(batch.bytes.len());
            for frame in parts {
                if fits(&frame) {
                    write(&mut bytes, &Header::new(Kind::Void), &[], &[]);
                    back.unknown.push(frame);
                } else {
                    bytes.extend_from_slice(&frame);
                }
            }
            batch.bytes = bytes.freeze();
            self.kept_bytes += batch.bytes.len();
        }
        for batch in unsent {
            for frame in frames(std::slice::from_ref(&batch)) {
                if fits(&frame) {
                    back.unsent.push(frame);
                    continue;
                }
                self.queue(frame);
                if batch.after.is_some()
                    && let Some(queued) = self.batches.back_mut()
                {
                    queued.after = batch.after;
                }
            }
        }
        back
    }
}

/// The peer has acknowledged frames that were never sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer acknowledged more frames than were sent: {received} of {handed}")]
pub(super) struct ExcessiveAck {
    received: u64,
    handed: u64,
}

fn frames(batches: &[LaneBatch]) -> Vec<Bytes> {
    let mut frames = Vec::new();
    for batch in batches {
        let mut rest = batch.bytes.clone();
        // Only whole frames are pushed, and each one starts with its length.
        while let Some(head) = rest.first_chunk::<4>() {
            let length = u32::from_le_bytes(*head) as usize + 4;
            frames.push(rest.split_to(length.min(rest.len())));
        }
    }
    frames
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::frame::{Class, Frame};
    use proptest::prelude::*;

    fn frame(number: u64, size: usize, class: Class) -> Bytes {
        let header = Header { class, correlation: number, ..Header::new(Kind::Tell) };
        Frame::new(header, &[], &vec![0; size]).bytes().clone()
    }

    fn numbers(frames: &[Bytes]) -> Vec<u64> {
        frames.iter().map(|bytes| Frame::read(bytes.clone()).unwrap().header.correlation).collect()
    }

    fn take_all(out: &mut Outbound) -> Vec<u64> {
        let mut all = Vec::new();
        while let Some(bytes) = out.take(Waker::noop()) {
            all.extend(numbers(&frames(&[LaneBatch { first: 0, count: 0, bytes, after: None }])));
        }
        all
    }

    #[test]
    fn small_frames_are_batched_and_a_large_one_keeps_its_position() {
        let mut out = Outbound::default();
        for (number, size) in [(0, 10), (1, 10), (2, OWN_BATCH_BYTES), (3, 10)] {
            out.push(frame(number, size, Class::Normal)).unwrap();
        }
        let mut batches = 0;
        let mut order = Vec::new();
        while let Some(bytes) = out.take(Waker::noop()) {
            batches += 1;
            order.extend(numbers(&frames(&[LaneBatch { first: 0, count: 0, bytes, after: None }])));
        }
        assert_eq!((batches, order), (3, vec![0, 1, 2, 3]));
    }

    #[test]
    fn a_full_lane_takes_only_urgent_frames() {
        let mut out = Outbound::default();
        let mut number = 0;
        while out.push(frame(number, 100_000, Class::Normal)).is_ok() {
            number += 1;
        }
        assert!(out.bytes() <= LANE_QUEUE_BYTES + 100_200);
        let refused = out.push(frame(99, 10, Class::Bulk)).unwrap_err();
        assert_eq!(numbers(&[refused]), [99]);
        assert!(out.push(frame(number, 10, Class::Urgent)).is_ok());
        assert_eq!(take_all(&mut out).len() as u64, number + 1);
        assert!(out.push(frame(number + 1, 10, Class::Normal)).is_ok());
    }

    #[test]
    fn a_lane_that_is_full_of_unacknowledged_frames_has_room_after_the_acknowledgement() {
        for (is_large, class, limit) in [
            (false, Class::Normal, LANE_KEPT_BYTES),
            (false, Class::Urgent, LANE_BYTES_MAX),
            (true, Class::Normal, LARGE_LANE_BYTES),
            (true, Class::Urgent, LARGE_LANE_BYTES_MAX),
        ] {
            let mut out = if is_large { Outbound::of_large() } else { Outbound::default() };
            // The clones of this frame share its memory.
            let bytes = frame(0, if is_large { 2 * LARGE_FRAME_BYTES } else { OWN_BATCH_BYTES }, class);
            let push = |out: &mut Outbound| match is_large {
                true => out.push_large(bytes.clone(), LanePosition { lane: 0, number: 0 }).is_ok(),
                false => out.push(bytes.clone()).is_ok(),
            };
            let count = limit.div_ceil(bytes.len()) as u64;
            for _ in 0..count {
                assert!(push(&mut out) && out.take(Waker::noop()).is_some());
            }
            assert!(!push(&mut out), "the limit is {limit}");
            out.acknowledge(count).unwrap();
            assert!(out.bytes() == 0 && push(&mut out), "the limit is {limit}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn peer_is_silent_while_an_acknowledgement_is_overdue() {
        let mut out = Outbound::default();
        let wait = async |out: &mut Outbound| {
            tokio::time::advance(SILENCE_TIMEOUT + Duration::from_millis(1)).await;
            out.is_silent()
        };
        assert!(!wait(&mut out).await, "nothing was sent");
        for number in 0..2 {
            out.push(frame(number, 10, Class::Normal)).unwrap();
            take_all(&mut out);
        }
        assert!(!out.is_silent() && wait(&mut out).await);
        out.acknowledge(1).unwrap();
        assert!(!out.is_silent() && wait(&mut out).await, "a second frame is unacknowledged");
        out.acknowledge(2).unwrap();
        assert!(!wait(&mut out).await);
        out.push(frame(2, 10, Class::Normal)).unwrap();
        take_all(&mut out);
        assert!(wait(&mut out).await);
        out.resume(Some(2)).unwrap();
        assert!(!out.is_silent(), "nothing was sent on the new connection");
    }

    #[test]
    fn unacknowledged_frames_are_retransmitted() {
        let mut out = Outbound::default();
        for number in 0..3 {
            out.push(frame(number, 10, Class::Normal)).unwrap();
            assert_eq!(take_all(&mut out), [number]);
        }
        out.push(frame(3, 10, Class::Normal)).unwrap();
        out.acknowledge(1).unwrap();
        assert_eq!(out.resume(Some(2)), Ok(2));
        assert_eq!(take_all(&mut out), [2, 3]);
        assert_eq!(out.resume(None), Ok(2));
        assert_eq!(take_all(&mut out), [2, 3]);
        out.acknowledge(4).unwrap();
        assert_eq!((out.bytes(), out.resume(Some(4))), (0, Ok(4)));
    }

    #[test]
    fn peer_cannot_acknowledge_unsent_frames() {
        let mut out = Outbound::default();
        out.push(frame(0, 10, Class::Normal)).unwrap();
        assert_eq!(out.acknowledge(1), Err(ExcessiveAck { received: 1, handed: 0 }));
        take_all(&mut out);
        assert_eq!(out.acknowledge(1), Ok(()));
        assert!(out.acknowledge(u64::MAX).is_err());
    }

    #[test]
    fn abandoned_frames_are_classified_and_unsent_numbers_are_reused() {
        let mut out = Outbound::default();
        for number in 0..2 {
            out.push(frame(number, 10, Class::Normal)).unwrap();
        }
        take_all(&mut out);
        for number in 2..4 {
            out.push(frame(number, 10, Class::Normal)).unwrap();
        }
        let given = out.give_up();
        assert_eq!((numbers(&given.unknown), numbers(&given.unsent)), (vec![0, 1], vec![2, 3]));
        assert_eq!((out.bytes(), out.resume(Some(1))), (0, Ok(2)));
        out.push(frame(4, 10, Class::Normal)).unwrap();
        assert_eq!(take_all(&mut out), [4]);
    }

    #[test]
    fn sent_frame_that_is_taken_back_is_replaced_by_a_void_frame() {
        let mut out = Outbound::default();
        for number in 0..6 {
            out.push(frame(number, 10, Class::Normal)).unwrap();
            if number == 3 {
                assert_eq!(take_all(&mut out), [0, 1, 2, 3]);
                out.acknowledge(0).unwrap();
            }
        }
        let odd = |frame: &[u8]| numbers(&[Bytes::copy_from_slice(frame)])[0] % 2 == 1;
        let back = out.take_back(odd);
        assert_eq!((numbers(&back.unknown), numbers(&back.unsent)), (vec![1, 3], vec![5]));
        // The peer turns out to have received the first two.
        let bytes = out.bytes();
        let count = 4;
        assert_eq!(out.resume(Some(0)), Ok(0));
        let mut all = Vec::new();
        while let Some(bytes) = out.take(Waker::noop()) {
            all.extend(frames(&[LaneBatch { first: 0, count: 0, bytes, after: None }]));
        }
        let kinds: Vec<_> = all.iter().map(|bytes| Frame::read(bytes.clone()).unwrap().header.kind).collect();
        assert_eq!(kinds, [Kind::Tell, Kind::Void, Kind::Tell, Kind::Void, Kind::Tell]);
        assert_eq!(bytes, all.iter().map(Bytes::len).sum::<usize>());
        out.push(frame(6, 10, Class::Normal)).unwrap();
        take_all(&mut out);
        out.acknowledge(count + 2).unwrap();
        assert_eq!(out.bytes(), 0);
    }

    proptest! {
        /// Any order of pushing, writing, acknowledging and reconnecting delivers each frame once, in order.
        #[test]
        fn no_frame_is_lost_or_duplicated(steps in proptest::collection::vec((0u8..5, 0usize..40_000), 1..200)) {
            let mut out = Outbound::default();
            let mut pushed = 0u64;
            let mut received = 0u64;
            let mut stream_at = 0u64;
            for (step, size) in steps {
                match step {
                    0 | 1 => if out.push(frame(pushed, size, Class::Normal)).is_ok() { pushed += 1 },
                    2 => if let Some(bytes) = out.take(Waker::noop()) {
                        for number in numbers(&frames(&[LaneBatch { first: 0, count: 0, bytes, after: None }])) {
                            prop_assert_eq!(number, stream_at);
                            stream_at += 1;
                            received = received.max(stream_at);
                        }
                    },
                    3 => out.acknowledge(received).unwrap(),
                    // The connection breaks. The sender does not know what arrived, but the peer's count is accurate.
                    _ => stream_at = out.resume(Some(received)).unwrap(),
                }
            }
            stream_at = out.resume(Some(received)).unwrap();
            prop_assert!(stream_at <= received);
            for number in take_all(&mut out) {
                prop_assert_eq!(number, stream_at);
                stream_at += 1;
            }
            prop_assert_eq!(stream_at, pushed);
        }
    }
}
