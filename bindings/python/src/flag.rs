//! Evaluates feature flags for Python. [`FlagDetails`] is the result, and [`ContextValue`] lets a flag's rules read the
//! context that the program has passed, without converting it first.
//!
//! A flag has several possible values, its *variants*, and rules that choose one. The *context* describes the user, as
//! in `{"country": "de"}`. The rules see each value of it as a [`Shape`], which is a JSON-like view of the value.

use cfgstore_local::FLAG_REFUSALS;
use cfgstore_local::flags::{
    Context, FlagError, FlagErrorCode, FlagOutcome, MAX_CONTEXT_BYTES, Shape, VariantKind,
};
use pyo3::exceptions::PyException;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{
    PyBool, PyDict, PyFloat, PyFrozenSet, PyInt, PyList, PyMapping, PySet, PyString, PyTuple, PyType,
};

use crate::argument::{Fallback, borrow_key};
use crate::errors::{has_kind, invalid};
use crate::exit::guard_against_thread_exit;
use crate::handle::Handle;
use crate::value;

/// The value of a flag, and why.
#[pyclass(frozen, get_all, module = "cfgstore")]
pub(crate) struct FlagDetails {
    /// The value of the variant, or the caller's default.
    pub value: Py<PyAny>,
    /// The name of the variant, or None for the caller's default.
    variant: Option<String>,
    /// "STATIC", "TARGETING_MATCH", "DEFAULT", "DISABLED" or "ERROR".
    reason: &'static str,
    /// "FLAG_NOT_FOUND", "PARSE_ERROR", "TYPE_MISMATCH", "INVALID_CONTEXT", "GENERAL" or None.
    ///
    /// "TYPE_MISMATCH": the variant has another type than the default; a float accepts an int. "INVALID_CONTEXT": the
    /// rule reads more than 64 KiB of the context, or an object. "GENERAL": the key cannot be read, or the rule has
    /// named an unknown variant or divided by zero.
    error: Option<&'static str>,
    /// What has gone wrong, or None.
    message: Option<String>,
}

#[pymethods]
impl FlagDetails {
    fn __repr__(&self, py: Python<'_>) -> PyResult<String> {
        let value = self.value.bind(py).repr()?;
        let why = self.message.as_deref().unwrap_or(self.reason);
        Ok(format!("<cfgstore.FlagDetails {value}: {why}>"))
    }
}

/// The method that evaluates a flag. They differ in which mistakes they raise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FlagCall {
    /// `flag()` with a context, which may be None.
    WithContext,
    /// `flag()` without one.
    WithoutContext,
    /// `flag_details()`, which raises none.
    Details,
}

impl FlagDetails {
    /// Reads the flag `name`, and evaluates it for `context`. If the caller gives no default, it is `False`.
    pub fn read(
        handle: &Handle,
        name: &Bound<'_, PyAny>,
        default: Fallback,
        context: Option<Bound<'_, PyAny>>,
        call: FlagCall,
    ) -> PyResult<FlagDetails> {
        guard_against_thread_exit();
        let py = name.py();
        let name = borrow_key(name)?;
        let default = match default {
            Fallback::Value(default) => default.into_bound(py),
            Fallback::Raise => PyBool::new(py, false).to_owned().into_any(),
        };

        let is_refusal = |error: &PyErr| FLAG_REFUSALS.iter().any(|kind| has_kind(py, error, *kind));
        let flag = match handle.flag(py, &name) {
            Err(error) if call != FlagCall::Details && is_refusal(&error) => return Err(error),
            // A failed read becomes the flag's fault. KeyboardInterrupt and the like must pass.
            Err(error) if error.is_instance_of::<PyException>(py) => Err(FlagError::new(
                FlagErrorCode::General,
                error.value(py).to_string(),
            )),
            found => found?,
        };

        let wanted = variant_kind_of(&default);
        if let (Ok(flag), FlagCall::WithoutContext) = (&flag, call) {
            flag.check_default_without_context(wanted)
                .map_err(|error| invalid(py, error))?;
        }
        let context = ContextValue(context.unwrap_or_else(|| py.None().into_bound(py)));
        let outcome = match &flag {
            Ok(flag) => flag.evaluate(wanted, context, cfgstore_os::now_unix_ms),
            Err(fault) => FlagOutcome::from(fault.clone()),
        };

        let value = match outcome
            .variant
            .map(|variant| (variant.kind, variant.json.as_str()))
        {
            None => default,
            Some((VariantKind::Bool, json)) => PyBool::new(py, json == "true").to_owned().into_any(),
            // A caller with a float as the default gets a float, even if the variant is an integer.
            Some((VariantKind::Int | VariantKind::Float, json)) if wanted == VariantKind::Float => {
                py.get_type::<PyFloat>().call1((json,))?
            }
            Some((_, json)) => value::decode(py, json.as_bytes())?,
        };
        Ok(FlagDetails {
            value: value.unbind(),
            variant: outcome.variant.map(|variant| variant.name.clone()),
            reason: outcome.reason_name(),
            error: outcome.fault().map(|fault| fault.code.name()),
            message: outcome.fault().map(FlagError::to_string),
        })
    }
}

