//! Caches the JSON bodies of recent lists of services and checks.
//!
//! One change wakes many blocking queries with the same question, which then share one body. A body is valid for one
//! table of instances, and for callers with the same rights.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_discovery::Table;
use cfgstore_mirror::KeyRanges;

use super::question::Question;
use crate::budget::Budget;
use crate::response::{JSON, Refusal, Response};

const MAX_BYTES: usize = 8 << 20;
/// The limit on entries. `MAX_BYTES` counts only the bodies, so this bounds the memory of the map's keys. Each is a
/// question (a parsed request), and no larger than the head of a request.
const MAX_ENTRIES: usize = 256;

/// The keys that a caller may read, or `None` for all.
type Readable = Option<Arc<KeyRanges>>;

pub(super) struct Cache {
    entries: Mutex<HashMap<Question, CachedBody>>,
    responses: Budget,
}

struct CachedBody {
    /// The table from which the body was made. Tables are compared by address. The weak reference keeps the allocation
    /// alive, so that no later table can get the same address.
    table: Weak<Table>,
    readable: Readable,
    body: Bytes,
}

impl Cache {
    pub fn new(responses: Budget) -> Cache {
        Cache {
            entries: Mutex::default(),
            responses,
        }
    }

    /// Returns the cached body for this question, table and rights, or else calls `make` and caches its body.
    pub fn get_or_make(
        &self,
        question: &Question,
        table: &Arc<Table>,
        readable: &Readable,
        make: impl FnOnce() -> Response,
    ) -> Result<Response, Refusal> {
        let fits =
            |entry: &&CachedBody| entry.table.as_ptr() == Arc::as_ptr(table) && entry.readable == *readable;
        let known = self
            .entries
            .lock()
            .ignore_poison()
            .get(question)
            .filter(fits)
            .map(|entry| entry.body.clone());
        let body = match known {
            Some(body) => body,
            None => {
                let body = self.responses.charge(make().body)?;
                let entry = CachedBody {
                    table: Arc::downgrade(table),
                    readable: readable.clone(),
                    body: body.clone(),
                };
                self.keep(question, entry);
                body
            }
        };
        Ok(Response {
            is_charged: true,
            ..Response::bytes(JSON, body)
        })
    }

    /// Adds a body, and removes those of dropped tables. If the cache is still full, it is emptied first.
    fn keep(&self, question: &Question, new: CachedBody) {
        if new.body.len() > MAX_BYTES {
            return;
        }
        let mut entries = self.entries.lock().ignore_poison();
        entries
            .retain(|cached_question, entry| entry.table.strong_count() > 0 && cached_question != question);
        let size_bytes: usize = entries.values().map(|entry| entry.body.len()).sum();
        if entries.len() >= MAX_ENTRIES || size_bytes + new.body.len() > MAX_BYTES {
            entries.clear();
        }
        entries.insert(question.clone(), new);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request::Query;

    fn get(cache: &Cache, name: usize, table: &Arc<Table>, readable: &Readable, made: &[u8]) -> Bytes {
        let question = Question::parse(&format!("health/service/{name}"), &Query::default()).unwrap();
        let make = || Response::bytes(JSON, made.to_vec());
        cache.get_or_make(&question, table, readable, make).unwrap().body
    }

    #[test]
    fn a_body_serves_only_the_same_question_table_and_rights() {
        let cache = Cache::new(Budget::new(1 << 20));
        let table = Arc::default();
        assert_eq!(get(&cache, 1, &table, &None, b"a"), "a");
        assert_eq!(get(&cache, 1, &table, &None, b"b"), "a");
        assert_eq!(get(&cache, 2, &table, &None, b"c"), "c");
        assert_eq!(get(&cache, 1, &table, &Some(Arc::default()), b"d"), "d");
        assert_eq!(get(&cache, 2, &Arc::default(), &None, b"e"), "e");
    }

    #[test]
    fn entries_and_bytes_are_limited() {
        let cache = Cache::new(Budget::new(2 * MAX_BYTES));
        let table = Arc::default();
        for name in 0..2 * MAX_ENTRIES {
            get(&cache, name, &table, &None, b"a");
            assert!(cache.entries.lock().unwrap().len() <= MAX_ENTRIES);
        }
        // The budget would refuse the ninth if all were kept.
        for name in 1_000..1_012 {
            get(&cache, name, &table, &None, &vec![0; MAX_BYTES / 4]);
        }
    }
}
