//! A faster way into the Python methods that read one key: `get()`, `get_bytes()`, `has()` and the typed reads.
//!
//! In the stable ABI of Python 3.9, PyO3 receives arguments in a new tuple and a new dict, and copies the name of
//! each keyword. That costs as much as the read. Python 3.9 already has the calling convention that avoids it
//! (`METH_FASTCALL`), and 3.10 added it unchanged to the stable ABI. So this file replaces those methods with its own,
//! which handle the usual forms of a call. All others, including the wrong ones, go to the method that PyO3 generated.
//!
//! A call begins in [`entry_point`], and takes the first of three paths that applies: [`try_memo`] for a cached result,
//! [`dispatch`] for a usual form, and [`call_generated`] for everything else.

use std::ffi::{CStr, CString, c_int};
use std::panic::{AssertUnwindSafe, catch_unwind};

use pyo3::panic::PanicException;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBool, PyDict, PyTuple};
use pyo3::{ffi, intern};

use crate::argument::Fallback;
use crate::client::Client;
use crate::exit::guard_against_thread_exit;
use crate::memo::{Memoized, ReadKind};
use crate::reader::{Reader, View};
use crate::typed::ValueType;

const METH_FASTCALL: c_int = 0x80;

type Object = *mut ffi::PyObject;
type FastMethod = unsafe extern "C" fn(Object, *const Object, ffi::Py_ssize_t, Object) -> Object;

// Each method is identified by its index in `METHODS`.
const GET: usize = 0;
const GET_BYTES: usize = 1;
const HAS: usize = 2;
/// The typed reads follow, in the order of [`ValueType::ALL`].
const FIRST_TYPED: usize = 3;
const METHODS: [(&CStr, FastMethod); 9] = [
    (c"get", entry_point::<GET>),
    (c"get_bytes", entry_point::<GET_BYTES>),
    (c"has", entry_point::<HAS>),
    (c"get_int", entry_point::<3>),
    (c"get_float", entry_point::<4>),
    (c"get_bool", entry_point::<5>),
    (c"get_str", entry_point::<6>),
    (c"get_list", entry_point::<7>),
    (c"get_dict", entry_point::<8>),
];

/// The methods that PyO3 generated, in the order of `METHODS`.
static GENERATED_METHODS: [PyOnceLock<Py<PyAny>>; METHODS.len()] =
    [const { PyOnceLock::new() }; METHODS.len()];

/// Installs the fast methods on `Client` and `View`, with the signatures and documentation of the generated ones. They
/// go on these subclasses and not on `Reader`, because the interpreter specializes a call only if the method belongs to
/// the exact class of its receiver.
pub(crate) fn install(py: Python<'_>) -> PyResult<()> {
    for ((c_name, fast_method), slot) in METHODS.into_iter().zip(&GENERATED_METHODS) {
        let name = c_name.to_string_lossy();
        let generated = py.get_type::<Reader>().getattr(&*name)?;
        let signature = generated.getattr("__text_signature__")?;
        let doc = generated.getattr("__doc__")?;
        if slot.set(py, generated.unbind()).is_err() {
            // The module was imported before.
            continue;
        }

        let definition = Box::into_raw(Box::new(ffi::PyMethodDef {
            ml_name: c_name.as_ptr(),
            ml_meth: ffi::PyMethodDefPointer {
                // SAFETY: the interpreter calls it by the convention that the flags name.
                PyCFunction: unsafe { std::mem::transmute::<FastMethod, ffi::PyCFunction>(fast_method) },
            },
            ml_flags: METH_FASTCALL | ffi::METH_KEYWORDS,
            ml_doc: CString::new(format!("{name}{signature}\n--\n\n{doc}"))?.into_raw(),
        }));
        for class in [py.get_type::<Client>(), py.get_type::<View>()] {
            // SAFETY: the definition and its strings are never freed, and the call returns a new reference or null.
            let method = unsafe {
                Bound::from_owned_ptr_or_err(py, ffi::PyDescr_NewMethod(class.as_type_ptr(), definition))
            };
            class.setattr(&*name, method?)?;
        }
    }
    Ok(())
}

/// The arguments of one call. The values of the keywords follow the positional ones.
struct Arguments<'a, 'py> {
    py: Python<'py>,
    values: *const Object,
    /// The number of positional arguments.
    positional: usize,
    /// The names of the keyword arguments, or `None` if the call has none.
    keywords: Option<Borrowed<'a, 'py, PyTuple>>,
}

impl<'a, 'py> Arguments<'a, 'py> {
    fn keyword_count(&self) -> usize {
        self.keywords.map_or(0, |names| names.len())
    }

    fn at(&self, index: usize) -> Borrowed<'a, 'py, PyAny> {
        assert!(index < self.positional || index < self.positional + self.keyword_count());
        // SAFETY: the index is in range, and the caller of the method keeps the values alive.
        unsafe { Borrowed::from_ptr(self.py, *self.values.add(index)) }
    }

    /// Returns the `default` of the read, which is the second positional argument.
    fn default(&self) -> Fallback {
        match self.positional {
            2 => Fallback::Value(self.at(1).to_owned().unbind()),
            _ => Fallback::Raise,
        }
    }

    /// Returns the value of the keyword `frozen`, which is false in a call without keywords. Returns `None` if that
    /// value is no bool, or if there is another keyword.
    fn frozen(&self) -> Option<bool> {
        let Some(names) = self.keywords else {
            return Some(false);
        };
        if names.len() != 1 || !names.get_borrowed_item(0).ok()?.is(intern!(self.py, "frozen")) {
            return None;
        }
        Some(self.at(self.positional).cast::<PyBool>().ok()?.is_true())
    }
}

