//! Caches the results of service look-ups (`find()` and `pick()`) as PHP arrays, across requests.
//!
//! Each result has the number of the last view (snapshot of the store) in which it was current. In a newer view, it is
//! decoded again only if the service's keys have changed.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use cfgstore_client::services::{Choice, Query, prefix_of};
use cfgstore_local::services::{InstanceListing, Random, query_bytes, service_entries, to_json};
use ext_php_rs::types::{ZendHashTable, Zval};

use super::Store;
use super::value::Value;
use super::version::Version;
use crate::engine::zval::{self, Shared};
use crate::failure::Result;
use crate::module::globals;

const BUCKETS: usize = 128;
/// A full bucket forgets its oldest look-up.
const MAX_IN_BUCKET: usize = 8;
/// If the queries and the JSON of their results have more bytes, the cache starts again.
const MAX_CACHED_BYTES: usize = 8 << 20;

/// A list of instances as a PHP array.
pub struct Instances {
    list: Value,
    /// The elements of the list.
    items: Box<[Shared]>,
    /// The instances' weights, prepared for a random pick.
    choice: Choice,
    json_bytes: usize,
}

impl Instances {
    /// See [`Value::decode`].
    pub fn decode(listing: InstanceListing, outlives_request: bool) -> Result<Instances> {
        let json = to_json(&listing.instances);
        let list = Value::decode(json.as_bytes(), outlives_request, None)?;
        let items = zval::as_array(&list.zval).into_iter().flat_map(zval::entries);
        Ok(Instances {
            items: items.map(|(_, item)| Shared::copy_of(item)).collect(),
            list,
            choice: listing.choice,
            json_bytes: json.len(),
        })
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    #[inline(always)]
    pub fn list(&self) -> &Zval {
        &self.list.zval
    }

    #[inline(always)]
    pub fn pick(&self, store: &Store) -> Option<&Zval> {
        Some(
            self.items
                .get(self.choice.pick(store.services.random.next_u64())?)?,
        )
    }
}

struct CachedLookup {
    /// The last view in which the result was current.
    view: Cell<u64>,
    query: Query,
    version: Version,
    instances: Rc<Instances>,
}

impl CachedLookup {
    fn size_bytes(&self) -> usize {
        query_bytes(&self.query) + self.instances.json_bytes
    }
}

/// The look-ups of one store, by the hash of the service's name.
pub struct LookupCache {
    buckets: RefCell<Box<[Vec<CachedLookup>; BUCKETS]>>,
    size_bytes: Cell<usize>,
    random: Random,
}

impl Default for LookupCache {
    fn default() -> LookupCache {
        LookupCache {
            buckets: RefCell::new(Box::new([const { Vec::new() }; BUCKETS])),
            size_bytes: Cell::new(0),
            random: Random::default(),
        }
    }
}

impl LookupCache {
    fn with_cached<T>(
        &self,
        query: &Query,
        hash: u64,
        step: impl FnOnce(&CachedLookup) -> Option<T>,
    ) -> Option<T> {
        let bucket = &self.buckets.borrow()[hash as usize % BUCKETS];
        bucket.iter().find(|lookup| lookup.query == *query).and_then(step)
    }

    /// Caches a look-up. It replaces an older result of the same query, or else the oldest one of a full bucket.
    fn insert(&self, hash: u64, new: CachedLookup) {
        let mut buckets = self.buckets.borrow_mut();
        let index = hash as usize % BUCKETS;
        let mut size_bytes = self.size_bytes.get() + new.size_bytes();
        let bucket = &mut buckets[index];
        let outdated = bucket.iter().position(|lookup| lookup.query == new.query);
        if let Some(position) = outdated.or((bucket.len() == MAX_IN_BUCKET).then_some(0)) {
            size_bytes -= bucket.remove(position).size_bytes();
        }
        if size_bytes > MAX_CACHED_BYTES {
            buckets.iter_mut().for_each(Vec::clear);
            size_bytes = new.size_bytes();
        }
        buckets[index].push(new);
        self.size_bytes.set(size_bytes);
    }

    /// Drops the results that live in request memory.
    pub(super) fn drop_request_values(&self) {
        if self.size_bytes.get() == 0 {
            return;
        }
        for bucket in self.buckets.borrow_mut().iter_mut() {
            for lookup in bucket.extract_if(.., |lookup| zval::is_refcounted(lookup.instances.list())) {
                self.size_bytes.set(self.size_bytes.get() - lookup.size_bytes());
            }
        }
    }
}

impl Store {
    /// Returns the instances of a service if they are cached and current. This is the fast path. `hash` is that of
    /// the name.
    ///
    /// # Safety
    /// No PHP code may run, and no other look-up may start, while the result is alive.
    #[inline(always)]
    pub unsafe fn cached_instances(
        &self,
        name: &[u8],
        hash: u64,
        tags: Option<&ZendHashTable>,
        all: bool,
    ) -> Option<&Instances> {
        // SAFETY: no PHP code runs, and so no look-up starts, while the buckets are borrowed mutably.
        let bucket = &unsafe { &*self.services.buckets.as_ptr() }[hash as usize % BUCKETS];
        let lookup = bucket.iter().find(|CachedLookup { query, .. }| {
            query.all == all
                && tags.map_or(query.tags.is_empty(), |tags| zval::is_list_of(tags, &query.tags))
                && query.name.as_bytes() == name
        })?;
        let view = lookup.view.get();
        (self.is_fixed_at(view) || self.is_newest(view)).then_some(&*lookup.instances)
    }

    /// Looks up a service. Unless the request's reads are fixed at one view, the store first moves to the newest. Only
    /// a changed service is decoded.
    pub fn instances(&self, query: &Query) -> Result<Rc<Instances>> {
        self.ensure_view()?;

        // The result may already be of this view.
        let view = self.view();
        let hash = zval::hash(query.name.as_bytes());
        let current = |lookup: &CachedLookup| (lookup.view.get() == view).then(|| lookup.instances.clone());
        if let Some(instances) = self.services.with_cached(query, hash, current) {
            return Ok(instances);
        }

        // The store has changed, but perhaps not this service's keys.
        let snapshot = self.snapshot()?;
        let prefix = prefix_of(&query.name);
        let entries = service_entries(&snapshot, &prefix)?;
        let unchanged = |lookup: &CachedLookup| {
            if !lookup.version.matches(&snapshot, &entries) {
                return None;
            }
            lookup.view.set(view);
            Some(lookup.instances.clone())
        };
        if let Some(instances) = self.services.with_cached(query, hash, unchanged) {
            return Ok(instances);
        }

        self.stats.count_decode();
        let listing = InstanceListing::select(query, entries.iter().map(|entry| (entry.key, entry.value)));
        let outlives_request = true;
        let instances = Rc::new(Instances::decode(listing, outlives_request)?);
        // `decode` may fall back to request memory, which a refcounted list reveals. The end of the request must then
        // drop it.
        if zval::is_refcounted(instances.list()) {
            globals().registry.has_request_values.set(true);
        }
        let lookup = CachedLookup {
            view: Cell::new(view),
            query: query.clone(),
            version: Version::new(&snapshot, &entries),
            instances: instances.clone(),
        };
        self.services.insert(hash, lookup);
        Ok(instances)
    }
}
