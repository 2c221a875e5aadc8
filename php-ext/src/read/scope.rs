//! A key prefix in a store, with the values that were read below it.

use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;

use cfgstore_client::ErrorKind;
use cfgstore_local::from_mirror;
use cfgstore_mirror::Entry;
use ext_php_rs::types::{ZendStr, Zval};
use zeroize::Zeroizing;

use super::slots::{Slot, Slots};
use super::value::Value;
use super::version::Version;
use super::{Store, path};
use crate::engine::convert::{Map, convert};
use crate::engine::zval::{self, Shared};
use crate::failure::{Failure, Result, invalid};
use crate::module::globals;

pub struct Scope {
    pub store: Rc<Store>,
    pub prefix: Vec<u8>,
    slots: RefCell<Slots>,
    /// Saves an allocation in each lookup in the mirror.
    key_buffer: Cell<Vec<u8>>,
    /// Whether some slot holds request memory.
    has_request_values: Cell<bool>,
}

/// The result of reading a name, which is a key or a path.
pub struct Found<'a> {
    pub value: Option<Ref<'a, Zval>>,
    /// Length of the part of the name that is an existing key, or 0. The rest is the path.
    pub key_length: usize,
}

impl Scope {
    pub fn new(store: Rc<Store>, prefix: Vec<u8>) -> Scope {
        Scope {
            store,
            prefix,
            slots: RefCell::new(Slots::new()),
            key_buffer: Cell::default(),
            has_request_values: Cell::new(false),
        }
    }

    /// Returns the slot of a key if the view is fixed and the slot is current. This is the fast path.
    ///
    /// # Safety
    /// The scope must not be used otherwise while the result is alive.
    #[inline(always)]
    pub unsafe fn cached(&self, key: &ZendStr) -> Option<&Slot> {
        // SAFETY: no PHP code runs, and so no read starts, while the slots are borrowed mutably.
        let slots = unsafe { &*self.slots.as_ptr() };
        // The view is checked last, so that the lookup has enough registers without a stack frame.
        slots
            .get_string(key)
            .filter(|slot| self.store.is_fixed_at(slot.view.get()))
    }

