//! Finds free-form JSON whose keys could become equal. In Python, this search would take longer than serializing the value.

use pyo3::{
    prelude::*,
    types::{PyDict, PyList, PyString, PyTuple},
};

/// Returns whether one dictionary in the value has both strings and other objects as keys. The value must not contain itself.
#[pyfunction]
pub(crate) fn has_mixed_keys(value: Bound<'_, PyAny>) -> bool {
    let mut unread = vec![value];
    while let Some(value) = unread.pop() {
        if let Ok(entries) = value.cast::<PyDict>() {
            let mut strings = 0;
            for (key, item) in entries {
                strings += usize::from(key.is_instance_of::<PyString>());
                unread.push(item);
            }
            if strings != 0 && strings != entries.len() {
                return true;
            }
        } else if let Ok(items) = value.cast::<PyList>() {
            unread.extend(items);
        } else if let Ok(items) = value.cast::<PyTuple>() {
            unread.extend(items);
        }
    }
    false
}
