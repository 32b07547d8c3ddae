//! The pages that a process has used recently. An entry is never wrong, because it is checked against the pointer that asks for it.

use super::spare::SpareMemory;
use odeon_cluster::table::{Key, Page, PagePointer, Row, Slot, TableId};
use odeon_protocol::{limits::TABLE_CACHE_BYTES, state::StateBytes};
use std::{collections::BTreeMap, mem, sync::Arc};

/// The memory of an entry without its page, roughly.
const ENTRY_BYTES: usize = 256;
/// How many new pages of one flush are cached. The last ones lead to the last row, where the next rows are usually added.
const NEW_PAGES_MAX: usize = 32;

#[derive(Clone)]
pub(super) struct CachedPage {
    pub(super) bytes: StateBytes,
    /// A page that was written is decoded only when it is first read.
    pub(super) opened: Option<(PagePointer, Arc<Page>)>,
}

impl CachedPage {
    fn size(&self) -> usize {
        let entries = self.opened.as_ref().map_or(0, |(_, page)| page.rows().len() + page.children().len());
        ENTRY_BYTES + self.bytes.0.len() + entries * size_of::<(Key, Row)>()
    }
}

/// Two generations of pages. When the recent one is full, the pages that were not used during it are dropped.
///
/// It keeps one version of each page, because the other slot is not read again.
#[derive(Default)]
pub(super) struct PageCache {
    recent: BTreeMap<(TableId, u64), CachedPage>,
    recent_bytes: usize,
    older: BTreeMap<(TableId, u64), CachedPage>,
    pub(super) spare: SpareMemory,
}

impl PageCache {
    pub(super) fn get(&mut self, table: TableId, slot: Slot) -> Option<CachedPage> {
        self.recent
            .get(&(table, slot.page))
            .cloned()
            .or_else(|| self.older.remove(&(table, slot.page)).inspect(|page| self.insert(table, slot, page.clone())))
    }

    /// Takes the pages of a flush. It omits most new pages of a bulk insert, which would evict those that are in use.
    pub(super) fn insert_written(&mut self, table: TableId, pages: Vec<(Slot, StateBytes)>) {
        let last_ones = pages.len().saturating_sub(NEW_PAGES_MAX);
        for (index, (slot, bytes)) in pages.into_iter().enumerate() {
            let key = (table, slot.page);
            if index >= last_ones || self.recent.contains_key(&key) || self.older.contains_key(&key) {
                let bytes = self.spare.move_bytes(bytes);
                self.insert(table, slot, CachedPage { bytes, opened: None });
            }
        }
    }

    pub(super) fn insert(&mut self, table: TableId, slot: Slot, page: CachedPage) {
        if self.recent_bytes + page.size() > TABLE_CACHE_BYTES / 2 {
            let evicted = mem::replace(&mut self.older, mem::take(&mut self.recent));
            evicted.into_values().for_each(|page| self.evict(page));
            self.recent_bytes = 0;
        }
        self.recent_bytes += page.size();
        if let Some(replaced) = self.recent.insert((table, slot.page), page) {
            self.recent_bytes -= replaced.size();
            self.evict(replaced);
        }
    }

    fn evict(&mut self, CachedPage { bytes, opened }: CachedPage) {
        self.spare.keep(bytes, opened.map(|(_, page)| page));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bulk_insert_replaces_the_cached_pages_and_adds_only_its_last_ones() {
        let mut cache = PageCache::default();
        let table = TableId { epoch: 1, number: 1 };
        cache.insert_written(table, vec![(Slot::first(0), vec![1].into())]);
        cache.insert_written(table, (0..1000).map(|number| (Slot::first(number), vec![2].into())).collect());
        assert_eq!(cache.get(table, Slot::first(0)).unwrap().bytes.0[..], [2]);
        assert!(cache.get(table, Slot::first(999)).is_some());
        assert_eq!(cache.recent.len(), 1 + NEW_PAGES_MAX);
    }

    #[test]
    fn a_full_cache_reuses_its_memory() {
        let mut cache = PageCache::default();
        let table = TableId { epoch: 1, number: 1 };
        let page_bytes = 1 << 20;
        let capacity = TABLE_CACHE_BYTES / page_bytes;
        let mut copied = 0;
        for number in 0..4 * capacity as u8 {
            let slot = Slot::first(number.into());
            let written = StateBytes::from(vec![number; page_bytes]);
            let address = written.0.as_ptr();
            cache.insert_written(table, vec![(slot, written)]);
            let cached = cache.get(table, slot).unwrap().bytes.0;
            assert_eq!((cached.len(), cached[0], cached[page_bytes - 1]), (page_bytes, number, number));
            copied += usize::from(cached.as_ptr() != address);
        }
        assert!(copied >= 3 * capacity, "only {copied} pages have taken the place of an evicted one");
    }

    #[test]
    fn a_scan_neither_exceeds_the_limit_nor_evicts_a_page_that_is_in_use() {
        let mut cache = PageCache::default();
        let table = TableId { epoch: 1, number: 1 };
        let page = CachedPage { bytes: vec![0; 64 << 10].into(), opened: None };
        for number in 0..2000 {
            cache.insert(table, Slot::first(number), page.clone());
            assert!(cache.get(table, Slot::first(0)).is_some());
            assert!((cache.recent.len() + cache.older.len()) * page.size() <= TABLE_CACHE_BYTES);
        }
    }
}