/// Returns the type that a flag must have to stand in for this default.
fn variant_kind_of(default: &Bound<'_, PyAny>) -> VariantKind {
    match ContextValue(default.clone()).plain_shape() {
        // Strings are tested directly, because `plain_shape` reports a very long one as `Shape::Other`.
        _ if default.is_instance_of::<PyString>() => VariantKind::Text,
        Shape::Null => VariantKind::Null,
        Shape::Bool(_) => VariantKind::Bool,
        Shape::Int(_) => VariantKind::Int,
        Shape::Float(_) => VariantKind::Float,
        _ => VariantKind::Structure,
    }
}

/// A flag's context, or a value inside it.
struct ContextValue<'py>(Bound<'py, PyAny>);

impl<'py> ContextValue<'py> {
    fn is_list(&self) -> bool {
        self.0.is_instance_of::<PyList>() || self.0.is_instance_of::<PyTuple>()
    }

    /// Returns the value of an enum, or the string of a UUID. Any other object gives `None`: its `str()` may be
    /// something like `<User object at 0x7f…>`, which identifies no user.
    #[cold]
    fn convert_enum_or_uuid(&self) -> Option<Bound<'py, PyAny>> {
        static ENUM: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        static UUID: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        let value = &self.0;
        let py = value.py();
        if value.is_instance(ENUM.import(py, "enum", "Enum").ok()?).ok()? {
            return value.getattr("value").ok();
        }
        let is_uuid = value.is_instance(UUID.import(py, "uuid", "UUID").ok()?).ok()?;
        if !is_uuid {
            return None;
        }
        value.str().ok().map(Bound::into_any)
    }

    /// Returns the shape of a value of one of Python's built-in types, and otherwise [`Shape::Other`].
    fn plain_shape(&self) -> Shape<'static, impl Iterator<Item = Self> + use<'py>> {
        let value = &self.0;
        // `None` stands for an unknown type, a string that is too long, or a failed conversion. A bool is tested before
        // an int, because it is also an int in Python.
        let shape = if let Ok(text) = value.cast::<PyString>() {
            let is_short = value.len().is_ok_and(|length| length <= MAX_CONTEXT_BYTES);
            let text = if is_short { text.to_cow().ok() } else { None };
            text.map(|text| Shape::Text(text.into_owned().into_bytes().into()))
        } else if let Ok(flag) = value.cast::<PyBool>() {
            Some(Shape::Bool(flag.is_true()))
        } else if value.is_instance_of::<PyInt>() {
            value
                .extract()
                .map(Shape::Int)
                .or_else(|_| value.extract().map(Shape::Float))
                .ok()
        } else if let Ok(number) = value.cast::<PyFloat>() {
            Some(Shape::Float(number.value()))
        } else if self.is_list() || value.is_instance_of::<PySet>() || value.is_instance_of::<PyFrozenSet>() {
            value
                .try_iter()
                .ok()
                .map(|items| Shape::List(items.map_while(Result::ok).map(ContextValue)))
        } else if value.is_none() {
            Some(Shape::Null)
        } else {
            value.cast::<PyMapping>().ok().map(|_| Shape::Object)
        };
        shape.unwrap_or(Shape::Other)
    }
}

impl Context<'static> for ContextValue<'_> {
    /// Looks up `name` in a mapping, or uses it as an index into a list.
    fn member(&self, name: &str) -> Option<Self> {
        let found = match self.0.cast::<PyDict>() {
            Ok(dict) => dict.get_item(name).ok()?,
            Err(_) if self.is_list() => self
                .0
                .get_item(cfgstore_client::paths::path::index(name.as_bytes())?)
                .ok(),
            Err(_) if self.0.is_instance_of::<PyString>() => None,
            Err(_) => self.0.cast::<PyMapping>().ok()?.get_item(name).ok(),
        };
        found.map(ContextValue)
    }

    /// Returns whether the value has none of the supported built-in types. A string that is too long does not count.
    fn is_foreign(&self) -> bool {
        !self.0.is_instance_of::<PyString>() && matches!(self.plain_shape(), Shape::Other)
    }

    fn shape(&self) -> Shape<'static, impl Iterator<Item = Self>> {
        match self.plain_shape() {
            Shape::Other => self
                .convert_enum_or_uuid()
                .map_or(Shape::Other, |value| ContextValue(value).plain_shape()),
            shape => shape,
        }
    }
}
