//! The Python class `ValueWatch`, which yields the present value of one name and then each new one.
//!
//! [`cfgstore_local::ValueWatch`] does the watching. This file releases the GIL around its waits, and decodes its
//! values.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_local::{LoopWait, Store, ValueReading};
use pyo3::exceptions::PyStopIteration;
use pyo3::prelude::*;
use pyo3::types::PyTuple;
use pyo3::{PyTraverseError, PyVisit};

use crate::argument::{Fallback, Seconds};
use crate::detach::DetachOnDrop;
use crate::errors::IntoPython;
use crate::reader::not_found;
use crate::wait::{wait_readable, waiting_untraced, without_gil};
use crate::{aio, gevent, value};

/// Yields what get() would return for one name: first the present value, and then each new one. Iterate over it with
/// for or async for, or call poll() between other work. A with or async with statement closes it.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct ValueWatch {
    watch: DetachOnDrop<Arc<cfgstore_local::ValueWatch>>,
    default: Fallback,
    /// How long an iteration waits for a value.
    timeout: Option<Duration>,
}

impl ValueWatch {
    pub fn new(
        py: Python<'_>,
        store: &Store,
        name: &[u8],
        default: Fallback,
        timeout: Option<Duration>,
    ) -> PyResult<ValueWatch> {
        // The watch compares values with the default's JSON. A default that cannot be encoded equals no stored value,
        // so the error is ignored.
        let default_json = match &default {
            Fallback::Value(default) => value::encode(default.bind(py)).ok(),
            Fallback::Raise => None,
        };
        let watch = store.watch_value(name, default_json).into_python(py)?;
        Ok(ValueWatch {
            watch: DetachOnDrop::new(Arc::new(watch)),
            default,
            timeout,
        })
    }

    /// Waits until there is a value to take. Returns false after the deadline, and once the watch is closed.
    fn wait(&self, py: Python<'_>, deadline: Option<Instant>) -> PyResult<bool> {
        loop {
            let left = deadline.map_or(Duration::MAX, |deadline| {
                deadline.saturating_duration_since(Instant::now())
            });
            // A greenlet sleeps in gevent's event loop. On a thread of its own, each one would need a pipe.
            let sleeps_in_loop = !left.is_zero() && gevent::is_active(py)?;
            let limit = if sleeps_in_loop { Duration::ZERO } else { left };
            let watch = Arc::clone(&self.watch);
            // With a zero timeout, a read of the mirror (the host's copy of the store in shared memory) cannot block.
            // Releasing the GIL is then enough. Any other wait must be interruptible.
            let has_new_value = if limit.is_zero() && watch.reads_mirror() {
                without_gil(py, move || watch.wait(limit))?
            } else {
                waiting_untraced(py, move || watch.wait(limit))?
            };
            py.check_signals()?;

            if has_new_value.into_python(py)? {
                return Ok(true);
            }
            if left.is_zero() || self.watch.is_stopped() {
                return Ok(false);
            }
            if sleeps_in_loop {
                self.sleep_in_greenlet(py, left)?;
            }
        }
    }

    fn sleep_in_greenlet(&self, py: Python<'_>, limit: Duration) -> PyResult<()> {
        thread_local! {
            /// Its address identifies the thread, which has one event loop.
            static EVENT_LOOP: u8 = const { 0 };
        }
        let event_loop = EVENT_LOOP.with(|marker| std::ptr::from_ref(marker).addr() as u64);
        let wait = self.watch.wait_in_loop(event_loop).into_python(py)?;
        let end = Instant::now() + limit.min(wait.time_left());
        while !wait.is_due() && Instant::now() < end {
            wait_readable(py, &[wait.fd()], end.saturating_duration_since(Instant::now()))?;
        }
        Ok(())
    }

    fn decode<'py>(&self, py: Python<'py>, reading: &ValueReading) -> PyResult<Bound<'py, PyAny>> {
        match (reading.value.clone().into_python(py)?, &self.default) {
            (Some(json), _) => value::decode(py, &json),
            (None, Fallback::Value(default)) => Ok(default.bind(py).clone()),
            (None, Fallback::Raise) => Err(not_found(py, self.watch.name())?),
        }
    }
}

/// Returns `None`, which means no deadline, if there is no timeout or it is too long to represent.
fn deadline_after(timeout: Option<Duration>) -> Option<Instant> {
    Instant::now().checked_add(timeout?)
}

