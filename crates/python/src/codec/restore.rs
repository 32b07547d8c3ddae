//! Applies the notes of a state to each object that the decoder has built.

use super::{
    forms,
    node::Node,
    notes::{Notes, Visit, Visits},
};
use pyo3::{
    prelude::*,
    types::{PyDict, PyList},
};
use std::collections::HashMap;

pub(super) struct Restorer<'py> {
    notes: Notes,
    visits: Visits,
    /// The objects that occur several times, by their identities.
    shared: HashMap<Visit, Bound<'py, PyAny>>,
}

impl<'py> Restorer<'py> {
    pub(super) fn new(notes: Notes, places: usize) -> Self {
        Self { notes, visits: Visits::new(places), shared: HashMap::new() }
    }

    /// Returns the object that takes the place of `value`.
    pub(super) fn finish(&mut self, node: &Node, value: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        if !self.notes.has_place(node.place) {
            return Ok(value);
        }
        if node.is_json() { self.json(node, value) } else { self.one(node, value) }
    }

    fn json(&mut self, node: &Node, value: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        if let Ok(entries) = value.cast::<PyDict>() {
            for (key, item) in entries.copy()? {
                entries.set_item(key, self.json(node, item)?)?;
            }
        } else if let Ok(items) = value.cast::<PyList>() {
            for index in 0..items.len() {
                items.set_item(index, self.json(node, items.get_item(index)?)?)?;
            }
        }
        self.one(node, value)
    }

    fn one(&mut self, node: &Node, value: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        let at = self.visits.next(node.place);
        let value = match self.notes.form(at) {
            Some(form) => forms::restore(&value, form)?,
            None => value,
        };
        let Some(identity) = self.notes.identity(at) else { return Ok(value) };
        let first = self.shared.entry(identity).or_insert_with(|| value.clone());
        Ok(if first.is(&value) || can_replace(node, first, &value) { first.clone() } else { value })
    }
}

/// An import or another version may have changed one of the copies, and then both values are kept.
fn can_replace(node: &Node, first: &Bound<'_, PyAny>, copy: &Bound<'_, PyAny>) -> bool {
    let bytes_of = |value| node.to_bytes(value, &mut ()).ok();
    first.get_type().is(copy.get_type()) && bytes_of(first).is_some_and(|bytes| Some(bytes) == bytes_of(copy))
}
