//! Adds up the slots of one workers page by pool.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cfgstore_mirror::workers::{Counters, Page, Record, counter};

use crate::host::mirror_writer::MirrorProgress;

/// The pool that stands for all pools beyond the limit.
pub(super) const OTHER: &str = "other";

/// Totals wrap here, so they are exact as floats, and no sum of forged buckets overflows.
const MODULUS: u64 = 1 << 53;

/// A worker can slow down the test of a lock by taking very many. After this time, a scan assumes that the
/// owners of the remaining slots have not changed.
const MAX_LOCK_TEST_TIME: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Totals {
    pub page: Option<Page>,
    slots: BTreeMap<usize, Seen>,
    pub pools: BTreeMap<String, Pool>,
}

/// A slot at the last scan.
struct Seen {
    record: Record,
    is_owned: bool,
    /// When its revision was replaced, at the latest.
    replaced_unix_ms: Option<u64>,
}

pub(super) struct Pool {
    /// What the pool has counted since this process started.
    pub counters: Counters,
    pub usage: Usage,
    /// The requests and errors at the end of the last step.
    stepped: [u64; 2],
}

/// The living workers of a pool.
#[derive(Default)]
pub(super) struct Usage {
    pub processes: u32,
    newest: Option<i64>,
    oldest_held: Option<i64>,
    /// The earliest time at which a held revision was replaced.
    pub replaced_unix_ms: Option<u64>,
}

impl Totals {
    /// Switches to `page`. Its present counts are skipped, because an earlier process may have pushed them.
    pub fn follow(&mut self, mut page: Page) {
        let seen = |(number, record)| {
            (
                number,
                Seen {
                    record,
                    is_owned: false,
                    replaced_unix_ms: None,
                },
            )
        };
        self.slots = page.read().into_iter().flatten().map(seen).collect();
        self.page = Some(page);
    }

    /// Returns whether the page has been used, although no scan has found a pool.
    pub fn has_first_worker(&self) -> bool {
        self.pools.is_empty() && self.page.as_ref().is_some_and(Page::is_used)
    }

    /// Adds what the slots have gained since the last scan, and determines the usage of each pool.
    pub fn scan(&mut self, mirror: &MirrorProgress, max_pools: usize) {
        let Some(page) = &mut self.page else { return };
        let Ok(records) = page.read() else { return };
        let previous = std::mem::take(&mut self.slots);
        self.pools
            .values_mut()
            .for_each(|pool| pool.usage = Usage::default());
        let began = Instant::now();
        for (number, record) in records {
            let before = previous
                .get(&number)
                .filter(|before| before.record.series == record.series);
            let has_room = self.pools.len() < max_pools || self.pools.contains_key(&record.pool);
            let name = if has_room { &record.pool } else { OTHER };
            let pool = self.pools.entry(name.to_owned()).or_default();
            for (at, total) in pool.counters.iter_mut().enumerate() {
                let counted = before.map_or(0, |before| before.record.counters[at]);
                *total = total.wrapping_add(record.counters[at].saturating_sub(counted)) % MODULUS;
            }
            let is_owned = if began.elapsed() < MAX_LOCK_TEST_TIME {
                page.is_owned(number)
            } else {
                before.is_some_and(|before| before.is_owned)
            };
            let replaced_unix_ms = before
                .filter(|before| before.record.revision == record.revision)
                .and_then(|before| before.replaced_unix_ms)
                .or((record.revision < mirror.revision).then_some(mirror.published_unix_ms));
            let seen = Seen {
                record,
                is_owned,
                replaced_unix_ms,
            };
            if is_owned {
                pool.usage.add(&seen);
            }
            self.slots.insert(number, seen);
        }
    }
}

impl Default for Pool {
    fn default() -> Pool {
        Pool {
            counters: std::array::from_fn(|_| 0),
            usage: Usage::default(),
            stepped: [0; 2],
        }
    }
}

impl Pool {
    /// Returns the numbers of requests and of errors since the last call.
    pub fn end_step(&mut self) -> [u32; 2] {
        let totals = [
            self.counters[counter::DURATIONS].iter().sum(),
            self.counters[counter::ERRORS],
        ];
        let before = std::mem::replace(&mut self.stepped, totals);
        [0, 1].map(|at| u32::try_from(totals[at].saturating_sub(before[at])).unwrap_or(u32::MAX))
    }
}

impl Usage {
    fn add(&mut self, worker: &Seen) {
        let revision = Some(worker.record.revision.max(0));
        self.processes += 1;
        self.newest = self.newest.max(revision);
        if worker.record.is_held {
            self.oldest_held = self.oldest_held.into_iter().chain(revision).min();
            self.replaced_unix_ms = self
                .replaced_unix_ms
                .into_iter()
                .chain(worker.replaced_unix_ms)
                .min();
        }
    }

    /// See [`PoolStatus::revision`](super::PoolStatus::revision). Returns `None` without processes.
    pub fn revision(&self) -> Option<i64> {
        self.oldest_held.or(self.newest)
    }
}
