//! The Python class `HistoryEntry`, which describes one past change of a key.

use cfgstore_client::HistoryChange;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::errors::invalid;
use crate::value;
use crate::watch::{kind_name, new_value};

/// Converts the start or end of a history query from Unix seconds to milliseconds. `None` becomes 0, which means no
/// bound, so every real time becomes at least 1.
pub(crate) fn unix_ms(py: Python<'_>, seconds: Option<f64>) -> PyResult<i64> {
    match seconds {
        None => Ok(0),
        Some(seconds) if seconds.is_finite() => Ok(((seconds * 1000.0).round() as i64).max(1)),
        Some(seconds) => Err(invalid(
            py,
            format_args!("{seconds} is not a Unix time; pass None for no bound"),
        )),
    }
}

/// One change of one key, as recorded in the history.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct HistoryEntry(pub HistoryChange);

#[pymethods]
impl HistoryEntry {
    /// "put" or "delete".
    #[getter]
    fn kind(&self) -> &'static str {
        kind_name(self.0.kind)
    }

    /// The key.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyString>> {
        value::key(py, &self.0.key)
    }

    /// The decoded new value, or None for a delete. Raises Sealed if it cannot be decrypted.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        new_value(py, self.0.kind, &self.0.value, self.0.unopened.as_deref())
    }

    /// The previous value. None if it did not exist, is no longer retained, or cannot be decrypted.
    #[getter]
    fn previous<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        self.0
            .previous_value
            .as_ref()
            .map(|previous| value::decode(py, previous))
            .transpose()
    }

    /// Revision of the change.
    #[getter]
    fn revision(&self) -> i64 {
        self.0.revision
    }

    /// Unix time in seconds, with millisecond precision.
    #[getter]
    fn time(&self) -> f64 {
        self.0.time_unix_ms as f64 / 1000.0
    }

    /// The authenticated user, or else the name that the client sent. May be empty.
    #[getter]
    fn author(&self) -> &str {
        self.0.author.name()
    }

    /// Whether author is an authenticated user.
    #[getter]
    fn verified(&self) -> bool {
        !self.0.author.user.is_empty()
    }

    /// The name that the client sent. May be empty.
    #[getter]
    fn client(&self) -> &str {
        &self.0.author.client
    }

    /// The client's address, or "unix:uid=33" for a process on the member's host. May be empty.
    #[getter]
    fn address(&self) -> &str {
        &self.0.author.address
    }

    /// The author's comment. May be empty.
    #[getter]
    fn comment(&self) -> &str {
        &self.0.comment
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let kind = self.kind();
        let key = self.key(py)?.repr()?;
        let revision = self.0.revision;
        Ok(format!(
            "<cfgstore.HistoryEntry: {kind} of {key} in revision {revision}>"
        ))
    }
}
