//! Lists the keys of a type, the reminders, the deliveries and the tasks, a page at a time. No list wakes an actor.

use super::Workflows;
use crate::observe::Observer;
use odeon_cluster::workflow::{self, DueEntry, KeyedKind, UnixMillis, WorkflowRecord, overflow::entries_after};
use odeon_protocol::{
    Reason,
    api::{DeliveryRow, Page, ReminderRow, TaskRow},
    control::Refusal,
    erase::CollectTree,
    failure_detail,
    limits::{CLOCK_SKEW_MAX, KEYS_PAGE_ENTRIES, REPORT_INTERVAL, WORK_STUCK},
    order::WakeErrors,
    state::StateSave,
};
use odeon_sys::task::boxed;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};
use tokio::task::JoinSet;

/// The number of states that are read at once. Each can have a mebibyte.
const READS_AT_ONCE: usize = 64;
/// A page ends after the actors with which it has reached this many rows.
const ROWS_MAX: usize = 2048;
/// It also ends after this many actors whose rows are in their tables, because its `next` names them.
const TABLES_MAX: usize = 16;
/// Old work with fewer failures may have waited for a host, and have panicked only just now.
const POISONED_FAILURES: u32 = 4;
/// An actor with an outbox or a rejected delivery is due within this time, also on a host whose clock is ahead.
const OUTBOX_DUE_WITHIN: Duration = CLOCK_SKEW_MAX.saturating_add(REPORT_INTERVAL);
/// The same for a task. A stored state may have postponed one by up to ten minutes.
const TASK_DUE_WITHIN: Duration = CLOCK_SKEW_MAX.saturating_add(Duration::from_secs(600));

impl Workflows {
    /// Merges the names in the store with those in the name directory, which also has the actors that have not saved anything.
    pub(crate) async fn keys(self, type_name: String, after: Option<String>) -> Result<Page<String>, Refusal> {
        let prefix = format!("{type_name}/");
        // The first page starts just before the prefix, which is itself the name of the empty key.
        let after = after.unwrap_or_else(|| format!("{type_name}.~"));
        // In the order of bytes, `0` follows `/`.
        let before = Arc::<str>::from(format!("{type_name}0"));
        let (stored, mut end) = match self.states.is_unused() {
            true => (Vec::new(), None),
            false => {
                self.states.page_with_placeholders(Some(after.as_str().into()), Some(before.clone()), false).await?
            }
        };
        let recorded: Vec<Arc<str>> = self.convention.directory(|directory| {
            let names = directory.names_after(Some(&after)).map(|record| record.name.clone());
            names.take_while(|name| *name < before).take(KEYS_PAGE_ENTRIES).collect()
        });
        // The page ends where the first of its two sources may have more.
        end = end.into_iter().chain(recorded.get(KEYS_PAGE_ENTRIES - 1).cloned()).min();
        let mut names: BTreeSet<_> = recorded.into_iter().collect_tree();
        for listed in stored {
            match listed.is_placeholder {
                true => names.remove(&listed.save.name),
                false => names.insert(listed.save.name),
            };
        }
        let known = names.iter().filter(|name| end.as_ref().is_none_or(|end| *name <= end));
        let items = known.filter_map(|name| name.strip_prefix(&prefix)).map(str::to_owned).collect();
        Ok(Page { next: end.map(|end| end.to_string()), ..Page::whole(items) })
    }

    pub(crate) async fn reminders(
        self,
        type_name: Option<String>,
        after: Option<String>,
    ) -> Result<Page<ReminderRow>, Refusal> {
        let position = Position::parse(after, self.now())?;
        let mut page =
            self.rows(type_name, position, UnixMillis::MAX, Some(KeyedKind::Reminder), ReminderRow::all).await?;
        page.items.sort_by(|one, other| (one.due, &one.name).cmp(&(other.due, &other.name)));
        let now = self.now();
        let overdue = page.items.iter_mut().filter(|row| row.due < now).map(|row| (&*row.name, &mut row.error));
        self.add_wake_errors(overdue.collect()).await;
        Ok(page)
    }

