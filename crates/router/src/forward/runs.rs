//! The fast path for runs. A run is a series of consecutive tells in one flow, which are routed once and queued together.
//!
//! - **RU-1.** A run has the same effects as its individual tells. If the tells need more than queueing, or the queue has no room for all
//!   of them, they are routed one by one.

use super::{FrameOrigin, Router};
use crate::table::Route;
use bytes::BytesMut;
use odeon_protocol::{
    frame::{Class, Header, Kind, flags, kind_of, order_of},
    limits::FLOW_SMALL_BYTES,
};
use std::vec;

/// The maximum number of tells in a run. It bounds the wasted scan for each frame while a queue is full.
const RUN_MAX: usize = 64;

impl Router {
    /// Forwards any runs at the start of `frames`, and returns the next frame that has to be routed individually.
    #[inline]
    pub(super) fn next_behind_runs(
        &mut self,
        origin: FrameOrigin,
        frames: &mut vec::IntoIter<BytesMut>,
    ) -> Option<BytesMut> {
        while let [first, second, ..] = frames.as_slice()
            && kind_of(first) == Some(Kind::Tell)
            && order_of(first) == order_of(second)
            && let Some(passed) = self.pass_run(origin, frames.as_slice())
        {
            frames.nth(passed - 1);
        }
        frames.next()
    }

    /// Forwards the run at the start of `frames` and returns its length, or `None` if the fast path does not apply.
    fn pass_run(&mut self, origin: FrameOrigin, frames: &[BytesMut]) -> Option<usize> {
        let (first, _) = Header::read(frames.first()?).ok().filter(|(first, _)| self.is_only_queued(origin, first))?;
        let numbers = (0..).map(|step| first.sequence.wrapping_add(step));
        let is_next = |(frame, sequence): &(&BytesMut, u32)| follows(&first, *sequence, frame);
        let run = &frames[..frames.iter().zip(numbers.clone()).take(RUN_MAX).take_while(is_next).count()];
        if run.is_empty() || !self.queue_run(origin, &first, run) {
            return None;
        }
        if let FrameOrigin::Process(_) = origin {
            numbers.take(run.len()).for_each(|sequence| self.written_off.begins(&Header { sequence, ..first }));
            self.count_from_process(&first, run.len() as u64);
        } else {
            self.metrics.frames_from_peers.add(run.len() as u64);
        }
        Some(run.len())
    }

    /// Returns whether this tell is accepted and only needs to be queued for the address in its header.
    fn is_only_queued(&self, origin: FrameOrigin, tell: &Header) -> bool {
        let is_taken = match origin {
            FrameOrigin::Process(process) => self.table.owns(process, tell.from) && !self.is_too_late(tell),
            FrameOrigin::Peer(peer) => {
                self.may_come_from(peer, tell) && !self.bounced.has(tell.from, tell.flow, tell.to)
            }
            FrameOrigin::Agent => false,
        };
        let is_plain = tell.class == Class::Normal && !tell.has(flags::TROUPE | flags::FENCE) && !tell.to.is_none();
        is_taken && is_plain && self.holds.is_empty() && !self.budget.is_spent()
    }

    /// Queues either the whole run or nothing, and returns whether it was queued.
    fn queue_run(&self, origin: FrameOrigin, first: &Header, run: &[BytesMut]) -> bool {
        match (self.table.route(first.to), origin) {
            (Route::Process(process), _) => {
                let write = |out: &mut BytesMut| run.iter().for_each(|frame| out.extend_from_slice(frame));
                self.processes.get(&process).is_some_and(|to| to.messages().try_push(Class::Normal, write).is_ok())
            }
            (Route::Peer(node), FrameOrigin::Process(_)) if self.peers.send_run(node, run) => {
                self.metrics.frames_to_peers.add(run.len() as u64);
                true
            }
            _ => false,
        }
    }
}

/// Returns whether a frame is small, has the given sequence number, and matches `first` in all other fields that affect routing.
fn follows(first: &Header, sequence: u32, frame: &[u8]) -> bool {
    let is_like = |header: Header| {
        header == Header { sequence, type_id: header.type_id, fingerprint: header.fingerprint, ..*first }
            && (header.type_id == 0) == (first.type_id == 0)
    };
    frame.len() <= FLOW_SMALL_BYTES && Header::read(frame).is_ok_and(|(header, _)| is_like(header))
}
