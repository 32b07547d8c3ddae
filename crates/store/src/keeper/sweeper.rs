//! While this agent leads, it deletes the pages of tables that no longer exist. [`sweep`] decides which those are.
//! Every agent also checks the pages that it suspects to be lost.

use super::{StateKeeper, losses::LOSSES_MAX};
use odeon_cluster::{
    states::{StateBytes, StateRequest, StateSave},
    table::{PageName, StoredTable, SweepStore, Swept, TableId, sweep},
};
use odeon_protocol::control::Refusal;
use odeon_sys::{clock::unix_now, task::boxed};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The pause after a pass is this many times as long as the pass, within the limits below.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(300);

pub(super) fn start(keeper: StateKeeper) {
    let stopped = keeper.stopped.clone();
    tokio::spawn(boxed(async move { _ = stopped.run_until_cancelled(Sweeper(keeper).run()).await }));
}

struct Sweeper(StateKeeper);

impl Sweeper {
    async fn run(self) {
        loop {
            let began = Instant::now();
            match self.pass().await {
                Ok(()) => sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await,
                Err(error) => {
                    tracing::debug!(%error, "failed to list the pages of tables");
                    sleep(PAUSE_MIN).await;
                }
            }
        }
    }

    fn is_in_charge(&self) -> bool {
        let Self(keeper) = self;
        keeper.uses_tables()
            && !keeper.is_unused()
            && !keeper.awaits_import()
            && keeper.convention.voters_if_leading().is_some()
    }

    /// Looks at each table once. It lists all pages only of those that it deletes.
    async fn pass(&self) -> Result<(), Refusal> {
        self.0.losses.check(&self.0).await?;
        let mut after = None;
        let mut orphans = BTreeSet::new();
        while self.is_in_charge() {
            self.0.check_backend()?;
            let (listed, next) = self.0.backend.page(after, None, false).await?;
            let names = Vec::from_iter(listed.into_iter().map(|listed| listed.save.name));
            let tables = Vec::from_iter(names.chunk_by(|one, next| table_of(one) == table_of(next)));
            after = next;
            for names in tables {
                if let Some(page) = PageName::parse(&names[0])
                    && !self.delete_if_unused(page.owner, names, &mut orphans).await
                {
                    after = after.max(Some(page.end_of_table().into()));
                }
            }
            if !after.as_deref().is_some_and(PageName::is_page) {
                break;
            }
        }
        *self.0.losses.orphans.lock() = orphans;
        Ok(())
    }

    /// Returns whether it has deleted the pages. A failure does not end the pass, because other tables may free a full disk.
    async fn delete_if_unused(&self, owner: &str, pages: &[Arc<str>], orphans: &mut BTreeSet<String>) -> bool {
        let deleted = match sweep(self, owner, pages, unix_now()).await {
            Ok(Swept::Fenced) => self.finish_load(owner.into()).await.map(|()| false),
            Ok(Swept::Orphaned) => {
                orphans.extend((orphans.len() < LOSSES_MAX).then(|| owner.to_owned()));
                Ok(false)
            }
            swept => swept.map(|swept| matches!(swept, Swept::Deleted(1..))),
        };
        deleted.inspect_err(|error| tracing::debug!(actor = owner, %error, "failed to sweep a table")).unwrap_or(false)
    }

    /// Saves a state again whose last instance has failed while it was loading, so that the next pass is not fenced.
    async fn finish_load(&self, name: Arc<str>) -> Result<(), Refusal> {
        let epoch = self.0.reserve_epoch(&name, None).await?;
        // Without a holder now, every instance below that epoch has ended.
        let record = self.0.convention.linear_read_name(&name).await?;
        if record.is_none_or(|record| record.holder.is_none() && record.epoch == epoch) {
            self.0.request(StateRequest::Load { name, epoch }).await?;
        }
        Ok(())
    }
}

fn table_of(name: &str) -> Option<(&str, TableId)> {
    PageName::parse(name).map(|page| (page.owner, page.table))
}

impl SweepStore for Sweeper {
    async fn read_state(&self, owner: &str) -> Result<Option<StateSave>, Refusal> {
        self.0.read(owner.into()).await
    }

    async fn save_all(&self, saves: Vec<StateSave>) -> Result<(), Refusal> {
        self.0.commit_all(saves).await
    }

    fn tables_of(&self, state: &StateBytes) -> Option<Vec<TableId>> {
        // The instance that has saved a placeholder may still save the tables that its `started` hook has filled.
        StoredTable::ids(&state.0).filter(|_| !odeon_cluster::workflow::is_placeholder(&state.0))
    }
}
