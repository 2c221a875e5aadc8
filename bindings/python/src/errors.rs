//! The exceptions: one class for each kind of failure that the client core knows.

use std::fmt;

use cfgstore_client::{Error, ErrorKind, LockHolder};
use pyo3::exceptions::{PyException, PyKeyError, PyTimeoutError, PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyDict, PyString, PyTuple, PyType};

use crate::exit::guard_against_thread_exit;
use crate::value;

const BASE_DOC: &str = "The base class of all cfgstore exceptions.\n\n\
    retryable: the same call may succeed later with nothing changed.\n\
    maybe_committed: the call was a write that may have happened, or may still happen; call sync() and read before you retry. \
    Such a failure is never retryable.";

const BUSY_DOC: &str = "The store works, but another client holds the lock or all permits.\n\n\
    holder_host, holder_pid, holder_client: the holder's host, process id and client_name, in its own words.\n\
    holder_since: when it asked for the lock, in seconds since 1970 by its own clock.\n\
    holder_is_this_process: whether it is the process that was refused. Locks are not reentrant.\n\
    Of several readers or permits, the holder is this process, or else the oldest. The first four are None if it is \
    unknown: a client of etcd, or any holder if the store is etcd.";
const WRONG_TYPE_DOC: &str = "A value does not have the type that a typed read asked for. Also a TypeError.";

/// Returns the docstring of an exception class.
fn doc(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::NotFound => "The key does not exist. Also a KeyError.",
        ErrorKind::Conflict => {
            "A key is not at the revision that was asked for. conflicts: a tuple of (key, wanted, current), where 0 \
             means that the key does not exist, and a wanted -1 means that it must exist."
        }
        ErrorKind::InvalidArgument => "An argument is invalid, so retrying does not help. Also a ValueError.",
        ErrorKind::TooLarge => "A key, value or request is over a limit.",
        ErrorKind::Unavailable => "No server could be reached, or it cannot serve now.",
        ErrorKind::Timeout => "The call or the requested wait timed out. Also a TimeoutError.",
        ErrorKind::Denied => "The caller lacks permission.",
        ErrorKind::Compacted => {
            "The requested history is no longer available. Read the current state and continue from there."
        }
        ErrorKind::LockLost => "The lock is no longer held. Stop the work that it protects.",
        ErrorKind::Exhausted => "A quota, memory or disk is full.",
        ErrorKind::Corrupt => "Data is damaged.",
        ErrorKind::NotSynced => "The host has no copy of the configuration yet.",
        ErrorKind::Unsupported => "The server or this kind of address does not support the operation.",
        ErrorKind::Canceled => "The call was cancelled before it completed.",
        ErrorKind::Internal => "An internal error in cfgstore. Please report it.",
        ErrorKind::Sealed => "A value could not be encrypted or decrypted.",
        ErrorKind::SchemaViolation => {
            "A value violates its schema. violations: a tuple of (key, path, message) for the first violations; the path is a JSON \
             Pointer into the value."
        }
        ErrorKind::Unauthenticated => {
            "The store needs a user and the caller named none, or it does not accept the user's password."
        }
        ErrorKind::Tls => {
            "The TLS handshake failed, for example because one side does not trust the other's certificate."
        }
        ErrorKind::Protected => {
            "The key changes only through a change set, or a change set lacks approvals. Nothing was written."
        }
    }
}

/// Returns the built-in exception that Python code expects for this kind of failure.
fn builtin_base(py: Python<'_>, kind: ErrorKind) -> Option<Bound<'_, PyType>> {
    match kind {
        ErrorKind::NotFound => Some(py.get_type::<PyKeyError>()),
        ErrorKind::InvalidArgument => Some(py.get_type::<PyValueError>()),
        ErrorKind::Timeout => Some(py.get_type::<PyTimeoutError>()),
        _ => None,
    }
}

struct Classes {
    base: Py<PyType>,
    /// In the order of [`ErrorKind::ALL`].
    of_kind: Vec<Py<PyType>>,
    busy: Py<PyType>,
    wrong_type: Py<PyType>,
}

static CLASSES: PyOnceLock<Classes> = PyOnceLock::new();

fn classes(py: Python<'_>) -> PyResult<&Classes> {
    CLASSES.get_or_try_init(py, || {
        let members = PyDict::new(py);
        members.set_item("retryable", false)?;
        members.set_item("maybe_committed", false)?;
        let exception = py.get_type::<PyException>();
        // KeyError would put the message in quotes.
        members.set_item("__str__", exception.getattr("__str__")?)?;
        let base = create_class(py, "Error", BASE_DOC, PyTuple::new(py, [exception])?, members)?;
        let mut of_kind = Vec::new();
        for kind in ErrorKind::ALL {
            let bases: Vec<_> = [Some(base.clone()), builtin_base(py, kind)]
                .into_iter()
                .flatten()
                .collect();
            let bases = PyTuple::new(py, bases)?;
            let members = PyDict::new(py);
            if kind == ErrorKind::Conflict {
                members.set_item("conflicts", PyTuple::empty(py))?;
            }
            if kind == ErrorKind::SchemaViolation {
                members.set_item("violations", PyTuple::empty(py))?;
            }
            of_kind.push(create_class(py, kind.name(), doc(kind), bases, members)?.unbind());
        }
        let timeout = PyTuple::new(py, [&of_kind[ErrorKind::Timeout as usize - 1]])?;
        let type_error = PyTuple::new(py, [&base, &py.get_type::<PyTypeError>()])?;
        Ok(Classes {
            busy: create_class(py, "LockBusyError", BUSY_DOC, timeout, holder_fields(py, None)?)?.unbind(),
            wrong_type: create_class(py, "WrongType", WRONG_TYPE_DOC, type_error, PyDict::new(py))?.unbind(),
            base: base.unbind(),
            of_kind,
        })
    })
}

/// Returns the attributes of a LockBusyError.
fn holder_fields<'py>(py: Python<'py>, holder: Option<&LockHolder>) -> PyResult<Bound<'py, PyDict>> {
    let fields = PyDict::new(py);
    fields.set_item("holder_host", holder.map(|holder| &holder.host))?;
    fields.set_item("holder_pid", holder.map(|holder| holder.pid))?;
    fields.set_item("holder_client", holder.map(|holder| &holder.client))?;
    fields.set_item("holder_since", holder.map(LockHolder::since_unix_secs))?;
    fields.set_item(
        "holder_is_this_process",
        holder.is_some_and(|holder| holder.is_this_process),
    )?;
    Ok(fields)
}

