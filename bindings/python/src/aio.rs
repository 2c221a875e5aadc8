//! The asyncio form of the Python module's calls that wait. Such a call runs on another thread, which its coroutine can
//! cancel. Most of this is in `aio.py`, which is compiled into the module so that the module remains one file.

use std::cell::RefCell;
use std::ffi::CString;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyTuple;

use crate::caller::carry_caller;
use crate::exit::guard_against_thread_exit;
use crate::value_watch::PollSteps;
use crate::watch::note_end_of_loop;

thread_local! {
    /// If this thread runs a call for a coroutine, the flag with which that coroutine cancels it.
    static CANCELED: RefCell<Option<Arc<AtomicBool>>> = const { RefCell::new(None) };
}

/// Lets a coroutine end the waits of the thread that runs its call.
#[pyclass(frozen, module = "cfgstore")]
#[derive(Default)]
struct Cancellation(Arc<AtomicBool>);

#[pymethods]
impl Cancellation {
    #[new]
    fn new() -> Cancellation {
        Cancellation::default()
    }

    fn cancel(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    fn __enter__(&self) {
        CANCELED.set(Some(self.0.clone()));
    }

    #[pyo3(signature = (*_failure))]
    fn __exit__(&self, _failure: Bound<'_, PyTuple>) {
        CANCELED.set(None);
    }
}

/// Returns whether this thread runs a call for a coroutine that has canceled it.
pub(crate) fn is_canceled() -> bool {
    CANCELED.with_borrow(|flag| flag.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed)))
}

/// Loads `aio.py` at its first use, so that other programs do not import asyncio.
pub(crate) fn module(py: Python<'_>) -> PyResult<&Bound<'_, PyModule>> {
    static MODULE: PyOnceLock<Py<PyModule>> = PyOnceLock::new();
    guard_against_thread_exit();
    if let Some(module) = MODULE.get(py) {
        return Ok(module.bind(py));
    }
    // Python code must not run under the lock of `MODULE`. So the module is built outside that lock: threads that race
    // each build one, and the first to finish is kept.
    let module = PyModule::new(py, "cfgstore.aio")?;
    module.add("Cancellation", py.get_type::<Cancellation>())?;
    module.add("PollSteps", py.get_type::<PollSteps>())?;
    module.add_function(wrap_pyfunction!(carry_caller, &module)?)?;
    module.add_function(wrap_pyfunction!(note_end_of_loop, &module)?)?;
    py.run(&CString::new(include_str!("aio.py"))?, Some(&module.dict()), None)?;
    Ok(MODULE.get_or_init(py, || module.unbind()).bind(py))
}

/// Calls the named function of `aio.py`, with `target` as its only argument.
pub(crate) fn call<'py>(target: &Bound<'py, PyAny>, function: &str) -> PyResult<Bound<'py, PyAny>> {
    module(target.py())?.call_method1(function, (target,))
}

/// Implements `__aexit__` by calling `leave` of `aio.py`. `failure` holds the arguments of `__aexit__`.
pub(crate) fn exit<'py>(
    target: &Bound<'py, PyAny>,
    failure: Bound<'py, PyTuple>,
) -> PyResult<Bound<'py, PyAny>> {
    module(target.py())?.call_method1("leave", (target, failure))
}
