//! The leader latch, the double barrier, jobs and shared work. Each of them lasts as long as its lock.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::{self as client, blocking};
use cfgstore_local::{CallerId, Store};
use pyo3::prelude::*;
use pyo3::types::PyTuple;

use crate::aio;
use crate::argument::Seconds;
use crate::caller::Caller;
use crate::detach::DetachOnDrop;
use crate::errors::{IntoPython, invalid};
use crate::lock::Lock;
use crate::value;

/// The default wait at a barrier.
pub(crate) const BARRIER_WAIT: Duration = Duration::from_secs(60);

/// A recipe with its lock.
pub(crate) struct Held<T> {
    recipe: T,
    lock: Py<Lock>,
}

impl<T> Held<T> {
    pub fn new(py: Python<'_>, (lock, recipe): (Lock, T)) -> PyResult<Held<T>> {
        Ok(Held {
            recipe,
            lock: Py::new(py, lock)?,
        })
    }
}

/// Wraps the lock of a recipe. This needs no GIL.
pub(crate) fn with_store<T>(
    store: &Store,
    caller: CallerId,
    (lock, recipe): (blocking::Lock, T),
) -> (Lock, T) {
    (Lock::of(store.hold(lock, caller)), recipe)
}

/// A candidacy in an election, created by Client.leader_latch(). A with statement closes it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct LeaderLatch(pub Held<client::LeaderLatch>);

#[pymethods]
impl LeaderLatch {
    /// Returns the leader's Lock once this candidate leads. After wait seconds it returns None, and the
    /// candidate keeps its position. Raises LockLost if the candidacy has ended.
    ///
    /// The leader's lock fences the caller's writes, until the latch is closed or both objects are dropped.
    #[pyo3(signature = (wait=Seconds(Duration::ZERO)), text_signature = "($self, wait=0.0)")]
    fn await_leadership(&self, py: Python<'_>, wait: Seconds) -> PyResult<Option<Py<Lock>>> {
        let Held { recipe, lock } = &self.0;
        lock.get().check(py)?;
        let recipe = recipe.clone();
        let caller = Caller::asking(py)?.core;
        let leads = lock.get().with_held(py, move |held| {
            let leads = held
                .store()
                .synced(|client| client.await_leadership(&recipe, wait.0))?;
            if leads {
                caller.lead(held)?;
            }
            Ok(leads)
        })?;
        lock.get().check(py)?;
        Ok(leads.then(|| lock.clone_ref(py)))
    }

    /// Ends the candidacy, and with it the leadership. See Lock.release().
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        self.0.lock.get().release(py)
    }

    /// The methods of this object as coroutines, such as `await latch.aio.await_leadership(5)`. See help(cfgstore).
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

    fn __exit__(
        &self,
        py: Python<'_>,
        kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        trace: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        self.0.lock.get().__exit__(py, kind, error, trace)
    }
}

/// A party that has entered a barrier with Client.double_barrier().
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct DoubleBarrier(pub Held<client::DoubleBarrier>);

#[pymethods]
impl DoubleBarrier {
    /// The party's Lock. If it ends before leave(), the others do not wait for this party.
    #[getter]
    fn lock(&self, py: Python<'_>) -> Py<Lock> {
        self.0.lock.clone_ref(py)
    }

    /// The methods of this object as coroutines, such as `await barrier.aio.leave()`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    /// Waits until all parties have finished, and ends the lock. Raises Timeout after wait seconds, and can
    /// then be called again.
    #[pyo3(signature = (wait=Seconds(BARRIER_WAIT)), text_signature = "($self, wait=60.0)")]
    fn leave(&self, py: Python<'_>, wait: Seconds) -> PyResult<()> {
        let Held { recipe, lock } = &self.0;
        let recipe = recipe.clone();
        lock.get().call(py, move |store| {
            store.synced(|client| client.leave_barrier(&recipe, wait.0))
        })?;
        lock.get().discard();
        Ok(())
    }
}

/// A job from Client.take_job(). It returns to its queue unless complete() is called, at the latest when its
/// process exits. A with statement returns it too. If that block ends without an exception, and without complete() or
/// release(), it also raises InvalidArgument.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Job(pub Held<client::Job>);

