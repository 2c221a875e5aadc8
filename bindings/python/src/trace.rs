//! Finds the distributed trace to which a request belongs.

use cfgstore_client::trace::TraceContext;
use pyo3::exceptions::{PyAttributeError, PyImportError, PyTypeError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString};

use crate::wait::imported;

/// Takes a tracer's module, and writes the headers of its active span into a dictionary.
type Inject = for<'py> fn(&Bound<'py, PyAny>, &Bound<'py, PyDict>) -> PyResult<()>;

/// A tracer is asked only if the application has imported its module.
const TRACERS: [(&str, Inject); 2] = [("ddtrace", datadog), ("opentelemetry.trace", opentelemetry)];

/// Returns `cfgstore.trace_headers`, a `ContextVar` that takes precedence over the tracers.
pub(crate) fn headers_variable(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static VARIABLE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let create = || {
        py.import("contextvars")?
            .call_method1("ContextVar", ("cfgstore.trace_headers",))
    };
    Ok(VARIABLE
        .get_or_try_init(py, || create().map(Bound::unbind))?
        .bind(py))
}

/// Returns the context for a request that the current thread or task is about to send.
pub(crate) fn context(py: Python<'_>) -> PyResult<Option<TraceContext>> {
    let given = headers_variable(py)?.call_method1("get", (py.None(),))?;
    if !given.is_none() {
        return parse(&given);
    }
    for (name, inject) in TRACERS {
        let Some(module) = imported(&PyString::new(py, name))? else {
            continue;
        };
        let headers = PyDict::new(py);
        match inject(&module, &headers).and_then(|()| parse(&headers)) {
            Ok(None) => {}
            Err(error) if is_api_mismatch(py, &error) => {}
            found => return found,
        }
    }
    Ok(None)
}

/// An unknown version of a tracer must not fail a request. Other exceptions may come from a signal handler.
fn is_api_mismatch(py: Python<'_>, error: &PyErr) -> bool {
    error.is_instance_of::<PyImportError>(py)
        || error.is_instance_of::<PyAttributeError>(py)
        || error.is_instance_of::<PyTypeError>(py)
}

fn parse(headers: &Bound<'_, PyAny>) -> PyResult<Option<TraceContext>> {
    // The headers may come from an HTTP request, so an invalid value counts as absent.
    let header = |name: &str| -> PyResult<String> {
        Ok(headers
            .call_method1("get", (name, ""))?
            .extract()
            .unwrap_or_default())
    };
    Ok(TraceContext::parse(
        header("traceparent")?.as_bytes(),
        header("tracestate")?.as_bytes(),
    ))
}

fn datadog(module: &Bound<'_, PyAny>, headers: &Bound<'_, PyDict>) -> PyResult<()> {
    let context = module.getattr("tracer")?.call_method0("current_trace_context")?;
    if !context.is_none() {
        let propagator = module
            .py()
            .import("ddtrace.propagation.http")?
            .getattr("HTTPPropagator")?;
        propagator.call_method1("inject", (context, headers))?;
    }
    Ok(())
}

fn opentelemetry(module: &Bound<'_, PyAny>, headers: &Bound<'_, PyDict>) -> PyResult<()> {
    let propagation = module
        .py()
        .import("opentelemetry.trace.propagation.tracecontext")?;
    let propagator = propagation.call_method0("TraceContextTextMapPropagator")?;
    propagator.call_method1("inject", (headers,)).map(drop)
}
