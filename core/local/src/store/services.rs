//! Service discovery through a [`Store`]: look-ups, watches and changes of instances.
//!
//! Each instance is a key, so a look-up usually reads the host's mirror. Its decoded result is cached until the
//! service's keys change.
//!
//! A *pinned* store reads one fixed revision.

use std::collections::VecDeque;
use std::os::fd::BorrowedFd;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::Watch;
use cfgstore_client::services::{Instance, Query, ServiceChange, prefix_of};
use cfgstore_client::{Client, ErrorKind, Result, StoreRevision};
use cfgstore_common::prefix_range_end;
use cfgstore_mirror::Snapshot;
use cfgstore_proto::etcdserverpb::RangeRequest;

use super::Store;
use super::lookup::replaced_pin_error;
use crate::services::{InstanceListing, InstanceTracker, check_query, query_bytes, service_entries};

/// Limits for the look-ups that are kept. The bytes are those of their queries, keys and values.
const MAX_CACHED_LOOKUPS: usize = 128;
const MAX_CACHED_BYTES: usize = 8 << 20;

/// The latest look-ups, oldest first. The mutex is only taken with `try_lock`, so a forked child that inherits it
/// locked decodes again instead of hanging.
#[derive(Default)]
pub(super) struct LookupCache(Mutex<VecDeque<CachedLookup>>);

struct CachedLookup {
    query: Query,
    /// The last [serial](super::ReadGuard::serial) of the store's state at which the listing was current.
    serial: Option<u64>,
    /// The keys and values from which the listing was made. They are compared, and not their revisions, because a store
    /// that is restored from a copy reuses revisions.
    stored: Vec<(Vec<u8>, Vec<u8>)>,
    size_bytes: usize,
    listing: Arc<InstanceListing>,
}

impl LookupCache {
    /// Returns the instances that `query` wants from `snapshot`, whose state has this `serial`.
    fn read(&self, query: &Query, snapshot: &Snapshot, serial: Option<u64>) -> Result<Arc<InstanceListing>> {
        // Usually the store has not changed at all.
        let current = |cached: &mut CachedLookup| {
            (serial.is_some() && cached.serial == serial).then(|| cached.listing.clone())
        };
        if let Some(listing) = self.with_cached(query, current) {
            return Ok(listing);
        }

        // The store has changed, but perhaps not this service's keys.
        let prefix = prefix_of(&query.name);
        let entries = service_entries(snapshot, &prefix)?;
        let pairs = || entries.iter().map(|entry| (entry.key, entry.value));
        let unchanged = |cached: &mut CachedLookup| {
            let stored = cached.stored.iter().map(|(key, value)| (&key[..], &value[..]));
            if !stored.eq(entries.iter().map(|entry| (entry.key, entry.value))) {
                return None;
            }
            cached.serial = serial;
            Some(cached.listing.clone())
        };
        if let Some(listing) = self.with_cached(query, unchanged) {
            return Ok(listing);
        }

        let listing = Arc::new(InstanceListing::select(query, pairs()));
        self.insert(CachedLookup {
            query: query.clone(),
            serial,
            stored: pairs()
                .map(|(key, value)| (key.to_vec(), value.to_vec()))
                .collect(),
            size_bytes: query_bytes(query)
                + pairs().map(|(key, value)| key.len() + value.len()).sum::<usize>(),
            listing: listing.clone(),
        });
        Ok(listing)
    }

    /// Runs `step` on the cached look-up for a query, if there is one.
    fn with_cached<T>(&self, query: &Query, step: impl FnOnce(&mut CachedLookup) -> Option<T>) -> Option<T> {
        let mut all = self.0.try_lock().ok()?;
        all.iter_mut()
            .find(|cached| cached.query == *query)
            .and_then(step)
    }

    fn insert(&self, new: CachedLookup) {
        let Ok(mut all) = self.0.try_lock() else { return };
        all.retain(|cached| cached.query != new.query);
        if new.size_bytes <= MAX_CACHED_BYTES {
            all.push_back(new);
        }
        while all.len() > MAX_CACHED_LOOKUPS
            || all.iter().map(|cached| cached.size_bytes).sum::<usize>() > MAX_CACHED_BYTES
        {
            all.pop_front();
        }
    }
}

impl Store {
    /// Makes a call that changes an instance of this host. The agent answers once its mirror shows the change, or
    /// reports it as pending. So later reads need not wait, and only a pinned store has to move to the newest revision.
    pub fn change_service(
        &self,
        call: impl AsyncFnOnce(Client) -> Result<ServiceChange>,
    ) -> Result<ServiceChange> {
        self.client().run(call).inspect(|_| self.move_pin())
    }

