//! Describes the problems of one host's workers, actors and disk.

use super::{many, quoted};
use crate::slow_disks::HUNG;
use odeon_protocol::{
    api::{Event, HostResources, Problem, ProblemKind, Severity, StuckHandler},
    state::UnsavedStates,
    workflow::UnixMillis,
};
use std::time::Duration;

/// A loss of changes is a problem for this long. Afterwards it is only an event.
pub const LOSS_REPORTED_FOR: Duration = Duration::from_secs(3600);
/// A voter whose writes take this long is reported.
const SLOW_WRITE: Duration = Duration::from_millis(150);
/// A disk is reported if it has less than this much free space, and also less than a tenth.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// Describes a worker that keeps crashing or does not start.
#[must_use]
pub fn failing_worker(host: &str, worker: &str, starts: u32, why: &str) -> Problem {
    let cause = format!("the worker {worker} on {host} keeps failing after {}: {why}", many(starts as usize, "start"));
    let remedy = format!("Read `odeon logs --host {host}`, and start a corrected build or the previous one");
    Problem::new(ProblemKind::WorkerFailing, format!("{worker} on {host}"), cause, remedy)
}

/// Describes a build that gets no actors.
#[must_use]
pub fn refused_build(host: &str, why: &str) -> Problem {
    let cause = format!("the build of a worker on {host} is refused: {why}");
    Problem::new(ProblemKind::BuildRefused, host, cause, format!("See `odeon workers` on {host}"))
}

/// Describes a deployment whose current build a host cannot get or run.
#[must_use]
pub fn missing_build(host: &str, name: &str, why: &str) -> Problem {
    let cause = format!("the deployment {name} cannot start on {host}: {why}");
    let remedy =
        format!("See `odeon deployments {name}`. If its file is damaged or lost, run `odeon deploy {name} PATH`");
    Problem::new(ProblemKind::WorkerFailing, format!("{name} on {host}"), cause, remedy)
}

/// Describes a deployment that was built for another protocol.
#[must_use]
pub fn outdated_deployment(name: &str, why: &str) -> Problem {
    let cause = format!("the deployment {name} needs rebuilding: {why}");
    let remedy =
        format!("Then run `odeon deploy {name} PATH`. Until then, its actors keep their states and do not run");
    Problem::new(ProblemKind::BuildRefused, name, cause, remedy)
}

/// Describes a deployment whose hosts could not be reverted.
#[must_use]
pub fn stopped_rollout(name: &str, version: u64) -> Problem {
    let cause = format!(
        "the rollout of {name} has stopped: any host that had switched keeps version {version}, and actors that it has \
         saved may not start on the others"
    );
    let remedy = format!(
        "See `odeon deployments {name}`. Deploy a corrected build, or run `odeon rollback {name}`, which names the values that it would lose"
    );
    Problem::new(ProblemKind::RolloutStopped, name, cause, remedy)
}

/// Describes the actors of one type whose saves fail.
#[must_use]
pub fn unsaved(host: &str, of: &UnsavedStates, now: UnixMillis) -> Problem {
    let UnsavedStates { type_name, count, seconds, why, .. } = of;
    let cause = format!("{} of type {type_name} on {host} cannot be saved: {why}", many(*count as usize, "actor"));
    let remedy = "Remove the cause before the worker stops, because the changes exist only in memory. To give them up, run `odeon \
                  stop NAME --discard-unsaved`";
    Problem::new(ProblemKind::UnsavedStates, format!("{type_name} on {host}"), cause, remedy)
        .since(now.saturating_sub(seconds.saturating_mul(1000)))
}

/// Describes an event `changes_lost`.
#[must_use]
pub fn lost_changes(Event { time, subject, detail, .. }: &Event) -> Problem {
    let remedy = "See `odeon events`, and repeat the lost requests. This entry disappears an hour after the loss";
    Problem::new(ProblemKind::ChangesLost, subject, format!("{subject}: {detail}"), remedy).since(*time)
}

