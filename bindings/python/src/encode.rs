//! Encodes Python values as JSON, with the rules of the module `json`.
//!
//! This file walks lists and dicts itself. Python's encoder recurses, which overflows a small stack, and it knows no
//! limit on the size.

use std::io::Write;

use bytes::Bytes;
use cfgstore_client::Error;
use cfgstore_client::paths::json::MAX_DEPTH;
use cfgstore_local::encoding::{Repeats, too_deep_error};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyFloat, PyInt, PyIterator, PyList, PyString, PyTuple};

/// Why a value has no JSON.
pub(crate) enum Refusal {
    Python(PyErr),
    Limit(Error),
}

impl From<PyErr> for Refusal {
    fn from(error: PyErr) -> Refusal {
        Refusal::Python(error)
    }
}

/// Returns the JSON of a value. `encode_scalar` is Python's encoder, which gets the unusual scalars.
pub(crate) fn to_json<'py>(
    value: &Bound<'py, PyAny>,
    encode_scalar: &Bound<'py, PyAny>,
) -> Result<Bytes, Refusal> {
    let mut encoder = Encoder {
        encode_scalar: encode_scalar.clone(),
        text: Vec::with_capacity(128),
        levels: Vec::new(),
        repeats: Repeats::default(),
        remembered: Vec::new(),
    };
    encoder.begin(value.clone())?;
    while let Some(item) = encoder.next_item()? {
        encoder.begin(item)?;
        encoder
            .repeats
            .check_size(encoder.text.len())
            .map_err(Refusal::Limit)?;
    }
    encoder.repeats.expand(&encoder.text).map_err(Refusal::Limit)
}

struct Encoder<'py> {
    encode_scalar: Bound<'py, PyAny>,
    text: Vec<u8>,
    /// The containers that are open, outermost first.
    levels: Vec<Level<'py>>,
    repeats: Repeats,
    remembered: Vec<Bound<'py, PyAny>>,
}

struct Level<'py> {
    container: Bound<'py, PyAny>,
    /// The items of a dict are pairs.
    items: Bound<'py, PyIterator>,
    is_dict: bool,
    has_items: bool,
    start: usize,
}

impl<'py> Encoder<'py> {
    /// Writes a scalar, or opens a container.
    fn begin(&mut self, value: Bound<'py, PyAny>) -> Result<(), Refusal> {
        let start = self.repeats.position(self.text.len());
        if self.repeats.omit(value.as_ptr().addr(), self.text.len()) {
            return Ok(());
        }
        let (items, is_dict) = if let Ok(dict) = value.cast::<PyDict>() {
            (dict.as_mapping().items()?.try_iter()?, true)
        } else if value.is_instance_of::<PyList>() || value.is_instance_of::<PyTuple>() {
            (value.try_iter()?, false)
        } else {
            self.write_scalar(&value)?;
            self.remember(value, start);
            return Ok(());
        };

        if self.levels.iter().any(|level| level.container.is(&value)) {
            return Err(PyValueError::new_err("it contains itself").into());
        }
        if self.levels.len() == MAX_DEPTH {
            return Err(Refusal::Limit(too_deep_error()));
        }
        self.text.push(if is_dict { b'{' } else { b'[' });
        self.levels.push(Level {
            container: value,
            items,
            is_dict,
            has_items: false,
            start,
        });
        Ok(())
    }

    /// Closes the containers that have ended, writes what precedes the next item, and returns that item.
    fn next_item(&mut self) -> PyResult<Option<Bound<'py, PyAny>>> {
        while let Some(level) = self.levels.last_mut() {
            let is_dict = level.is_dict;
            let Some(item) = level.items.next().transpose()? else {
                self.text.push(if is_dict { b'}' } else { b']' });
                let level = self.levels.pop().expect("a container is open");
                self.remember(level.container, level.start);
                continue;
            };
            if std::mem::replace(&mut level.has_items, true) {
                self.text.push(b',');
            }
            if !is_dict {
                return Ok(Some(item));
            }
            self.write_key(&item.get_item(0)?)?;
            return item.get_item(1).map(Some);
        }
        Ok(None)
    }

    fn remember(&mut self, value: Bound<'py, PyAny>, start: usize) {
        if self
            .repeats
            .remember(value.as_ptr().addr(), start, self.text.len())
        {
            self.remembered.push(value);
        }
    }

    fn write_key(&mut self, key: &Bound<'py, PyAny>) -> PyResult<()> {
        if key.is_instance_of::<PyString>() {
            self.write_scalar(key)?;
        } else if key.is_none() || key.is_instance_of::<PyInt>() || key.is_instance_of::<PyFloat>() {
            self.text.push(b'"');
            self.write_scalar(key)?;
            self.text.push(b'"');
        } else {
            let found = key.get_type().name()?;
            let message = format!("keys must be str, int, float, bool or None, not {found}");
            return Err(PyTypeError::new_err(message));
        }
        self.text.push(b':');
        Ok(())
    }

    fn write_scalar(&mut self, value: &Bound<'py, PyAny>) -> PyResult<()> {
        if let Ok(text) = value.cast::<PyString>() {
            serde_json::to_writer(&mut self.text, &*text.to_cow()?).map_err(std::io::Error::from)?;
        } else if value.is_none() {
            self.text.extend_from_slice(b"null");
        } else if let Ok(flag) = value.cast::<PyBool>() {
            write!(self.text, "{}", flag.is_true())?;
        } else if value.is_exact_instance_of::<PyInt>()
            && let Ok(number) = value.extract::<i64>()
        {
            write!(self.text, "{number}")?;
        } else {
            let json = if value
                .cast_exact::<PyFloat>()
                .is_ok_and(|number| number.value().is_finite())
            {
                value.repr()?
            } else {
                self.encode_scalar.call1((value,))?.cast_into::<PyString>()?
            };
            self.text.extend_from_slice(json.to_cow()?.as_bytes());
        }
        Ok(())
    }
}
