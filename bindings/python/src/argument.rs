//! Arguments as Python passes them.

use std::borrow::Cow;
use std::time::Duration;

use cfgstore_client::{LockOptions, checked_ttl};
use pyo3::exceptions::PyTypeError;
use pyo3::ffi;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::errors::{IntoPython, invalid};
use crate::exit::guard_against_thread_exit;

/// A key, prefix or name: str, as UTF-8 with surrogate escapes undone, or bytes.
#[derive(Default)]
pub(crate) struct Key(pub Vec<u8>);

impl<'py> FromPyObject<'_, 'py> for Key {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Key> {
        guard_against_thread_exit();
        if let Ok(text) = object.cast::<PyString>() {
            if let Ok(plain) = text.to_cow() {
                return Ok(Key(plain.into_owned().into_bytes()));
            }
            let encoded = text.call_method1("encode", ("utf-8", "surrogateescape"));
            let encoded = encoded.map_err(|error| {
                invalid(
                    object.py(),
                    format_args!("the key cannot be encoded as UTF-8: {error}"),
                )
            })?;
            return Ok(Key(encoded.cast::<PyBytes>()?.as_bytes().to_vec()));
        }
        match object.cast::<PyBytes>() {
            Ok(bytes) => Ok(Key(bytes.as_bytes().to_vec())),
            Err(_) => Err(PyTypeError::new_err(format!(
                "a key is str or bytes, not {}",
                object.get_type().name()?
            ))),
        }
    }
}

unsafe extern "C" {
    /// Python 3.9 has this function, but PyO3 offers it only from 3.10 on, which added it to the stable ABI.
    fn PyUnicode_AsUTF8AndSize(text: *mut ffi::PyObject, length: *mut ffi::Py_ssize_t) -> *const u8;
}

/// Converts like [`Key`], but does not copy an ordinary str.
#[inline]
pub(crate) fn borrow_key<'a>(key: &'a Bound<'_, PyAny>) -> PyResult<Cow<'a, [u8]>> {
    if key.is_exact_instance_of::<PyString>() {
        let mut length = 0;
        // SAFETY: `key` is a str, which keeps its UTF-8 form unchanged for as long as it lives.
        unsafe {
            let text = PyUnicode_AsUTF8AndSize(key.as_ptr(), &raw mut length);
            if !text.is_null() {
                return Ok(Cow::Borrowed(std::slice::from_raw_parts(
                    text,
                    length.cast_unsigned(),
                )));
            }
            ffi::PyErr_Clear();
        }
    }
    Ok(Cow::Owned(key.extract::<Key>()?.0))
}

/// Longer times are clamped to this, so that deadlines cannot overflow.
const LONGEST_SECS: f64 = 100.0 * 365.0 * 24.0 * 3600.0;

/// A non-negative time in seconds. Infinity is allowed.
pub(crate) struct Seconds(pub Duration);

impl<'py> FromPyObject<'_, 'py> for Seconds {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Seconds> {
        guard_against_thread_exit();
        let seconds: f64 = object.extract()?;
        if seconds.is_nan() || seconds < 0.0 {
            let message = format_args!("{seconds} is not a valid time in seconds; it must be 0 or more");
            return Err(invalid(object.py(), message));
        }
        Ok(Seconds(Duration::from_secs_f64(seconds.min(LONGEST_SECS))))
    }
}

/// The time to live of a key, in seconds.
pub(crate) struct Ttl(pub Duration);

impl<'py> FromPyObject<'_, 'py> for Ttl {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Ttl> {
        guard_against_thread_exit();
        checked_ttl(object.extract()?).map(Ttl).into_python(object.py())
    }
}

pub(crate) fn lock_options(Seconds(ttl): Seconds, Seconds(wait): Seconds) -> LockOptions {
    LockOptions { ttl, wait }
}

/// The `default` argument of a read. If it is omitted, a missing key raises an exception.
pub(crate) enum Fallback {
    Raise,
    Value(Py<PyAny>),
}

impl<'py> FromPyObject<'_, 'py> for Fallback {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Fallback> {
        Ok(Fallback::Value(object.to_owned().unbind()))
    }
}