#[pymethods]
impl ValueWatch {
    /// Returns whether there is a value that this watch has not reported yet, which value() then returns. The first call
    /// reports the present value. It waits at most timeout seconds, or forever with None. A closed watch returns False.
    #[pyo3(signature = (timeout=Some(Seconds(Duration::ZERO))), text_signature = "($self, timeout=0.0)")]
    fn poll(&self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<bool> {
        let deadline = deadline_after(timeout.map(|timeout| timeout.0));
        while self.wait(py, deadline)? {
            if self.watch.poll().is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the value that poll() has just reported, or else the present one. It raises as get() does.
    fn value<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let watch = Arc::clone(&self.watch);
        let reading = if watch.reads_mirror() {
            without_gil(py, move || watch.value())?
        } else {
            waiting_untraced(py, move || watch.value())?
        };
        self.decode(py, &*reading.into_python(py)?)
    }

    /// Returns a descriptor for select() or an event loop. When it is readable, call poll(). That is so about once a
    /// second without a change, and for good after close(). The watch owns it. A forked child must call fileno() again.
    fn fileno(&self, py: Python<'_>) -> PyResult<i32> {
        self.watch.fd().into_python(py)
    }

    /// Ends all loops over the watch. Another thread, task or signal handler may call it.
    fn close(&self, py: Python<'_>) {
        py.detach(|| self.watch.close());
    }

    fn __iter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    /// A stored null is a value, so the end of the iteration is an explicit exception.
    fn __next__<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let deadline = deadline_after(self.timeout);
        while self.wait(py, deadline)? {
            if let Some(reading) = self.watch.take() {
                return self.decode(py, &reading);
            }
        }
        Err(PyStopIteration::new_err(()))
    }

    /// The methods of this object as coroutines, such as `await watch.aio.poll(5)`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    fn __aiter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __anext__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        let timeout = slf.get().timeout.map(|timeout| timeout.as_secs_f64());
        aio::module(slf.py())?.call_method1("next_value", (slf, timeout))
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
        _kind: &Bound<'_, PyAny>,
        _error: &Bound<'_, PyAny>,
        _trace: &Bound<'_, PyAny>,
    ) {
        self.close(py);
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        match &self.default {
            Fallback::Value(default) => visit.call(default),
            Fallback::Raise => Ok(()),
        }
    }
}

// The asyncio wrapper `aio.py` calls `look` to test for a new value, and then `take` to mark it as reported.
/// The steps of [`ValueWatch::poll`] for `aio.py`. Only the last uses up a change, so a cancelled task loses none.
#[pyclass(frozen, module = "cfgstore")]
pub(crate) struct PollSteps(Py<ValueWatch>);

#[pymethods]
impl PollSteps {
    #[new]
    fn new(watch: Py<ValueWatch>) -> PollSteps {
        PollSteps(watch)
    }

    fn may_block(&self) -> bool {
        !self.0.get().watch.reads_mirror()
    }

    fn look(&self, py: Python<'_>) -> PyResult<bool> {
        self.0.get().wait(py, Some(Instant::now()))
    }

    fn take(&self) -> bool {
        self.0.get().watch.poll().is_some()
    }

    fn is_closed(&self) -> bool {
        self.0.get().watch.is_stopped()
    }

    fn begin_wait(&self, py: Python<'_>, event_loop: u64) -> PyResult<TaskWait> {
        let wait = self.0.get().watch.wait_in_loop(event_loop).into_python(py)?;
        Ok(TaskWait(Some(DetachOnDrop::new(wait))))
    }
}

/// A [`LoopWait`] for `aio.py`. It is `None` once it has ended.
#[pyclass(module = "cfgstore")]
struct TaskWait(Option<DetachOnDrop<LoopWait>>);

#[pymethods]
impl TaskWait {
    fn fileno(&self) -> Option<i32> {
        self.0.as_ref().map(|wait| wait.fd())
    }

    fn seconds_left(&self) -> f64 {
        self.0.as_ref().map_or(0.0, |wait| wait.time_left().as_secs_f64())
    }

    fn is_due(&self) -> bool {
        self.0.as_ref().is_none_or(|wait| wait.is_due())
    }

    fn end(&mut self) {
        self.0 = None;
    }
}
