//! Caches the JSON bodies of recent lists of services and checks.
//!
//! One change wakes many equal blocking queries, which then share one body. A body is valid for one table of instances,
//! and for callers with the same rights.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_discovery::Table;
use cfgstore_mirror::KeyRanges;

use super::query::ListQuery;
use crate::budget::MemoryBudget;
use crate::response::{ApiError, JSON, Response};

const MAX_CACHED_BYTES: usize = 8 << 20;
/// The limit on entries. `MAX_CACHED_BYTES` counts only the bodies, so this bounds the memory of the map's keys. Each
/// is a query, and no larger than the head of a request.
const MAX_ENTRIES: usize = 256;

/// The keys that a caller may read, or `None` for all.
type Readable = Option<Arc<KeyRanges>>;

pub(super) struct Cache {
    entries: Mutex<HashMap<ListQuery, CachedBody>>,
    response_budget: MemoryBudget,
}

struct CachedBody {
    /// The table from which the body was made. Tables are compared by address. The weak reference keeps the allocation
    /// alive, so that no later table can get the same address.
    table: Weak<Table>,
    readable: Readable,
    body: Bytes,
}

impl Cache {
    pub fn new(response_budget: MemoryBudget) -> Cache {
        Cache {
            entries: Mutex::default(),
            response_budget,
        }
    }

    /// Returns the cached body for this query, table and rights, or else calls `render` and caches its body.
    pub fn get_or_render(
        &self,
        query: &ListQuery,
        table: &Arc<Table>,
        readable: &Readable,
        render: impl FnOnce() -> Response,
    ) -> Result<Response, ApiError> {
        let is_valid =
            |entry: &&CachedBody| entry.table.as_ptr() == Arc::as_ptr(table) && entry.readable == *readable;
        let cached = self
            .entries
            .lock()
            .ignore_poison()
            .get(query)
            .filter(is_valid)
            .map(|entry| entry.body.clone());
        let body = match cached {
            Some(body) => body,
            None => {
                let body = self.response_budget.track_body(render().body)?;
                let entry = CachedBody {
                    table: Arc::downgrade(table),
                    readable: readable.clone(),
                    body: body.clone(),
                };
                self.insert(query, entry);
                body
            }
        };
        Ok(Response {
            is_tracked: true,
            ..Response::bytes(JSON, body)
        })
    }

    /// Adds a body, and removes those of dropped tables. If the cache is still full, it is emptied first.
    fn insert(&self, query: &ListQuery, new: CachedBody) {
        if new.body.len() > MAX_CACHED_BYTES {
            return;
        }
        let mut entries = self.entries.lock().ignore_poison();
        entries.retain(|cached_query, entry| entry.table.strong_count() > 0 && cached_query != query);
        let size_bytes: usize = entries.values().map(|entry| entry.body.len()).sum();
        if entries.len() >= MAX_ENTRIES || size_bytes + new.body.len() > MAX_CACHED_BYTES {
            entries.clear();
        }
        entries.insert(query.clone(), new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Query;

    fn get(cache: &Cache, name: usize, table: &Arc<Table>, readable: &Readable, made: &[u8]) -> Bytes {
        let query = ListQuery::parse(&format!("health/service/{name}"), &Query::default()).unwrap();
        let render = || Response::bytes(JSON, made.to_vec());
        cache.get_or_render(&query, table, readable, render).unwrap().body
    }

    #[test]
    fn a_body_serves_only_the_same_query_table_and_rights() {
        let cache = Cache::new(MemoryBudget::new(1 << 20));
        let table = Arc::default();
        assert_eq!(get(&cache, 1, &table, &None, b"a"), "a");
        assert_eq!(get(&cache, 1, &table, &None, b"b"), "a");
        assert_eq!(get(&cache, 2, &table, &None, b"c"), "c");
        assert_eq!(get(&cache, 1, &table, &Some(Arc::default()), b"d"), "d");
        assert_eq!(get(&cache, 2, &Arc::default(), &None, b"e"), "e");
    }

    #[test]
    fn entries_and_bytes_are_limited() {
        let cache = Cache::new(MemoryBudget::new(2 * MAX_CACHED_BYTES));
        let table = Arc::default();
        for name in 0..2 * MAX_ENTRIES {
            get(&cache, name, &table, &None, b"a");
            assert!(cache.entries.lock().unwrap().len() <= MAX_ENTRIES);
        }
        // The budget would refuse the ninth if all were kept.
        for name in 1_000..1_012 {
            get(&cache, name, &table, &None, &vec![0; MAX_CACHED_BYTES / 4]);
        }
    }
}
