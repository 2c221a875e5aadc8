//! The types that Python's typed reads, such as `get_int()`, can ask for, and the error for a value of another type.

use pyo3::prelude::*;
use pyo3::types::{PyBool, PyDict, PyFloat, PyInt, PyList, PyString};

use crate::argument::borrow_key;
use crate::errors::wrong_type;
use crate::exit::guard_against_thread_exit;
use crate::value;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ValueType {
    Int,
    Float,
    Bool,
    Str,
    List,
    Dict,
}

impl ValueType {
    pub const ALL: [ValueType; 6] = [
        ValueType::Int,
        ValueType::Float,
        ValueType::Bool,
        ValueType::Str,
        ValueType::List,
        ValueType::Dict,
    ];

    /// Returns whether a value has exactly this type, so that a bool is no int.
    #[inline(always)]
    pub fn matches(self, value: &Bound<'_, PyAny>) -> bool {
        match self {
            ValueType::Int => value.is_exact_instance_of::<PyInt>(),
            ValueType::Float => value.is_exact_instance_of::<PyFloat>(),
            ValueType::Bool => value.is_exact_instance_of::<PyBool>(),
            ValueType::Str => value.is_exact_instance_of::<PyString>(),
            ValueType::List => value.is_exact_instance_of::<PyList>(),
            ValueType::Dict => value.is_exact_instance_of::<PyDict>(),
        }
    }

    /// Returns the value of `key` with this type. The error never quotes the value.
    pub fn convert<'py>(
        self,
        key: &Bound<'py, PyAny>,
        value: Bound<'py, PyAny>,
    ) -> PyResult<Bound<'py, PyAny>> {
        if self.matches(&value) {
            return Ok(value);
        }
        guard_against_thread_exit();
        let py = key.py();
        if self == ValueType::Float
            && ValueType::Int.matches(&value)
            && let Ok(number) = value.extract()
        {
            return Ok(PyFloat::new(py, number).into_any());
        }

        let name = value::key(py, &borrow_key(key)?)?.repr()?;
        let found = value.get_type().name()?;
        let wanted = format!("{self:?}").to_lowercase();
        let message = format!(
            "the value of {name} is of type {found}, not {wanted}; correct it, or read it with get()"
        );
        Err(wrong_type(py, message))
    }
}