    /// Looks up a service at the revision that reads see. Only another data centre needs the agent.
    pub fn find_service(&self, query: &Query) -> Result<Arc<InstanceListing>> {
        check_query(query)?;
        if query.datacenter.is_empty() {
            let (own, _) = self.find_in_local_datacenter(query)?;
            if !query.fallback || !own.instances.is_empty() {
                return Ok(own);
            }
        }
        let found = self
            .client()
            .run(async |client| client.find_service_by_agent(query).await)?;
        Ok(Arc::new(InstanceListing::new(found)))
    }

    /// Watches a service in this data centre, from the revision that reads see.
    pub fn watch_service(&self, query: Query) -> Result<ServiceWatch> {
        check_query(&query)?;
        let (listing, at) = self.find_in_local_datacenter(&query)?;
        let tracker = InstanceTracker::new(query, &listing.instances);
        let watch = self
            .client()
            .watch(tracker.watch_options(at.cluster_id, at.revision))?;
        Ok(ServiceWatch {
            watch,
            tracker,
            store: self.clone(),
        })
    }

    /// Looks up a service in this data centre. Also returns the revision that was read.
    fn find_in_local_datacenter(&self, query: &Query) -> Result<(Arc<InstanceListing>, StoreRevision)> {
        let guard = self.read()?;
        if let Some((snapshot, at)) = guard.0.snapshot.as_ref().zip(guard.0.snapshot_position()) {
            match self.shared.lookups.read(query, snapshot, guard.serial()) {
                // As for any other read, the server decides about keys that the mirror cannot show.
                Err(error) if matches!(error.kind, ErrorKind::Corrupt | ErrorKind::Denied) => {}
                read => return Ok((read?, at)),
            }
        }

        let prefix = prefix_of(&query.name);
        let pinned_at = guard.0.pinned_at;
        let request = RangeRequest {
            range_end: prefix_range_end(prefix.as_bytes()),
            key: prefix.into(),
            revision: pinned_at.map_or(0, |at| at.revision),
            ..RangeRequest::default()
        };
        let found = self
            .client()
            .run(async |client| client.range_as_is(request).await)?;

        let newest = StoreRevision::from(found.header);
        // Later reads must not go back behind this response. A pinned revision is valid only in its own store.
        self.shared.require(newest);
        let at = pinned_at.unwrap_or(newest);
        if at.cluster_id != newest.cluster_id {
            return Err(replaced_pin_error());
        }
        let stored = found.kvs.iter().map(|kv| (&kv.key[..], &kv.value[..]));
        Ok((Arc::new(InstanceListing::select(query, stored)), at))
    }
}

/// Reports the instances of a service: first the present ones, and then the new list after each change of it.
pub struct ServiceWatch {
    watch: Watch,
    tracker: InstanceTracker,
    store: Store,
}

impl ServiceWatch {
    /// Returns the next list, or `None` on timeout. For `timeout` and the errors, see [`Watch::next`].
    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<Vec<Instance>>> {
        let began = Instant::now();
        loop {
            if let Some(instances) = self.tracker.take_if_changed() {
                return Ok(Some(instances));
            }
            match self
                .watch
                .next(timeout.map(|timeout| timeout.saturating_sub(began.elapsed())))?
            {
                Some(batch) => {
                    self.store.require_change(self.watch.cluster_id(), batch.revision);
                    self.tracker.apply(batch.changes);
                }
                None => return Ok(None),
            }
        }
    }

    /// See [`Watch::fd`]. The descriptor does not announce the first list.
    pub fn fd(&mut self) -> Result<BorrowedFd<'_>> {
        self.watch.fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_look_ups_make_room() {
        let lookups = LookupCache::default();
        let query = |name: usize| Query {
            name: name.to_string(),
            ..Query::default()
        };
        let insert = |name, size_bytes| {
            lookups.insert(CachedLookup {
                query: query(name),
                serial: None,
                stored: Vec::new(),
                size_bytes,
                listing: Arc::new(InstanceListing::new(Vec::new())),
            });
        };
        let has = |name| lookups.with_cached(&query(name), |_| Some(())).is_some();
        (0..=MAX_CACHED_LOOKUPS).for_each(|name| insert(name, 1));
        assert_eq!([has(0), has(1), has(MAX_CACHED_LOOKUPS)], [false, true, true]);
        insert(1, MAX_CACHED_BYTES + 1);
        assert_eq!([has(1), has(2)], [false, true]);
        insert(0, MAX_CACHED_BYTES);
        assert_eq!([has(0), has(MAX_CACHED_LOOKUPS)], [true, false]);
    }
}
