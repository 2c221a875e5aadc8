//! The cache of the PHP values that a process has decoded from one store, by their full keys.
//!
//! All scopes (key prefixes) of the store share it, so a value is decoded only once until its key changes. A read
//! replaces the outdated value of its own key, but a key that nobody reads again would stay for ever. So from time to
//! time, a *sweep* drops the values of keys that are gone or have changed.
//!
//! A *view* is a snapshot of the store, and views are numbered in order. Each scope refers to the values from its
//! *slots*, its own entries for the names that it has read.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, Hasher};
use std::rc::Rc;

use cfgstore_client::paths::field;
use cfgstore_common::namespace::CANARY_PREFIX;
use cfgstore_mirror::{Entry, Snapshot};
use ext_php_rs::types::Zval;
use foldhash::fast::FixedState;

use super::Store;
use super::changes::RecentChanges;
use super::unwrap::{Form, check_not_sealed};
use super::value::Value;
use super::version::Version;
use crate::engine::{sys, zval};
use crate::failure::Result;
use crate::module::globals;

/// The most values that one key has at a time. A gradual release gives it a second one. If a value merges the documents
/// of three layers (key prefixes), each in another release, there are 2 × 2 × 2 combinations.
const MAX_VERSIONS: usize = 8;
/// A sweep is due once this many bytes were decoded, or after its interval.
const SWEEP_AFTER_DECODED_BYTES: u64 = 8 << 20;
const MIN_SWEEP_INTERVAL_MS: u64 = 1_000;
/// The interval grows with the number of values, so that sweeps take a small and constant share of the time.
const ITEMS_PER_INTERVAL_MS: u64 = 10;
/// If the cache exceeds both of these limits, a sweep also drops the values that were not read since the sweep before.
const IDLE_EVICTION_THRESHOLD: CacheSize = CacheSize {
    items: 1024,
    bytes: 32 << 20,
};
/// The estimated memory of a value or a slot besides its content.
const ITEM_OVERHEAD_BYTES: usize = 200;

/// The input from which a value is decoded: an entry, or several if layers are merged.
#[derive(Clone, Copy)]
pub struct ValueSource<'a> {
    pub entries: &'a [Entry<'a>],
    /// For a feature flag, the length of its name, which is compiled into it. Other values have `None`.
    pub flag_name_length: Option<usize>,
}

/// A value in the cache.
pub struct DecodedValue {
    pub value: Value,
    pub form: Form,
    keys: Box<[Box<[u8]>]>,
    flag_name_length: Option<usize>,
    version: Version,
    is_dropped: Cell<bool>,
}

impl DecodedValue {
    pub fn new(source: ValueSource, version: Version, value: Value) -> DecodedValue {
        DecodedValue {
            form: Form::of(source.entries[0].key, &value.zval),
            value,
            keys: source.entries.iter().map(|entry| entry.key.into()).collect(),
            flag_name_length: source.flag_name_length,
            version,
            is_dropped: Cell::new(false),
        }
    }

    /// Wraps a value that an entry has decided, but that its text alone does not give. The cache never has it.
    pub fn uncached(snapshot: &Snapshot, entry: Entry, value: Value) -> DecodedValue {
        let entries = &[entry];
        let source = ValueSource {
            entries,
            flag_name_length: None,
        };
        let decoded = DecodedValue::new(source, Version::new(snapshot, entries), value);
        decoded.is_dropped.set(true);
        decoded
    }

    /// Returns the final value that one read gets in place of this one.
    pub fn with_value(&self, value: Value) -> DecodedValue {
        DecodedValue {
            value,
            form: Form::Ordinary,
            keys: self.keys.clone(),
            flag_name_length: None,
            version: self.version.clone(),
            is_dropped: Cell::new(true),
        }
    }

    /// Returns the whole key in the first layer that has the value.
    pub fn first_key(&self) -> &[u8] {
        &self.keys[0]
    }

    /// Returns a field of the document. `key` is for the error.
    pub fn field(&self, key: &[u8], path: &[u8]) -> Result<Option<&Zval>> {
        if self.form == Form::WrappedVariable {
            return Ok(None);
        }
        let found = field::find(&*self.value.zval, path, zval::as_array, |array, name| {
            zval::find(array, name)
        });
        // An encrypted document looks like `{"$sealed": …}`. If the path finds nothing, or finds an object, that may
        // be the reason, and the read must fail with a clear error. `sealed::hides` has the same rule for JSON text.
        let is_map = |found| zval::as_array(found).is_some_and(|array| !sys::cfg_is_list(array));
        if self.form == Form::Sealed && found.is_none_or(is_map) {
            check_not_sealed(key, &self.value.zval)?;
        }
        Ok(found)
    }

    /// Returns whether decoding `source` would give this value.
    pub fn matches(&self, snapshot: &Snapshot, source: ValueSource) -> bool {
        self.flag_name_length == source.flag_name_length
            && self
                .keys
                .iter()
                .map(|key| &key[..])
                .eq(source.entries.iter().map(|entry| entry.key))
            && self.version.matches(snapshot, source.entries)
    }

    /// Returns whether the cache has given the value up, so that the next sweep takes it from its other holders.
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.get()
    }

    /// Returns whether all keys of the value still have the revisions from which it was decoded. This cheap test
    /// suffices for a sweep, because a read checks the value exactly with [`DecodedValue::matches`].
    fn is_stored(&self, snapshot: &Snapshot) -> bool {
        let mut all = self.keys.iter().zip(self.version.revisions());
        all.all(|(key, revision)| is_stored(snapshot, key, revision))
    }
}

