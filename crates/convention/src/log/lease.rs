//! The holder's side of the lease, which determines how long this host's named actors may run.
//!
//! A renewal is sent every 250 ms in its own task, whether or not the previous one got a reply. [`odeon_cluster::lease`] interprets the
//! replies.

use crate::{
    error::BootEnd,
    shared::{
        ConventionCore,
        lease::Lease,
        relay::{self, Unanswered},
    },
    wire::ConventionReply,
};
use odeon_cluster::lease::{LeaseHolder, RenewalAnswer, TIMING};
use odeon_protocol::{
    NodeId,
    peer::{PeerReply, PeerRequest, Renewal, Renewed},
};
use odeon_sys::{clock::now, task::boxed};
use std::{sync::Arc, time::Duration};
use tokio::{sync::mpsc, time::sleep};

/// The timeout of one renewal. A later reply would not extend the lease.
const RENEWAL_TIMEOUT: Duration = Duration::from_millis(1800);
/// The agent searches for another leader after this long without a confirmed renewal.
const SEEK_AFTER: Duration = Duration::from_millis(500);

/// Renews the lease until the agent stops or its incarnation ends.
pub(crate) async fn hold(shared: Arc<ConventionCore>, generation: u64) {
    let mut holder = LeaseHolder::new(TIMING, shared.me, shared.boot, generation);
    let (answers, mut answered) = mpsc::channel(64);
    let mut changes = shared.copies.changes();
    let mut lost = false;
    let mut unanswered = Unanswered::default();
    let mut is_stalled = false;
    loop {
        publish(&shared, &holder, lost);
        let pause = match holder.renew_at() {
            Some(at) => at.since(now()),
            None => Duration::from_secs(3600),
        };
        tokio::select! {
            Some(answer) = answered.recv() => {
                match holder.answered(answer, now()) {
                    RenewalAnswer::Extended | RenewalAnswer::Nothing => {}
                    RenewalAnswer::Lost => lost = true,
                    RenewalAnswer::BootOver => return over(&shared, BootEnd::BootOver),
                    RenewalAnswer::NotMember => return over(&shared, BootEnd::NotMember),
                }
            }
            changed = changes.changed() => {
                if changed.is_err() { return }
                let generation = shared.copies.read(|directory| {
                    directory.member(shared.me).filter(|member| member.boot == shared.boot).map(|member| member.generation)
                });
                if generation.is_some_and(|generation| generation > holder.generation()) {
                    holder.lose(generation.unwrap_or_default(), now());
                    lost = true;
                }
            }
            () = shared.rested.notified() => {
                holder.rested();
                lost = false;
            }
            () = sleep(pause) => {
                let held = holder.pause_at().since(now());
                let is_late = held + SEEK_AFTER < TIMING.pause;
                if is_late {
                    shared.leadership.search_requested.notify_one();
                }
                let renewal = holder.renew(now());
                if is_stalled != shared.is_stalled() {
                    is_stalled = !is_stalled;
                    say(is_stalled);
                }
                if is_stalled {
                    // This host's named actors are unreachable, so let the lease expire and the names move.
                    continue;
                }
                let Some(leader) = shared.leadership.leader() else { continue };
                unanswered = if is_late { unanswered.and(leader) } else { Unanswered::default() };
                tokio::spawn(boxed(renew(shared.clone(), leader, unanswered, renewal, answers.clone())));
            }
        }
    }
}

fn say(is_stalled: bool) {
    match is_stalled {
        true => tracing::error!(
            "message forwarding is stalled, so this host stops renewing its lease and its global names will move to \
             other hosts. Check whether the host is out of memory or its disk is stuck"
        ),
        false => tracing::info!("message forwarding resumed; renewing the lease again"),
    }
}

fn publish(shared: &ConventionCore, holder: &LeaseHolder, lost: bool) {
    let generation = holder.generation();
    let pause_at = holder.pause_at();
    let kill_at = holder.kill_at();
    let lease = Lease { generation, pause_at, kill_at, lost };
    shared.lease.send_if_modified(|now| std::mem::replace(now, lease) != lease);
}

fn over(shared: &ConventionCore, over: BootEnd) {
    tracing::error!(?over, "the cluster ended this agent's incarnation");
    // The lease expires on its own. This host keeps its names until then, and workers that have not paused by then are killed.
    shared.over.send_replace(Some(over));
}

async fn renew(
    shared: Arc<ConventionCore>,
    leader: NodeId,
    unanswered: Unanswered,
    renewal: Renewal,
    answers: mpsc::Sender<Renewed>,
) {
    match relay::ask(&shared, leader, PeerRequest::Renew(renewal), unanswered, RENEWAL_TIMEOUT).await {
        Ok(ConventionReply::Peer(PeerReply::Renewed(answer))) => drop(answers.send(answer).await),
        Ok(ConventionReply::Peer(PeerReply::NotLeader(hint))) => shared.leadership.hint(hint),
        Ok(_) | Err(_) => {}
    }
}
