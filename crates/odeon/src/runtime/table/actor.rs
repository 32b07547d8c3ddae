//! Flushes the tables of one durable actor between its handlers. [`Flusher`] makes the decisions.

use super::{RawTable, pages::ActorPages, raw::TableCell};
use crate::{
    error::{Error, Result},
    runtime::core::{
        cell::{self, AnyCell},
        saves::{ActorSaves, SAVE_DUE, wake_after},
    },
};
use odeon_cluster::table::{
    Flush, FlushOutcome, FlushStep, Flusher, Pressure, TableError, TableId, TableRoot, Versions,
};
use odeon_protocol::{
    Reason, Time,
    erase::boxed,
    limits::{TABLE_FLUSHES_AT_ONCE, TABLE_FLUSHING_BYTES},
};
use parking_lot::MutexGuard;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The flushes of one instance. It is outside of the state, so that a rollback does not reset it.
pub(crate) struct ActorTables {
    flusher: Flusher,
    /// The tables that every state has named since they got their ids. The pages of any other may have been swept (TB-6).
    ids: Vec<TableId>,
    /// The size of all buffers. Changes are refused before it makes the state too large, because no flush could then begin.
    pub(crate) buffered_bytes: usize,
    running: Option<oneshot::Receiver<FlushOutcome>>,
    /// When the latest timer for a retry expires.
    retry_at: Option<Time>,
    is_failing: bool,
    refusal: Option<Error>,
}

/// What the runner has to do after [`ActorTables::poll`].
#[derive(Default)]
pub(crate) struct Polled {
    pub(crate) has_changed: bool,
    /// The buffers are full, and the actor is signalled when that may have changed.
    pub(crate) holds_messages: bool,
}

