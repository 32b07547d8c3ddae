//! The native parts of `odeon.Table`.

use crate::{
    codec::{Codec, Loss},
    connection::Connection,
    errors::exception,
    operation::Operation,
};
use odeon::dynamic::{self, DynamicSystem, RawRange, RawTable};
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

    /// Returns what the stored row lacks, with paths that are relative to it.
    fn insert(&self, table: &Table, key: &Bound<'_, PyAny>, value: &Bound<'_, PyAny>) -> PyResult<Vec<Loss>> {
        let (row, losses) = self.row.save_row(value)?;
        self.ty.change(&table.0, &self.key.encode(key)?, Some(row)).map(|()| losses).map_err(exception)
    }

    fn remove(&self, table: &Table, key: &Bound<'_, PyAny>) -> PyResult<()> {
        self.ty.change(&table.0, &self.key.encode(key)?, None).map_err(exception)
    }

    fn get(&self, table: Table, key: &Bound<'_, PyAny>, default: Py<PyAny>) -> PyResult<Operation> {
        let this = self.clone();
        Ok(Operation::converting(None, self.ty.get(table.0, self.key.encode(key)?), move |py, value| {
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
        let [start, end] = bounds.map(|bound| bound.map(|key| self.key.encode(&key)).transpose());
        let mut range = self.ty.range(&table.0, start?, end?).map_err(exception)?;
        (range.is_reversed, range.limit) = (is_reversed, limit.unwrap_or(usize::MAX));
        Ok(Rows(self.clone(), range))
    }
}

impl TableType {
    fn decode(&self, py: Python<'_>, value: &[u8]) -> PyResult<Py<PyAny>> {
        // References in the row belong to the system of the actor that reads it.
        let connection = DynamicSystem::current().map(Connection::hosted);
        Ok(self.row.decode(py, value, connection.as_ref())?.unbind())
    }
}

#[pyclass(frozen)]
pub(crate) struct Rows(TableType, RawRange);

#[pymethods]
impl Rows {
    /// Reads all rows or the next batch. The result also has the rest of the range.
    fn read(&self, all: bool) -> Operation {
        let (of, mut rest) = (self.0.clone(), self.1.clone());
        let read = async move { Ok((if all { rest.all().await? } else { rest.next_batch().await? }, rest)) };
        Operation::converting(None, read, move |py, (rows, rest)| {
            let entries = rows.iter().map(|row| {
                let (key, value) = of.ty.entry(row).map_err(exception)?;
                Ok((of.key.decode(py, &key, None)?, of.decode(py, &value)?))
            });
            (entries.collect::<PyResult<Vec<_>>>()?, Self(of, rest)).into_py_any(py)
        })
    }

    fn count(&self) -> Operation {
        Operation::new(None, self.1.clone().count())
    }
}
