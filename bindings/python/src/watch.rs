//! Watches.

use std::os::fd::AsRawFd;
use std::time::Duration;

use cfgstore_client::{Change as ClientChange, ChangeKind, Error};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString, PyTuple};

use crate::aio;
use crate::argument::Seconds;
use crate::errors::raised;
use crate::feed::{SharedWatch, Source};
use crate::value;

/// A watch: every change of the watched keys, in order, each once. Iterate over it with for or async for. A
/// with or async with statement closes it. Threads that share one each get part of the changes.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Watch(SharedWatch<cfgstore_local::Watch>);

impl Source for cfgstore_local::Watch {
    type Item = Change;

    fn take(&mut self) -> cfgstore_client::Result<Option<Change>> {
        Ok(self.take_change()?.map(|change| Change { change }))
    }

    fn fd(&mut self) -> cfgstore_client::Result<i32> {
        Ok(cfgstore_local::Watch::fd(self)?.as_raw_fd())
    }
}

impl Watch {
    pub fn new(watch: cfgstore_local::Watch, timeout: Option<Duration>) -> Watch {
        Watch(SharedWatch::new(watch, timeout))
    }
}

/// Lets the next watch of the same name go on from here. `aio.py` calls this when a loop has reached its timeout.
#[pyfunction]
pub(crate) fn note_end_of_loop(watch: &Bound<'_, PyAny>) {
    if let Ok(watch) = watch.cast::<Watch>() {
        watch.get().0.if_open(cfgstore_local::Watch::note_end);
    }
}

#[pymethods]
impl Watch {
    /// Returns the next change, or None after timeout seconds. A timeout of None waits forever.
    ///
    /// Raises Compacted if changes were missed because the history was compacted or the store was replaced.
    /// Then call Client.sync(), read the state, and start a new watch. Raises Unavailable if no server has
    /// been reached yet; the next call tries again.
    #[pyo3(signature = (timeout=None))]
    fn next(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Option<Change>> {
        self.0.wait(py, timeout.map(|timeout| timeout.0))
    }

    /// Returns a descriptor for select() or an event loop. When it is readable, call next(0) until that
    /// returns None. The watch owns the descriptor. A forked child must call fileno() again.
    fn fileno(&self, py: Python<'_>) -> PyResult<i32> {
        self.0.fd(py)
    }

    /// Closes the watch. Closing it again does nothing. A running for statement ends, also in another thread,
    /// and a waiting next() raises InvalidArgument.
    fn close(&self) {
        self.0.close();
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf.get().0.begin_loop();
        slf
    }

    fn __next__(&self, py: Python<'_>) -> PyResult<Option<Change>> {
        let change = self.0.next_of_loop(py)?;
        if change.is_none() {
            self.0.if_open(cfgstore_local::Watch::note_end);
        }
        Ok(change)
    }

    /// The methods of this object as coroutines, such as `await watch.aio.next(5)`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let timeout = slf.get().0.timeout.map(|timeout| timeout.as_secs_f64());
        aio::module(slf.py())?.call_method1("next_of_loop", (slf, timeout))
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "enter")
    }

    #[pyo3(signature = (*failure))]
    fn __aexit__<'py>(slf: &Bound<'py, Self>, failure: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        aio::exit(slf.as_any(), failure)
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __exit__(&self, _kind: &Bound<'_, PyAny>, _error: &Bound<'_, PyAny>, _trace: &Bound<'_, PyAny>) {
        self.close();
    }
}

pub(crate) fn kind_name(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Put => "put",
        ChangeKind::Delete => "delete",
    }
}

/// Decodes the value that a change has written.
pub(crate) fn new_value<'py>(
    py: Python<'py>,
    kind: ChangeKind,
    value: &[u8],
    unopened: Option<&Error>,
) -> PyResult<Option<Bound<'py, PyAny>>> {
    match (unopened, kind) {
        (Some(error), _) => Err(raised(py, error)),
        (None, ChangeKind::Put) => value::decode(py, value).map(Some),
        (None, ChangeKind::Delete) => Ok(None),
    }
}

/// One change of one key.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Change {
    change: ClientChange,
}

#[pymethods]
impl Change {
    /// "put" or "delete".
    #[getter]
    fn kind(&self) -> &'static str {
        kind_name(self.change.kind)
    }

    /// The position of the key's layer, or 0 without layers. An earlier layer may hide the change.
    #[getter]
    fn layer(&self) -> usize {
        self.change.layer
    }

    /// The key.
    #[getter]
    fn key<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyString>> {
        value::key(py, &self.change.key)
    }

    /// The decoded new value, or None for a delete. Raises Sealed if it cannot be decrypted.
    #[getter]
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Option<Bound<'py, PyAny>>> {
        new_value(
            py,
            self.change.kind,
            &self.change.value,
            self.change.unopened.as_deref(),
        )
    }

    /// The new value as bytes; empty for a delete, and as it is stored if it is sealed and cannot be decrypted.
    #[getter]
    fn raw<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.change.value)
    }

    /// Revision of the change. Changes of one transaction share theirs.
    #[getter]
    fn revision(&self) -> i64 {
        self.change.revision
    }

    /// Number of changes since the key was created; 0 for a delete.
    #[getter]
    fn version(&self) -> i64 {
        self.change.version
    }

    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let key = value::key(py, &self.change.key)?.repr()?;
        let (kind, revision) = (self.kind(), self.change.revision);
        Ok(format!(
            "<cfgstore.Change: {kind} of {} in revision {revision}>",
            key.to_string_lossy()
        ))
    }
}
