//! Notifies other hosts when a process of this host is gone, because their senders may have outstanding messages to it.
//!
//! - **LO-1.** The notification to each other host is retried until a live incarnation of its agent acknowledges it. This includes
//!   unreachable hosts, whose messages stay outstanding until then. It also includes restarted agents, because a new incarnation may have
//!   sent messages here before this host learned of it.
//! - **LO-2.** While the last known incarnation of a host is dead, the last [`LOSSES_KEPT`] lost blocks are kept for its next incarnation.

use super::{Controller, Effects, RETRY_DELAY, pending_notices::PendingNotices, watch::Watched};
use odeon_cluster::directory::Standing;
use odeon_convention::CALL_WAIT;
use odeon_protocol::{
    NodeId, Reason,
    control::FromAgent,
    limits::LOSSES_KEPT,
    peer::{PeerReply, PeerRequest},
};
use std::collections::BTreeMap;

/// The maximum number of blocks in one request.
const BLOCKS_AT_ONCE: usize = 4096;

/// The pending notifications.
#[derive(Debug, Default)]
pub(super) struct Losses {
    by_host: BTreeMap<NodeId, PendingNotices<u64>>,
    /// The blocks of the clients that have exited since the last tick, and may have had inboxes.
    pub(super) of_clients: Vec<u64>,
}

impl Losses {
    /// Releases the senders that wait for exited clients. It is batched, because it wakes every process of the cluster.
    pub(super) fn tell_of_clients(&mut self, effects: &Effects, watched: &Watched) {
        let node = effects.here.node;
        let boot = effects.here.boot;
        let blocks = std::mem::take(&mut self.of_clients);
        if !blocks.is_empty() {
            self.tell(effects, watched, &blocks);
            effects.router.control_all(&FromAgent::Lost { node, boot, blocks, reason: Reason::WorkerLost });
        }
    }

    /// Notifies all other hosts that the process which owned these blocks is gone.
    pub(super) fn tell(&mut self, effects: &Effects, watched: &Watched, blocks: &[u64]) {
        let me = effects.here.node;
        let others = effects.convention.hosts().into_iter().filter(|host| host.node != me);
        for to in others.map(|host| host.node) {
            let notices = self.by_host.entry(to).or_default();
            blocks.iter().for_each(|block| notices.push(*block));
            notices.keep_last(LOSSES_KEPT);
            self.send(effects, watched, to);
        }
    }

    /// Sends the next batch, unless one is in flight, the host's incarnation is dead, or the host is no longer a member.
    pub(super) fn send(&mut self, effects: &Effects, watched: &Watched, to: NodeId) {
        let member = effects.convention.directory(|directory| {
            directory
                .member(to)
                .filter(|member| member.standing == Standing::In)
                .map(|member| (member.boot, member.dead))
        });
        let Some((boot, dead)) = member else {
            self.by_host.remove(&to);
            return;
        };
        if dead || watched.is_dead(to, boot) {
            return;
        }
        let batch = self.by_host.get_mut(&to).and_then(|notices| notices.begin(BLOCKS_AT_ONCE));
        let Some((_, blocks)) = batch else { return };
        let boot = effects.here.boot;
        let count = blocks.len();
        effects.call(
            to,
            PeerRequest::Lost { boot, blocks },
            CALL_WAIT,
            Box::new(move |controller, answer| {
                let Some(notices) = controller.losses.by_host.get_mut(&to) else { return };
                if !matches!(answer, Ok(PeerReply::Done)) {
                    notices.end(0);
                    return controller.effects.later(RETRY_DELAY, move |controller| {
                        controller.losses.send(&controller.effects, &controller.watched, to)
                    });
                }
                notices.end(count);
                if notices.len() == 0 {
                    controller.losses.by_host.remove(&to);
                } else {
                    controller.losses.send(&controller.effects, &controller.watched, to);
                }
            }),
        );
    }
}

impl Controller {
    /// See [`Losses::tell`].
    pub(super) fn tell_lost(&mut self, blocks: &[u64]) {
        self.losses.tell(&self.effects, &self.watched, blocks);
    }
}
