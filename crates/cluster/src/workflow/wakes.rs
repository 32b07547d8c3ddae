//! Combines the replicas' pages of the due index, and limits how often an actor is woken for the same entry.
//!
//! An actor that does its work saves a new due time. An entry that stays overdue therefore belongs to an actor that cannot run, for example
//! because no worker has its type.

use super::{DueEntry, UnixMillis, after, backoff};
use odeon_protocol::limits::DUE_PAGE_ENTRIES;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const RETRY_DELAY: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(30);
/// Further entries are not tracked, so they are woken in every pass.
const TRACKED_MAX: usize = 100_000;

/// A part of the due index.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DuePage {
    /// The entries that are due, in order.
    pub entries: Vec<DueEntry>,
    /// Whether more entries may be due after these.
    pub has_more: bool,
    /// The earliest time that is not due yet, if it is known.
    pub next: Option<UnixMillis>,
}

impl DuePage {
    /// Unites pages that begin after the same entry. An outdated replica only adds entries, and a needless wake does no harm.
    #[must_use]
    pub fn merge(pages: Vec<Vec<DueEntry>>, until: UnixMillis) -> Self {
        // Beyond the end of a full page, its replica may have more.
        let end = pages.iter().filter_map(|page| page.get(DUE_PAGE_ENTRIES - 1)).min().cloned();
        let all: BTreeSet<DueEntry> = pages.into_iter().flatten().collect();
        let known = all.into_iter().filter(|entry| end.as_ref().is_none_or(|end| entry <= end));
        let (entries, later): (Vec<_>, Vec<_>) = known.partition(|(due, _)| *due <= until);
        Self { entries, has_more: end.is_some() && later.is_empty(), next: later.first().map(|(due, _)| *due) }
    }
}

/// The overdue entries that were woken in the current or the previous pass over the index.
#[derive(Debug, Default)]
pub struct WakeBackoff {
    previous: BTreeMap<DueEntry, Tries>,
    current: BTreeMap<DueEntry, Tries>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tries {
    count: u32,
    not_before: UnixMillis,
}

impl WakeBackoff {
    /// Returns whether to wake an overdue actor in this pass.
    pub fn allows(&mut self, entry: &DueEntry, now: UnixMillis) -> bool {
        let mut tries = self.previous.remove(entry).unwrap_or_default();
        // The second condition holds if the clock was set back.
        let is_allowed = tries.not_before <= now || tries.not_before > after(now, RETRY_DELAY_MAX);
        if is_allowed {
            tries.count = tries.count.saturating_add(1);
            tries.not_before = after(now, backoff(RETRY_DELAY, tries.count, RETRY_DELAY_MAX));
        }
        if self.current.len() < TRACKED_MAX {
            self.current.insert(entry.clone(), tries);
        }
        is_allowed
    }

    /// Forgets the entries that this pass has not seen.
    pub fn end_pass(&mut self) {
        self.previous = std::mem::take(&mut self.current);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_pages_end_where_the_shortest_full_page_ends() {
        let page = |step| Vec::from_iter((1..=DUE_PAGE_ENTRIES as u64).map(|due| (due * step, "t/a".into())));
        let merged = DuePage::merge(vec![page(2), page(1), Vec::new()], u64::MAX);
        assert_eq!(merged, DuePage { entries: page(1), has_more: true, next: None });
        let merged = DuePage::merge(vec![page(2), page(3)], 4);
        assert_eq!((merged.entries.len(), merged.has_more, merged.next), (3, false, Some(6)));
    }

    #[test]
    fn an_entry_that_stays_is_woken_less_and_less_often_and_delays_no_other() {
        let mut backoff = WakeBackoff::default();
        let stuck = (0, "t/stuck".into());
        let mut pass = |second: &u64| {
            assert!(backoff.allows(&(*second, "t/other".into()), second * 1000));
            let is_woken = backoff.allows(&stuck, second * 1000);
            backoff.end_pass();
            assert_eq!(backoff.previous.len(), 2);
            is_woken
        };
        assert_eq!((0..100).filter(&mut pass).collect::<Vec<_>>(), [0, 1, 3, 7, 15, 31, 61, 91]);
    }
}
