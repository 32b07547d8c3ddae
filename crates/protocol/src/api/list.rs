//! Filtering, sorting and paging of lists.

use serde::{Deserialize, Serialize};
use std::{borrow::Cow, cmp::Reverse};

/// The lists that take a [`ListQuery`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ListKind {
    /// The hosts.
    Hosts,
    /// The global names.
    Names,
    /// The running actors of all hosts.
    Actors,
    /// The troupes (pools) of this host.
    Troupes,
    /// The troupes of all hosts.
    #[serde(rename = "all troupes")]
    AllTroupes,
    /// The actor types of this host.
    Types,
    /// The actor types of all hosts.
    #[serde(rename = "all types")]
    AllTypes,
}

/// The order of a list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SortKey {
    /// By name, or by address for entries without a name.
    #[default]
    Name,
    /// The fullest mailbox first.
    Mailbox,
    /// The most handled messages first.
    Handled,
}

/// Selects a part of a list. The default selects all of it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListQuery {
    /// Only the entries of this actor type.
    #[serde(rename = "type")]
    pub type_name: Option<String>,
    /// Only the entries whose name contains this string.
    pub search: Option<String>,
    /// The order. The default is by name.
    pub sort: Option<SortKey>,
    /// Only the entries after this name, which is the `next` of the previous page.
    pub after: Option<String>,
    /// At most this many entries.
    pub limit: Option<usize>,
}

/// A part of a list.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Page<T> {
    /// The entries.
    pub items: Vec<T>,
    /// The `after` of the next page, or `None` if this is the last one.
    pub next: Option<String>,
    /// The hosts that did not respond in time. Their entries are missing.
    pub missing: Vec<String>,
}

impl<T> Page<T> {
    /// Creates the only page of a list.
    #[must_use]
    pub const fn whole(items: Vec<T>) -> Self {
        Self { items, next: None, missing: Vec::new() }
    }

    /// Converts the entries.
    pub fn map<U>(self, convert: impl FnMut(T) -> U) -> Page<U> {
        Page { items: self.items.into_iter().map(convert).collect(), next: self.next, missing: self.missing }
    }
}

/// An entry of a list.
pub trait Listed {
    /// Returns its name or address, which is unique in the list.
    fn key(&self) -> Cow<'_, str>;
    /// Returns its actor type, if it has one.
    fn type_name(&self) -> Option<&str>;
    /// Returns its value for [`SortKey::Mailbox`].
    fn mailbox(&self) -> u64 {
        0
    }
    /// Returns its value for [`SortKey::Handled`].
    fn handled(&self) -> u64 {
        0
    }
}

impl ListQuery {
    /// Checks that the query makes sense for a list.
    ///
    /// # Errors
    /// Returns the problem as a sentence for the user.
    pub fn check(&self, list: ListKind) -> Result<(), &'static str> {
        let is_by_name = self.sort.unwrap_or_default() == SortKey::Name;
        if self.limit == Some(0) {
            Err("the limit has to be greater than zero")
        } else if !is_by_name && list != ListKind::Actors {
            Err("only the list of actors can be sorted by mailbox or by handled messages")
        } else if !is_by_name && self.after.is_some() {
            Err("`after` needs the order by name, because the other orders change from page to page")
        } else if self.type_name.is_some() && list == ListKind::Hosts {
            Err("hosts have no actor type")
        } else {
            Ok(())
        }
    }

    /// Returns whether an entry passes the filters.
    pub fn matches(&self, item: &impl Listed) -> bool {
        self.type_name.as_deref().is_none_or(|wanted| item.type_name() == Some(wanted))
            && self.search.as_deref().is_none_or(|wanted| item.key().contains(wanted))
            && self.after.as_deref().is_none_or(|after| *item.key() > *after)
    }

    /// Filters and sorts the entries, and returns the first page. It holds at most twice the limit in memory.
    pub fn select<T: Listed>(&self, items: impl IntoIterator<Item = T>) -> Page<T> {
        let rank = |item: &T| match self.sort.unwrap_or_default() {
            SortKey::Name => Reverse(0),
            SortKey::Mailbox => Reverse(item.mailbox()),
            SortKey::Handled => Reverse(item.handled()),
        };
        let order = |one: &T, other: &T| rank(one).cmp(&rank(other)).then_with(|| one.key().cmp(&other.key()));
        let limit = self.limit.unwrap_or(usize::MAX);
        let mut kept = Vec::new();
        let mut has_more = false;
        for item in items.into_iter().filter(|item| self.matches(item)) {
            kept.push(item);
            if kept.len() > limit.saturating_mul(2) {
                kept.select_nth_unstable_by(limit, order);
                kept.truncate(limit);
                has_more = true;
            }
        }
        kept.sort_unstable_by(order);
        has_more |= kept.len() > limit;
        kept.truncate(limit);
        let next = kept
            .last()
            .filter(|_| has_more && self.sort.unwrap_or_default() == SortKey::Name)
            .map(|last| last.key().into_owned());
        Page { items: kept, next, missing: Vec::new() }
    }

    /// Combines the pages that several sources have selected with this query.
    ///
    /// The result ends where the shortest unfinished page ends, because later entries of that source are not known yet.
    pub fn merge<T: Listed>(&self, pages: impl IntoIterator<Item = Page<T>>) -> Page<T> {
        let mut items = Vec::new();
        let mut missing = Vec::new();
        let mut ends = Vec::new();
        for page in pages {
            items.extend(page.items);
            missing.extend(page.missing);
            ends.extend(page.next);
        }
        let end = ends.into_iter().min();
        items.retain(|item| end.as_deref().is_none_or(|end| *item.key() <= *end));
        missing.sort_unstable();
        missing.dedup();
        let page = self.select(items);
        Page { items: page.items, next: page.next.or(end), missing }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::ActorRow;
    use proptest::prelude::*;

    fn actor(number: u64) -> ActorRow {
        let name = Some(format!("a/{number}"));
        let type_name = format!("t{}", number % 2);
        ActorRow { name, type_name, mailbox: number % 7, ..ActorRow::default() }
    }

    proptest! {
        #[test]
        fn the_merged_pages_of_several_hosts_list_every_match_once(
            hosts in prop::collection::vec(0_usize..3, 0..60),
            limit in 1_usize..9,
            type_name in prop::option::of(Just("t1".to_owned())),
            search in prop::option::of(Just("1".to_owned())),
        ) {
            let of_host = |host| (0..).zip(&hosts).filter(move |(_, at)| **at == host).map(|(number, _)| actor(number));
            let mut query = ListQuery { type_name, search, ..ListQuery::default() };
            let expected = query.select((0..hosts.len() as u64).map(actor)).items;
            query.limit = Some(limit);
            let mut listed = Vec::new();
            loop {
                let page = query.merge([0, 1, 2].map(|host| query.select(of_host(host))));
                prop_assert!(page.items.len() <= limit);
                listed.extend(page.items);
                let Some(next) = page.next else { break };
                query.after = Some(next);
            }
            prop_assert_eq!(listed, expected);
        }
    }

    #[test]
    fn filters_apply_before_the_order_and_the_limit() {
        let query = ListQuery {
            type_name: Some("t0".into()),
            sort: Some(SortKey::Mailbox),
            limit: Some(3),
            ..ListQuery::default()
        };
        let page = query.select((0..30).map(actor));
        assert_eq!(page.items.iter().map(Listed::key).collect::<Vec<_>>(), ["a/20", "a/6", "a/12"]);
        assert_eq!(page.next, None);
        assert!(query.check(ListKind::Actors).is_ok() && query.check(ListKind::Names).is_err());
    }
}
