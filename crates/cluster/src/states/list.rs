//! Merges the listings of several replicas into one list.

use super::{StateRecord, StateSave};
use std::{collections::BTreeMap, sync::Arc};

/// A stored state in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedState {
    /// Its last save, which may omit the state itself.
    pub save: StateSave,
    /// Its size.
    pub bytes: u64,
    /// Whether it is a [placeholder](odeon_protocol::workflow::is_placeholder).
    pub is_placeholder: bool,
}

/// Merges sorted pages that began after the same name, and keeps the latest save of each name.
///
/// Also returns the name after which the next pages begin, or `None` at the end of the listing.
#[must_use]
pub fn merged(pages: Vec<Vec<(Arc<str>, StateRecord)>>) -> (Vec<ListedState>, Option<Arc<str>>) {
    // A replica may have more names after the end of its page, so the result stops at the page that ends first.
    let until = pages.iter().filter_map(|page| page.last()).map(|(name, _)| name.clone()).min();
    let Some(until) = until else { return (Vec::new(), None) };
    let mut latest: BTreeMap<Arc<str>, ListedState> = BTreeMap::new();
    for (name, record) in pages.into_iter().flatten().filter(|(name, _)| *name <= until) {
        let Some(save) = record.save else { continue };
        let listed = ListedState { save, bytes: record.bytes, is_placeholder: record.is_placeholder };
        match latest.get_mut(&name) {
            Some(other) if other.save.id >= listed.save.id => {}
            Some(other) => *other = listed,
            None => drop(latest.insert(name, listed)),
        }
    }
    // A deleted state has the size zero.
    (latest.into_values().filter(|state| state.bytes > 0).collect(), Some(until))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::states::SaveId;

    fn record(name: &str, number: u64, bytes: u64) -> (Arc<str>, StateRecord) {
        let id = SaveId { epoch: 1, number };
        let save = StateSave { name: name.into(), id, type_name: "t".into(), at: 0, state: None };
        (name.into(), StateRecord { promised: 1, save: Some(save), bytes, is_placeholder: false })
    }

    #[test]
    fn the_latest_save_of_each_name_is_listed_up_to_the_page_that_ends_first() {
        let one = vec![record("a", 1, 5), record("b", 9, 5), record("d", 1, 5)];
        let other = vec![record("a", 2, 6), record("b", 8, 5), record("c", 3, 0)];
        let (states, next) = merged(vec![one, other, Vec::new()]);
        let seen: Vec<_> = states.iter().map(|state| (&*state.save.name, state.save.id.number, state.bytes)).collect();
        assert_eq!((seen, next.as_deref()), (vec![("a", 2, 6), ("b", 9, 5)], Some("c")), "c was forgotten");
        assert_eq!(merged(vec![Vec::new(); 3]), (Vec::new(), None));
    }
}
