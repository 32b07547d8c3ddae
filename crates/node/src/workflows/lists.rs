//! Lists the keys of a type and the reminders, a page at a time. Neither wakes an actor.

use super::Workflows;
use crate::{controller::refusal, task::boxed};
use odeon_cluster::workflow::{DueEntry, UnixMillis, WorkflowRecord};
use odeon_protocol::{
    Reason,
    api::{Page, ReminderRow},
    control::Refusal,
    limits::KEYS_PAGE_ENTRIES,
};
use std::{collections::BTreeSet, sync::Arc};
use tokio::task::JoinSet;

/// The number of states that are read at once. Each can have a mebibyte.
const READS_AT_ONCE: usize = 64;
/// A page ends after the actors with which it has reached this many reminders.
const ROWS_MAX: usize = 2048;

impl Workflows {
    /// Unites the names in the store with those in the name directory, which also has the actors that have not saved anything.
    pub(crate) async fn keys(self, type_name: String, after: Option<String>) -> Result<Page<String>, Refusal> {
        let prefix = format!("{type_name}/");
        // The first page starts just before the prefix, which is itself the name of the empty key.
        let after = after.unwrap_or_else(|| format!("{type_name}.~"));
        let (stored, mut end) = match self.states.is_unused() {
            true => (Vec::new(), None),
            false => self.states.page(Some(after.as_str().into()), false).await?,
        };
        let recorded: Vec<Arc<str>> = self.convention.directory(|directory| {
            directory.names_after(Some(&after)).take(KEYS_PAGE_ENTRIES).map(|record| record.name.clone()).collect()
        });
        // The page ends where the first of its two sources may have more.
        end = end.into_iter().chain(recorded.get(KEYS_PAGE_ENTRIES - 1).cloned()).min();
        let names: BTreeSet<_> = stored.into_iter().map(|listed| listed.save.name).chain(recorded).collect();
        let known = names.iter().filter(|name| end.as_ref().is_none_or(|end| *name <= end));
        let items = known.filter_map(|name| name.strip_prefix(&prefix)).map(str::to_owned).collect();
        Ok(Page {
            next: end.filter(|end| **end < *prefix || end.starts_with(&prefix)).map(|end| end.to_string()),
            ..Page::whole(items)
        })
    }

    pub(crate) async fn reminders(
        self,
        type_name: Option<String>,
        after: Option<String>,
    ) -> Result<Page<ReminderRow>, Refusal> {
        let page = self.states.due_page(after.as_deref().map(parse_position).transpose()?, UnixMillis::MAX).await?;
        let (mut rows, mut has_more, mut last) = (Vec::new(), page.has_more, None);
        for entries in page.entries.chunks(READS_AT_ONCE) {
            if rows.len() >= ROWS_MAX {
                has_more = true;
                break;
            }
            let mut reads = JoinSet::new();
            for (due, name) in entries.iter().cloned() {
                let states = self.states.clone();
                reads.spawn(boxed(async move { (due, states.read(name).await) }));
            }
            for (due, save) in reads.join_all().await {
                let save = save?.filter(|save| type_name.as_deref().is_none_or(|wanted| *save.type_name == *wanted));
                // An entry from an outdated replica would list the actor twice. If its work has moved to a later time, it is listed there.
                let Some(save) = save.filter(|save| save.due().is_some_and(|current| current <= due)) else { continue };
                let record = save.state.and_then(|state| WorkflowRecord::of_state(&state.0).ok().flatten());
                rows.extend(record.iter().flat_map(|record| ReminderRow::all(&save.name, record)));
            }
            last = entries.last();
        }
        rows.sort_by(|one, other| (one.due, &one.name).cmp(&(other.due, &other.name)));
        Ok(Page { next: last.filter(|_| has_more).map(|(due, name)| format!("{due} {name}")), ..Page::whole(rows) })
    }
}

fn parse_position(position: &str) -> Result<DueEntry, Refusal> {
    let entry = position.split_once(' ').and_then(|(due, name)| Some((due.parse().ok()?, name.into())));
    entry.ok_or_else(|| {
        refusal(Reason::Protocol, format!("after={position:?} is not the `next` of a page of reminders"))
    })
}
