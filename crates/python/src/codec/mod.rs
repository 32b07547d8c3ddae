//! Converts between Python objects and postcard.

mod audit;
mod choices;
mod decode;
mod encode;
mod foreign;
mod forms;
mod free_form;
mod heap;
mod json_keys;
mod known_keys;
mod model;
mod node;
mod notes;
mod restore;
mod sent;

use crate::{connection::Connection, errors::exception, system::System};
use audit::{Audit, Subject};
pub(crate) use json_keys::has_mixed_keys;
use node::Node;
use notes::{DamagedNotes, Notes, Place};
use odeon::{
    ExitCause,
    dynamic::{FieldValue, JsonForm, Postcard, UnknownFields, ValueType, put},
};
use pyo3::{
    exceptions::{PyTypeError, PyValueError},
    prelude::*,
};
use restore::Restorer;
pub(crate) use sent::report_sent_values_to;
use std::sync::Arc;

/// The encoder and decoder for one type hint. It is never freed.
#[pyclass(frozen, from_py_object)]
#[derive(Clone, Copy)]
pub(crate) struct Codec {
    node: &'static Node,
    places: &'static Vec<Place>,
    pub(crate) ty: &'static ValueType,
}

#[pymethods]
impl Codec {
    #[new]
    fn new(name: String, description: &Bound<'_, PyAny>) -> PyResult<Self> {
        let mut places = Vec::new();
        let (node, ty) = Node::parse(description, &Place::default(), &mut places)?;
        let ty = ValueType::new(name.leak(), ty);
        if !ty.has_schema() {
            return Err(PyTypeError::new_err(format!("{} has too many fields or is nested too deeply", ty.name)));
        }
        for place in &mut places {
            match place.steps.first_mut().filter(|_| ty.has_fields()) {
                // The runtime matches the fields of a state.
                Some(names) => names.clear(),
                None => place.field = 0,
            }
        }
        Ok(Self { node: Box::leak(Box::new(node)), places: Box::leak(Box::new(places)), ty })
    }

    #[pyo3(name = "encode")]
    pub(crate) fn serialize(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        let mut out = Vec::with_capacity(128);
        self.node.encode(value, &mut out, &mut ()).map_err(|misfit| misfit.into_error(value.py(), self.ty.name))?;
        heap::expect(out.len());
        Ok(out)
    }

    fn write_json(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        self.ty.write_json(&self.serialize(value)?).map_err(exception)
    }

    #[pyo3(signature = (json, is_strict))]
    fn read_json<'py>(&self, py: Python<'py>, json: &[u8], is_strict: Option<bool>) -> PyResult<Bound<'py, PyAny>> {
        let rule = |is_strict| if is_strict { UnknownFields::Refuse } else { UnknownFields::Ignore };
        self.decode(py, &self.ty.read_json(json, is_strict.map(rule).unwrap_or_default()).map_err(exception)?, None)
    }

    fn has_only_known_keys(&self, json: &str) -> bool {
        known_keys::has_only_known_keys(self.node, json)
    }

    /// Writes Odeon's own JSON, also for a pydantic model.
    fn write_own_json(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        self.ty.write_own_json(&self.serialize(value)?).map_err(exception)
    }

    /// Reads that JSON without validating it.
    fn read_own_json<'py>(&self, py: Python<'py>, json: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        self.decode(py, &self.ty.read_json_as(JsonForm::Own, json, UnknownFields::Ignore).map_err(exception)?, None)
    }

    /// The references in the value belong to no system.
    #[pyo3(name = "decode")]
    fn deserialize<'py>(&self, py: Python<'py>, bytes: &[u8]) -> PyResult<Bound<'py, PyAny>> {
        self.decode(py, bytes, None)
    }

    /// Returns the value and the notes of each field, as a save has them.
    fn snapshot(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<(Vec<u8>, Vec<u8>)>> {
        Ok(self.save(value)?.into_iter().map(|field| (field.value, field.notes)).collect())
    }

    /// Builds a value from a snapshot. Its references belong to this system.
    #[pyo3(signature = (snapshot, system))]
    fn restore<'py>(
        &self,
        py: Python<'py>,
        snapshot: Vec<(Vec<u8>, Vec<u8>)>,
        system: Option<&System>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let fields = Vec::from_iter(snapshot.into_iter().map(|(value, notes)| FieldValue { value, notes }));
        self.load_fields(py, &fields, system.map(|system| &system.0))
    }
}

impl Codec {
    /// Encodes a value that is sent.
    pub(crate) fn encode(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        let bytes = self.serialize(value)?;
        sent::report(value).map(|()| bytes)
    }

