//! Gives a request the variables of the setting `cfgstore.env`, which lists keys of the store that hold documents.
//!
//! Each request checks whether those documents have changed. Only then are they decrypted, converted into a PHP array
//! and validated again. Variables that come from a linked directory instead of this setting are handled in `declared`.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::hash::BuildHasher;
use std::rc::{Rc, Weak};

use cfgstore_client::paths::Layers;
use cfgstore_client::variables::{Problem, Variables, php};
use cfgstore_mirror::Entry;
use ext_php_rs::ffi;
use ext_php_rs::types::ZendHashTable;
use foldhash::fast::RandomState;

use crate::engine::immutable::ValueLayout;
use crate::engine::protect;
use crate::failure::{Failure, Result};
use crate::module::globals;
use crate::read::{Reader, Store, Value};

/// The limits of the cache. A worker needs several results, because it alternates between virtual hosts, and between
/// the old and new values of a gradual release. The newest result is kept at any size.
const MAX_ENTRIES: usize = 256;
const MAX_BYTES: usize = 4 << 20;

/// The converted documents that one thread of PHP keeps between requests.
#[derive(Default)]
pub struct DocumentCache {
    newest_first: RefCell<VecDeque<Rc<CachedVariables>>>,
    hasher: RandomState,
}

/// The variables of some documents, together with everything on which they depend.
struct CachedVariables {
    /// The connection through which the documents were read. A virtual host with another keyring or login has another
    /// one, and must not get these values.
    store: Weak<Store>,
    /// The value of `cfgstore.env`.
    keys: String,
    /// The value of `cfgstore.env_allow`.
    allowed: String,
    /// The revision and hash of each document. The hash is needed because revisions repeat after the store is restored
    /// from a backup.
    versions: Vec<(i64, u64)>,
    variables: Value,
}

impl DocumentCache {
    /// Returns a new array of the variables. `keys` is the value of `cfgstore.env`, and `allowed` that of
    /// `cfgstore.env_allow`.
    pub fn read(&self, keys: &str, allowed: &str) -> Result<*mut ZendHashTable> {
        let registry = &globals().registry;
        let mut scope = registry.scope_of_default_store()?;
        // Ignore `cfgstore.prefix`, which is normally put before each key. An application can set it, and could
        // otherwise choose other documents than the administrator has.
        if !scope.prefix().is_empty() {
            scope = registry.scope(&scope.store, Layers::single(Vec::new()));
        }
        let reader = Reader::of(scope)?;

        let mut versions = Vec::new();
        for key in php::items(keys) {
            let version = |entry: &Entry| Ok((entry.mod_revision, self.hasher.hash_one(entry.value)));
            versions.push(with_document(&reader, key, version)?);
        }

        // Reuse a cached result if it was made from the same documents, settings and store.
        let is_current = |cached: &&Rc<CachedVariables>| {
            cached.versions == versions
                && cached.keys == keys
                && cached.allowed == allowed
                && cached.store.as_ptr() == Rc::as_ptr(&reader.scope.store)
        };
        let cached = self.newest_first.borrow().iter().find(is_current).cloned();
        let converted = match cached {
            Some(cached) => cached,
            None => self.insert(CachedVariables::new(&reader, keys, allowed, versions)?),
        };
        to_request_array(&converted.variables)
    }

    /// Adds a result, and drops the oldest ones that no longer fit into the limits.
    fn insert(&self, converted: CachedVariables) -> Rc<CachedVariables> {
        let mut entries = self.newest_first.borrow_mut();
        let mut size_bytes = converted.variables.size_bytes;
        entries.truncate(MAX_ENTRIES - 1);
        entries.retain(|entry| {
            size_bytes += entry.variables.size_bytes;
            size_bytes <= MAX_BYTES
        });

        entries.push_front(Rc::new(converted));
        entries[0].clone()
    }
}

/// Calls `body` with the store's entry for a document, which must exist.
fn with_document<T>(reader: &Reader, key: &str, body: impl FnOnce(&Entry) -> Result<T>) -> Result<T> {
    reader.with_entry(key.as_bytes(), |entry| {
        body(entry.ok_or_else(|| php::missing(key))?)
    })
}

impl CachedVariables {
    /// Decrypts and merges the documents, logs the variables that are refused, and converts the others.
    #[cold]
    fn new(reader: &Reader, keys: &str, allowed: &str, versions: Vec<(i64, u64)>) -> Result<CachedVariables> {
        let mut variables = Variables::default();
        for (position, key) in php::items(keys).enumerate() {
            let add = |text: &[u8]| Ok(variables.add_for_php(position, key, text)?);
            with_document(reader, key, |entry| reader.with_plaintext(entry, add))?;
        }
        let (variables, left_out) = variables.checked_for_php(allowed)?;
        super::left_out::log_skipped_document_variables(&Problem::lines(&left_out))?;

        let texts: BTreeMap<_, _> = variables
            .iter()
            .map(|(name, variable)| (name, String::from_utf8_lossy(&variable.value)))
            .collect();
        Ok(CachedVariables {
            store: Rc::downgrade(&reader.scope.store),
            keys: keys.to_owned(),
            allowed: allowed.to_owned(),
            versions,
            variables: to_immutable_array(&texts)?,
        })
    }
}

/// Converts a map of texts into an immutable PHP array, which outlasts the request.
pub fn to_immutable_array(texts: &impl serde::Serialize) -> Result<Value> {
    let layout = serde_json::to_vec(texts)
        .ok()
        .and_then(|json| ValueLayout::of_json(&json))
        .ok_or_else(|| Failure::internal("the variables are not JSON"))?;
    Ok(Value::of_plan(&layout))
}

/// Copies a result of [`to_immutable_array`] into a new array, which the request may change.
pub fn to_request_array(variables: &Value) -> Result<*mut ZendHashTable> {
    // SAFETY: the value is an array.
    protect(|| unsafe { ffi::zend_array_dup(variables.zval.value.arr) })
}
