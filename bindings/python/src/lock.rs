//! Locks.

use std::sync::Mutex;

use cfgstore_client::{Error, ErrorKind, LockOptions, blocking};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;
use pyo3::prelude::*;

use crate::detach::DetachOnDrop;
use crate::errors::{self, IntoPython};
use crate::wait::waiting;

/// A lock acquired by Client.lock(). A with statement releases it. It is renewed automatically until it is
/// released or garbage collected, or the process exits. A forked child does not hold it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Lock {
    token: i64,
    /// Never locked while Python code runs, because a thread switch could then cause a deadlock.
    held: Mutex<Option<DetachOnDrop<AcquiredLock>>>,
}

struct AcquiredLock {
    lock: blocking::Lock,
    _store: Store,
}

impl Lock {
    pub fn acquire(py: Python<'_>, store: Store, name: Vec<u8>, options: LockOptions) -> PyResult<Lock> {
        let taken = waiting(py, move || {
            store
                .lock(&name, &options)
                .map(|lock| AcquiredLock { lock, _store: store })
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
    /// The fencing token, which is greater than that of every earlier holder. Pass it to the protected
    /// resource, which should reject smaller tokens.
    #[getter]
    fn token(&self) -> i64 {
        self.token
    }

    /// Returns whether the lock is still held, as far as the client knows without a request.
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

    /// Releases the lock and waits until it is free. Releasing it again does nothing. Raises LockLost if the
    /// lock was already lost, so that another client may have held it.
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
            // The exception from the with block is more useful than ours. One from a signal handler must
            // propagate.
            Err(error) if !kind.is_none() && errors::is_ours(py, &error) => Ok(()),
            released => released,
        }
    }

    fn __repr__(&self) -> String {
        format!("<cfgstore.Lock with token {}>", self.token)
    }
}