    /// Encodes a state: each field of a struct that has any, or else the whole value. Fails if it would be loaded as another value.
    pub(crate) fn save(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<FieldValue>> {
        self.save_as(Subject::State, value)
    }

    /// Does the same for the row of a table.
    pub(crate) fn save_row(&self, value: &Bound<'_, PyAny>) -> PyResult<Vec<u8>> {
        Ok(FieldValue::join(&self.save_as(Subject::Row, value)?).0)
    }

    fn save_as(&self, subject: Subject, value: &Bound<'_, PyAny>) -> PyResult<Vec<FieldValue>> {
        let (fields, needs_trial) = self.audited(subject, value)?;
        if !needs_trial {
            return Ok(fields);
        }
        let (copy, _) = self.audited(subject, &self.load_fields(value.py(), &fields, None)?)?;
        let Some(changed) = fields.iter().zip(&copy).position(|(field, copy)| field != copy) else { return Ok(fields) };
        Err(PyValueError::new_err(format!(
            "{}{}: it would be loaded as another value. Check its classes for setters that change a value, for keys that \
             have changed, and for an object that is in two places with different type hints",
            self.ty.name,
            self.node.field_name(changed).map(|name| format!(".{name}")).unwrap_or_default(),
        )))
    }

    /// Also returns whether only loading a copy can show that the value is kept.
    fn audited(&self, subject: Subject, value: &Bound<'_, PyAny>) -> PyResult<(Vec<FieldValue>, bool)> {
        let mut audit = Audit::new(subject, self.places.len());
        let values = match self.ty.has_fields() {
            true => self.node.encode_apart(value, &mut audit),
            false => self.node.to_bytes(value, &mut audit).map(|whole| vec![whole]),
        };
        let values = values.map_err(|misfit| misfit.into_error(value.py(), self.ty.name))?;
        let found = audit.finish();
        let with_notes = |(field, value)| FieldValue { value, notes: found.notes.write(self.places, field) };
        Ok((values.into_iter().enumerate().map(with_notes).collect(), found.needs_trial))
    }

    pub(crate) fn check_sendable(&self) -> PyResult<()> {
        match self.ty.has_table() {
            true => {
                Err(PyTypeError::new_err(format!("{}: a table cannot be sent. Send a list of its rows", self.ty.name)))
            }
            false => Ok(()),
        }
    }

    fn load_fields<'py>(
        &self,
        py: Python<'py>,
        fields: &[FieldValue],
        connection: Option<&Arc<Connection>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let (bytes, notes) = FieldValue::join(fields);
        self.load(py, &bytes, &notes, connection)
    }

    /// Decodes a state with the notes of each field.
    pub(crate) fn load<'py>(
        &self,
        py: Python<'py>,
        bytes: &[u8],
        notes: &[&[u8]],
        connection: Option<&Arc<Connection>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let notes = Notes::read(self.places, notes).map_err(|DamagedNotes| {
            let remedy = "Export the state, and import it without the entry `#objects`";
            PyValueError::new_err(format!("the notes about the objects in {} are damaged. {remedy}", self.ty.name))
        })?;
        let restorer = (!notes.is_empty()).then(|| Restorer::new(notes, self.places.len()));
        self.decode_with(py, bytes, connection, restorer)
    }

    /// References in the value belong to `connection`.
    pub(crate) fn decode<'py>(
        &self,
        py: Python<'py>,
        bytes: &[u8],
        connection: Option<&Arc<Connection>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.decode_with(py, bytes, connection, None)
    }

    fn decode_with<'py>(
        &self,
        py: Python<'py>,
        bytes: &[u8],
        connection: Option<&Arc<Connection>>,
        restorer: Option<Restorer<'py>>,
    ) -> PyResult<Bound<'py, PyAny>> {
        heap::expect(bytes.len());
        decode::Decoder { py, from: Postcard::from_bytes(bytes), connection, restorer, keys: Vec::new() }
            .whole(self.node)
            .map_err(|why| {
                // Only the caller of an ask sees this flag, and then the value is the reply.
                exception(odeon::Error::Decode {
                    text: format!("{} cannot be read: {why}", self.ty.name),
                    may_have_run: true,
                })
            })
    }
}

/// Returns the fields of an `odeon.ExitCause`: the variant's name, the text, and the bytes.
pub(crate) fn exit_cause(cause: &ExitCause) -> (String, String, Vec<u8>) {
    let mut bytes = Vec::new();
    put(&mut bytes, cause);
    (format!("{cause:?}").chars().take_while(char::is_ascii_alphabetic).collect(), cause.to_string(), bytes)
}
