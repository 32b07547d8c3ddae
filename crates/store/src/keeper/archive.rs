//! Finds, lists and archives the durable actors that exist only in the store. See [`odeon_cluster::tiers`].

use super::StateKeeper;
use crate::StoreMetrics;
use odeon_cluster::{
    directory::{Answer, Command, Directory, NameRecord},
    states::StateSave,
    tiers::{belongs_to_its_name, is_archivable},
};
use odeon_convention::{NameLookup, ProposeError};
use odeon_protocol::{control::Refusal, limits::ARCHIVED_LISTED_MAX, order};
use odeon_sys::task::boxed;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

/// The interval at which the leader counts the dormant records.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between two batches, which leaves the store to running actors.
const BATCH_PAUSE: Duration = Duration::from_millis(50);
/// The pause after a pass that could not get below the limit, because too few records can be archived.
const FUTILE_PAUSE: Duration = Duration::from_secs(60);
/// The number of records that one batch looks at.
const BATCH_RECORDS: usize = 256;

/// A global name that has an actor, whether or not it runs.
pub enum KnownName {
    /// The name directory has this record.
    Recorded(Box<NameRecord>),
    /// Only its state remains.
    Archived,
}

impl StateKeeper {
    /// Reads a name linearizably from the name directory, and then from the store if it may be archived.
    pub async fn look_up(&self, name: &Arc<str>) -> Result<Option<KnownName>, Refusal> {
        Ok(match self.convention.look_up_name(name).await? {
            NameLookup::Found(record) => Some(KnownName::Recorded(record)),
            NameLookup::MayBeArchived if name.contains('/') && self.has_own_state(name).await? => {
                Some(KnownName::Archived)
            }
            NameLookup::MayBeArchived | NameLookup::Free => None,
        })
    }

    async fn has_own_state(&self, name: &Arc<str>) -> Result<bool, Refusal> {
        Ok(self.read(name.clone()).await?.is_some_and(|save| save.has_actor() && belongs_to_its_name(&save)))
    }

    /// Reads a name's record. A deactivated actor first gives up its grant, so a holder in the result is a running actor.
    pub async fn record_without_idle_holder(&self, name: &Arc<str>) -> Result<Option<NameRecord>, ProposeError> {
        let record = self.convention.linear_read_name(name).await?;
        let holder = record.as_ref().and_then(|record| record.holder);
        let Some(holder) = holder else {
            return Ok(record);
        };
        // If its host is unreachable, the name keeps its holder.
        _ = self.convention.order(holder.node, order::ReleaseDeactivated(name.clone())).await;
        self.convention.linear_read_name(name).await
    }

    /// Returns the last saves of the first [`ARCHIVED_LISTED_MAX`] archived actors, without their states.
    pub async fn archived(&self) -> Result<Vec<StateSave>, Refusal> {
        let mut archived = Vec::new();
        let mut after = None;
        while archived.len() < ARCHIVED_LISTED_MAX {
            let (saves, next) = self.archived_page(after).await?;
            archived.extend(saves);
            after = next;
            if after.is_none() {
                break;
            }
        }
        archived.truncate(ARCHIVED_LISTED_MAX);
        Ok(archived)
    }

    /// Returns the archived actors among one page of the states, and the name after which the next page begins.
    pub async fn archived_page(&self, after: Option<Arc<str>>) -> Result<(Vec<StateSave>, Option<Arc<str>>), Refusal> {
        if !self.convention.directory(Directory::has_archive) || self.awaits_import() {
            return Ok((Vec::new(), None));
        }
        let (states, next) = self.page(after, false).await?;
        let saves = states.into_iter().map(|listed| listed.save).filter(belongs_to_its_name);
        let archived = |directory: &Directory| saves.filter(|save| directory.name(&save.name).is_none()).collect();
        Ok((self.convention.directory(archived), next))
    }

    /// Starts the task that archives dormant records while this agent leads and there are more than `dormant_max`.
    ///
    /// Records become dormant through a stop, a drain or an import. Deactivated actors are archived by their hosts.
    pub fn start_archiving(&self, dormant_max: usize, metrics: Arc<StoreMetrics>) {
        let keeper = self.clone();
        tokio::spawn(boxed(async move {
            _ = keeper.stopped.run_until_cancelled(keeper.archive_surplus(dormant_max, &metrics)).await;
        }));
    }

    async fn archive_surplus(&self, dormant_max: usize, metrics: &StoreMetrics) {
        let mut after = None::<Arc<str>>;
        let mut archived_in_pass = 0;
        loop {
            let surplus = self.convention.directory(|directory| directory.dormant_surplus(dormant_max));
            let leads = || self.convention.voters_if_leading().is_some();
            if surplus == 0 || !leads() || self.is_unused() {
                sleep(CHECK_INTERVAL).await;
                continue;
            }
            let records: Vec<NameRecord> = self
                .convention
                .directory(|directory| directory.names_after(after.as_deref()).take(BATCH_RECORDS).cloned().collect());
            after = records.last().map(|record| record.name.clone());
            let archive = |record: NameRecord| {
                let keeper = self.clone();
                tokio::spawn(boxed(async move { keeper.archive(record).await }))
            };
            for task in records.into_iter().filter(is_archivable).take(surplus).map(archive).collect::<Vec<_>>() {
                let count = u64::from(task.await.unwrap_or(false));
                metrics.actors_archived.add(count);
                archived_in_pass += count;
            }
            let is_futile = after.is_none() && std::mem::take(&mut archived_in_pass) == 0;
            sleep(if is_futile { FUTILE_PAUSE } else { BATCH_PAUSE }).await;
        }
    }

    /// Removes a dormant record if the store has the actor's state. An actor that is not durable has none.
    async fn archive(&self, NameRecord { name, epoch, .. }: NameRecord) -> bool {
        self.has_own_state(&name).await == Ok(true)
            && matches!(self.convention.propose(Command::Archive { name, epoch }).await, Ok(Answer::Done))
    }
}
