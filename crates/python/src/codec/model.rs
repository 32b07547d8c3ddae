//! Writes and builds pydantic's models, without validation and without a call of Python code for each object.
//!
//! A model is a record of its fields, then `model_extra` if it allows extra fields, and then the hidden field `model_fields_set` if it has
//! any field. `model_dump(exclude_unset=True)` needs to know which fields were set. A field counts as set unless it equals its constant
//! default, and the hidden field has the exceptions from that rule.

use super::{
    decode::Decoder,
    encode::{Encoded, Misfit, Observer, expected, name_of},
    node::{Loaded, Node},
};
use odeon::dynamic::put;
use pyo3::{
    exceptions::{PyAttributeError, PyValueError},
    intern,
    prelude::*,
    types::{PyDict, PySet, PyString},
};
use std::collections::HashMap;

pub(super) struct Model {
    pub(super) class: ModelClass,
    /// All fields of the record.
    pub(super) fields: Vec<(Py<PyString>, Node)>,
    pub(super) loaded: Option<Loaded>,
}

/// `odeon._models.ModelClass`, which explains the attributes.
#[derive(FromPyObject)]
pub(super) struct ModelClass {
    cls: Py<PyAny>,
    origin: Py<PyAny>,
    defaults: Vec<Vec<Py<PyAny>>>,
    has_extras: bool,
    current_names: Py<PyDict>,
    pub(super) json_keys: Option<HashMap<String, usize>>,
    allocate: Py<PyAny>,
    set_slot: Py<PyAny>,
    fill_lazy_lists: Option<Py<PyAny>>,
    adopt_extras: Py<PyAny>,
    create_private: Option<Py<PyAny>>,
}

fn is_default(value: &Bound<'_, PyAny>, default: &[Py<PyAny>]) -> PyResult<bool> {
    let Some(default) = default.first().map(|default| default.bind(value.py())) else { return Ok(false) };
    if value.is(default) || !value.get_type().is(default.get_type()) {
        return Ok(value.is(default));
    }
    // An array has no truth value.
    value
        .eq(default)
        .or_else(|error| if error.is_instance_of::<PyValueError>(value.py()) { Ok(false) } else { Err(error) })
}

impl Model {
    /// Returns the fields that the class declares, each with its default.
    fn declared(&self) -> impl Iterator<Item = (&(Py<PyString>, Node), &Vec<Py<PyAny>>)> {
        self.fields.iter().zip(&self.class.defaults)
    }

    fn extras(&self) -> Option<&Node> {
        self.class.has_extras.then(|| &self.fields[self.class.defaults.len()].1)
    }

    /// Writes the fields, and calls `end_field` after each.
    pub(super) fn write<'py>(
        &self,
        model: &Bound<'py, PyAny>,
        out: &mut Vec<u8>,
        observer: &mut impl Observer<'py>,
        mut end_field: impl FnMut(&mut Vec<u8>),
    ) -> Encoded {
        let py = model.py();
        let class = &self.class;
        if !model.get_type().is(&class.cls) && !model.get_type().is(&class.origin) {
            return Err(expected(name_of(class.cls.bind(py)), model));
        }
        let values = model.getattr(intern!(py, "__dict__"))?.cast_into::<PyDict>().map_err(PyErr::from)?;
        let given = model.getattr(intern!(py, "__pydantic_fields_set__"))?;
        if let Some(fill) = &class.fill_lazy_lists {
            fill.call1(py, (&values,))?;
        }
        let mut exceptions = Vec::new();
        for ((name, node), default) in self.declared() {
            let within = |misfit: Box<Misfit>| misfit.within(format_args!(".{name}"));
            let missing = || {
                PyAttributeError::new_err(format!("'{}' object has no attribute '{name}'", name_of(&model.get_type())))
            };
            let value = values.get_item(name)?.ok_or_else(|| within(missing().into()))?;
            node.encode(&value, out, observer).map_err(within)?;
            end_field(out);
            let is_set = given.contains(name)?;
            if is_set == is_default(&value, default)? {
                exceptions.push((name.to_str(py)?, is_set));
            }
        }
        if let Some(node) = self.extras() {
            let extras = model.getattr(intern!(py, "__pydantic_extra__"))?;
            node.encode(&extras, out, observer).map_err(|misfit| misfit.within(".model_extra"))?;
            end_field(out);
        }
        if !class.defaults.is_empty() {
            exceptions.sort_unstable();
            put(out, &exceptions);
            end_field(out);
        }
        Ok(())
    }

    pub(super) fn read<'py>(&self, decoder: &mut Decoder<'_, 'py>) -> PyResult<Bound<'py, PyAny>> {
        let py = decoder.py;
        let class = &self.class;
        let values = PyDict::new(py);
        let given = PySet::empty(py)?;
        for ((name, node), default) in self.declared() {
            let value = decoder.field(name, node)?;
            if !is_default(&value, default)? {
                given.add(name)?;
            }
            values.set_item(name, value)?;
        }
        let extras = self.extras().map(|node| decoder.field("model_extra", node)).transpose()?;
        if let Some(extras) = extras.as_ref().filter(|extras| extras.is_truthy().unwrap_or(false)) {
            class.adopt_extras.call1(py, (&values, &given, extras))?;
        }
        let exceptions: Vec<(&str, bool)> = if class.defaults.is_empty() { Vec::new() } else { decoder.next()? };
        for (name, is_set) in exceptions {
            match class.current_names.bind(py).get_item(name)? {
                Some(name) if is_set => given.add(name)?,
                Some(name) => drop(given.discard(name)?),
                None => {}
            }
        }
        let model = class.allocate.bind(py).call1((&class.cls,))?;
        let set_slot = class.set_slot.bind(py);
        set_slot.call1((&model, intern!(py, "__pydantic_private__"), py.None()))?;
        if let Some(create_private) = &class.create_private {
            create_private.call1(py, (&model, &values, &given, &extras))?;
        }
        set_slot.call1((&model, intern!(py, "__dict__"), values))?;
        set_slot.call1((&model, intern!(py, "__pydantic_fields_set__"), given))?;
        set_slot.call1((&model, intern!(py, "__pydantic_extra__"), extras))?;
        Ok(model)
    }
}
