//! The types that a typed read can ask for.

use cfgstore_client::Error;
use cfgstore_client::paths::sealed;
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString};

use crate::argument::borrow_key;
use crate::errors::{raised, wrong_type};
use crate::exit::protect_thread;
use crate::value;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Kind {
    Int,
    Float,
    Bool,
    Str,
    List,
    Dict,
}

impl Kind {
    pub const ALL: [Kind; 6] = [
        Kind::Int,
        Kind::Float,
        Kind::Bool,
        Kind::Str,
        Kind::List,
        Kind::Dict,
    ];

    /// Returns whether a value has exactly this type, so that a bool is no int.
    #[inline(always)]
    pub fn has(self, value: &Bound<'_, PyAny>) -> bool {
        match self {
            Kind::Int => value.is_exact_instance_of::<PyInt>(),
            Kind::Float => value.is_exact_instance_of::<PyFloat>(),
            Kind::Bool => value.is_exact_instance_of::<PyBool>(),
            Kind::Str => value.is_exact_instance_of::<PyString>(),
            Kind::List => value.is_exact_instance_of::<PyList>(),
            Kind::Dict => value.is_exact_instance_of::<PyDict>(),
        }
    }

    /// Returns the value of `key` with this type. The error never quotes the value.
    pub fn convert<'py>(
        self,
        key: &Bound<'py, PyAny>,
        value: Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        if self.has(&value) {
            return Ok(value);
        }
        protect_thread();
        let py = key.py();
        if self == Kind::Float
            && Kind::Int.has(&value)
            && let Ok(number) = value.extract()
        {
            return Ok(PyFloat::new(py, number).into_any());
        }
        if Kind::Dict.has(&value)
            && let Ok(text) = value
                .get_item("$sealed")
                .and_then(|text| text.extract::<String>())
            && sealed::has_version(text.as_bytes())
        {
            return Err(raised(py, &Error::needs_keyring(&borrow_key(key)?)));
        }
        let (name, found) = (
            value::key(py, &borrow_key(key)?)?.repr()?,
            value.get_type().name()?,
        );
        let wanted = format!("{self:?}").to_lowercase();
        let message = format!(
            "the value of {name} is of type {found}, not {wanted}; correct it, or read it with get()"
        );
        Err(wrong_type(py, message))
    }
}
