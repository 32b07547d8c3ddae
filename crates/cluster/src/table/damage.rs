//! Tells a lost page from one that a flush has replaced, and finds what is left of its rows.

use super::{OpenedPage, Page, PagePointer, PageSource, Pages, TableId, Tree, Unreadable};
use odeon_protocol::{control::Refusal, limits::TABLE_PAGES_PER_REQUEST};
use std::sync::Arc;

/// Returns whether a tree needs this version of a page. It reads only the levels above the page.
///
/// # Errors
/// Fails if the store fails.
pub async fn points_to(source: &impl PageSource, tree: &Tree, wanted: &PagePointer) -> Result<bool, Refusal> {
    let mut pending = Vec::new();
    let mut found = Vec::from_iter(tree.top);
    while !found.contains(wanted) {
        pending.extend(found.drain(..).filter(|pointer| pointer.height > wanted.height));
        if pending.is_empty() {
            return Ok(false);
        }
        let next = pending.split_off(pending.len().saturating_sub(TABLE_PAGES_PER_REQUEST));
        let pages = source.read(tree.id, &next).await?;
        found.extend(pages.iter().flatten().flat_map(|page| page.children()).map(|child| child.pointer));
    }
    Ok(true)
}

/// Reads another version of a page if the right one is lost. That breaks TB-7, so only an operator may ask for it.
#[derive(Debug)]
pub struct AnyVersion<'a>(pub &'a Pages);

impl PageSource for AnyVersion<'_> {
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        let mut pages = Vec::new();
        for pointer in pointers {
            let mut slots =
                self.0.fetch(table, &[*pointer, PagePointer { slot: pointer.slot.other(), ..*pointer }]).await?;
            // Flushes alternate between the slots, so the other slot has the more recent of the earlier versions.
            if !slots.first().and_then(Option::as_ref).is_some_and(|stored| pointer.matches(table, stored)) {
                slots.reverse();
            }
            let page = slots.iter().flatten().find_map(|stored| Page::open_unverified(pointer, stored));
            pages.push(page.map(Arc::new).ok_or(Unreadable::Missing));
        }
        Ok(pages)
    }
}
