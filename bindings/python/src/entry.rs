//! The Python class `Entry`, which `entry()` returns: one key with its value and revisions.

use cfgstore_client::KeyValue;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::value;

/// A key with its value and revisions.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Entry {
    pub kv: KeyValue,
}

#[pymethods]
impl Entry {
    /// The key.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyString>> {
        value::key(py, &self.kv.key)
    }

    /// The decoded value. Each access returns a new copy.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        value::decode(py, &self.kv.value)
    }

    /// The value as bytes.
    #[getter]
    fn raw<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.kv.value)
    }

    /// Revision of the last change.
    #[getter]
    fn revision(&self) -> i64 {
        self.kv.mod_revision
    }

    /// Revision in which the key was created.
    #[getter]
    fn create_revision(&self) -> i64 {
        self.kv.create_revision
    }

    /// Number of changes since it was created; 1 for a new key.
    #[getter]
    fn version(&self) -> i64 {
        self.kv.version
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let key = value::key(py, &self.kv.key)?.repr()?;
        Ok(format!(
            "<cfgstore.Entry {} at revision {}>",
            key.to_string_lossy(),
            self.kv.mod_revision
        ))
    }
}