/// Makes the read if the call has one of the usual forms, and otherwise calls PyO3's method.
#[inline(always)]
fn dispatch<'py>(
    method: usize,
    client: &Bound<'py, Reader>,
    arguments: &Arguments<'_, 'py>,
) -> PyResult<Bound<'py, PyAny>> {
    let has_no_keywords = arguments.keywords.is_none();
    // A call with the keyword `exact` goes to PyO3's method.
    let exact = false;
    match (method, arguments.positional, arguments.frozen()) {
        (GET, 1 | 2, Some(frozen)) => client
            .get()
            .get(&arguments.at(0), arguments.default(), frozen, exact),
        (GET_BYTES, 1 | 2, _) if has_no_keywords => {
            client.get().get_bytes(&arguments.at(0), arguments.default())
        }
        (HAS, 1, _) if has_no_keywords => Ok(PyBool::new(
            arguments.py,
            client.get().has(&arguments.at(0), exact)?,
        )
        .to_owned()
        .into_any()),
        (FIRST_TYPED.., 1 | 2, _) if has_no_keywords => client.get().get_typed(
            ValueType::ALL[method - FIRST_TYPED],
            &arguments.at(0),
            arguments.default(),
        ),
        _ => call_generated(method, client, arguments),
    }
}

/// Returns the result of a call without keywords if the memo of recent reads has it. This runs no Python code and drops
/// no `Py`, so PyO3 need not be told that the thread has the GIL.
#[inline(always)]
fn try_memo<'py>(
    method: usize,
    reader: &Reader,
    arguments: &Arguments<'_, 'py>,
) -> Option<Bound<'py, PyAny>> {
    // The memo cannot answer `get_bytes()`, because it holds only decoded values. It answers the forms `method(key)`
    // and `method(key, default)`, and `has()` takes no default.
    if method == GET_BYTES
        || arguments.keywords.is_some()
        || !matches!((method, arguments.positional), (_, 1) | (GET | FIRST_TYPED.., 2))
    {
        return None;
    }
    let read = if method == HAS {
        ReadKind::Presence
    } else {
        ReadKind::Plain
    };
    match (method, reader.0.memoized(&arguments.at(0), read)?) {
        (HAS, found) => Some(
            PyBool::new(arguments.py, matches!(found, Memoized::Value(_)))
                .to_owned()
                .into_any(),
        ),
        // Without a default, or for a value of another type, the slower path raises the error or converts the value.
        (_, Memoized::Absent) => (arguments.positional == 2).then(|| arguments.at(1).to_owned()),
        (GET, Memoized::Value(value)) => Some(value),
        (_, Memoized::Value(value)) => ValueType::ALL[method - FIRST_TYPED]
            .matches(&value)
            .then_some(value),
    }
}

/// Calls the method that PyO3 generated, with the arguments in a tuple and a dict.
#[cold]
fn call_generated<'py>(
    method: usize,
    client: &Bound<'py, Reader>,
    arguments: &Arguments<'_, 'py>,
) -> PyResult<Bound<'py, PyAny>> {
    guard_against_thread_exit();
    let py = arguments.py;
    let mut positional = vec![client.as_any().as_borrowed()];
    positional.extend((0..arguments.positional).map(|index| arguments.at(index)));
    let keywords = PyDict::new(py);
    for (index, name) in arguments
        .keywords
        .iter()
        .flat_map(|names| names.iter())
        .enumerate()
    {
        keywords.set_item(name, arguments.at(arguments.positional + index))?;
    }
    let generated = GENERATED_METHODS[method]
        .get(py)
        .expect("`install` saves it first");
    generated
        .bind(py)
        .call(PyTuple::new(py, positional)?, Some(&keywords))
}

/// The C function that the interpreter calls for the method with the index `METHOD`.
unsafe extern "C" fn entry_point<const METHOD: usize>(
    client: Object,
    values: *const Object,
    positional: ffi::Py_ssize_t,
    keywords: Object,
) -> Object {
    // SAFETY: the interpreter has called this function, so this thread has the GIL, even during finalization. A
    // method descriptor checks the class of its receiver, and passes a tuple of names or null.
    let (py, client, keywords) = unsafe {
        let py = Python::assume_attached();
        (
            py,
            Borrowed::from_ptr(py, client).cast_unchecked::<Reader>(),
            Borrowed::from_ptr_or_opt(py, keywords).map(|names| names.cast_unchecked()),
        )
    };
    let arguments = Arguments {
        py,
        values,
        positional: positional.cast_unsigned(),
        keywords,
    };
    match try_memo(METHOD, client.get(), &arguments) {
        Some(value) => value.into_ptr(),
        None => dispatch_guarded::<METHOD>(&client, &arguments),
    }
}

/// Runs [`dispatch`] with PyO3's usual guards, and turns an error or a panic into Python's exception.
#[inline(never)]
fn dispatch_guarded<'py, const METHOD: usize>(
    client: &Bound<'py, Reader>,
    arguments: &Arguments<'_, 'py>,
) -> Object {
    let call = |py: Python<'_>| {
        let result =
            catch_unwind(AssertUnwindSafe(|| dispatch(METHOD, client, arguments))).unwrap_or_else(|_| {
                Err(PanicException::new_err(
                    "internal error in cfgstore, please report it",
                ))
            });
        result.map(Bound::into_ptr).unwrap_or_else(|error| {
            error.restore(py);
            std::ptr::null_mut()
        })
    };
    // SAFETY: the arguments prove that this thread has the GIL.
    unsafe { Python::attach_unchecked(call) }
}
