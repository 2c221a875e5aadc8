//! Conversion of keys and values between Python objects and bytes.

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::{Error, ErrorKind};
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDict, PyList, PyString};

use crate::encode::{Refusal, to_json};
use crate::errors::{invalid, raised};
use crate::exit::guard_against_thread_exit;

/// Python's decoder recurses, and gets no deeper text, because the thread's stack may be small.
const MAX_RECURSION: usize = 32;
/// A tree is deeper than its values, so more levels can be read than written.
const MAX_READ_DEPTH: usize = 2 * json::MAX_DEPTH;

/// Converts a key to str, with surrogate escapes for bytes that are not UTF-8.
pub(crate) fn key<'py>(py: Python<'py>, key: &[u8]) -> PyResult<Bound<'py, PyString>> {
    match std::str::from_utf8(key) {
        Ok(text) => Ok(PyString::new(py, text)),
        Err(_) => {
            let decoded = PyBytes::new(py, key).call_method1("decode", ("utf-8", "surrogateescape"))?;
            Ok(decoded.cast_into()?)
        }
    }
}

/// Encodes a value as JSON.
pub(crate) fn encode(value: &Bound<'_, PyAny>) -> PyResult<Bytes> {
    guard_against_thread_exit();
    let py = value.py();
    to_json(value, encoder(py)?).map_err(|refusal| {
        let cause = match refusal {
            Refusal::Limit(error) => return raised(py, &error),
            Refusal::Python(cause) => cause,
        };
        let advice = if value.is_instance_of::<PyBytes>() {
            "; put_bytes() writes bytes"
        } else {
            ""
        };
        let what = cause.value(py).to_string();
        let error = invalid(
            py,
            format_args!("the value cannot be written as JSON: {what}{advice}"),
        );
        error.set_cause(py, Some(cause));
        error
    })
}

/// Decodes JSON. Other UTF-8 text is returned as str, and anything else as bytes.
pub(crate) fn decode<'py>(py: Python<'py>, value: &[u8]) -> PyResult<Bound<'py, PyAny>> {
    guard_against_thread_exit();
    let Ok(text) = std::str::from_utf8(value) else {
        return Ok(PyBytes::new(py, value).into_any());
    };
    let depth = json::depth(text);
    if depth > MAX_RECURSION && json::parse(value).is_none() {
        return Ok(PyString::new(py, text).into_any());
    }
    if depth > MAX_READ_DEPTH {
        let message = format!(
            "the value is JSON that is nested deeper than {MAX_READ_DEPTH} levels; get_bytes() reads it as it is"
        );
        return Err(raised(py, &Error::new(ErrorKind::TooLarge, message)));
    }
    let parse = || {
        if depth > MAX_RECURSION {
            decode_deep(py, text)
        } else {
            decoder(py)?.call1((text,))
        }
    };
    match parse() {
        // The error may come from a signal handler instead of the decoder, and valid JSON must not be cached as
        // text. Only an error of the decoder repeats.
        Err(error) if error.is_instance_of::<PyValueError>(py) => match parse() {
            Ok(_) => Err(error),
            Err(again) if again.is_instance_of::<PyValueError>(py) => Ok(PyString::new(py, text).into_any()),
            Err(other) => Err(other),
        },
        decoded => decoded,
    }
}

/// Decodes valid JSON without recursion. Python's decoder gets only the scalars.
fn decode_deep<'py>(py: Python<'py>, text: &str) -> PyResult<Bound<'py, PyAny>> {
    // The items of the innermost open container, and those of the others. Names and values alternate in an object.
    let mut items: Vec<Bound<'py, PyAny>> = Vec::new();
    let mut outer = Vec::new();
    for token in json::tokens(text) {
        let value = match token {
            "," | ":" => continue,
            "[" | "{" => {
                outer.push(std::mem::take(&mut items));
                continue;
            }
            "]" => PyList::new(py, &items)?.into_any(),
            "}" => {
                let dict = PyDict::new(py);
                for [name, value] in items.as_chunks::<2>().0 {
                    dict.set_item(name, value)?;
                }
                dict.into_any()
            }
            scalar => decoder(py)?.call1((scalar,))?,
        };
        if matches!(token, "]" | "}") {
            items = outer.pop().expect("the JSON is valid");
        }
        items.push(value);
    }
    Ok(items.pop().expect("the JSON is valid"))
}

/// Creates the encoder and the decoder. That runs Python code under a lock, so on first use it would deadlock
/// with a finalizer, a signal handler or a forked child that also reads.
pub(crate) fn initialize(py: Python<'_>) -> PyResult<()> {
    encoder(py).and(decoder(py)).map(drop)
}

fn encoder(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let encode = ENCODE.get_or_try_init(py, || {
        let settings = PyDict::new(py);
        settings.set_item("ensure_ascii", false)?;
        settings.set_item("allow_nan", false)?;
        settings.set_item("separators", (",", ":"))?;
        let encoder = py
            .import("json")?
            .getattr("JSONEncoder")?
            .call((), Some(&settings))?;
        Ok::<_, PyErr>(encoder.getattr("encode")?.unbind())
    })?;
    Ok(encode.bind(py))
}

fn decoder(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static DECODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let decode = DECODE.get_or_try_init(py, || {
        let settings = PyDict::new(py);
        // Python accepts NaN and Infinity, which are not JSON. Passing them to int() raises ValueError.
        settings.set_item("parse_constant", py.get_type::<pyo3::types::PyInt>())?;
        let decoder = py
            .import("json")?
            .getattr("JSONDecoder")?
            .call((), Some(&settings))?;
        Ok::<_, PyErr>(decoder.getattr("decode")?.unbind())
    })?;
    Ok(decode.bind(py))
}
