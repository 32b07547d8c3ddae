//! Takes a backup at a fixed interval. An old backup is removed only after a new one is complete.

use super::OperatorService;
use crate::{
    config::BackupSchedule,
    observe::metrics::{BackupStatus, Metrics},
    recovery::{BackupFolder, BackupRequest, BackupTarget, blocking},
};
use odeon_protocol::{Backoff, control::Refusal, directory::Role};
use odeon_sys::{
    clock::wall,
    task::{boxed, run_blocking},
};
use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

const RETRY_FIRST: Duration = Duration::from_secs(2);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// See the module documentation.
pub(crate) struct ScheduledBackups {
    service: OperatorService,
    schedule: BackupSchedule,
    folder: BackupFolder,
    metrics: Arc<Metrics>,
}

impl ScheduledBackups {
    pub(crate) fn start(
        service: OperatorService,
        schedule: BackupSchedule,
        metrics: Arc<Metrics>,
        stop: CancellationToken,
    ) {
        let folder = BackupFolder::new(&schedule.folder, service.convention.id(), service.convention.name());
        let backups = Self { service, schedule, folder, metrics };
        tokio::spawn(boxed(async move { _ = stop.run_until_cancelled(backups.run()).await }));
    }

    async fn run(&self) {
        let folder = self.folder.clone();
        let interval = self.schedule.interval;
        // The files determine the schedule, so that restarts neither skip a backup nor displace the older ones.
        let mut newest = run_blocking(move || folder.newest(wall())).await.flatten();
        let publish = |newest, failure| *self.metrics.backups.lock() = Some(BackupStatus { interval, newest, failure });
        publish(newest, None);
        self.service.convention.ready().await;
        let mut retries = Backoff::new(RETRY_FIRST, RETRY_MAX);
        loop {
            let age = newest.and_then(|newest| wall().duration_since(newest).ok());
            sleep(age.map_or(Duration::ZERO, |age| interval.saturating_sub(age))).await;
            let now = wall();
            match self.take(now).await {
                Ok(()) => {
                    newest = Some(now);
                    publish(newest, self.prune(now).await.err());
                    retries.reset();
                    continue;
                }
                Err(_) if self.leaves_it_to_the_voters().await => {
                    info!("postponing the scheduled backup, because this host is neither a voter nor a standby");
                    publish(newest, None);
                }
                Err(why) => {
                    error!(%why, "the scheduled backup has failed");
                    publish(newest, Some(why));
                }
            }
            sleep(retries.next_delay().min(interval)).await;
        }
    }

    /// A large cluster of identical hosts has more possible voters than it needs. A member, in contrast, can never take a backup.
    async fn leaves_it_to_the_voters(&self) -> bool {
        let convention = &self.service.convention;
        let role = convention.directory(|directory| directory.member(convention.me()).map(|me| me.role));
        role == Some(Role::Voter) && convention.backup().await.is_err()
    }

    async fn take(&self, now: SystemTime) -> Result<(), Refusal> {
        let folder = self.folder.clone();
        blocking(move || folder.prepare()).await?;
        let target = BackupTarget::File { path: self.folder.file_at(now), force: false };
        let request = BackupRequest { target, without_states: false, without_quorum: false };
        let report = self.service.clone().backup(request).await?;
        info!(file = %report.file.display(), bytes = report.bytes, "wrote a scheduled backup");
        if !report.missing_builds.is_empty() {
            warn!(builds = ?report.missing_builds, "the backup lacks builds that no reachable host has");
        }
        Ok(())
    }

    async fn prune(&self, now: SystemTime) -> Result<(), Refusal> {
        let folder = self.folder.clone();
        let keep = self.schedule.keep;
        blocking(move || folder.prune(keep, now)).await
    }
}
