//! Makes sure that a state or a row is loaded as it was saved. It looks at each object that the encoder has written, and either notes
//! how the object differs from its hint, or refuses it.

use super::{
    encode::{Observer, entries_of, name_of, shown},
    forms,
    node::{Kind, Loaded, Node},
    notes::{Notes, Visit, Visits},
};
use odeon::dynamic::{BODY_BYTES_MAX, FastHash, Plain};
use pyo3::{
    PyTypeInfo,
    exceptions::PyValueError,
    intern,
    prelude::*,
    types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple},
};
use std::collections::{HashMap, hash_map::Entry};

/// Python's parser fails near its recursion limit of 1,000, at a depth that depends on its caller.
const JSON_DEPTH_MAX: usize = 800;

/// What is being saved.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    State,
    /// A row has no notes, so it refuses the objects that would need one.
    Row,
}

pub(super) struct Audit<'py> {
    subject: Subject,
    visits: Visits,
    /// The first visit of each mutable object, by its address. Holding an object keeps its address from being reused.
    seen: HashMap<u64, (Visit, Bound<'py, PyAny>), FastHash>,
    /// The later visits of those objects, each with the first one.
    repeats: Vec<(Visit, Visit)>,
    notes: Notes,
    /// Whether a number is loaded as a wider type, such as an `int` as a `float`.
    has_widened: bool,
    /// Whether loading runs code that could change a value.
    has_custom_code: bool,
}

/// The result of an audit.
pub(super) struct Findings {
    pub(super) notes: Notes,
    /// Whether only loading a copy can show that the value is kept.
    pub(super) needs_trial: bool,
}

impl<'py> Observer<'py> for Audit<'py> {
    const IS_ACTIVE: bool = true;

    #[inline]
    fn see(&mut self, node: &Node, value: &Bound<'py, PyAny>) -> PyResult<()> {
        if node.is_json() {
            return self.json(node.place, value, 0);
        }
        let at = self.visits.next(node.place);
        match &node.kind {
            Kind::Plain(Plain::Unit) | Kind::Option(_) | Kind::Reference | Kind::ExitCause | Kind::Set(_) => Ok(()),
            Kind::Untagged { .. } | Kind::Omittable(..) => Ok(()),
            Kind::Plain(Plain::Bool) => self.immutable::<PyBool>(at, value),
            Kind::Plain(Plain::Char | Plain::Text | Plain::Json) => self.immutable::<PyString>(at, value),
            Kind::Plain(Plain::F64) if value.is_exact_instance_of::<PyFloat>() => Ok(()),
            Kind::Plain(plain @ (Plain::F32 | Plain::F64)) => self.float(at, *plain, value),
            Kind::Plain(_) if value.is_exact_instance_of::<PyBool>() => {
                self.has_widened = true;
                Ok(())
            }
            Kind::Plain(_) => self.immutable::<PyInt>(at, value),
            Kind::Bytes => self.immutable::<PyBytes>(at, value),
            Kind::Tuple(_) => self.immutable::<PyTuple>(at, value),
            // Items may take no bytes, so the limit on the size of a state does not cover this.
            Kind::List(_) if value.len()? > BODY_BYTES_MAX => {
                Err(PyValueError::new_err(format!("a list can have at most {BODY_BYTES_MAX} items")))
            }
            Kind::List(_) => self.mutable::<PyList>(at, value),
            Kind::Map(_) => self.mutable::<PyDict>(at, value),
            Kind::Choice(choices) => match choices.all.first().map(|choice| choice.bind(value.py()).get_type()) {
                Some(class) if !value.get_type().is(&class) => self.other_class(at, value, &class),
                _ => Ok(()),
            },
            // This is the copy of an actor's state.
            Kind::Record(record) if !value.get_type().is(&record.class) => Ok(()),
            Kind::Record(record) => self.object(at, record.loaded.as_ref(), value),
            Kind::Union(records) => {
                let record = records.iter().find(|record| value.get_type().is(&record.class));
                self.object(at, record.and_then(|record| record.loaded.as_ref()), value)
            }
            Kind::Model(model) => self.object(at, model.loaded.as_ref(), value),
            Kind::Converted { loaded, .. } => self.object(at, loaded.as_ref(), value),
        }
    }
}

impl<'py> Audit<'py> {
    pub(super) fn new(subject: Subject, places: usize) -> Self {
        Self {
            subject,
            visits: Visits::new(places),
            seen: HashMap::default(),
            repeats: Vec::new(),
            notes: Notes::default(),
            has_widened: false,
            has_custom_code: false,
        }
    }

    pub(super) fn finish(mut self) -> Findings {
        // Two hints may load the numbers in one object as different types.
        let may_split = self.has_widened && self.repeats.iter().any(|(at, first)| at.place != first.place);
        let mut shared = Vec::from_iter(self.repeats.iter().flat_map(|&(at, first)| [(first, first), (at, first)]));
        shared.sort_unstable();
        shared.dedup();
        for (at, identity) in shared {
            self.notes.add_identity(at, identity);
        }
        Findings { notes: self.notes, needs_trial: self.has_custom_code || may_split }
    }

    #[inline]
    fn immutable<T: PyTypeInfo>(&mut self, at: Visit, value: &Bound<'py, PyAny>) -> PyResult<()> {
        match value.is_exact_instance_of::<T>() {
            true => Ok(()),
            false => self.other_class(at, value, &T::type_object(value.py())),
        }
    }