    pub(crate) async fn deliveries(self, stuck: bool, after: Option<String>) -> Result<Page<DeliveryRow>, Refusal> {
        let position = Position::parse(after, self.now())?;
        let now = position.began;
        let rows = |name: &str, record: &WorkflowRecord| {
            DeliveryRow::all(name, record, now).filter(|row| !stuck || row.is_stuck()).collect()
        };
        let mut page =
            self.rows(None, position, workflow::after(self.latest_time(), OUTBOX_DUE_WITHIN), None, rows).await?;
        let open = page.items.iter_mut().filter(|row| !row.rejected);
        self.add_wake_errors(open.map(|row| (&*row.sender, &mut row.error)).collect()).await;
        Ok(page)
    }

    pub(crate) async fn tasks(
        self,
        type_name: Option<String>,
        after: Option<String>,
    ) -> Result<Page<TaskRow>, Refusal> {
        let position = Position::parse(after, self.now())?;
        let now = position.began;
        let rows = |name: &str, record: &WorkflowRecord| TaskRow::all(name, record, now);
        let mut page = self
            .rows(
                type_name,
                position,
                workflow::after(self.latest_time(), TASK_DUE_WITHIN),
                Some(KeyedKind::Task),
                rows,
            )
            .await?;
        self.add_wake_errors(page.items.iter_mut().map(|row| (&*row.name, &mut row.error)).collect()).await;
        Ok(page)
    }

    /// Returns the actors that have been panicking over some stored message for a while, according to the first page of the due index.
    pub(crate) async fn poisoned_actors(&self) -> Vec<String> {
        let now = self.now();
        let is_panic = |failures, error: &Option<String>| {
            failures >= POISONED_FAILURES && error.as_deref().is_some_and(failure_detail::is_panic)
        };
        let poisoned = |name: &str, record: &WorkflowRecord| {
            let deliveries = DeliveryRow::all(name, record, now)
                .filter(|row| !row.rejected && row.is_stuck() && is_panic(row.failures, &row.error));
            let mut reminders = ReminderRow::all(name, record).into_iter();
            let has_own =
                reminders.any(|row| workflow::after(row.due, WORK_STUCK) <= now && is_panic(row.failures, &row.error));
            let has_hook = record.outbox.values().any(|of| of.has_hook_failed && is_panic(of.failures, &of.error));
            let has_outcome = record.tasks.values().any(|of| of.outcome.is_some() && is_panic(of.delays, &of.error));
            deliveries
                .map(|row| row.receiver)
                .chain((has_own || has_hook || has_outcome).then(|| name.to_owned()))
                .collect()
        };
        self.rows(None, Position::default(), UnixMillis::MAX, None, poisoned)
            .await
            .map(|page| page.items)
            .unwrap_or_default()
    }

    /// Replaces the stored errors of actors that cannot run, because such an actor cannot save why.
    async fn add_wake_errors(&self, rows: Vec<(&str, &mut Option<String>)>) {
        let cluster = Observer { convention: self.convention.clone(), states: self.states.clone() };
        let errors = if rows.is_empty() { WakeErrors::new() } else { cluster.wake_errors().await };
        for (name, error) in rows {
            *error = errors.get(name).map(|(_, why)| format!("the actor cannot run: {why}")).or(error.take());
        }
    }

    /// Returns one page of rows. Those of the kind `in_tables` are also read from the tables of large records.
    async fn rows<T>(
        &self,
        type_name: Option<String>,
        mut position: Position,
        until: UnixMillis,
        in_tables: Option<KeyedKind>,
        rows_of: impl Fn(&str, &WorkflowRecord) -> Vec<T>,
    ) -> Result<Page<T>, Refusal> {
        let mut rows = Vec::new();
        if position.tables.is_empty() {
            rows = self.rows_in_records(type_name, &mut position, until, in_tables, &rows_of).await?;
        }
        while let Some((kind, name)) = in_tables.zip(position.tables.front()).filter(|_| rows.len() < ROWS_MAX) {
            let save = self.states.read(name.clone()).await?;
            let (record, last_key) = match save.as_ref().and_then(|save| self.states.pages_of(save)) {
                Some((pages, state)) => entries_after(&pages, state, kind, position.key.as_deref(), ROWS_MAX).await?,
                // The actor has become small meanwhile.
                None => (rest_of_record(save.as_ref(), position.key.as_deref()), None),
            };
            rows.extend(rows_of(name, &record));
            position.key = last_key;
            position.tables.pop_front_if(|_| position.key.is_none());
        }
        let has_more = position.due.is_some() || in_tables.is_some() && !position.tables.is_empty();
        Ok(Page { next: has_more.then(|| serde_json::to_string(&position).unwrap_or_default()), ..Page::whole(rows) })
    }

