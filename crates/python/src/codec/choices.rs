//! Finds a value among the members of an `Enum` or the strings of a `Literal`, in constant time.

use odeon::dynamic::FastHash;
use pyo3::{prelude::*, types::PyDict};
use std::collections::HashMap;

pub(super) struct Choices {
    pub(super) all: Vec<Py<PyAny>>,
    /// The hash of an `Enum` is Python code, so the members themselves are found by their addresses.
    by_address: HashMap<u64, usize, FastHash>,
    by_value: Py<PyDict>,
}

fn address(object: *mut pyo3::ffi::PyObject) -> u64 {
    object.addr() as u64
}

impl Choices {
    pub(super) fn new(py: Python<'_>, all: Vec<Py<PyAny>>) -> Self {
        let mut by_address = HashMap::default();
        let by_value = PyDict::new(py);
        // The first of several equal choices wins.
        for (index, choice) in all.iter().enumerate().rev() {
            by_address.insert(address(choice.as_ptr()), index);
            // A member without a hash can only be given as itself.
            drop(by_value.set_item(choice, index));
        }
        Self { all, by_address, by_value: by_value.unbind() }
    }

    pub(super) fn position(&self, value: &Bound<'_, PyAny>) -> Option<usize> {
        let equal = || self.by_value.bind(value.py()).get_item(value).ok()??.extract().ok();
        self.by_address.get(&address(value.as_ptr())).copied().or_else(equal)
    }
}
