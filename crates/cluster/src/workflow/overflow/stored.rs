//! Reads the entries of a saved state from outside of its actor. It skips lost pages, because `odeon state check` reports those.

use super::OverflowReader;
use crate::{
    table::{KeyRange, Pages, StoredTable, TableError, TableWalk},
    workflow::{KeyedKind, Overflow, OverflowKey, WORKFLOW_FIELD, WorkflowRecord},
};
use odeon_protocol::{control::Refusal, shape::without_field};
use std::sync::Arc;

/// Returns a copy of a state whose record has all its reminders, tasks and deliveries. Returns `None` if the state has them already.
///
/// # Errors
/// Fails if the store fails.
pub async fn with_all_messages(pages: &Pages, state: &[u8]) -> Result<Option<Vec<u8>>, Refusal> {
    let Some(Ok(table)) = StoredTable::overflow(state) else { return Ok(None) };
    let Ok(Some(mut record)) = WorkflowRecord::of_state(state) else { return Ok(None) };
    let mut reader = OverflowReader::default();
    let counts = [record.overflow.deliveries, record.reminder_count(), record.task_count()];
    let ranges = [OverflowKey::batches(), KeyedKind::Reminder.rows(), KeyedKind::Task.rows()];
    for (range, _) in ranges.into_iter().zip(counts).filter(|(_, count)| *count > 0) {
        read(&mut reader, TableWalk::new(pages, &table, range), usize::MAX).await?;
    }
    record.outbox.append(&mut reader.deliveries);
    if record.has_only_samples {
        record.reminders = reader.reminders;
        record.tasks = reader.tasks;
        record.has_only_samples = false;
    }
    record.overflow = Overflow::default();
    let mut copy = without_field(state, WORKFLOW_FIELD);
    record.append_to(&mut copy);
    Ok(Some(copy))
}

/// Returns a record with about `most` of the reminders or tasks in a state's table, and the key after which the next call continues.
///
/// # Errors
/// Fails if the store fails.
pub async fn entries_after(
    pages: &Pages,
    state: &[u8],
    kind: KeyedKind,
    after: Option<&str>,
    most: usize,
) -> Result<(WorkflowRecord, Option<Arc<str>>), Refusal> {
    let Some(Ok(table)) = StoredTable::overflow(state) else { return Ok(Default::default()) };
    let all = kind.rows();
    let range = KeyRange { start: after.map_or(all.start, |key| kind.id(key).0.row(u64::MAX)), end: all.end };
    let mut reader = OverflowReader::default();
    let has_more = read(&mut reader, TableWalk::new(pages, &table, range), most).await?;
    let OverflowReader { reminders, tasks, last_key, .. } = reader;
    Ok((WorkflowRecord { reminders, tasks, ..WorkflowRecord::default() }, last_key.filter(|_| has_more)))
}

/// Reads until the reader has `most` reminders and tasks. Returns whether more rows may follow.
async fn read(reader: &mut OverflowReader, mut walk: TableWalk<'_>, most: usize) -> Result<bool, Refusal> {
    while reader.reminders.len() + reader.tasks.len() < most {
        match walk.next_rows().await {
            Ok(rows) if rows.is_empty() => return Ok(false),
            Err(TableError::Damaged(damage)) => reader.extend(&walk.skip(&damage)),
            rows => reader.extend(&rows?),
        }
    }
    Ok(true)
}