fn create_class<'py>(
    py: Python<'py>,
    name: &str,
    doc: &str,
    bases: Bound<'py, PyTuple>,
    members: Bound<'py, PyDict>,
) -> PyResult<Bound<'py, PyType>> {
    members.set_item("__doc__", doc)?;
    members.set_item("__module__", "cfgstore")?;
    Ok(py
        .get_type::<PyType>()
        .call1((name, bases, members))?
        .cast_into()?)
}

fn class_of(py: Python<'_>, kind: ErrorKind) -> PyResult<&Bound<'_, PyType>> {
    // Kinds are numbered from 1, in the order of `ALL`.
    Ok(classes(py)?.of_kind[kind as usize - 1].bind(py))
}

pub(crate) fn add_to(module: &Bound<'_, PyModule>) -> PyResult<()> {
    let py = module.py();
    module.add("Error", classes(py)?.base.bind(py))?;
    module.add("LockBusyError", classes(py)?.busy.bind(py))?;
    module.add("WrongType", classes(py)?.wrong_type.bind(py))?;
    ErrorKind::ALL
        .iter()
        .try_for_each(|kind| module.add(kind.name(), class_of(py, *kind)?))
}

/// Whether an exception is one of this module's.
pub(crate) fn is_ours(py: Python<'_>, error: &PyErr) -> bool {
    classes(py).is_ok_and(|classes| error.is_instance(py, classes.base.bind(py)))
}

/// Whether an exception is that of an error of this kind.
pub(crate) fn has_kind(py: Python<'_>, error: &PyErr, kind: ErrorKind) -> bool {
    class_of(py, kind).is_ok_and(|class| error.is_instance(py, class))
}

/// Converts an error to its exception.
pub(crate) fn raised(py: Python<'_>, error: &Error) -> PyErr {
    guard_against_thread_exit();
    build(py, error).unwrap_or_else(|failed| failed)
}

fn build(py: Python<'_>, error: &Error) -> PyResult<PyErr> {
    let class = if error.is_busy {
        classes(py)?.busy.bind(py)
    } else {
        class_of(py, error.kind)?
    };
    let exception = class.call1((&error.message,))?;
    exception.setattr("retryable", error.retryable())?;
    exception.setattr("maybe_committed", error.maybe_committed)?;
    if let Some(holder) = &error.holder {
        for (name, value) in holder_fields(py, Some(holder))? {
            exception.setattr(name.cast_into::<PyString>()?, value)?;
        }
    }
    if error.kind == ErrorKind::Conflict {
        let conflicts = error.conflicts.iter();
        let conflicts: Vec<_> = conflicts
            .map(|conflict| Ok((value::key(py, &conflict.key)?, conflict.wanted, conflict.current)))
            .collect::<PyResult<_>>()?;
        exception.setattr("conflicts", PyTuple::new(py, conflicts)?)?;
    }
    if error.kind == ErrorKind::SchemaViolation {
        let violations = error.violations.list.iter();
        let violations: Vec<_> = violations
            .map(|violation| {
                Ok((
                    value::key(py, &violation.key)?,
                    &violation.path,
                    &violation.message,
                ))
            })
            .collect::<PyResult<_>>()?;
        exception.setattr("violations", PyTuple::new(py, violations)?)?;
    }
    Ok(PyErr::from_value(exception))
}

/// Creates an InvalidArgument exception.
pub(crate) fn invalid(py: Python<'_>, message: impl fmt::Display) -> PyErr {
    raised(py, &Error::new(ErrorKind::InvalidArgument, message.to_string()))
}

/// Creates a WrongType exception.
pub(crate) fn wrong_type(py: Python<'_>, message: String) -> PyErr {
    guard_against_thread_exit();
    let exception = classes(py).and_then(|classes| classes.wrong_type.bind(py).call1((message,)));
    exception.map_or_else(|failed| failed, PyErr::from_value)
}

/// Converts errors of the client core to exceptions.
pub(crate) trait IntoPython<T> {
    fn into_python(self, py: Python<'_>) -> PyResult<T>;
}

impl<T> IntoPython<T> for cfgstore_client::Result<T> {
    fn into_python(self, py: Python<'_>) -> PyResult<T> {
        self.map_err(|error| raised(py, &error))
    }
}
