//! Compares this host's time of day with the voters'. `odeon_cluster::workflow::clock` explains the offsets and makes the choice.

use super::Workflows;
use odeon_cluster::{
    states::majority,
    workflow::{
        ClusterClock,
        clock::{choose_offset, is_confirmed},
    },
};
use odeon_convention::ConventionHandle;
use odeon_protocol::{NodeId, Time};
use odeon_sys::{
    clock::{now, wall},
    task::boxed,
};
use std::{
    collections::BTreeSet,
    time::{Duration, UNIX_EPOCH},
};
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

/// The interval at which this host's own clock is checked for a jump.
const JUMP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A change of the offset by more milliseconds than this is a jump.
const JUMP_MIN: u64 = 100;
/// The voters are asked at this interval if nothing has changed, and if a majority of them has confirmed the chosen time.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);
/// While durable actors wait for the first comparison, it is retried at this interval.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The first comparison accepts a minority of the voters after this long, because a host may reach the others only through a relay.
const FIRST_WAIT: Duration = Duration::from_secs(5);
/// Once a majority of the voters has responded, a comparison waits this long for each further one.
const STRAGGLER_WAIT: Duration = Duration::from_millis(250);

/// A comparison whose result the remaining voters could not have changed.
struct Confirmed {
    at: Time,
    own: i64,
    voters: BTreeSet<NodeId>,
}

pub(super) fn boot_millis() -> u64 {
    now().since(Time::ZERO).as_millis() as u64
}

/// The difference is rounded down, so that a schedule for midnight does not fire while this machine still shows the previous day.
pub(super) fn own_offset() -> i64 {
    let wall = wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos().cast_signed();
    (wall - now().since(Time::ZERO).as_nanos().cast_signed()).div_euclid(1_000_000) as i64
}

pub(super) async fn run(workflows: &Workflows, on_change: impl Fn()) {
    // Durable actors wait for the first comparison, and they may be started as soon as this host has a lease.
    let mut lease = workflows.convention.lease();
    tokio::select! {
        biased;
        () = workflows.convention.ready() => {}
        _ = lease.changed() => {}
    }
    let began = now();
    let mut confirmed = None::<Confirmed>;
    let mut is_corrected = false;
    loop {
        let own = own_offset();
        let before = workflows.clock();
        let voters = workflows.convention.voters();
        let is_current = |confirmed: &Confirmed| {
            let is_recent = now().since(confirmed.at) < COMPARE_INTERVAL && confirmed.voters == voters;
            // Otherwise, removing one of three hosts could leave the voter with the wrong clock to decide.
            let has_had_more_voters = voters.len() == 1 && confirmed.voters.len() > 1;
            confirmed.own.abs_diff(own) <= JUMP_MIN && (is_recent || has_had_more_voters)
        };
        if !confirmed.as_ref().is_some_and(is_current) {
            let offsets = voter_offsets(&workflows.convention, &voters, own).await;
            let accepts_minority = !before.is_checked && now().since(began) >= FIRST_WAIT;
            // A jump during the comparison would distort it.
            let is_valid =
                (offsets.len() >= majority(voters.len()) || accepts_minority) && own_offset().abs_diff(own) <= JUMP_MIN;
            let previous = before.is_checked.then_some(before.offset);
            if let Some(offset) = choose_offset(own, previous, offsets.clone()).filter(|_| is_valid) {
                let is_settled = offsets.len() == voters.len() || is_confirmed(offset, &offsets, voters.len());
                confirmed = is_settled.then(|| Confirmed { at: now(), own, voters });
                *workflows.clock.lock() = ClusterClock { offset, is_checked: true };
                workflows.metrics.clock_correction_seconds.set(offset.abs_diff(own) / 1000);
                log_change(std::mem::replace(&mut is_corrected, offset != own), own - offset);
                on_change();
            }
        }
        sleep(if workflows.clock().is_checked { JUMP_CHECK_INTERVAL } else { FIRST_RETRY_DELAY }).await;
    }
}

fn log_change(was_corrected: bool, ahead_ms: i64) {
    match (was_corrected, ahead_ms != 0) {
        (false, true) => tracing::warn!(
            "this host's clock is {} s {} the voters' clocks, so reminders and expiry use their time. Synchronize it with NTP",
            ahead_ms.unsigned_abs() / 1000,
            if ahead_ms > 0 { "ahead of" } else { "behind" }
        ),
        (true, false) => tracing::info!("this host's clock agrees with the voters' clocks again"),
        _ => {}
    }
}

/// Returns the offsets of the voters that respond.
async fn voter_offsets(convention: &ConventionHandle, voters: &BTreeSet<NodeId>, own: i64) -> Vec<i64> {
    let mut asked = JoinSet::new();
    for voter in voters.iter().copied() {
        let convention = convention.clone();
        asked.spawn(boxed(async move {
            if voter == convention.me() { Some(0) } else { convention.clock_ahead(voter).await }
        }));
    }
    let mut offsets = Vec::new();
    loop {
        let next = match offsets.len() >= majority(voters.len()) {
            true => timeout(STRAGGLER_WAIT, asked.join_next()).await.ok().flatten(),
            false => asked.join_next().await,
        };
        let Some(ahead) = next else { break };
        offsets.extend(ahead.ok().flatten().map(|ahead_us| own.saturating_add(ahead_us / 1000)));
        // A majority that confirms this host's clock decides the median, so a voter that is down causes no delay.
        if is_confirmed(own, &offsets, voters.len()) {
            break;
        }
    }
    offsets
}
