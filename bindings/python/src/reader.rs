//! The Python class `Reader`, which has the methods that read, and `View`, a reader that stays at one revision.
//!
//! `Client` also extends `Reader`. The [`Handle`] does the work, and `fastcall.rs` gives the hottest methods a faster
//! entry.
//!
//! A client's *layers* are the key prefixes that it searches in order. A *sealed* value is encrypted, and a *released*
//! key is one whose new value is being rolled out gradually.

use std::sync::Arc;

use cfgstore_client::paths::prefix::is_promotion_list;
use cfgstore_client::{Error, ErrorKind, KeyValue};
use cfgstore_local::Store;
use cfgstore_local::variable::hint_for_missing;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict, PyTuple};

use crate::argument::{Fallback, Key, borrow_key};
use crate::entry::Entry;
use crate::errors::raised;
use crate::flag::{FlagCall, FlagDetails};
use crate::handle::Handle;
use crate::memo::{Memoized, ReadKind};
use crate::typed::ValueType;
use crate::{aio, value};

/// What Client and View have in common. Use it to annotate code that only reads.
#[pyclass(frozen, subclass, module = "cfgstore")]
pub(crate) struct Reader(pub Arc<Handle>);

/// A read-only view of one revision, created by Client.view(). It keeps its copy of the mirror in memory until it
/// is closed or garbage collected. Once a permission of this process is withdrawn, its reads raise Denied.
#[pyclass(frozen, extends = Reader, module = "cfgstore")]
pub(crate) struct View;

impl View {
    pub fn create(py: Python<'_>, handle: Handle) -> PyResult<Py<View>> {
        Py::new(
            py,
            PyClassInitializer::from(Reader(Arc::new(handle))).add_subclass(View),
        )
    }
}

impl Reader {
    /// Implements `get_int()` and the other typed reads.
    pub fn get_typed<'py>(
        &self,
        kind: ValueType,
        key: &Bound<'py, PyAny>,
        default: Fallback,
    ) -> PyResult<Bound<'py, PyAny>> {
        let frozen = false;
        match (self.0.value(key, frozen)?, default) {
            (None, default) => default_or_not_found(key, default),
            // A caller whose default is `None` also accepts a stored null.
            (Some(value), Fallback::Value(default)) if value.is_none() && default.is_none(key.py()) => {
                Ok(value)
            }
            (Some(value), _) => kind.convert(key, value),
        }
    }
}

/// Returns the caller's default for a missing key, or raises `NotFound` if there is no default.
fn default_or_not_found<'py>(key: &Bound<'py, PyAny>, fallback: Fallback) -> PyResult<Bound<'py, PyAny>> {
    match fallback {
        Fallback::Value(value) => Ok(value.into_bound(key.py())),
        Fallback::Raise => Err(not_found(key.py(), &borrow_key(key)?)?),
    }
}

pub(crate) fn not_found(py: Python<'_>, key: &[u8]) -> PyResult<PyErr> {
    let shown = value::key(py, key)?.repr()?;
    let message =
        cfgstore_client::cause!("key {} does not exist", shown.to_string_lossy()).hint(hint_for_missing(key));
    Ok(raised(py, &Error::new(ErrorKind::NotFound, message)))
}