    /// Reads a key or a path. The hash of `name` should be computed already.
    #[inline(always)]
    pub fn read(&self, name: &ZendStr) -> Result<Found<'_>> {
        let found = self.find(name)?;
        self.store.stats.count_read(found.value.is_some());
        Ok(found)
    }

    #[inline(always)]
    fn find(&self, name: &ZendStr) -> Result<Found<'_>> {
        self.store.ensure_view()?;
        let slot = match self.current(|slots| slots.get_string(name)) {
            Some(slot) => slot,
            None => match self.load(zval::bytes(name))? {
                Some(slot) => slot,
                None => return self.read_path(zval::bytes(name), false),
            },
        };
        match Ref::filter_map(slot, Slot::value) {
            Ok(value) => {
                return Ok(Found {
                    value: Some(value),
                    key_length: name.len,
                });
            }
            Err(slot) if !slot.has_dot => {
                return Ok(Found {
                    value: None,
                    key_length: 0,
                });
            }
            Err(_) => {}
        }
        self.read_path(zval::bytes(name), true)
    }

    /// Reads a name that is not a key. The longest existing key at its start is the document. The read is
    /// refused if neither the name (`is_readable`) nor any possible document may be read.
    fn read_path(&self, name: &[u8], mut is_readable: bool) -> Result<Found<'_>> {
        let mut key = name;
        for _ in 0..path::MAX_CANDIDATES {
            let Some(parent) = path::parent(key) else { break };
            key = parent;
            let hash = zval::hash(key);
            let slot = match self.current(|slots| slots.get(key, hash)) {
                Some(slot) => slot,
                None => match self.load(key)? {
                    Some(slot) => slot,
                    None => continue,
                },
            };
            is_readable = true;
            if let Ok(document) = Ref::filter_map(slot, Slot::value) {
                let value =
                    Ref::filter_map(document, |document| path::walk(document, &name[key.len() + 1..]));
                return Ok(Found {
                    value: value.ok(),
                    key_length: key.len(),
                });
            }
        }
        if !is_readable {
            return Err(self.denied("key", name));
        }
        Ok(Found {
            value: None,
            key_length: 0,
        })
    }

    #[inline(always)]
    fn current(&self, find: impl FnOnce(&Slots) -> Option<&Slot>) -> Option<Ref<'_, Slot>> {
        let is_current = |slot: &&Slot| slot.view.get() == self.store.view();
        Ref::filter_map(self.slots.borrow(), |slots| find(slots).filter(is_current)).ok()
    }

    /// Returns `None` if the key may not be read. That is not cached, so the fast path needs no case for it.
    #[cold]
    fn load(&self, key: &[u8]) -> Result<Option<Ref<'_, Slot>>> {
        self.if_readable(key, |entry| self.update_slot(key, entry))
    }

    /// Looks up a key in the current view.
    pub fn with_entry<T>(&self, key: &[u8], body: impl FnOnce(Option<&Entry>) -> Result<T>) -> Result<T> {
        self.if_readable(key, |entry| {
            self.store.stats.count_read(entry.is_some());
            body(entry)
        })?
        .ok_or_else(|| self.denied("key", key))
    }

    fn if_readable<T>(
        &self,
        key: &[u8],
        body: impl FnOnce(Option<&Entry>) -> Result<T>,
    ) -> Result<Option<T>> {
        check_key(key)?;
        let snapshot = self.store.snapshot();
        let mut full_key = self.key_buffer.take();
        full_key.clone_from(&self.prefix);
        full_key.extend_from_slice(key);
        let entry = snapshot.covers(&full_key).then(|| snapshot.get(&full_key));
        self.key_buffer.set(full_key);
        entry
            .map(|entry| body(entry.map_err(|error| from_mirror(&error))?.as_ref()))
            .transpose()
    }

    /// Makes the slot of a key current. The value is decoded only if it has changed.
    fn update_slot(&self, key: &[u8], entry: Option<&Entry>) -> Result<Ref<'_, Slot>> {
        let hash = zval::hash(key);
        let (cluster_id, base) = (self.store.cluster_id(), self.store.base());
        let find = || Ref::filter_map(self.slots.borrow(), |slots| slots.get(key, hash)).ok();
        if let Some(slot) = find().filter(|slot| slot.version.is_of(cluster_id, base, entry)) {
            slot.view.set(self.store.view());
            return Ok(slot);
        }
        let value = match entry {
            Some(entry) => {
                self.store.stats.count_decode();
                self.with_plaintext(entry, Value::decode)?
            }
            None => Value::absent(),
        };
        if zval::is_refcounted(&value.zval) {
            self.has_request_values.set(true);
            globals().registry.has_request_values.set(true);
        }
        let version = Version::new(cluster_id, base, entry);
        self.slots
            .borrow_mut()
            .set(key, hash, self.store.view(), version, value);
        Ok(find().expect("the slot was just set"))
    }

    /// Returns the decoded value of an entry of the current view.
    #[inline(always)]
    pub fn value_of(&self, entry: &Entry) -> Result<Shared> {
        let slot = self.update_slot(&entry.key[self.prefix.len()..], Some(entry))?;
        Ok(Shared::copy_of(slot.value().expect("the key exists")))
    }

    /// Passes the bytes of a value to `body`. A sealed value is opened first, and wiped afterwards.
    pub fn with_plaintext<T>(&self, entry: &Entry, body: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
        let Some(keyring) = &self.store.keyring else {
            return body(entry.value);
        };
        match keyring
            .open(entry.key, entry.value)
            .map_err(cfgstore_client::Error::from)?
        {
            Some(plaintext) => body(&Zeroizing::new(plaintext)),
            None => body(entry.value),
        }
    }

    /// Returns an array of all keys that start with `prefix`, and their values.
    pub fn all(&self, prefix: &[u8]) -> Result<Zval> {
        self.store.ensure_view()?;
        let prefix = self.prefixed(prefix);
        let snapshot = self.store.snapshot();
        if !snapshot.covers_prefix(&prefix) {
            return Err(self.denied("all keys that start with", &prefix[self.prefix.len()..]));
        }
        let mut values = Vec::with_capacity(32);
        for entry in snapshot.iter_prefix(&prefix) {
            let entry = entry.map_err(|error| from_mirror(&error))?;
            values.push((&entry.key[self.prefix.len()..], self.value_of(&entry)?));
        }
        self.store.stats.count_read(!values.is_empty());
        convert(&Map(&values))
    }

    pub fn drop_request_values(&self) {
        if self.has_request_values.take() {
            self.slots.borrow_mut().clear();
        }
    }

    pub fn prefixed(&self, suffix: &[u8]) -> Vec<u8> {
        [&self.prefix, suffix].concat()
    }

    /// Validates a key and returns it with the prefix.
    pub fn full_key(&self, key: &[u8]) -> Result<Vec<u8>> {
        check_key(key)?;
        Ok(self.prefixed(key))
    }

    /// Returns the words that name the prefix in a message, with a leading space.
    pub fn describe_prefix(&self) -> String {
        match &self.prefix[..] {
            [] => String::new(),
            prefix => format!(" below \"{}\"", String::from_utf8_lossy(prefix)),
        }
    }

    #[cold]
    fn denied(&self, what: &str, name: &[u8]) -> Failure {
        let message = format!(
            "this process has no permission to read {what} \"{}\"{}; grant it to one of its roles, or see \
             status()->lastError if it can read nothing",
            String::from_utf8_lossy(name),
            self.describe_prefix(),
        );
        Failure::new(ErrorKind::Denied, message)
    }

    /// Returns the failure for a missing name. See [`Found`] for `key_length`.
    #[cold]
    pub fn not_found(&self, name: &[u8], key_length: usize) -> Failure {
        let path = match &name[..key_length] {
            [] => String::new(),
            key => format!(
                ", nor that path in the value of \"{}\"",
                String::from_utf8_lossy(key)
            ),
        };
        let message = format!(
            "key \"{}\" does not exist{} at revision {}{path}; put it, or give get() a default",
            String::from_utf8_lossy(name),
            self.describe_prefix(),
            self.store.revision(),
        );
        Failure::new(ErrorKind::NotFound, message)
    }
}

/// Rejects the empty key, which would name the prefix itself.
fn check_key(key: &[u8]) -> Result {
    if key.is_empty() {
        return Err(invalid("the key is empty; name at least one byte"));
    }
    Ok(())
}
