//! Writes and reads the common values of free-form JSON. A call of Python's `json` for each of them would cost several times as much.
//!
//! That module handles all other values, because it defines what becomes of subclasses, other keys and large integers.

use odeon::dynamic::put;
use pyo3::{
    IntoPyObjectExt,
    prelude::*,
    types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString},
};
use serde::{Serialize, Serializer, ser::Error};
use serde_json::Value;

/// A deeper value may contain itself.
const DEPTH_MAX: u8 = 64;
/// Python writes the other numbers with an exponent.
const POSITIONAL: std::ops::Range<f64> = 1e-4..1e16;

/// Appends the text of a value, after its length. Returns `false` unless the value consists only of JSON's own classes.
pub(super) fn write(value: &Bound<'_, PyAny>, out: &mut Vec<u8>) -> bool {
    let start = out.len();
    if serde_json::to_writer(&mut *out, &Common { value: value.clone(), depth: 0 }).is_err() {
        out.truncate(start);
        return false;
    }
    let end = out.len();
    put(out, &(end - start));
    let length_bytes = out.len() - end;
    out[start..].rotate_right(length_bytes);
    true
}

/// Returns the value of a text, unless it is an array, an object or an unusual number.
pub(super) fn read_scalar<'py>(py: Python<'py>, text: &str) -> Option<PyResult<Bound<'py, PyAny>>> {
    Some(match Some(text).filter(|text| !text.starts_with(['[', '{'])).map(serde_json::from_str)?.ok()? {
        Value::Null => Ok(py.None().into_bound(py)),
        Value::Bool(value) => value.into_bound_py_any(py),
        Value::String(value) => value.into_bound_py_any(py),
        Value::Number(number) if text.contains('.') => number.as_f64()?.into_bound_py_any(py),
        Value::Number(number) => number.as_i64()?.into_bound_py_any(py),
        Value::Array(_) | Value::Object(_) => return None,
    })
}

struct Common<'py> {
    value: Bound<'py, PyAny>,
    depth: u8,
}

impl Serialize for Common<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Self { value, depth } = self;
        let uncommon = || S::Error::custom("the value is uncommon");
        let part = |value| Self { value, depth: depth + 1 };
        if let Ok(text) = value.cast_exact::<PyString>() {
            to.serialize_str(text.to_str().map_err(|_| uncommon())?)
        } else if value.is_exact_instance_of::<PyInt>() {
            to.serialize_i64(value.extract().map_err(|_| uncommon())?)
        } else if let Ok(number) = value.cast_exact::<PyFloat>() {
            let number = Some(number.value()).filter(|number| *number == 0.0 || POSITIONAL.contains(&number.abs()));
            to.serialize_f64(number.ok_or_else(uncommon)?)
        } else if let Ok(truth) = value.cast_exact::<PyBool>() {
            to.serialize_bool(truth.is_true())
        } else if value.is_none() {
            to.serialize_unit()
        } else if *depth == DEPTH_MAX {
            Err(uncommon())
        } else if let Ok(items) = value.cast_exact::<PyList>() {
            to.collect_seq(items.iter().map(part))
        } else {
            let entries = value.cast_exact::<PyDict>().map_err(|_| uncommon())?;
            to.collect_map(entries.iter().map(|(key, item)| (TextKey(key), part(item))))
        }
    }
}

struct TextKey<'py>(Bound<'py, PyAny>);

impl Serialize for TextKey<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let text = self.0.cast_exact::<PyString>().ok().and_then(|key| key.to_str().ok());
        to.serialize_str(text.ok_or_else(|| S::Error::custom("the key is uncommon"))?)
    }
}
