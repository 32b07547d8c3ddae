//! Decides whether Raft may stand for election when it misses the leader.

use crate::shared::ConventionCore;
use odeon_cluster::lease::TIMING;
use odeon_protocol::planted::{self, Fault};
use odeon_sys::clock::now;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// A voter that has not seen a quorum for this long stops starting elections.
const ALONE_MAX: Duration = Duration::from_secs(5);

/// Runs until the agent stops.
///
/// A voter that sees no quorum, or was removed from the voter set, does not start elections. It could not win, and would only disrupt
/// the other voters when it reconnects.
pub(crate) async fn run(shared: Arc<ConventionCore>) {
    let Some(group) = &shared.group else { return };
    let mut alone = None::<Instant>;
    loop {
        sleep(TIMING.heartbeat).await;
        let is_cut_off = shared.seen.seems_cut_off(&Vec::from_iter(shared.leadership.voters()));
        alone = if is_cut_off { alone.or_else(|| Some(Instant::now())) } else { None };
        let can_win = alone.is_none_or(|since| since.elapsed() <= ALONE_MAX) && !shared.leadership.is_dropped();
        let is_allowed = shared.lineage.may_stand() && !shared.stop.is_cancelled();
        let has_waited = group.pacing.lock().may_stand(&group.log.write_times(), now())
            || planted::is(Fault::LeadershipWaitsForDisk);
        group.raft.runtime_config().elect(can_win && is_allowed && has_waited);
    }
}
