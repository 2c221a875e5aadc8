//! Locks.

use std::sync::Mutex;

use cfgstore_client::{Error, ErrorKind, Txn, blocking};
use cfgstore_common::IgnorePoison;
use cfgstore_local::Store;
use pyo3::prelude::*;

use crate::detach::DetachOnDrop;
use crate::errors::{self, IntoPython};
use crate::wait::waiting;

/// A lock acquired through a Client. A with statement releases it. It is renewed automatically until it is
/// released or garbage collected, or the process exits. A forked child does not hold it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Lock {
    token: i64,
    key: Vec<u8>,
    /// Never locked while Python code runs, because a thread switch could then cause a deadlock.
    held: Mutex<Option<DetachOnDrop<AcquiredLock>>>,
}

struct AcquiredLock {
    lock: blocking::Lock,
    store: Store,
}

impl Lock {
    pub fn new(store: &Store, lock: blocking::Lock) -> Lock {
        let store = store.clone();
        Lock {
            token: lock.token(),
            key: lock.key().to_vec(),
            held: Mutex::new(Some(DetachOnDrop::new(AcquiredLock { lock, store }))),
        }
    }

    /// Adds the condition that this lock is held.
    pub fn guard(&self, txn: Txn) -> Txn {
        txn.if_held(&self.key, self.token)
    }

    /// Makes a call on the lock's store, unless the lock was released. See [`waiting`].
    pub fn call<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&Store) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let store = {
            let held = self.held.lock().ignore_poison();
            held.as_ref().map(|taken| taken.store.clone())
        };
        waiting(py, move || call(&store.ok_or_else(released)?))?.into_python(py)
    }

    /// Releases the lock without waiting for a response.
    pub fn discard(&self) {
        let taken = self.held.lock().ignore_poison().take();
        drop(taken);
    }
}

fn released() -> Error {
    Error::new(ErrorKind::LockLost, "the lock was released")
}

#[pymethods]
impl Lock {
    /// The fencing token, which is greater than that of every earlier holder. Pass it to the protected
    /// resource, which should reject smaller tokens.
    #[getter]
    fn token(&self) -> i64 {
        self.token
    }

    /// Returns whether the lock is still held. It returns False before the lease can have expired. It does not
    /// wait, except for at most a second after this process was paused for about the lock's ttl.
    fn is_held(&self) -> bool {
        let mut held = self.held.lock().ignore_poison();
        held.as_mut().is_some_and(|taken| taken.lock.is_held())
    }

    /// Raises LockLost, with the reason, unless it is still held.
    pub fn check(&self, py: Python<'_>) -> PyResult<()> {
        let checked = {
            let mut held = self.held.lock().ignore_poison();
            held.as_mut().map(|taken| taken.lock.check())
        };
        checked.unwrap_or_else(|| Err(released())).into_python(py)
    }

    /// Releases the lock and waits until it is free. Releasing it again does nothing. Raises LockLost if the
    /// lock was already lost, so that another client may have held it.
    pub fn release(&self, py: Python<'_>) -> PyResult<()> {
        let taken = self.held.lock().ignore_poison().take();
        match taken {
            Some(mut taken) => waiting(py, move || taken.lock.release())?.into_python(py),
            None => Ok(()),
        }
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    pub fn __exit__(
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
