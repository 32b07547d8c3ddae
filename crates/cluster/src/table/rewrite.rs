//! Computes the pages that some changes produce.
//!
//! Adjacent pages that change are rewritten together, which both splits and merges them. A page that does not change is never read, so a
//! sparse page stays until it is empty or changes together with a neighbour.

use super::{
    Change, Child, Key, Page, PageWrite, Row, Slot, Tree, merge,
    paths::{Paths, child_index},
};
use odeon_protocol::{
    limits::{TABLE_BRANCH_BYTES, TABLE_LEAF_BYTES},
    planted::scaled,
};

/// The size of a branch's entry without its key, roughly.
const POINTER_BYTES: usize = 16;
/// A full branch has at least this many children, even if their keys are long.
const FANOUT_MIN: usize = 8;
/// Pages are merged if they would fit into this many times fewer. The margin keeps them from being split again soon.
const SPARSE: usize = 3;

/// Applies changes that `paths` covers to a tree. Returns the pages to write.
pub(super) fn apply(tree: &mut Tree, paths: &Paths, changes: &[Change]) -> Vec<PageWrite> {
    if changes.is_empty() {
        return Vec::new();
    }
    count_shapes(tree, paths, changes);
    let top = Vec::from_iter(tree.top.map(|pointer| Child { first: Key::default(), pointer }));
    let mut rewrite = Rewrite { tree, paths, writes: Vec::new() };
    let mut level = rewrite.replace(&top, changes, Position { is_first: true, is_last: true });
    while level.len() > 1 {
        level = rewrite.write_branches(&[], level, true);
    }
    rewrite.tree.top = level.pop().map(|top| top.pointer);
    rewrite.writes
}

fn count_shapes(tree: &mut Tree, paths: &Paths, changes: &[Change]) {
    for (key, new) in changes {
        for (row, difference) in [(new.as_ref(), 1), (paths.find(key).1, -1)] {
            if let Some(count) = row.map(|row| tree.shapes.entry(row.shape.hash()).or_default()) {
                *count = count.saturating_add_signed(difference);
            }
        }
    }
    tree.shapes.retain(|_, count| *count > 0);
}

/// Whether some adjacent pages include the first and the last page of their level.
#[derive(Clone, Copy)]
struct Position {
    is_first: bool,
    is_last: bool,
}

struct Rewrite<'a> {
    tree: &'a mut Tree,
    paths: &'a Paths,
    writes: Vec<PageWrite>,
}

impl Rewrite<'_> {
    /// Returns the pages that replace the adjacent pages `old`, which all change.
    fn replace(&mut self, old: &[Child], changes: &[Change], position: Position) -> Vec<Child> {
        let paths = self.paths;
        let pages = old.iter().map(|child| paths.page(&child.pointer));
        if old.iter().all(|child| child.pointer.height == 0) {
            let rows = merge(pages.flat_map(Page::rows), changes.iter().map(|(key, row)| (key, row)));
            let size = |(key, row): &(Key, Row)| Row::stored_size(key, Some(row));
            let leaves = divide(rows, size, scaled(TABLE_LEAF_BYTES), old.len(), position.is_last);
            return self.write(old, leaves.into_iter().map(Page::Leaf));
        }
        let mut children = Vec::new();
        for (parent, page) in old.iter().zip(pages) {
            let start = children.len();
            children.extend_from_slice(page.children());
            // The keys are equal in a valid tree. In any other, this still routes the changes to the pages that were read.
            if start > 0 {
                children[start].first = parent.first.clone();
            }
        }
        let children = self.update(&children, changes, position);
        if position.is_first && position.is_last && children.len() == 1 {
            // The only child becomes the top.
            self.tree.dead.extend(old.iter().map(|child| child.pointer.slot.page));
            return children;
        }
        self.write_branches(old, children, position.is_last)
    }

    /// Replaces each run of changed pages among `children`.
    fn update(&mut self, children: &[Child], changes: &[Change], position: Position) -> Vec<Child> {
        let index_of = |(key, _): &Change| child_index(children, key);
        let mut updated = Vec::new();
        let mut done = 0;
        for run in changes.chunk_by(|one, next| index_of(next) <= index_of(one) + 1) {
            let start = index_of(&run[0]);
            let end = index_of(&run[run.len() - 1]) + 1;
            let is_first = position.is_first && start == 0;
            let is_last = position.is_last && end == children.len();
            updated.extend_from_slice(&children[done..start]);
            updated.extend(self.replace(&children[start..end], run, Position { is_first, is_last }));
            done = end;
        }
        updated.extend_from_slice(&children[done..]);
        updated
    }

    fn write_branches(&mut self, old: &[Child], children: Vec<Child>, is_last: bool) -> Vec<Child> {
        let limit = scaled(TABLE_BRANCH_BYTES);
        let size = |child: &Child| (POINTER_BYTES + child.first.size()).min(limit / FANOUT_MIN);
        self.write(old, divide(children, size, limit, old.len(), is_last).into_iter().map(Page::Branch))
    }

    /// Gives the unused slots of `old` to the new pages (TB-1). Further pages get new numbers, and the rest of `old` is dead.
    fn write(&mut self, old: &[Child], pages: impl Iterator<Item = Page>) -> Vec<Child> {
        let mut unused = old.iter().map(|child| child.pointer.slot.other());
        let children = Vec::from_iter(pages.map(|page| {
            let slot = unused.next().unwrap_or_else(|| {
                self.tree.next_page += 1;
                Slot::first(self.tree.next_page - 1)
            });
            let (child, bytes) = page.seal(self.tree.id, slot);
            self.writes.push((slot, Some(bytes)));
            child
        }));
        self.tree.dead.extend(unused.map(|slot| slot.page));
        children
    }
}

/// Divides entries into pages of roughly `limit` bytes or less. Their number stays `current` unless they are overfull or sparse.
fn divide<T>(entries: Vec<T>, size: impl Fn(&T) -> usize, limit: usize, current: usize, is_last: bool) -> Vec<Vec<T>> {
    let total: usize = entries.iter().map(&size).sum();
    let count = current.clamp(total.div_ceil(limit), (SPARSE * total).div_ceil(limit)).max(1);
    // A table that grows at its end leaves nearly full pages behind, because appends do not return to them.
    let target = if is_last && count > current { limit - limit / 16 } else { total.div_ceil(count) };
    let mut pages = Vec::<Vec<T>>::new();
    let mut offset = 0;
    let mut previous = 0;
    for entry in entries {
        // The middle of an entry decides, so a very large row gets a page of its own.
        let number = (offset + size(&entry) / 2) / target;
        offset += size(&entry);
        match pages.last_mut() {
            Some(page) if number == previous => page.push(entry),
            _ => pages.push(vec![entry]),
        }
        previous = number;
    }
    pages
}
