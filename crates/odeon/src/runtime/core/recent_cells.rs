//! Records which actors of a test system have had work, so that waiting for the system does not take longer with each idle actor.

use super::AnyCell;
use odeon_protocol::Serial;
use parking_lot::Mutex;
use std::{
    collections::HashMap,
    mem,
    sync::{Arc, Weak},
};

/// Cells by their serials.
pub(crate) type WeakCells = HashMap<Serial, Weak<dyn AnyCell>>;

/// The cells that have had work since the last [`RecentCells::take`]. Other systems record nothing.
pub(crate) struct RecentCells(Option<Box<Mutex<WeakCells>>>);

impl RecentCells {
    pub(crate) fn new(is_test_system: bool) -> Self {
        Self(is_test_system.then(Box::default))
    }

    #[inline]
    pub(crate) fn note(&self, cell: &Arc<dyn AnyCell>) {
        if let Some(cells) = &self.0 {
            insert(cells, cell);
        }
    }

    pub(crate) fn take(&self) -> WeakCells {
        self.0.as_ref().map(|cells| mem::take(&mut *cells.lock())).unwrap_or_default()
    }
}

#[cold]
fn insert(cells: &Mutex<WeakCells>, cell: &Arc<dyn AnyCell>) {
    cells.lock().insert(cell.head().serial, Arc::downgrade(cell));
}
