//! Compares this host's time of day with the voters'. `odeon_cluster::workflow::clock` explains the offsets and makes the choice.

use super::Workflows;
use crate::{
    convention::{ConventionHandle, clock::wall, now},
    task::boxed,
};
use odeon_cluster::{
    states::majority,
    workflow::{ClusterClock, clock::choose_offset, millis},
};
use odeon_protocol::Time;
use std::time::{Duration, UNIX_EPOCH};
use tokio::{task::JoinSet, time::sleep};

/// The interval at which this host's own clock is checked for a jump.
const JUMP_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A change of the offset by more milliseconds than this is a jump.
const JUMP_MIN: u64 = 100;
/// Without a jump, the voters are asked at this interval.
const COMPARE_INTERVAL: Duration = Duration::from_secs(60);
/// While reminders wait for the first comparison, it is retried at this interval.
const FIRST_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The first comparison accepts a minority of the voters after this long, because a host may reach the others only through a relay.
const FIRST_WAIT: Duration = Duration::from_secs(10);

pub(super) fn boot_millis() -> u64 {
    now().since(Time::ZERO).as_millis() as u64
}

pub(super) fn own_offset() -> i64 {
    let wall = wall().duration_since(UNIX_EPOCH).map_or(0, millis);
    wall.wrapping_sub(boot_millis()).cast_signed()
}

pub(super) async fn run(workflows: &Workflows, on_change: impl Fn()) {
    workflows.convention.ready().await;
    let (began, mut compared, mut is_corrected) = (now(), None::<(Time, i64)>, false);
    loop {
        let (own, before) = (own_offset(), workflows.clock());
        if compared.is_none_or(|(at, offset)| now().since(at) >= COMPARE_INTERVAL || offset.abs_diff(own) > JUMP_MIN) {
            let accepts_minority = !before.is_checked && now().since(began) >= FIRST_WAIT;
            let voters = voter_offsets(&workflows.convention, own, accepts_minority).await;
            // A jump during the comparison would distort it.
            let is_steady = own_offset().abs_diff(own) <= JUMP_MIN;
            let previous = before.is_checked.then_some(before.offset);
            if let Some(offset) = choose_offset(own, previous, voters).filter(|_| is_steady) {
                compared = Some((now(), own));
                *workflows.clock.lock() = ClusterClock { offset, is_checked: true };
                workflows.metrics.clock_correction_seconds.set(offset.abs_diff(own) / 1000);
                log_change(std::mem::replace(&mut is_corrected, offset != own), own - offset);
                on_change();
            }
        }
        sleep(if compared.is_some() { JUMP_CHECK_INTERVAL } else { FIRST_RETRY_DELAY }).await;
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

/// Returns the offsets of the voters' clocks, or none unless a majority of the voters responds.
async fn voter_offsets(convention: &ConventionHandle, own: i64, accepts_minority: bool) -> Vec<i64> {
    let (voters, mut asked) = (convention.voters(), JoinSet::new());
    for voter in voters.iter().copied() {
        let convention = convention.clone();
        asked.spawn(boxed(async move {
            if voter == convention.me() { Some(0) } else { convention.clock_ahead(voter).await }
        }));
    }
    let mut offsets = Vec::new();
    while let Some(ahead) = asked.join_next().await {
        offsets.extend(ahead.ok().flatten().map(|ahead_us| own.saturating_add(ahead_us / 1000)));
        // A majority that confirms this host's clock decides the median, so a voter that is down causes no delay.
        if offsets.iter().filter(|offset| choose_offset(own, None, vec![**offset]) == Some(own)).count()
            >= majority(voters.len())
        {
            break;
        }
    }
    if offsets.len() >= majority(voters.len()) || accepts_minority { offsets } else { Vec::new() }
}
