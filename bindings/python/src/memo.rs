//! The first and fastest cache of the Python module: the results of recent reads, by the program's own str objects.
//!
//! A memo belongs to one state of the store, which a *serial* number identifies. It is replaced as a whole when the
//! state changes.

use std::sync::atomic::{AtomicUsize, Ordering};

use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyDict, PyString};

use crate::exit::guard_against_thread_exit;

/// The limit on the total size of the names and the encoded values. With [`ENTRY_OVERHEAD_BYTES`] of overhead for each
/// name, at most 16,384 names fit.
const MAX_BYTES: usize = 4 << 20;
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// The immutable values that were read at one [serial](cfgstore_local::ReadGuard::serial). They are kept in Python
/// dicts and not in a `HashMap`, which makes a look-up cheap: a str caches its hash, and a dict first compares keys by
/// address.
pub(crate) struct Memo {
    pub serial: u64,
    /// One for each [`ReadKind`]. Their keys are exactly str, so no look-up runs Python code.
    values: [Py<PyDict>; 3],
    /// The sentinel that is stored for a name that does not exist. It is `Ellipsis`, to which no value decodes.
    absent: Py<PyAny>,
    size_bytes: AtomicUsize,
}

/// The kind of read, each of which has its own results.
#[derive(Clone, Copy)]
pub(crate) enum ReadKind {
    Plain,
    Frozen,
    /// Whether the name exists. The value is arbitrary.
    Presence,
}

/// The cached result of a read.
pub(crate) enum Memoized<'py> {
    Value(Bound<'py, PyAny>),
    Absent,
}

impl Memo {
    pub fn new(py: Python<'_>, serial: u64) -> Memo {
        // A new container can trigger the garbage collector.
        guard_against_thread_exit();
        Memo {
            serial,
            values: std::array::from_fn(|_| PyDict::new(py).unbind()),
            absent: py.Ellipsis(),
            size_bytes: AtomicUsize::new(0),
        }
    }

    /// Returns the cached result for a name, or `None` if there is none.
    #[inline(always)]
    pub fn get<'py>(&self, name: &Bound<'py, PyAny>, read: ReadKind) -> Option<Memoized<'py>> {
        if !name.is_exact_instance_of::<PyString>() {
            return None;
        }
        let values = self.values[read as usize].as_ptr();
        // SAFETY: `values` is a dict, and the call returns null or a reference that it keeps. Hashing and comparing
        // str objects cannot fail, so null sets no exception.
        let found = unsafe {
            Borrowed::from_ptr_or_opt(name.py(), ffi::PyDict_GetItemWithError(values, name.as_ptr()))
        }?;
        Some(if found.is(&self.absent) {
            Memoized::Absent
        } else {
            Memoized::Value(found.to_owned())
        })
    }

    /// Adds a value, or with `None` the absence of the name, unless the memo is full. `size_bytes` includes the name.
    pub fn insert(
        &self,
        name: &Bound<'_, PyAny>,
        read: ReadKind,
        value: Option<&Bound<'_, PyAny>>,
        size_bytes: usize,
    ) -> PyResult<()> {
        let total_bytes = self.size_bytes.load(Ordering::Relaxed) + ENTRY_OVERHEAD_BYTES + size_bytes;
        if total_bytes > MAX_BYTES || !name.is_exact_instance_of::<PyString>() {
            return Ok(());
        }
        self.size_bytes.store(total_bytes, Ordering::Relaxed);
        let py = name.py();
        self.values[read as usize]
            .bind(py)
            .set_item(name, value.unwrap_or(self.absent.bind(py)))
    }
}