#[pymethods]
impl Job {
    /// The id that Client.put_job() returned.
    #[getter]
    fn id(&self) -> String {
        self.0.recipe.id()
    }

    /// How often the job has been taken, including this time.
    #[getter]
    fn attempts(&self) -> i64 {
        self.0.recipe.attempts()
    }

    /// The Lock on this job. Its token is greater than that of every earlier attempt.
    #[getter]
    fn lock(&self, py: Python<'_>) -> Py<Lock> {
        self.0.lock.clone_ref(py)
    }

    /// Returns the payload, decoded as by Client.get(). Raises Sealed if it cannot be decrypted.
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        value::decode(py, self.0.recipe.payload().into_python(py)?)
    }

    /// Removes the job from its queue and ends the lock. Raises LockLost if this worker no longer holds the
    /// job. After any other error, it can be called again.
    fn complete(&self, py: Python<'_>) -> PyResult<()> {
        let Held { recipe, lock } = &self.0;
        let recipe = recipe.clone();
        lock.get().call(py, move |store| {
            store
                .client()
                .run(async |client| client.complete_job(&recipe).await)
        })?;
        lock.get().discard();
        Ok(())
    }

    /// Returns the job to the front of its queue, unless it is completed. See Lock.release().
    fn release(&self, py: Python<'_>) -> PyResult<()> {
        self.0.lock.get().release(py)
    }

    /// The methods of this object as coroutines, such as `await job.aio.complete()`. See help(cfgstore).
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

    fn __exit__(
        &self,
        py: Python<'_>,
        kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        trace: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        let lock = self.0.lock.get();
        let is_undecided = kind.is_none() && !lock.is_given_up();
        lock.__exit__(py, kind, error, trace)?;
        if is_undecided {
            let id = self.id();
            let message = format_args!(
                "job {id} is back in its queue and will run again, because its with block has ended without a \
                 decision; call complete() when the work is done, or release() to give the job back"
            );
            return Err(invalid(py, message));
        }
        Ok(())
    }
}

/// One worker's place in shared work, created by Client.share(). Its parts end with this object. A with statement
/// closes it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct Share(pub Held<DetachOnDrop<blocking::Share>>);

#[pymethods]
impl Share {
    /// Takes and hands over parts, and returns those on which this worker should work now: a dict from each part's
    /// number to its Lock. It returns as soon as these or standby_parts() differ from the previous call, and
    /// otherwise after wait seconds.
    ///
    /// A part that must move is first left out of the result. It stays held until the next call, or until its Lock is
    /// released. Raises LockLost once the worker has ended. After another Error, the previous result still holds. A
    /// cancelled call may have lost its result, so stop the work on all parts before the next one.
    #[pyo3(signature = (wait=Seconds(Duration::ZERO)), text_signature = "($self, wait=0.0)")]
    fn rebalance(&self, py: Python<'_>, wait: Seconds) -> PyResult<BTreeMap<i64, Lock>> {
        let share = self.0.recipe.clone();
        self.0.lock.get().call(py, move |store| {
            let parts = store.rebalance(&share, wait.0)?;
            Ok(parts
                .into_iter()
                .map(|(part, held)| (part, Lock::of(held)))
                .collect())
        })
    }

    /// Returns the parts of which this worker was a standby when rebalance() last returned. Raises LockLost once the
    /// worker has ended.
    fn standby_parts(&self, py: Python<'_>) -> PyResult<Vec<i64>> {
        self.0.lock.get().check(py)?;
        self.0.recipe.standby_parts().into_python(py)
    }

    /// Gives up all parts at once, and ends the worker. See Lock.release().
    fn close(&self, py: Python<'_>) -> PyResult<()> {
        self.0.lock.get().release(py)
    }

    /// The methods of this object as coroutines, such as `await share.aio.rebalance(5)`. See help(cfgstore).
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

    fn __exit__(
        &self,
        py: Python<'_>,
        kind: &Bound<'_, PyAny>,
        error: &Bound<'_, PyAny>,
        trace: &Bound<'_, PyAny>,
    ) -> PyResult<()> {
        self.0.lock.get().__exit__(py, kind, error, trace)
    }
}
