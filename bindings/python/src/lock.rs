//! Locks.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Txn};
use cfgstore_common::IgnorePoison;
use cfgstore_local::{HeldLock, Store};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::aio;
use crate::argument::Seconds;
use crate::caller::{Caller, Runner};
use crate::detach::DetachOnDrop;
use crate::dropped;
use crate::errors::{self, IntoPython};
use crate::wait::waiting;

/// A lock acquired through a Client. It is renewed automatically until release(), the end of its with or async with
/// block, the end of its request, or the exit of the process. A forked child does not hold it.
///
/// Dropping this object releases nothing, and neither does closing the client or the end of a thread or task. A lock
/// ends with its object only if its task has ended by a cancellation, or if its client was closed during its request.
/// The lock of a job, a barrier, a latch or a share always ends with its objects.
///
/// A lock fences the writes of its holder, through every client of the same store and user. Once it is lost, each write
/// of keys stores nothing and raises LockLost, until the lock is released or taken again. The holder is the thread, task
/// or greenlet that asked for the lock, and any that enters its with block. The tasks and gevent greenlets that a holder
/// starts are fenced too, and so is asyncio.to_thread(). Another thread is if it runs in a copy of the holder's context.
/// The locks of jobs, barriers and shares do not fence; use Transaction.if_held() for them.
///
/// The end of a with block raises LockLost if the lock was lost during the block. It raises nothing if only the release
/// fails, which then finishes in the background.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Lock {
    token: i64,
    key: Vec<u8>,
    /// Never locked while Python code runs, because a thread switch could then cause a deadlock.
    held: Mutex<Option<DetachOnDrop<HeldLock>>>,
    /// Set if the lock outlives this object.
    taker: Mutex<Option<Arc<Runner>>>,
}

impl Lock {
    /// Returns an object whose end is the end of the lock.
    pub fn of(held: HeldLock) -> Lock {
        Lock {
            token: held.token(),
            key: held.key().to_vec(),
            held: Mutex::new(Some(DetachOnDrop::new(held))),
            taker: Mutex::new(None),
        }
    }

    /// Returns an object that the lock outlives. A call that is canceled must not make one, because nobody would get it.
    pub fn lasting(held: HeldLock, taker: Arc<Runner>) -> Lock {
        let lock = Lock::of(held);
        *lock.taker.lock().ignore_poison() = Some(taker);
        lock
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

    /// Like [`Lock::call`], for a call that needs the lock itself.
    pub fn with_held<T: Send + 'static>(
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

    /// Returns whether the program has released the lock, or has completed what it stands for.
    pub fn is_given_up(&self) -> bool {
        self.held.lock().ignore_poison().is_none()
    }

    fn release_with(
        &self,
        py: Python<'_>,
        release: fn(&HeldLock) -> cfgstore_client::Result<()>,
    ) -> PyResult<()> {
        let taken = self.held.lock().ignore_poison().take();
        match taken {
            Some(taken) => waiting(py, move || release(&taken))?.into_python(py),
            None => Ok(()),
        }
    }

    /// Begins a block, whose writes the lock fences even if another thread or task has taken it.
    fn enter(&self, py: Python<'_>) -> PyResult<()> {
        let caller = Caller::asking(py)?;
        if let Some(held) = &*self.held.lock().ignore_poison() {
            caller.core.adopt(held);
        }
        Ok(())
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let held = self.held.lock().ignore_poison().take();
        let taker = self.taker.lock().ignore_poison().take();
        if let (Some(held), Some(taker)) = (held, taker) {
            dropped::keep(held, taker);
        }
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
        self.release_with(py, HeldLock::release)
    }

    /// The methods of this object as coroutines, such as `await lock.aio.release()`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        slf.get().enter(slf.py())?;
        aio::call(slf.as_any(), "enter")
    }

    #[pyo3(signature = (*failure))]
    fn __aexit__<'py>(slf: &Bound<'py, Self>, failure: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        // The block is over, even if the coroutine cannot run any more because its event loop is closed.
        let taker = slf.get().taker.lock().ignore_poison().take();
        drop(taker);
        aio::exit(slf.as_any(), failure)
    }

    fn __enter__(slf: Bound<'_, Self>) -> PyResult<Bound<'_, Self>> {
        // If a signal handler raises here, the block does not begin, and nothing else would release the lock.
        slf.get().enter(slf.py()).inspect_err(|_| slf.get().discard())?;
        Ok(slf)
    }

    pub fn __exit__(
        &self,
        py: Python<'_>,
        kind: &Bound<'_, PyAny>,
        _error: &Bound<'_, PyAny>,
        _trace: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        match self.release_with(py, HeldLock::release_after_work) {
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
