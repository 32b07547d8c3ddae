//! The replica's background work: following the directory, registering watermarks, filling, and catching up.

use super::{
    Replica,
    error::ReplicaError,
    local::{LocalReplica, MergeTarget},
    merge::merge,
};
use crate::observe;
use odeon_cluster::{
    directory::{Command, Directory},
    states::{Condition, Duty, ReplicaMark, ReplicaReport, ReplicaView, sources_needed},
};
use odeon_protocol::{
    Backoff, NodeId, Time,
    planted::{self, Fault},
};
use odeon_sys::clock::now;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{sleep, timeout};

/// The delay after a failure doubles from the first value to half the second. The first is short, because the usual cause is that another
/// host learns of a change a moment later.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(1);
/// While states change, the watermark is raised at this interval. A copy of the disk that is any older is detected.
const WATERMARK_INTERVAL: Duration = Duration::from_secs(2);
/// An idle replica compares digests at this interval.
const COMPARE_INTERVAL: Duration = Duration::from_secs(2);
/// The digests of busy replicas always differ, so those compare their save ids instead, at least this far apart.
const BUSY_COMPARE_INTERVAL: Duration = Duration::from_secs(30);
/// A comparison of busy replicas takes at most this fraction of the time.
const BUSY_COMPARE_SHARE: u32 = 100;
const QUIET_MS: u64 = 1000;

/// Tracks whether the replica may lack committed saves.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// Saves that clients could not deliver, in total.
    missed: u64,
    /// The number under which the last catch-up began, and the missed saves and failed writes that it covered.
    covered: (u64, u64),
    has_tried: bool,
    /// The number and the start of the last comparison with every other replica.
    compared: Option<(u64, Time)>,
}

impl CatchUp {
    pub(super) const fn note_missed(&mut self, count: u64) {
        self.missed = self.missed.saturating_add(count);
    }

    /// Returns the saves that the replica is known to have missed, and at least 1 if it has not caught up under this number.
    pub(super) fn behind(&self, number: u64, failed_writes: u64) -> u64 {
        self.gaps(failed_writes).saturating_sub(self.covered.1).max(u64::from(self.covered.0 != number))
    }

    const fn gaps(&self, failed_writes: u64) -> u64 {
        self.missed.saturating_add(failed_writes)
    }

    /// Returns whether a catch-up has finished, or has found that the other replicas are down.
    pub(super) const fn has_tried(&self) -> bool {
        self.has_tried
    }

    pub(super) fn compared_at(&self, number: u64) -> Option<Time> {
        self.compared.filter(|(under, _)| *under == number).map(|(_, time)| time)
    }
}

pub(super) async fn run(replica: &Replica) {
    tokio::join!(follow_directory(replica), raise_watermarks(replica), perform_duties(replica));
}

