//! The native parts of `odeon.Table`.

use crate::{codec::Codec, connection::Connection, errors::exception, operation::Operation};
use odeon::dynamic::{self, DynamicSystem, RawRange, RawRow, RawTable, RawWalk};
use pyo3::{IntoPyObjectExt, prelude::*};

#[pyclass(frozen, from_py_object)]
#[derive(Clone, Default)]
pub(crate) struct Table(pub(crate) RawTable);

#[pymethods]
impl Table {
    #[new]
    fn new() -> Self {
        Self::default()
    }

    fn root(&self) -> Vec<u8> {
        self.0.to_bytes()
    }

    fn load(&self, root: &[u8]) -> PyResult<()> {
        self.0.load(root.to_vec()).map_err(exception)
    }

    fn clear(&self) {
        self.0.clear();
    }
}

#[pyclass(frozen)]
#[derive(Clone)]
pub(crate) struct TableType {
    key: Codec,
    row: Codec,
    ty: &'static dynamic::TableType,
}

#[pymethods]
impl TableType {
    #[new]
    fn new(key: Codec, row: Codec) -> Self {
        Self { key, row, ty: dynamic::TableType::new(key.ty, row.ty) }
    }

    fn insert(&self, table: &Table, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<()> {
        let row = self.row.save_row(value)?;
        self.ty.change(&table.0, &self.key.serialize(key)?, Some(row)).map_err(exception)
    }

    fn remove(&self, table: &Table, key: &Bound<'_, PyAny>) -> PyResult<()> {
        self.ty.change(&table.0, &self.key.serialize(key)?, None).map_err(exception)
    }

    fn get(&self, table: Table, key: &Bound<'_, PyAny>, default: Py<PyAny>) -> PyResult<Operation> {
        let this = self.clone();
        Ok(Operation::converting(None, self.ty.get(table.0, self.key.serialize(key)?), move |py, value| {
            value.map_or(Ok(default), |value| this.decode(py, &value))
        }))
    }

    fn range(
        &self,
        table: &Table,
        bounds: [Option<Bound<'_, PyAny>>; 2],
        is_reversed: bool,
        limit: Option<usize>,
    ) -> PyResult<Rows> {
        let [start, end] = bounds.map(|bound| bound.map(|key| self.key.serialize(&key)).transpose());
        let mut range = self.ty.range(&table.0, start?, end?).map_err(exception)?;
        range.is_reversed = is_reversed;
        range.limit = limit.unwrap_or(usize::MAX);
        Ok(Rows(self.clone(), range))
    }
}

impl TableType {
    fn decode(&self, py: Python<'_>, value: &[u8]) -> PyResult<Py<PyAny>> {
        // References in the row belong to the system of the actor that reads it.
        let connection = DynamicSystem::current().map(Connection::hosted);
        Ok(self.row.decode(py, value, connection.as_ref())?.unbind())
    }

    fn entries(&self, py: Python<'_>, rows: &[RawRow]) -> PyResult<Py<PyAny>> {
        let entries = rows.iter().map(|(key, row)| {
            let (key, value) = self.ty.entry(key, row).map_err(exception)?;
            Ok((self.key.decode(py, &key, None)?, self.decode(py, &value)?))
        });
        entries.collect::<PyResult<Vec<_>>>()?.into_py_any(py)
    }
}

#[pyclass(frozen)]
pub(crate) struct Rows(TableType, RawRange);

#[pymethods]
impl Rows {
    fn all(&self) -> Operation {
        let of = self.0.clone();
        Operation::converting(None, self.1.clone().all_current(), move |py, rows| of.entries(py, &rows))
    }

    fn walk(&self) -> Walk {
        Walk(self.0.clone(), RawWalk::new(self.1.clone()))
    }

    fn count(&self) -> Operation {
        Operation::new(None, self.1.clone().count())
    }
}

#[pyclass(frozen)]
pub(crate) struct Walk(TableType, RawWalk);

#[pymethods]
impl Walk {
    /// Reads the next batch. The result also has the rest of the walk.
    fn read(&self) -> Operation {
        let of = self.0.clone();
        let mut rest = self.1.clone();
        let read = async move { Ok((rest.next_batch().await?, rest)) };
        Operation::converting(None, read, move |py, (rows, rest)| {
            (of.entries(py, &rows)?, Self(of, rest)).into_py_any(py)
        })
    }

    fn is_current(&self) -> bool {
        self.1.is_current()
    }
}