/// Describes a handler that does not finish.
#[must_use]
pub fn stuck_handler(
    StuckHandler { actor, host, worker, pid, running, .. }: &StuckHandler,
    now: UnixMillis,
) -> Problem {
    let name = quoted(actor);
    let remedy = match (pid, running.blocks_thread) {
        (Some(pid), _) => format!("See `odeon inspect {name}`, or kill its process with `kill -9 {pid}` on {host}"),
        (None, true) => {
            format!("See `odeon inspect {name}`, or restart its worker with `odeon workers restart {worker}` on {host}")
        }
        (None, false) => format!("See `odeon inspect {name}`, or kill the actor with `odeon stop --kill {name}`"),
    };
    Problem::new(ProblemKind::StuckHandler, actor, format!("{actor} on {host} is stuck: {running}"), remedy)
        .since(now.saturating_sub(running.for_ms))
}

/// Describes an actor that has refused asks in the last seconds.
#[must_use]
pub fn overloaded(host: &str, actor: &str, refused: u64) -> Problem {
    let cause =
        format!("{actor} on {host} is overloaded: it has refused {} in the last 10 s", many(refused as usize, "ask"));
    let remedy = "Send less to it, make its handlers faster, or spread the work over more actors. See `odeon top`";
    Problem::new(ProblemKind::Overloaded, actor, cause, remedy)
}

/// Describes an actor that has failed to read or write a table in the last seconds.
#[must_use]
pub fn failing_table(host: &str, actor: &str, why: &str) -> Problem {
    let remedy = "Remove the cause, because the actor will refuse changes. `odeon state check` lists lost rows";
    Problem::new(ProblemKind::TableFailing, actor, format!("a table of {actor} on {host} is failing: {why}"), remedy)
}

/// Describes a table that lacks a page.
#[must_use]
pub fn lost_rows(actor: &str, table: &str) -> Problem {
    let cause = format!("the table `{table}` of {actor} has lost rows: one of its pages cannot be read");
    Problem::new(ProblemKind::LostRows, actor, cause, "`odeon state check` lists their keys and the remedies")
}

/// Describes the pages of an actor that has no state.
#[must_use]
pub fn orphaned_pages(actor: &str) -> Problem {
    let cause = format!(
        "{actor} has rows but no readable state: its import has not finished, or a recovery has lost the state"
    );
    let remedy = "Finish the import, or restore a backup. The rows are deleted once the actor saves a new state";
    Problem::new(ProblemKind::OrphanedRows, actor, cause, remedy)
}

/// Describes what a recent build does to stored values.
#[must_use]
pub fn schema_change(text: &str) -> Problem {
    Problem::new(ProblemKind::SchemaChange, text, text, "If that is not intended, start the previous build again")
}

/// Describes a secret file that has become unusable.
#[must_use]
pub fn unusable_secret(host: &str, why: &str) -> Problem {
    let remedy =
        "Copy the file from another host. Until then, this host admits no others, and could not replace lost data";
    Problem::new(ProblemKind::SecretFile, host, format!("host {host} {why}"), remedy)
}

/// Describes the failure of a host's last scheduled backup.
#[must_use]
pub fn failed_backup(host: &str, why: &str) -> Problem {
    let remedy = "Remove the cause. The agent retries within a minute, and keeps the earlier backups";
    Problem::new(ProblemKind::BackupFailed, host, format!("the scheduled backup on {host} has failed: {why}"), remedy)
}

/// Returns the problems of a host's disk. `write` is the sustained latency of a voter's writes.
pub fn of_disk(host: &str, resources: &HostResources, write: Duration) -> impl Iterator<Item = Problem> + use<> {
    let space = resources.disk_free_bytes.zip(resources.disk_bytes);
    let full = space.filter(|(free, all)| *free < FREE_BYTES_MIN.min(all / 10)).map(|(free, _)| {
        let cause = format!("the disk of {host} is almost full: its data directory has {} MiB left", free >> 20);
        Problem::new(
            ProblemKind::DiskFull,
            host,
            cause,
            "Free up space, because a full disk stops the host's saves and votes",
        )
    });
    let slow = (write >= SLOW_WRITE).then(|| {
        let cause = format!("the disk of {host} is slow: a write takes {} ms", write.as_millis());
        let remedy = "Raise the volume's limit of operations, or put --data on a faster disk";
        let severity = if write >= HUNG { Severity::Critical } else { Severity::Warning };
        Problem { severity, ..Problem::new(ProblemKind::SlowDisk, host, cause, remedy) }
    });
    full.into_iter().chain(slow)
}
