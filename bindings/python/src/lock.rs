//! Locks.

use std::sync::Mutex;

use cfgstore_client::{Error, ErrorKind, LockOptions, blocking};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;
use pyo3::prelude::*;

use crate::detach::DetachOnDrop;
use crate::errors::{self, IntoPython};
use crate::wait::waiting;

/// A lock that is held; Client.lock() takes one. A with statement releases it. Kept alive by itself until it is
/// released, forgotten, or the process ends; in a forked child it is not held.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Lock {
    token: i64,
    /// Never locked while Python runs, which could let a thread in that waits for it.
    held: Mutex<Option<DetachOnDrop<Taken>>>,
}

struct Taken {
    lock: blocking::Lock,
    _store: Store,
}

impl Lock {
    pub fn acquire(py: Python<'_>, store: Store, name: Vec<u8>, options: LockOptions) -> PyResult<Lock> {
        let taken = waiting(py, move || {
            store
                .lock(&name, &options)
                .map(|lock| Taken { lock, _store: store })
        })?;
        let taken = taken.into_python(py)?;
        Ok(Lock {
            token: taken.lock.token(),
            held: Mutex::new(Some(DetachOnDrop::new(taken))),
        })
    }
}

#[pymethods]
impl Lock {
    /// The fencing token: greater than that of every earlier holder. Pass it to what the lock protects, which refuses
    /// smaller ones.
    #[getter]
    fn token(&self) -> i64 {
        self.token
    }

    /// Whether it is still held, as far as this side can know without asking the server.
    fn is_held(&self) -> bool {
        let mut held = self.held.lock().ignore_poison();
        held.as_mut().is_some_and(|taken| taken.lock.is_held())
    }

    /// Raises LockLost, with the reason, unless it is still held.
    fn check(&self, py: Python<'_>) -> PyResult<()> {
        let checked = {
            let mut held = self.held.lock().ignore_poison();
            held.as_mut().map(|taken| taken.lock.check())
        };
        checked
            .unwrap_or_else(|| Err(Error::new(ErrorKind::LockLost, "the lock was released")))
            .into_python(py)
    }

    /// Frees it, and waits until it is free; releasing it twice is fine. LockLost if it was lost before, so that
    /// another may have had it meanwhile.
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        let taken = self.held.lock().ignore_poison().take();
        match taken {
            Some(mut taken) => waiting(py, || taken.lock.release())?.into_python(py),
            None => Ok(()),
        }
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __exit__(
        &self,
        py: Python<'_>,
        kind: &Bound<'_, PyAny>,
        _error: &Bound<'_, PyAny>,
        _trace: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        match self.release(py) {
            // What went wrong inside says more. An exception of a signal's handler is not the lock's.
            Err(error) if !kind.is_none() && errors::is_ours(py, &error) => Ok(()),
            released => released,
        }
    }

    fn __repr__(&self) -> String {
        format!("<cfgstore.Lock with token {}>", self.token)
    }
}