#[pymethods]
impl Reader {
    /// Returns the decoded value of a key. If the key does not exist, returns default, or raises NotFound if no
    /// default is given.
    ///
    /// A dotted name that is not a key is a path: "database.replicas.0" is item 0 of the list "replicas" in the key
    /// "database". The name is split at each of its last 16 dots, and the longest existing key is used. In a path,
    /// a backslash escapes a dot or a backslash. With exact=True, the name is only a key. With layers, the first
    /// layer that has the value decides, whether as a key or as a field.
    ///
    /// A variable of an environment gives what getenv() would: it is decrypted, its references are resolved, and the
    /// host's overrides apply. Raises Sealed if this process cannot decrypt the value.
    ///
    /// The value is a copy that the caller may modify. With frozen=True it is a shared read-only value, whose
    /// cost does not depend on its size: objects are types.MappingProxyType, and arrays are tuples.
    ///
    /// A value is decoded once, and cached until it changes. A client caches
    /// at most 16,384 values and 16 MiB of JSON, whose objects take several times that much memory. A view or pinned
    /// client keeps up to 4 MiB more alive. all(), tree() and entry() do not use the cache. A sealed value is decrypted
    /// again at each read, so no plaintext is cached, and a released key is decoded at each read too.
    ///
    /// With layers, a key that one layer has and another may not read raises Denied.
    #[pyo3(
        signature = (key, default=Fallback::Raise, *, frozen=false, exact=false),
        text_signature = "($self, key, default=..., *, frozen=False, exact=False)"
    )]
    pub fn get<'py>(
        &self,
        key: &Bound<'py, PyAny>,
        default: Fallback,
        frozen: bool,
        exact: bool,
    ) -> PyResult<Bound<'py, PyAny>> {
        let found = if exact {
            self.0.exact_value(key, frozen)?
        } else {
            self.0.value(key, frozen)?
        };
        found.map_or_else(|| default_or_not_found(key, default), Ok)
    }

    /// Like get(), but raises WrongType unless the value is an int. With the default None, a stored null is
    /// returned too.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_int<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::Int, key, default)
    }

    /// Like get_int(), for a float. An int is converted.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_float<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::Float, key, default)
    }

    /// Like get_int(), for a bool.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_bool<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::Bool, key, default)
    }

    /// Like get_int(), for a str.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_str<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::Str, key, default)
    }

    /// Like get_int(), for a list.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_list<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::List, key, default)
    }

    /// Like get_int(), for a dict.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    fn get_dict<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        self.get_typed(ValueType::Dict, key, default)
    }

    /// Like get(), but returns bytes without decoding them. A field gives its JSON, and a variable its stored form.
    /// Without a keyring, so does a sealed value.
    #[pyo3(signature = (key, default=Fallback::Raise), text_signature = "($self, key, default=...)")]
    pub fn get_bytes<'py>(&self, key: &Bound<'py, PyAny>, default: Fallback) -> PyResult<Bound<'py, PyAny>> {
        let py = key.py();
        let found = self
            .0
            .with_raw_value(py, &borrow_key(key)?, |value| PyBytes::new(py, value).into_any())?;
        found.map_or_else(|| default_or_not_found(key, default), Ok)
    }

    /// Returns an Entry with the value and revisions of a key in the first layer. A field has the revisions of its
    /// document. Raises NotFound if the name does not exist there.
    fn entry(&self, py: Python<'_>, key: Key) -> PyResult<Entry> {
        let guard = self.0.begin_read(py)?;
        let found = self.0.run_copying_read(py, guard, &key.0, Store::entry)?;
        match found {
            Some(kv) => Ok(Entry {
                kv: KeyValue {
                    key: key.0.into(),
                    ..kv
                },
            }),
            None => Err(not_found(py, &key.0)?),
        }
    }

    /// Returns whether a key or path exists. With exact=True, only a key counts.
    #[pyo3(signature = (key, *, exact=false))]
    pub fn has(&self, key: &Bound<'_, PyAny>, exact: bool) -> PyResult<bool> {
        if exact {
            self.0.has_exact_key(key)
        } else {
            self.0.has(key)
        }
    }

    fn __contains__(&self, key: &Bound<'_, PyAny>) -> PyResult<bool> {
        self.0.has(key)
    }

    fn __getitem__<'py>(&self, key: &Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
        match self.0.memoized(key, ReadKind::Plain) {
            Some(Memoized::Value(value)) => Ok(value),
            _ => {
                let frozen = false;
                let exact = false;
                self.get(key, Fallback::Raise, frozen, exact)
            }
        }
    }

    /// Returns a dict of all keys that begin with prefix and their decoded values, in ascending order and at
    /// one revision. Raises Sealed if a value cannot be decrypted.
    #[pyo3(signature = (prefix=Key::default()), text_signature = "($self, prefix='')")]
    fn all<'py>(&self, py: Python<'py>, prefix: Key) -> PyResult<Bound<'py, PyDict>> {
        let guard = self.0.begin_read(py)?;
        let found = self
            .0
            .run_copying_read(py, guard, &prefix.0, |store, guard, prefix| {
                store.range(guard, prefix, 0)
            })?;
        let all = PyDict::new(py);
        for kv in &found.kvs {
            if let Some(error) = &kv.unopened {
                return Err(raised(py, error));
            }
            // A promotion list is cfgstore's own record of the keys that are not copied between environments, such as
            // staging and production. `all()` leaves it out, because it is no setting. The exception is a listing of
            // the whole store, which may serve as a backup: its prefix is empty and its keys begin with `/`.
            let lists_whole_store = prefix.0.is_empty() && kv.key.starts_with(b"/");
            if lists_whole_store || !is_promotion_list(&kv.key, &kv.value) {
                all.set_item(value::key(py, &kv.key)?, value::decode(py, &kv.value)?)?;
            }
        }
        Ok(all)
    }

    /// Like all(), but nested: the rest of each key is split at its slashes, so tree("mail/") returns the key
    /// "mail/smtp/host" as {"smtp": {"host": …}}. Empty parts are skipped. A document merges with the folder of its
    /// name, and a scalar that is also a folder goes under "". Names that are all integers come in numeric order.
    /// Bytes that are not UTF-8 become U+FFFD. Raises TooLarge if a key has more than 64 parts.
    #[pyo3(signature = (prefix=Key::default()), text_signature = "($self, prefix='')")]
    fn tree<'py>(&self, py: Python<'py>, prefix: Key) -> PyResult<Bound<'py, PyAny>> {
        let guard = self.0.begin_read(py)?;
        let (json, _) = self
            .0
            .run_copying_read(py, guard, &prefix.0, |store, guard, prefix| {
                store.tree(guard, prefix)
            })?;
        value::decode(py, json.as_bytes())
    }

    /// Returns the value of the flag in the key "flags/NAME" of the first layer that has it. A flag that is missing,
    /// invalid or of another type than default gives default, and so does an outage. None accepts every type. A flag
    /// that is off gives False if it is boolean, and otherwise default.
    ///
    /// Like get(), it raises an Error if the process may not read the flag. It raises InvalidArgument for a boolean flag
    /// if there is no context, and default is neither a bool nor None, as in flag("checkout", user_id).
    ///
    /// context is the user's id, or a mapping of attributes, with the id as "targetingKey". An Enum counts as its
    /// value, a UUID as its string, and a set as a list.
    #[pyo3(
        signature = (name, default=Fallback::Raise, context=Fallback::Raise),
        text_signature = "($self, name, default=False, context=None)"
    )]
    fn flag(&self, name: &Bound<'_, PyAny>, default: Fallback, context: Fallback) -> PyResult<Py<PyAny>> {
        let (context, call) = match context {
            Fallback::Value(context) => (Some(context.into_bound(name.py())), FlagCall::WithContext),
            Fallback::Raise => (None, FlagCall::WithoutContext),
        };
        Ok(FlagDetails::read(&self.0, name, default, context, call)?.value)
    }

    /// Like flag(), but returns FlagDetails with the reason, and raises no Error.
    #[pyo3(
        signature = (name, default=Fallback::Raise, context=None),
        text_signature = "($self, name, default=False, context=None)"
    )]
    fn flag_details(
        &self,
        name: &Bound<'_, PyAny>,
        default: Fallback,
        context: Option<Bound<'_, PyAny>>,
    ) -> PyResult<FlagDetails> {
        FlagDetails::read(&self.0, name, default, context, FlagCall::Details)
    }

    /// Returns the revision that reads see. It does not identify the value of a key that is being released.
    fn revision(&self, py: Python<'_>) -> PyResult<i64> {
        self.0.revision(py)
    }

    /// Closes the client or view. Closing it again does nothing. A client's watches, locks, views and pinned clients
    /// remain usable, and keep an in-process member running until they are closed.
    fn close(&self, py: Python<'_>) {
        self.0.close(py);
    }

    /// The methods of this object as coroutines, such as `await config.aio.put("theme", "dark")`. See help(cfgstore).
    #[getter]
    fn aio<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "Coroutines")
    }

    fn __aenter__<'py>(slf: &Bound<'py, Self>) -> PyResult<Bound<'py, PyAny>> {
        aio::call(slf.as_any(), "enter")
    }

    #[pyo3(signature = (*failure))]
    fn __aexit__<'py>(slf: &Bound<'py, Self>, failure: Bound<'py, PyTuple>) -> PyResult<Bound<'py, PyAny>> {
        aio::exit(slf.as_any(), failure)
    }

    fn __enter__(slf: Py<Self>) -> Py<Self> {
        slf
    }

    fn __exit__(
        &self,
        py: Python<'_>,
        _kind: &Bound<'_, PyAny>,
        _error: &Bound<'_, PyAny>,
        _trace: &Bound<'_, PyAny>,
    ) {
        self.close(py);
    }
}
