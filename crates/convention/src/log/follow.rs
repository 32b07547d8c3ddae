//! The change stream, through which agents that do not receive the Raft log follow a voter's name directory.
//!
//! - **F-1.** The stream resumes after the version of the local view. If the voter no longer has the changes since that version, it sends
//!   the whole name directory, without secrets.
//! - **F-2.** If a stream is silent for [`SILENT_MAX`], the agent switches to another voter.
//! - **F-3.** Agents start with different voters, so that the leader does not have to serve every host.
//! - **F-4.** An agent also leaves a voter whose leader has been replaced. A voter that is cut off from the others cannot notice that
//!   itself.

use crate::{
    log::fork,
    raft::leadership::SILENT_MAX,
    shared::ConventionCore,
    storage::SharedMachine,
    wire::{FollowStep, Request},
};
use odeon_cluster::directory::Draft;
use odeon_protocol::{NodeId, appended::decode_known, control::encode};
use odeon_transport::quic::{Publisher, Subscription};
use std::{io, mem, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout};

/// The maximum number of deltas in one message.
const DELTAS_MAX: usize = 512;
/// The maximum number of deltas buffered while a snapshot is sent. This covers about 15 s at the highest rate of change.
const BUFFERED_MAX: usize = 1 << 19;
/// The heartbeat interval of a stream.
const HEARTBEAT: Duration = Duration::from_millis(500);
/// The timeout for connecting to a voter. It is short because another voter may be closer.
const DIAL_TIMEOUT: Duration = Duration::from_millis(1500);
/// The delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Follows a voter whenever this agent does not receive the log. Runs until the agent stops.
pub(crate) async fn follow(shared: Arc<ConventionCore>) {
    loop {
        if shared.leadership.is_fed() {
            shared.copies.log_feeds();
        } else if shared.copies.is_by_log() {
            shared.copies.log_ended();
        }
        if shared.copies.is_by_log() {
            sleep(HEARTBEAT).await;
            continue;
        }
        for voter in feeders(&shared) {
            if let Err(error) = follow_one(&shared, voter).await {
                tracing::debug!(%voter, %error, "the change stream ended");
            }
            if shared.copies.is_by_log() {
                break;
            }
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the agents to follow, in order of preference.
fn feeders(shared: &ConventionCore) -> Vec<NodeId> {
    let mut feeders = shared.sources();
    let voters = shared.leadership.voters();
    // Cache the keys, because connections may open or close during the sort.
    feeders.sort_by_cached_key(|node| {
        let connected = shared.peers.connected_to(*node).is_some();
        // Node ids are hashes, so each agent gets a different order.
        (!voters.contains(node), !connected, node.0 ^ shared.me.0)
    });
    feeders
}

async fn follow_one(shared: &Arc<ConventionCore>, voter: NodeId) -> io::Result<()> {
    let control = timeout(DIAL_TIMEOUT, shared.peers.control(voter)).await.map_err(|_| io::ErrorKind::TimedOut)?;
    let control = control.map_err(io::Error::other)?;
    if !shared.lineage.may_follow(shared, voter).await || !fork::logs_match(shared, voter).await {
        return Err(io::Error::other("cannot confirm that the voter's log continues this host's log"));
    }
    let request = Request::Follow { after: shared.copies.version() };
    let mut stream = control.subscribe(encode(&request).into()).await.map_err(io::Error::other)?;
    let mut draft = Draft::default();
    let mut led = Instant::now();
    while let Some(step) = next(&mut stream).await? {
        match step {
            FollowStep::Snapshot { part, last } => {
                draft.take(&part).map_err(io::Error::other)?;
                if let Some(directory) = last.then(|| mem::take(&mut draft).finish()).flatten() {
                    shared.copies.take_snapshot(directory);
                }
            }
            FollowStep::Deltas(deltas) => {
                for delta in deltas {
                    shared.copies.take_delta(&delta).map_err(io::Error::other)?;
                }
            }
            FollowStep::Leadership(leadership) => {
                shared.leadership.hear(&leadership);
                if leadership.term >= shared.leadership.known().term {
                    led = Instant::now();
                } else if led.elapsed() > SILENT_MAX {
                    return Err(io::Error::other("the voter follows a leader that has been replaced"));
                }
            }
        }
        if shared.leadership.is_fed() {
            shared.copies.log_feeds();
            if shared.copies.is_by_log() {
                return Ok(());
            }
        }
    }
    Ok(())
}

async fn next(stream: &mut Subscription) -> io::Result<Option<FollowStep>> {
    let body = timeout(SILENT_MAX, stream.next()).await.map_err(|_| io::ErrorKind::TimedOut)??;
    body.map(|body| decode_known(&body).map_err(io::Error::other)).transpose()
}

/// The receiver of a change stream, as seen by the voter that serves it.
pub(crate) trait Follower: Send {
    /// Sends one message to the follower.
    fn take(&mut self, step: FollowStep) -> impl Future<Output = io::Result<()>> + Send;
}

impl Follower for Publisher {
    async fn take(&mut self, step: FollowStep) -> io::Result<()> {
        self.send(encode(&step).into()).await
    }
}

/// Serves a follower until it disconnects, or until this agent no longer receives the log.
pub(crate) async fn lead_on(shared: Arc<ConventionCore>, after: u64, mut publisher: Publisher) -> io::Result<()> {
    let Some(group) = &shared.group else { return Ok(()) };
    let mut at = after;
    let mut changes = shared.copies.changes();
    let mut last_heartbeat = Instant::now();
    publisher.take(FollowStep::Leadership(shared.leadership.known())).await?;
    while shared.copies.is_by_log() {
        changes.mark_unchanged();
        at = catch_up(&group.machine, at, &mut publisher).await?;
        if last_heartbeat.elapsed() >= HEARTBEAT {
            publisher.take(FollowStep::Leadership(shared.leadership.known())).await?;
            last_heartbeat = Instant::now();
        }
        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return Ok(()) },
            () = sleep(HEARTBEAT) => {}
            () = shared.leadership.changes() => last_heartbeat = Instant::now() - HEARTBEAT,
        }
    }
    Ok(())
}

/// Sends the changes that the follower is missing, and returns its new version.
pub(crate) async fn catch_up(machine: &SharedMachine, mut at: u64, follower: &mut impl Follower) -> io::Result<u64> {
    loop {
        let (now, steps) = {
            let machine = machine.read();
            (machine.directory.version(), machine.since(at, DELTAS_MAX))
        };
        if now == at {
            return Ok(at);
        }
        match steps {
            Some(deltas) => {
                at = deltas.last().map_or(at, |delta| delta.version);
                follower.take(FollowStep::Deltas(deltas)).await?;
            }
            None => at = send_snapshot(machine, follower).await?,
        }
    }
}

/// Sends a snapshot, followed by the deltas that were applied in the meantime, and returns the follower's new version. The deltas are
/// buffered here because a large, busy name directory would discard them before the transfer finishes.
async fn send_snapshot(machine: &SharedMachine, follower: &mut impl Follower) -> io::Result<u64> {
    let copy = machine.read().directory.without_secrets();
    let mut at = copy.version();
    let mut buffered = Vec::new();
    let mut parts = copy.parts().peekable();
    while let Some(part) = parts.next() {
        follower.take(FollowStep::Snapshot { part: part.encode(), last: parts.peek().is_none() }).await?;
        // Beyond this limit, the follower may need another snapshot.
        if buffered.len() < BUFFERED_MAX {
            let steps = machine.read().since(at, BUFFERED_MAX).unwrap_or_default();
            at = steps.last().map_or(at, |step| step.version);
            buffered.extend(steps);
        }
    }
    for steps in buffered.chunks(DELTAS_MAX) {
        follower.take(FollowStep::Deltas(steps.to_vec())).await?;
    }
    Ok(at)
}

#[cfg(test)]
mod tests {
    use super::{Follower, catch_up};
    use crate::{
        storage::{
            SharedMachine,
            tests::{
                entry,
                snapshots::{about, directory, on},
            },
        },
        wire::FollowStep,
    };
    use odeon_cluster::directory::{Command, Directory, Draft, Role, Secret, Token, TokenId};
    use odeon_protocol::limits::DELTAS_KEPT;
    use odeon_sys::medium::SimulatedDisk;
    use openraft::storage::RaftStateMachine;
    use std::io;

    /// A follower. While it receives each part, the name directory applies half as many deltas as it retains.
    struct Slow {
        machine: SharedMachine,
        copy: Directory,
        draft: Draft,
        parts: u64,
        snapshots: u64,
    }

    impl Follower for Slow {
        async fn take(&mut self, step: FollowStep) -> io::Result<()> {
            match step {
                FollowStep::Snapshot { part, last } => {
                    self.draft.take(&part).unwrap();
                    self.parts += 1;
                    if last {
                        self.copy = std::mem::take(&mut self.draft).finish().unwrap();
                        self.snapshots += 1;
                    }
                    let token = |id| Token { id: TokenId(id), role: Role::Voter, admin: false, expires: 9, uses: None };
                    let create = |id| Command::CreateToken { token: token(id), secret: Secret(vec![7; 32]), now: 0 };
                    let both = |id| [create(id), Command::RevokeToken { token: TokenId(id) }];
                    let commands = (0..DELTAS_KEPT as u64 / 4).flat_map(both).collect();
                    self.machine.apply_entry(entry(5 + self.parts, commands));
                }
                FollowStep::Deltas(steps) => steps.iter().for_each(|step| self.copy.follow(step).unwrap()),
                FollowStep::Leadership(_) => {}
            }
            Ok(())
        }
    }

    #[tokio::test]
    async fn a_follower_needs_only_one_snapshot_of_a_large_busy_directory() {
        let (_log, mut machine) = on(&SimulatedDisk::default());
        machine.install_snapshot(&about(5), directory(20_000)).await.unwrap();
        let copy = Directory::default();
        let draft = Draft::default();
        let mut slow = Slow { machine: machine.clone(), copy, draft, parts: 0, snapshots: 0 };
        let at = catch_up(&machine, 0, &mut slow).await.unwrap();
        assert!(slow.parts > 2 && slow.snapshots == 1, "{} parts, {} times", slow.parts, slow.snapshots);
        assert_eq!([slow.copy.version(), at], [machine.read().directory.version(); 2]);
    }
}
