//! The allocations of evicted pages, which the cache uses for its next pages.
//!
//! glibc gives each thread its own heap, and a freed block stays in the heap that it came from. Any thread may cache a page, so with new
//! allocations each of those heaps would grow to the size of the whole cache.

use odeon_cluster::table::{Key, Page, Row};
use odeon_protocol::state::StateBytes;
use std::sync::Arc;

/// A page takes a spare allocation whenever there is one, so there are never more of them than the cache has held at one time.
#[derive(Default)]
pub(super) struct SpareMemory {
    buffers: Vec<Vec<u8>>,
    row_lists: Vec<Vec<(Key, Row)>>,
}

impl SpareMemory {
    /// Keeps the allocations of a page, except those that a reader still uses.
    pub(super) fn keep(&mut self, bytes: StateBytes, page: Option<Arc<Page>>) {
        // The rows come first, because they borrow the bytes.
        if let Some(Page::Leaf(mut rows)) = page.and_then(Arc::into_inner) {
            rows.clear();
            self.row_lists.push(rows);
        }
        if bytes.0.is_unique() {
            self.buffers.push(bytes.0.into());
        }
    }

    /// Moves the bytes of a page into a spare buffer.
    pub(super) fn move_bytes(&mut self, bytes: StateBytes) -> StateBytes {
        let Some(mut buffer) = self.buffers.pop() else { return bytes };
        resize_for(&mut buffer, bytes.0.len());
        buffer.extend_from_slice(&bytes.0);
        buffer.into()
    }

    /// Moves the rows of a leaf into a spare list.
    pub(super) fn move_rows(&mut self, page: &mut Page) {
        if let Page::Leaf(rows) = page
            && let Some(mut list) = self.row_lists.pop()
        {
            resize_for(&mut list, rows.len());
            list.append(rows);
            *rows = list;
        }
    }
}

/// Empties a list, and gives it exactly this capacity. A reallocated block stays in its heap.
fn resize_for<T>(list: &mut Vec<T>, length: usize) {
    list.clear();
    list.shrink_to(length);
    list.reserve_exact(length);
}