/// Returns whether a key, or its candidate in a release, has this revision.
pub fn is_stored(snapshot: &Snapshot, key: &[u8], revision: i64) -> bool {
    let has = |key: &[u8]| matches!(snapshot.get(key), Ok(Some(entry)) if entry.mod_revision == revision);
    has(key) || has(&[CANARY_PREFIX, key].concat())
}

/// The cache's reference to a value. Dropping it marks the value as given up.
struct CacheRef(Rc<DecodedValue>);

impl Drop for CacheRef {
    fn drop(&mut self) {
        self.0.is_dropped.set(true);
    }
}

/// A number of cached items, and the memory of their content.
#[derive(Clone, Copy, Default)]
pub struct CacheSize {
    pub items: usize,
    pub bytes: usize,
}

/// The view and the count of decoded bytes at the last sweep, and the time of the next one.
#[derive(Clone, Copy, Default)]
struct LastSweep {
    view: u64,
    decoded_bytes: u64,
    next_ms: u64,
}

#[derive(Default)]
pub struct Cache {
    pub changes: RefCell<RecentChanges>,
    /// By the hash of the keys, with the newest version last.
    values: RefCell<HashMap<u64, Vec<CacheRef>, FixedState>>,
    last_sweep: Cell<LastSweep>,
}

impl Cache {
    pub fn get(&self, snapshot: &Snapshot, source: ValueSource) -> Option<Rc<DecodedValue>> {
        let values = self.values.borrow();
        let mut versions = values.get(&hash(source))?.iter();
        versions
            .find(|cached| cached.0.matches(snapshot, source))
            .map(|cached| cached.0.clone())
    }

    /// Replaces the value of a source's keys. During a gradual release, earlier values stay, because the requests of
    /// the other group still need them.
    pub fn insert(&self, source: ValueSource, decoded: Rc<DecodedValue>, is_released: bool) {
        let mut values = self.values.borrow_mut();
        let versions = values
            .entry(hash(source))
            .or_insert_with(|| Vec::with_capacity(1));
        let others = if is_released { MAX_VERSIONS - 1 } else { 0 };
        versions.drain(..versions.len().saturating_sub(others));
        versions.push(CacheRef(decoded));
    }

    /// Drops the values that live in the memory of the request.
    pub fn drop_request_values(&self) {
        self.retain(|decoded| !decoded.value.has_request_values());
    }

    /// Drops the values that no scope holds, if the cache is large. Even a small store can fill the cache, because each
    /// combination of merged layers is a value of its own.
    pub fn trim(&self) {
        // This `retain` drops nothing, and only measures the cache.
        let load = self.retain(|_| true);
        if load.bytes > IDLE_EVICTION_THRESHOLD.bytes {
            self.drop_unused();
        }
    }

    /// Drops the values to which only the cache refers.
    fn drop_unused(&self) {
        self.retain(|decoded| Rc::strong_count(decoded) > 1);
    }

    /// Sweeps if that is due. It runs whenever the store has looked for a newer view. `snapshot` is that of its view.
    pub fn sweep_if_due(&self, store: &Store, snapshot: &Snapshot, now_ms: u64) {
        let view = store.view();
        let last = self.last_sweep.get();
        let decoded_bytes = globals().registry.decoded_bytes.get();
        let is_due =
            || now_ms >= last.next_ms || decoded_bytes - last.decoded_bytes >= SWEEP_AFTER_DECODED_BYTES;
        if last.view != view && is_due() {
            let items = self.sweep(store, snapshot, last.view);
            self.last_sweep.set(LastSweep {
                view,
                decoded_bytes,
                next_ms: now_ms + MIN_SWEEP_INTERVAL_MS + items as u64 / ITEMS_PER_INTERVAL_MS,
            });
        }
    }

    /// Drops the outdated values and, if the cache is still large, those that have not been read since `last_view`.
    /// Returns the number of values and slots that were not outdated.
    #[cold]
    fn sweep(&self, store: &Store, snapshot: &Snapshot, last_view: u64) -> usize {
        let registry = &globals().registry;
        let mut load = self.retain(|decoded| decoded.is_stored(snapshot));
        // No view is older than 0, so the scopes only let go of the values that were just dropped.
        registry.each_scope_of(store, |scope| scope.prune(0, &mut load));
        if load.items > IDLE_EVICTION_THRESHOLD.items
            && load.bytes + load.items * ITEM_OVERHEAD_BYTES > IDLE_EVICTION_THRESHOLD.bytes
        {
            registry.each_scope_of(store, |scope| scope.prune(last_view, &mut CacheSize::default()));
            self.drop_unused();
        }
        load.items
    }

    /// Keeps the values that `keep` accepts, and returns their load.
    fn retain(&self, keep: impl Fn(&Rc<DecodedValue>) -> bool) -> CacheSize {
        let mut load = CacheSize::default();
        self.values.borrow_mut().retain(|_, versions| {
            versions.retain(|cached| keep(&cached.0));
            load.items += versions.len();
            load.bytes += versions
                .iter()
                .map(|cached| cached.0.value.size_bytes)
                .sum::<usize>();
            !versions.is_empty()
        });
        load
    }
}

fn hash(source: ValueSource) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    source.flag_name_length.hash(&mut hasher);
    for entry in source.entries {
        entry.key.hash(&mut hasher);
    }
    hasher.finish()
}
