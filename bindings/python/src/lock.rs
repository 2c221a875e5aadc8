//! Locks.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Txn, blocking};
use cfgstore_common::IgnorePoison;
use cfgstore_local::{HeldLock, Store};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::aio;
use crate::argument::Seconds;
use crate::detach::DetachOnDrop;
use crate::errors::{self, IntoPython};
use crate::wait::waiting;

/// A lock acquired through a Client. A with or async with statement releases it. It is renewed automatically until
/// it is released or garbage collected, or the process exits. A forked child does not hold it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Lock {
    token: i64,
    key: Vec<u8>,
    /// Never locked while Python code runs, because a thread switch could then cause a deadlock.
    held: Mutex<Option<DetachOnDrop<HeldLock>>>,
}

impl Lock {
    pub fn new(store: &Store, lock: blocking::Lock) -> Lock {
        Lock::of(store.hold(lock))
    }

    pub fn of(held: HeldLock) -> Lock {
        Lock {
            token: held.token(),
            key: held.key().to_vec(),
            held: Mutex::new(Some(DetachOnDrop::new(held))),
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
        self.with_held(py, move |held| call(held.store()))
    }

    fn with_held<T: Send + 'static>(
        &self,
        py: Python<'_>,
        call: impl FnOnce(&HeldLock) -> cfgstore_client::Result<T> + Send + 'static,
    ) -> PyResult<T> {
        let held = self.held.lock().ignore_poison().as_deref().cloned();
        waiting(py, move || call(&held.ok_or_else(released)?))?.into_python(py)
    }

    fn checked(&self, py: Python<'_>) -> PyResult<cfgstore_client::Result<()>> {
        let held = match self.held.lock().ignore_poison().as_deref() {
            None => return Ok(Err(released())),
            Some(held) => match held.try_check() {
                Some(known) => return Ok(known),
                None => held.clone(),
            },
        };
        waiting(py, move || held.check())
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
    ///
    /// While another call upgrades or downgrades the lock, it makes one request, and raises its error if that fails.
    fn is_held(&self, py: Python<'_>) -> PyResult<bool> {
        match self.checked(py)? {
            Err(error) if error.kind == ErrorKind::LockLost => Ok(false),
            checked => checked.map(|()| true).into_python(py),
        }
    }

    /// Raises LockLost, with the reason, unless it is still held.
    pub fn check(&self, py: Python<'_>) -> PyResult<()> {
        self.checked(py)?.into_python(py)
    }

    /// Turns a read lock into a write lock, once the other readers have left. It goes ahead of waiting writers, and
    /// keeps its token. A write lock stays as it is.
    ///
    /// Raises LockBusyError if other readers remain after wait seconds, or if one of them waits for this holder. The
    /// read lock is then still held. Raises InvalidArgument unless the lock is from read_lock() or write_lock().
    #[pyo3(signature = (wait=Seconds(Duration::ZERO)), text_signature = "($self, wait=0.0)")]
    fn upgrade(&self, py: Python<'_>, wait: Seconds) -> PyResult<()> {
        self.with_held(py, move |held| held.upgrade(wait.0))
    }

    /// Turns a write lock into a read lock, without letting another writer in between.
    fn downgrade(&self, py: Python<'_>) -> PyResult<()> {
        self.with_held(py, HeldLock::downgrade)
    }

    /// Releases the lock and waits until it is free. Releasing it again does nothing. Raises LockLost if the
    /// lock was already lost, so that another client may have held it. An upgrade() that is waiting raises LockLost.
    pub fn release(&self, py: Python<'_>) -> PyResult<()> {
        let taken = self.held.lock().ignore_poison().take();
        match taken {
            Some(taken) => waiting(py, move || taken.release())?.into_python(py),
            None => Ok(()),
        }
    }

    /// The methods of this object as coroutines, such as `await lock.aio.release()`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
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
