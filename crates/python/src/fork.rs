//! Keeps the child of a `fork` away from its parent's runtime, whose threads it lacks and whose shared memory it would corrupt.

use crate::errors::exception;
use pyo3::prelude::*;
use std::{
    mem,
    sync::atomic::{AtomicU64, Ordering},
};

/// The number of forks between the first process and this one.
static FORKS: AtomicU64 = AtomicU64::new(0);

/// Python calls this in the child.
#[pyfunction]
pub(crate) fn after_fork() {
    FORKS.fetch_add(1, Ordering::Relaxed);
}

/// A value that only the process that made it can use. A child leaks it, because even dropping it could write to the parent's link.
pub(crate) struct ProcessLocal<T> {
    forks: u64,
    value: Option<T>,
}

impl<T> ProcessLocal<T> {
    pub(crate) fn new(value: T) -> Self {
        Self { forks: FORKS.load(Ordering::Relaxed), value: Some(value) }
    }

    pub(crate) fn own(&self) -> Option<&T> {
        self.value.as_ref().filter(|_| self.forks == FORKS.load(Ordering::Relaxed))
    }

    pub(crate) fn get(&self) -> PyResult<&T> {
        self.own().ok_or_else(inherited)
    }
}

impl<T> Drop for ProcessLocal<T> {
    fn drop(&mut self) {
        if self.own().is_none() {
            mem::forget(self.value.take());
        }
    }
}

pub(crate) fn inherited() -> PyErr {
    let text = "this object belongs to the parent process. Only a client from `odeon.connect()` and its references work after a fork";
    exception(odeon::Error::Unsupported(text.to_owned()))
}