    #[inline]
    fn mutable<T: PyTypeInfo>(&mut self, at: Visit, value: &Bound<'py, PyAny>) -> PyResult<()> {
        match value.is_exact_instance_of::<T>() {
            true => self.identify(at, value),
            false => self.other_class(at, value, &T::type_object(value.py())),
        }
    }

    /// Handles an object that would be loaded as `class`, although it has another one.
    #[cold]
    fn other_class(&mut self, at: Visit, value: &Bound<'py, PyAny>, class: &Bound<'py, PyAny>) -> PyResult<()> {
        self.add_form(at, value, forms::form_of(value, class)?)?;
        self.identify_if_mutable(at, value)
    }

    fn add_form(&mut self, at: Visit, value: &Bound<'py, PyAny>, form: Option<String>) -> PyResult<()> {
        match (form, self.subject) {
            (None, _) => {}
            (Some(form), Subject::State) => self.notes.add_form(at, form),
            (Some(form), Subject::Row) => return Err(forms::refusal_in_row(value, &form)),
        }
        Ok(())
    }

    fn identify_if_mutable(&mut self, at: Visit, value: &Bound<'py, PyAny>) -> PyResult<()> {
        match value.get_type().getattr(intern!(value.py(), "__hash__"))?.is_none() {
            true => self.identify(at, value),
            false => Ok(()),
        }
    }

    /// Records whether a mutable object has occurred before.
    fn identify(&mut self, at: Visit, value: &Bound<'py, PyAny>) -> PyResult<()> {
        match self.seen.entry(value.as_ptr().addr() as u64) {
            Entry::Vacant(place) => drop(place.insert((at, value.clone()))),
            Entry::Occupied(first) if self.subject == Subject::State => self.repeats.push((at, first.get().0)),
            Entry::Occupied(_) => {
                return Err(PyValueError::new_err(format!(
                    "the row has the same `{}` object twice, but would be read with two copies. Store a copy",
                    name_of(&value.get_type())
                )));
            }
        }
        Ok(())
    }

    fn float(&mut self, at: Visit, plain: Plain, value: &Bound<'py, PyAny>) -> PyResult<()> {
        let is_int = value.is_exact_instance_of::<PyInt>() || value.is_exact_instance_of::<PyBool>();
        self.has_widened |= is_int;
        if !is_int {
            self.immutable::<PyFloat>(at, value)?;
        }
        let wide = value.extract::<f64>()?;
        let loaded = if plain == Plain::F32 { f64::from(wide as f32) } else { wide };
        let exact = match is_int || value.is_instance_of::<PyFloat>() {
            true => value.clone(),
            // numpy would round its own integer for the comparison.
            false => value.call_method0(intern!(value.py(), "__index__")).unwrap_or_else(|_| value.clone()),
        };
        if loaded.is_nan() || exact.eq(loaded)? {
            return Ok(());
        }
        let hint = if exact.is_instance_of::<PyInt>() { "int" } else { "float" };
        Err(PyValueError::new_err(format!(
            "{} would be loaded as {loaded:?}. Round it first, or use the type hint `{hint}`",
            shown(value)
        )))
    }

    fn object(&mut self, at: Visit, loaded: Option<&Loaded>, value: &Bound<'py, PyAny>) -> PyResult<()> {
        let Some(loaded) = loaded else { return Ok(()) };
        let py = value.py();
        if !value.get_type().is(&loaded.cls) {
            return self.other_class(at, value, loaded.cls.bind(py));
        }
        self.has_custom_code |= loaded.has_custom_code;
        if loaded.is_mutable {
            self.identify(at, value)?;
        }
        let has =
            |count| value.getattr(intern!(py, "__dict__")).and_then(|all| all.len()).is_ok_and(|all| all == count);
        match loaded.check.as_ref().filter(|_| !loaded.attributes.is_some_and(has)) {
            Some(check) => self.add_form(at, value, check.bind(py).call1((value,))?.extract()?),
            None => Ok(()),
        }
    }

    /// All values within free-form JSON count at the same place, each after its own parts.
    fn json(&mut self, place: usize, value: &Bound<'py, PyAny>, depth: usize) -> PyResult<()> {
        if depth > JSON_DEPTH_MAX {
            return Err(PyValueError::new_err(format!("JSON can be nested at most {JSON_DEPTH_MAX} deep")));
        }
        let is_scalar = value.is_exact_instance_of::<PyString>()
            || value.is_exact_instance_of::<PyInt>()
            || value.is_exact_instance_of::<PyFloat>()
            || value.is_exact_instance_of::<PyBool>()
            || value.is_none();
        if is_scalar {
            self.visits.next(place);
            return Ok(());
        }
        let mut is_plain = value.is_exact_instance_of::<PyDict>() || value.is_exact_instance_of::<PyList>();
        if let Ok(entries) = value.cast::<PyDict>() {
            for (key, item) in entries_of(entries)? {
                is_plain &= key.is_exact_instance_of::<PyString>();
                self.json(place, &item, depth + 1)?;
            }
        } else if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
            value.try_iter()?.try_for_each(|item| self.json(place, &item?, depth + 1))?;
        }
        let at = self.visits.next(place);
        if is_plain {
            return self.identify(at, value);
        }
        self.add_form(at, value, forms::form_in_json(value)?)?;
        self.identify_if_mutable(at, value)
    }
}
