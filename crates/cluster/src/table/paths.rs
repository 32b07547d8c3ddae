//! Reads the pages that lead to some keys, with one request for each level of the tree.

use super::{Child, Damage, Key, KeyRange, Page, PagePointer, PageSource, Row, TableError, TableId, Tree, Unreadable};
use odeon_protocol::{limits::TABLE_PAGES_AT_ONCE, planted::scaled};
use std::{collections::BTreeMap, sync::Arc};

/// A page that has not been read, and the keys that belong in or below it.
#[derive(Clone, Debug)]
pub(super) struct Subtree {
    pub(super) pointer: PagePointer,
    pub(super) keys: KeyRange,
}

impl Subtree {
    pub(super) fn top(tree: &Tree) -> Option<Self> {
        tree.top.map(|pointer| Self { pointer, keys: KeyRange::default() })
    }

    /// Returns one of the children of this page.
    pub(super) fn child(&self, children: &[Child], index: usize) -> Self {
        let start = if index == 0 { &self.keys.start } else { &children[index].first };
        let end = children.get(index + 1).map(|next| &next.first).or(self.keys.end.as_ref());
        Self { pointer: children[index].pointer, keys: KeyRange { start: start.clone(), end: end.cloned() } }
    }

    /// A page whose keys are outside its range is malformed, because searches would miss them.
    fn check(&self, page: Arc<Page>) -> Result<Arc<Page>, Unreadable> {
        let mut keys = page.rows().iter().map(|(key, _)| key).chain(page.children().iter().map(|child| &child.first));
        let first = keys.next();
        let is_inside =
            first >= Some(&self.keys.start) && self.keys.end.iter().all(|end| keys.next_back().or(first) < Some(end));
        if is_inside { Ok(page) } else { Err(Unreadable::Malformed) }
    }
}

/// Returns the index of the child in which a key belongs.
pub(super) fn child_index(children: &[Child], key: &Key) -> usize {
    children.partition_point(|child| child.first <= *key).saturating_sub(1)
}

/// Reads the top pages of some subtrees (TB-7).
pub(super) async fn read_pages(
    source: &impl PageSource,
    table: TableId,
    subtrees: &[Subtree],
) -> Result<Vec<Arc<Page>>, TableError> {
    let pointers = Vec::from_iter(subtrees.iter().map(|subtree| subtree.pointer));
    let mut opened = source.read(table, &pointers).await?.into_iter();
    let pages = subtrees.iter().map(|subtree| {
        let page = opened.next().unwrap_or(Err(Unreadable::Missing)).and_then(|page| subtree.check(page));
        page.map_err(|cause| Box::new(Damage { keys: subtree.keys.clone(), pointer: subtree.pointer, cause }).into())
    });
    pages.collect()
}

/// The pages from the top of a tree to the leaves of some keys.
pub(super) struct Paths {
    top: Option<PagePointer>,
    pages: BTreeMap<PagePointer, Arc<Page>>,
    /// How many of the keys these pages cover. It is less than all if they need too many pages, but at least one.
    pub(super) covered: usize,
}

impl Paths {
    /// Reads the pages for the first of the keys, which have to be in order.
    pub(super) async fn read(source: &impl PageSource, tree: &Tree, keys: &[&Key]) -> Result<Self, TableError> {
        let mut paths = Self { top: tree.top, pages: BTreeMap::new(), covered: keys.len() };
        let mut level = Vec::from_iter(Subtree::top(tree).filter(|_| !keys.is_empty()));
        while !level.is_empty() {
            let pages = read_pages(source, tree.id, &level).await?;
            level = paths.descend(level, pages, keys);
        }
        Ok(paths)
    }

    /// Keeps the pages of one level, and returns those that the keys need on the next level.
    fn descend(&mut self, level: Vec<Subtree>, pages: Vec<Arc<Page>>, keys: &[&Key]) -> Vec<Subtree> {
        let end_of = |subtree: &Subtree| keys.partition_point(|key| subtree.keys.end.iter().all(|end| *key < end));
        let mut next = Vec::new();
        let mut done = 0;
        for (subtree, page) in level.into_iter().zip(pages) {
            while subtree.pointer.height > 0 && done < end_of(&subtree).min(self.covered) {
                let child = subtree.child(page.children(), child_index(page.children(), keys[done]));
                done = end_of(&child);
                next.push(child);
                if next.len() == scaled(TABLE_PAGES_AT_ONCE) {
                    self.covered = done.min(self.covered);
                }
            }
            self.pages.insert(subtree.pointer, page);
        }
        next
    }

    /// Returns a page on the path to a covered key.
    pub(super) fn page(&self, pointer: &PagePointer) -> &Page {
        &self.pages[pointer]
    }

    /// Returns the number of stored rows below a covered key, and the stored row of that key.
    pub(super) fn find(&self, key: &Key) -> (u64, Option<&Row>) {
        let Some(top) = &self.top else { return (0, None) };
        let mut page = self.page(top);
        let mut below = 0;
        while let Page::Branch(children) = page {
            let index = child_index(children, key);
            below += children[..index].iter().map(|child| child.pointer.rows).sum::<u64>();
            page = self.page(&children[index].pointer);
        }
        let index = page.rows().partition_point(|(stored, _)| stored < key);
        (below + index as u64, page.rows().get(index).filter(|(stored, _)| stored == key).map(|(_, row)| row))
    }
}
