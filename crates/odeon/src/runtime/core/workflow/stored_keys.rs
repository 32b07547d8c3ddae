//! Reads the idempotency keys that are rows of the table: one before each keyed ask (WF-15), and all of them now and then to remove the
//! expired ones.
//!
//! The runner polls both reads itself, so a page that is cached costs no other thread. A read is dropped if its rows may have changed.

use super::{Workflow, overflow::OverflowTable};
use crate::{
    error::{Error, Result},
    runtime::{
        backend::BoxFuture,
        table::{RawRange, RawRow, RawTable},
    },
};
use odeon_cluster::workflow::{
    KeyedKind, KeyedMessage, StoredReply, UnixMillis, after,
    overflow::keys::{KeyRow, KeySweep, OpenEntry},
    replies,
};
use odeon_protocol::{Reason, limits::TABLE_BUFFERS_BYTES, planted::scaled};
use std::{
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

/// The delay after a sweep has failed.
const SWEEP_RETRY: Duration = Duration::from_secs(60);

/// When a key's page is not cached, those of this many later asks are read with it.
const KEYS_AHEAD: usize = 64;

/// The keys under which an ask may have been stored.
pub(crate) type Spellings = Vec<Arc<str>>;

pub(crate) fn spellings(key: &Arc<str>, message: &KeyedMessage) -> Spellings {
    match message {
        KeyedMessage::Json { .. } => vec![key.clone(), replies::other_spelling(key)],
        KeyedMessage::Typed(_) => vec![key.clone()],
    }
}

/// The reads of one instance.
#[derive(Default)]
pub(super) struct KeyReads {
    lookup: Option<(Spellings, Lookup)>,
    /// The lookups of later asks. They only fill the cache, because the rows may change before their turn.
    ahead: Vec<BoxFuture<'static, Result<Vec<KeyRow>>>>,
    sweep: Option<RunningSweep>,
    sweeps_after: UnixMillis,
}

enum Lookup {
    Running(BoxFuture<'static, Result<Vec<KeyRow>>>),
    Done(Result<Vec<KeyRow>>),
}

struct RunningSweep {
    progress: KeySweep,
    rest: RawRange,
    read: Option<BatchRead>,
}

/// It returns the next rows, and the rest after them.
type BatchRead = BoxFuture<'static, Result<(Vec<RawRow>, RawRange)>>;

impl KeyReads {
    pub(super) fn forget_lookup(&mut self) {
        self.lookup = None;
    }

    pub(super) const fn is_sweeping(&self) -> bool {
        self.sweep.is_some()
    }

    /// Takes the result of the finished lookup of these keys.
    fn take_rows(&mut self, keys: &Spellings) -> Result<Vec<KeyRow>> {
        match self.lookup.take() {
            Some((read, Lookup::Done(rows))) if read == *keys => rows,
            _ => Err(Error::Full("the actor is busy".to_owned())),
        }
    }
}

async fn read_keys(table: RawTable, keys: Spellings) -> Result<Vec<KeyRow>> {
    let malformed = || Error::new(Reason::Decode, "its row is malformed or incomplete".to_owned());
    let mut found = Vec::new();
    for key in keys {
        let (id, _) = KeyedKind::Reply.id(&key);
        let Some(first) = table.get(&id.row(0)).await? else { continue };
        let mut entry = OpenEntry::new(id.clone(), &first.value).ok_or_else(malformed)?;
        while let Some(part) = entry.next_part() {
            entry.push(&table.get(&id.row(part)).await?.ok_or_else(malformed)?.value);
        }
        found.push(KeyRow::decode(key, &entry).ok_or_else(malformed)?);
    }
    Ok(found)
}

impl Workflow<'_> {
    /// Looks up the key of the next ask, and returns whether that has finished. Otherwise the runner is signalled later.
    pub(crate) fn has_looked_up(&mut self, next: Spellings, later: impl Iterator<Item = Spellings>) -> bool {
        let waker = self.waker();
        let mut cx = Context::from_waker(&waker);
        let Some(OverflowTable { table, key_reads, .. }) = self.state.overflow.as_deref_mut() else { return true };
        let read = |keys| -> BoxFuture<'static, _> { Box::pin(read_keys(table.clone(), keys)) };
        let KeyReads { lookup, ahead, .. } = key_reads;
        lookup.take_if(|(keys, _)| *keys != next);
        let is_new = lookup.is_none();
        let (_, lookup) = lookup.get_or_insert_with(|| (next.clone(), Lookup::Running(read(next))));
        if let Lookup::Running(running) = lookup {
            match running.as_mut().poll(&mut cx) {
                Poll::Ready(rows) => *lookup = Lookup::Done(rows),
                Poll::Pending if is_new && ahead.is_empty() => ahead.extend(later.take(KEYS_AHEAD).map(read)),
                Poll::Pending => {}
            }
        }
        ahead.retain_mut(|running| running.as_mut().poll(&mut cx).is_pending());
        matches!(lookup, Lookup::Done(_)) && ahead.is_empty()
    }

    /// Returns the earlier use of a key, unless that has expired. It then removes it, so that the key can be stored again.
    pub(super) fn earlier_use(&mut self, keys: &Spellings) -> Result<Option<StoredReply>> {
        let now = self.head.system.clock.now();
        let state = &mut *self.state;
        let record = &mut state.record;
        replies::apply_retention(record, self.saves.policy.keep_keys);
        replies::expire(record, now);
        let mut rows = Vec::new();
        if let Some(OverflowTable { table, key_reads, .. }) =
            state.overflow.as_deref_mut().filter(|_| record.keys.count > 0)
        {
            rows = key_reads.take_rows(keys).map_err(|error| {
                let text = format!("{} cannot look up the idempotency key: {}", self.head.label(), error.text());
                Error::new(error.reason(), text)
            })?;
            for expired in Vec::from_iter(rows.extract_if(.., |row| !replies::is_live(record, row.reply.at, now))) {
                table.with_root(|root| expired.remove(root, record));
                if let Some(sweep) = &mut key_reads.sweep {
                    sweep.progress.note_removal();
                    sweep.read = None;
                }
            }
        }
        let in_table = |key: &str| rows.iter().map(|row| &row.reply).find(|reply| *reply.key == *key);
        Ok(keys.iter().find_map(|key| replies::find(record, key).or_else(|| in_table(key))).cloned())
    }

    /// Takes one step of the sweep, if one is due.
    pub(super) fn sweep_keys(&mut self) {
        // It leaves half of the buffer to the handlers, and continues after the flush.
        if self.state.unflushed_bytes() >= scaled(TABLE_BUFFERS_BYTES) / 2 {
            return;
        }
        let now = self.head.system.clock.now();
        let state = &mut *self.state;
        let Some(OverflowTable { table, key_reads, .. }) = state.overflow.as_deref_mut() else { return };
        if key_reads.sweep.is_none() && key_reads.sweeps_after <= now {
            let begin = |progress| RunningSweep { progress, rest: table.range(KeyedKind::Reply.rows()), read: None };
            key_reads.sweep = KeySweep::begin(&state.record, now).map(begin);
        }
        if let Some(sweep) = key_reads.sweep.take() {
            self.continue_sweep(sweep, now);
        }
    }

    fn continue_sweep(&mut self, mut sweep: RunningSweep, now: UnixMillis) {
        let waker = self.waker();
        let state = &mut *self.state;
        let Some(OverflowTable { table, key_reads, .. }) = state.overflow.as_deref_mut() else { return };
        let mut rest = sweep.rest.clone();
        let read = sweep.read.get_or_insert_with(|| Box::pin(async move { Ok((rest.next_batch().await?, rest)) }));
        match read.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Pending => return key_reads.sweep = Some(sweep),
            Poll::Ready(Err(error)) => {
                tracing::warn!(actor = %self.head.label(), %error, "failed to remove expired idempotency keys, and will retry");
                return key_reads.sweeps_after = after(now, SWEEP_RETRY);
            }
            Poll::Ready(Ok((rows, _))) if rows.is_empty() => sweep.progress.finish(&mut state.record, now),
            Poll::Ready(Ok((rows, rest))) => {
                sweep.read = None;
                if table.with_root(|root| sweep.progress.take(&rows, root, &mut state.record, now)) {
                    key_reads.forget_lookup();
                }
                key_reads.sweep = Some(RunningSweep { rest, ..sweep });
                waker.wake();
            }
        }
        self.note_housekeeping(false);
    }
}