async fn follow_directory(replica: &Replica) {
    let convention = &replica.convention;
    let me = replica.convention.me();
    let mut changes = convention.changes();
    loop {
        changes.borrow_and_update();
        let knows_this_boot =
            |directory: &Directory| directory.member(me).is_some_and(|own| own.boot == convention.boot());
        let view = convention.directory(|directory| knows_this_boot(directory).then(|| directory.replicas()));
        if let Some(view) = view.filter(|view| *view != *replica.view.borrow()) {
            if view.has(me) || replica.writer.is_started() {
                let followed = view.clone();
                // Any other failure is logged and reported, and the replica retries with its next piece of work.
                if let Err(ReplicaError::NoThread(_)) = replica.writer.run(move |local| local.follow(followed)).await {
                    sleep(RETRY_DELAY_MAX).await;
                    continue;
                }
            }
            replica.view.send_replace(view);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

/// Returns once this host is in the replica set.
async fn until_member(replica: &Replica) {
    _ = replica.view.subscribe().wait_for(|view| view.has(replica.convention.me())).await.map(drop);
}

async fn raise_watermarks(replica: &Replica) {
    let mut covered = None;
    loop {
        until_member(replica).await;
        let summary = replica.writer.summary();
        let is_due = summary.report.number != 0 && replica.view.borrow().record.is_managed;
        if is_due && covered != summary.report.digest && register(replica).await.is_ok() {
            covered = summary.report.digest;
        }
        sleep(WATERMARK_INTERVAL).await;
    }
}

async fn register(replica: &Replica) -> Result<(), ReplicaError> {
    propose(replica, Command::Replicas(replica.writer.run(LocalReplica::raise_watermark).await?)).await
}

async fn propose(replica: &Replica, command: Command) -> Result<(), ReplicaError> {
    replica.convention.propose(command).await.map(drop).map_err(ReplicaError::Propose)
}

async fn perform_duties(replica: &Replica) {
    let mut views = replica.view.subscribe();
    let mut next_busy_compare = Time::ZERO;
    let mut backoff = Backoff::new(RETRY_DELAY, RETRY_DELAY_MAX / 2);
    loop {
        until_member(replica).await;
        let view = views.borrow_and_update().clone();
        let mut renumbered = views.clone();
        let outcome = tokio::select! {
            outcome = perform_duty(replica, &view, &mut next_busy_compare) => outcome,
            () = async { drop(renumbered.wait_for(|now| now.copies.number != view.copies.number).await) } => {
                backoff.reset();
                continue;
            }
        };
        let wait = match outcome {
            Ok(wait) => {
                backoff.reset();
                wait
            }
            Err(why) => {
                tracing::debug!(%why, "state replica maintenance failed; retrying");
                backoff.next_delay()
            }
        };
        // The watermarks of the replicas change all the time, and only this replica's own can give it a duty.
        let me = replica.convention.me();
        let is_news = |now: &ReplicaView| {
            now.copies != view.copies
                || now.record.awaits_import != view.record.awaits_import
                || now.record.watermarks.get(&me) != view.record.watermarks.get(&me)
        };
        tokio::select! {
            () = async { drop(timeout(wait, views.wait_for(is_news)).await) } => {}
            () = replica.missed.notified() => sleep(RETRY_DELAY).await,
        }
    }
}

/// Returns how long to wait for a change of the directory before the next duty.
async fn perform_duty(
    replica: &Replica,
    view: &ReplicaView,
    next_busy_compare: &mut Time,
) -> Result<Duration, ReplicaError> {
    let me = replica.convention.me();
    let (duty, target) = replica.writer.run(LocalReplica::duty).await?;
    if target.number != view.copies.number {
        return Err(ReplicaError::SetChanged);
    }
    match duty {
        Duty::Propose(command) => propose(replica, command).await?,
        Duty::Register(count) => {
            find_sources(replica, view, count).await?;
            register(replica).await?;
        }
        Duty::Fill(count) => {
            merge_enough(replica, view, target, count, None).await?;
            let complete = move |local: &mut LocalReplica| {
                local.merge(target, |batch, mark| {
                    batch.set_mark(ReplicaMark { condition: Condition::Complete, ..mark });
                    Ok(())
                })
            };
            // The disk is marked first, because the directory's answer may be lost.
            replica.writer.run(complete).await?;
            if !view.copies.next.contains(&me) {
                return Ok(Duration::ZERO);
            }
            propose(replica, view.filled(me)).await?;
        }
        Duty::None if view.copies.now.contains(&me) => {
            catch_up(replica, view, target, next_busy_compare).await?;
            return Ok(COMPARE_INTERVAL);
        }
        Duty::None | Duty::Wait => {}
    }
    Ok(RETRY_DELAY_MAX)
}

fn others(replica: &Replica, view: &ReplicaView) -> Vec<NodeId> {
    view.copies.now.iter().copied().filter(|node| *node != replica.convention.me()).collect()
}

/// Returns the reports of `count` other members of the current set that can be merged.
async fn find_sources(
    replica: &Replica,
    view: &ReplicaView,
    count: usize,
) -> Result<Vec<(NodeId, ReplicaReport)>, ReplicaError> {
    let is_source = |report: &ReplicaReport| observe::is_source(report, view.copies.number);
    let is_enough =
        |reports: &BTreeMap<NodeId, ReplicaReport>| reports.values().filter(|of| is_source(of)).count() >= count;
    let reports = observe::reports_until(&replica.convention, &others(replica, view), is_enough).await;
    if !is_enough(&reports) {
        return Err(ReplicaError::TooFewSources(count));
    }
    Ok(reports.into_iter().filter(|(_, report)| is_source(report)).take(count).collect())
}

/// Merges `count` other members of the current set. A member whose digest is `own_digest` has nothing to add, apart from promises and
/// tombstones.
async fn merge_enough(
    replica: &Replica,
    view: &ReplicaView,
    target: MergeTarget,
    count: usize,
    own_digest: Option<u64>,
) -> Result<(), ReplicaError> {
    for (source, report) in &find_sources(replica, view, count).await? {
        if own_digest.is_none() || report.digest != own_digest {
            merge_and_log(replica, *source, target).await?;
        }
    }
    Ok(())
}

async fn merge_and_log(replica: &Replica, source: NodeId, target: MergeTarget) -> Result<(), ReplicaError> {
    let states = merge(replica, source, target)
        .await
        .map_err(|why| ReplicaError::Merge { from: source, error: Box::new(why) })?;
    if states > 0 {
        tracing::info!(%source, states, "states were read from another host");
    }
    Ok(())
}

/// Fetches missed saves if there is a reason to think that there are any, and otherwise compares this replica with all others.
async fn catch_up(
    replica: &Replica,
    view: &ReplicaView,
    target: MergeTarget,
    next_busy_compare: &mut Time,
) -> Result<(), ReplicaError> {
    let gaps = replica.catch_up.lock().gaps(replica.writer.summary().failed_writes);
    let own = replica.report();
    let began = now();
    let is_planted = planted::is(Fault::NoCatchUp);
    if own.behind > 0 {
        let count = if is_planted { 0 } else { sources_needed(view.copies.now.len()) - 1 };
        let merged = merge_enough(replica, view, target, count, own.digest).await;
        let mut catch_up = replica.catch_up.lock();
        catch_up.has_tried = true;
        return merged.map(|()| catch_up.covered = (target.number, gaps));
    }
    let is_busy_compare_due = began >= *next_busy_compare;
    if is_planted || own.quiet_ms < QUIET_MS && !is_busy_compare_due {
        return Ok(());
    }
    let others = others(replica, view);
    let reports = observe::reports_until(&replica.convention, &others, |_| false).await;
    let mut compared = 0;
    for (source, report) in reports.iter().filter(|(_, report)| observe::is_source(report, target.number)) {
        // An idle replica beside a busy one has missed saves, so it does not wait for the longer interval.
        let differs = report.digest.is_some() && report.digest != own.digest;
        if differs || report.digest.is_none() && is_busy_compare_due {
            merge_and_log(replica, *source, target).await?;
        }
        compared += usize::from(report.digest.is_some());
    }
    if compared == others.len() {
        replica.catch_up.lock().compared = Some((target.number, began));
    }
    if is_busy_compare_due {
        *next_busy_compare = now() + BUSY_COMPARE_INTERVAL.max(now().since(began) * BUSY_COMPARE_SHARE);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_is_behind_until_a_catch_up_has_covered_every_gap() {
        let mut catch_up = CatchUp::default();
        assert_eq!(catch_up.behind(4, 0), 1, "the replica has just started");
        catch_up.covered = (4, 0);
        assert_eq!([catch_up.behind(4, 0), catch_up.behind(5, 0), catch_up.behind(4, 2)], [0, 1, 2]);
        catch_up.note_missed(7);
        let gaps = catch_up.gaps(2);
        catch_up.note_missed(3);
        catch_up.covered = (4, gaps);
        assert_eq!(catch_up.behind(4, 2), 3, "these were missed during the catch-up");
    }
}