    /// Returns the rows of the actors in one page of the due index. It leaves those with such a table in `position`.
    async fn rows_in_records<T>(
        &self,
        type_name: Option<String>,
        position: &mut Position,
        until: UnixMillis,
        in_tables: Option<KeyedKind>,
        rows_of: impl Fn(&str, &WorkflowRecord) -> Vec<T>,
    ) -> Result<Vec<T>, Refusal> {
        let page = self.states.due_page(position.due.take(), until).await?;
        let end = page.entries.last().filter(|_| page.has_more).map_or(UnixMillis::MAX, |(due, _)| *due);
        let mut listed = BTreeSet::new();
        let mut rows = Vec::<(Option<UnixMillis>, T)>::new();
        let mut tables = Vec::new();
        let mut has_more = page.has_more;
        let mut last = None;
        for entries in page.entries.chunks(READS_AT_ONCE) {
            if rows.len() >= ROWS_MAX || tables.len() >= TABLES_MAX {
                has_more = true;
                let last_due = last.map(|(due, _): &DueEntry| *due);
                rows.retain(|(due, _)| *due <= last_due);
                tables.retain(|(due, _)| *due <= last_due);
                break;
            }
            let mut reads = JoinSet::new();
            for (_, name) in entries.iter().cloned() {
                let states = self.states.clone();
                reads.spawn(boxed(async move { states.read(name).await }));
            }
            for save in reads.join_all().await {
                let save = save?.filter(|save| type_name.as_deref().is_none_or(|wanted| *save.type_name == *wanted));
                // An entry from an outdated replica would list the actor twice. If its work has moved to a later page, it is listed there.
                let save = save.filter(|save| save.due().is_some_and(|current| current <= end));
                let Some(save) = save.filter(|save| listed.insert(save.name.clone())) else { continue };
                let due = save.due();
                let record = record_of(&save);
                match in_tables {
                    Some(KeyedKind::Reminder) if record.overflow.reminders > 0 => tables.push((due, save.name)),
                    Some(KeyedKind::Task) if record.overflow.tasks > 0 => tables.push((due, save.name)),
                    _ => rows.extend(rows_of(&save.name, &record).into_iter().map(|row| (due, row))),
                }
            }
            last = entries.last();
        }
        position.due = last.filter(|_| has_more).cloned();
        position.tables = tables.into_iter().map(|(_, name)| name).collect();
        Ok(rows.into_iter().map(|(_, row)| row).collect())
    }
}

/// Where a list continues.
#[derive(Default, Serialize, Deserialize)]
struct Position {
    /// When the first page was read. All pages count their ages from then, so that their rows can be sorted together.
    began: UnixMillis,
    /// The actors whose tables come next.
    tables: VecDeque<Arc<str>>,
    /// The last key that was listed from the first of them.
    key: Option<Arc<str>>,
    /// The entry of the due index after which the list then continues, if it does.
    due: Option<DueEntry>,
}

impl Position {
    fn parse(after: Option<String>, now: UnixMillis) -> Result<Self, Refusal> {
        let Some(position) = after else { return Ok(Self { began: now, ..Self::default() }) };
        serde_json::from_str(&position).map_err(|_| {
            Refusal::new(Reason::Protocol, format!("after={position:?} is not the `next` of a page of this list"))
        })
    }
}

fn record_of(save: &StateSave) -> WorkflowRecord {
    save.state.as_ref().and_then(|state| WorkflowRecord::of_state(&state.0).ok().flatten()).unwrap_or_default()
}

/// Returns the reminders and tasks of a state that follow a key.
fn rest_of_record(save: Option<&StateSave>, after: Option<&str>) -> WorkflowRecord {
    let mut record = save.map(record_of).unwrap_or_default();
    let is_listed = |key: &&Arc<str>| after.is_some_and(|after| ***key <= *after);
    for key in Vec::from_iter(record.reminders.keys().chain(record.tasks.keys()).filter(is_listed).cloned()) {
        record.reminders.remove(&key);
        record.tasks.remove(&key);
    }
    record
}