fn buffered_bytes(cells: &[MutexGuard<'_, TableCell>]) -> usize {
    cells.iter().map(|cell| cell.root.buffered_bytes()).sum()
}

fn roots<'a>(cells: &'a mut [MutexGuard<'_, TableCell>]) -> Vec<&'a mut TableRoot> {
    cells.iter_mut().map(|cell| Arc::make_mut(&mut cell.root)).collect()
}

fn ids_of(tables: &[RawTable]) -> Vec<TableId> {
    tables.iter().filter_map(|table| table.lock().root.id()).collect()
}

impl ActorTables {
    /// Takes over the tables that an instance has loaded.
    pub(crate) fn new(flusher: Flusher, tables: &[RawTable]) -> Self {
        let buffered_bytes = tables.iter().map(RawTable::buffered_bytes).sum();
        Self {
            flusher,
            ids: ids_of(tables),
            buffered_bytes,
            running: None,
            retry_at: None,
            is_failing: false,
            refusal: None,
        }
    }

    /// Refuses a state in which a table would lose its pages or share them.
    fn check(&self, tables: &[RawTable]) -> Result {
        let ids = ids_of(tables);
        let is_shared = (0..tables.len()).any(|at| tables[..at].iter().any(|other| other.is(&tables[at])))
            || (0..ids.len()).any(|at| ids[..at].contains(&ids[at]));
        let text = match (is_shared, ids.iter().all(|id| self.ids.contains(id))) {
            (false, true) => return Ok(()),
            (true, _) => "two fields of the state are the same table",
            (false, false) => "the state has a table of another actor, or one that an earlier save has dropped",
        };
        Err(Error::new(Reason::Decode, format!("{text}. Copy the rows instead")))
    }

    /// Checks and records the tables of a state that may be saved.
    pub(crate) fn note_save(&mut self, tables: &[RawTable]) -> Result {
        self.check(tables).map(|()| self.ids = ids_of(tables))
    }

    /// Refuses a message that may change the actor, if the buffers are full and cannot be flushed.
    pub(crate) fn check_room(&self) -> Result {
        self.refusal.clone().map_or(Ok(()), Err)
    }

    /// Installs a finished flush or starts the next one. Only the runner calls this, between two handlers (TB-5).
    pub(crate) fn poll(&mut self, cell: &Arc<dyn AnyCell>, saves: &ActorSaves, tables: &[RawTable]) -> Polled {
        self.refusal = None;
        if self.check(tables).is_err() {
            // The next save reports it.
            return Polled::default();
        }
        self.take_outcome(cell);
        let (version, committed) = saves.versions();
        let now = Time::from_nanos(cell.head().system.clock.monotonic());
        let mut cells = Vec::from_iter(tables.iter().map(RawTable::lock));
        let mut polled = Polled::default();
        match self.flusher.poll(&mut roots(&mut cells), Versions { next: version + 1, committed }, now) {
            FlushStep::Run(flush) => self.start(cell, flush, buffered_bytes(&cells)),
            FlushStep::Save => {
                self.ids = cells.iter().filter_map(|cell| cell.root.id()).collect();
                saves.may_change();
                saves.make_save_due();
                polled.has_changed = true;
            }
            FlushStep::RetryAt(time) if self.retry_at.is_none_or(|armed| armed <= now || time < armed) => {
                self.retry_at = Some(time);
                wake_after(cell, time.since(now), SAVE_DUE);
            }
            FlushStep::RetryAt(_) | FlushStep::Wait => {}
        }
        self.buffered_bytes = buffered_bytes(&cells);
        let full =
            |why: &str| Some(Error::Full(format!("the tables of {} take no more changes: {why}", cell.head().label())));
        match self.pressure(cells) {
            Pressure::Accept => {}
            // Only another change can help.
            _ if saves.is_unsavable() => {}
            Pressure::Refuse(error) => self.refusal = full(&error.to_string()),
            Pressure::Hold if saves.is_failing() => {
                self.refusal = full("its state cannot be saved. Run `odeon doctor`")
            }
            Pressure::Hold => polled.holds_messages = true,
        }
        polled
    }

    fn take_outcome(&mut self, cell: &Arc<dyn AnyCell>) {
        let Some(outcome) = self.running.as_mut().and_then(|running| running.try_recv().ok()) else { return };
        outcome
            .error()
            .iter()
            .for_each(|error| cell.head().system.activity.table_failed(cell.head(), &error.to_string()));
        if let Some(error) = outcome.error().filter(|_| !self.is_failing) {
            tracing::error!(actor = %cell.head().label(), %error, "failed to write the pages of a table, and will retry");
        }
        self.running = None;
        self.is_failing = outcome.error().is_some();
        self.flusher.finish(outcome);
    }

    fn start(&mut self, cell: &Arc<dyn AnyCell>, flush: Flush, bytes: usize) {
        let (finished, outcome) = oneshot::channel();
        let head = cell.head();
        let system = head.system.clone();
        let pages = ActorPages::of(head);
        let cell = Arc::downgrade(cell);
        self.running = Some(outcome);
        let places = (bytes / (TABLE_FLUSHING_BYTES / TABLE_FLUSHES_AT_ONCE)).clamp(1, TABLE_FLUSHES_AT_ONCE);
        head.system.tokio.spawn(boxed(async move {
            let _permit = system.tables.flushes.acquire_many(places as u32).await;
            // The instance may have ended.
            drop(finished.send(flush.run(&pages).await));
            cell.upgrade().iter().for_each(|cell| cell::signal(cell, SAVE_DUE));
        }));
    }

    /// A damaged table refuses its own changes and is left out, so that a handler can still clear it or change something else.
    fn pressure(&self, mut cells: Vec<MutexGuard<'_, TableCell>>) -> Pressure {
        cells.sort_by_key(|cell| cell.root.buffered_bytes());
        cells.iter_mut().for_each(|cell| cell.damage = None);
        loop {
            match (self.flusher.pressure(&roots(&mut cells)), cells.pop()) {
                (Pressure::Refuse(error @ TableError::Damaged(_)), Some(mut largest)) => largest.damage = Some(error),
                (pressure, _) => return pressure,
            }
        }
    }
}
