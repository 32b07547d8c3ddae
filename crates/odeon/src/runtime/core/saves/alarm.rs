//! Timers that concern one actor and do not keep it alive.

use crate::{
    clock,
    runtime::core::{
        cell::{self, AnyCell},
        timers::Expire,
    },
};
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

/// Sets bits of the actor's signals after a delay.
pub(crate) fn wake_after(cell: &Arc<dyn AnyCell>, delay: Duration, signal: u8) {
    call_after(cell, delay, move |cell| cell::signal(cell, signal));
}

/// Calls a function on the timer thread after a delay, unless the cell was dropped.
pub(super) fn call_after<F>(cell: &Arc<dyn AnyCell>, delay: Duration, call: F)
where
    F: Fn(&Arc<dyn AnyCell>) + Send + Sync + 'static,
{
    let time = &cell.head().system.clock;
    time.timers.arm(time.monotonic().saturating_add(clock::nanos(delay)), alarm(cell, call));
}

/// Returns a timer action that calls a function, unless the cell was dropped.
pub(crate) fn alarm<F>(cell: &Arc<dyn AnyCell>, call: F) -> Arc<dyn Expire>
where
    F: Fn(&Arc<dyn AnyCell>) + Send + Sync + 'static,
{
    Arc::new(CellAlarm { cell: Arc::downgrade(cell), call })
}

struct CellAlarm<F> {
    cell: Weak<dyn AnyCell>,
    call: F,
}

impl<F: Fn(&Arc<dyn AnyCell>) + Send + Sync> Expire for CellAlarm<F> {
    fn expire(self: Arc<Self>) {
        if let Some(cell) = self.cell.upgrade() {
            (self.call)(&cell);
        }
    }

    fn is_over(&self) -> bool {
        self.cell.strong_count() == 0
    }
}
