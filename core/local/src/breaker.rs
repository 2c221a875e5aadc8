//! A circuit breaker that the workers of a pool share, so that a new worker need not discover an outage again.
//!
//! During an outage of the store, every call would occupy its worker for a whole timeout. So the breaker opens when an
//! outage has outlasted the timeout. Callers are then refused, except for one at a time, who makes a *probe*: a call
//! with a short time limit. Short probes notice a recovery soon. But a store that is merely slow would fail them all,
//! so *long* probes with growing limits are mixed in: 0.6 s, then 1.8 s, and so on up to the timeout.
//!
//! There is no lock, because a worker can be killed anywhere. A race costs one more probe or one more pause.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_client::ErrorKind;

use crate::sys::shared_words;

/// The time limit of a short probe.
pub(crate) const SHORT_PROBE_MS: u64 = 200;
/// How long callers are refused after a failed probe.
const REFUSAL_PERIOD_MS: u64 = 800;
/// The distance between the starts of two long probes, as a multiple of the first one's limit. It keeps their worker
/// free most of the time.
const LONG_PROBE_SPACING: u64 = 5;
/// Each long probe may take this many times as long as the one before.
const LONG_PROBE_GROWTH_FACTOR: u64 = 3;
/// The number of breakers in the shared table. Keys with the same slot evict each other. Only the slots in use take
/// memory.
const SLOTS: usize = 4096;
const SLOT_WORDS: usize = 7;

static TABLE: LazyLock<Option<&[AtomicU64]>> = LazyLock::new(|| shared_words(SLOTS * SLOT_WORDS));

/// Makes the processes that this one forks from now on tell each other about outages.
pub fn share_outages() {
    LazyLock::force(&TABLE);
}

/// One slot of the shared table. All times are milliseconds of one monotonic clock, and 0 means "not set".
pub(crate) struct Breaker {
    timeout_ms: u64,
    /// The time from which the breaker is open. It is the deadline of the first call that waited in vain.
    open_since: &'static AtomicU64,
    /// The time until which all callers are refused.
    refuses_until: &'static AtomicU64,
    /// The [`ErrorKind`] of the last probe.
    kind: &'static AtomicU64,
    /// The limit of the next long probe. It is set once a probe has failed.
    long_probe_limit_ms: &'static AtomicU64,
    /// The earliest time for the next long probe.
    long_probe_due: &'static AtomicU64,
    /// How long the last probe took, if it passed. The next short probe gets twice this time. That matters while the
    /// mirror is stale, because every call then needs a probe.
    last_success_ms: &'static AtomicU64,
}

impl Breaker {
    /// Returns the breaker for a key and a timeout, or `None` if there is no shared memory for it.
    pub fn for_key(key: impl Hash, timeout_ms: u64) -> Option<Breaker> {
        let key = BuildHasherDefault::<DefaultHasher>::default().hash_one((key, timeout_ms));
        let [
            owner,
            open_since,
            refuses_until,
            kind,
            long_probe_limit_ms,
            long_probe_due,
            last_success_ms,
        ] = (*TABLE)?[key as usize % SLOTS * SLOT_WORDS..].first_chunk()?;
        let breaker = Breaker {
            timeout_ms,
            open_since,
            refuses_until,
            kind,
            long_probe_limit_ms,
            long_probe_due,
            last_success_ms,
        };
        // If the slot belonged to another key, its state must not carry over.
        let previous_owner = owner.swap(key, Relaxed);
        if previous_owner != key {
            breaker.record_probe_success(0);
        }
        Some(breaker)
    }

    pub fn is_open(&self, now: u64) -> bool {
        (1..=now).contains(&self.open_since.load(Relaxed))
    }

    /// Returns how long the caller's probe may take, or `None` if the caller is refused.
    ///
    /// `mirror_shows_outage` says that the mirror has been stale for too long. The mirror will then also show the
    /// recovery, so `open_since` is cleared, and does not keep the breaker open afterwards.
    pub fn admit_probe(&self, now: u64, mirror_shows_outage: bool) -> Option<u64> {
        if mirror_shows_outage {
            self.open_since.store(0, Relaxed);
        }
        let until = self.refuses_until.load(Relaxed);
        if now < until {
            return None;
        }

        let long_probe_limit_ms = self.long_probe_limit_ms.load(Relaxed);
        let long_probe_due = self.long_probe_due.load(Relaxed);
        let is_long = long_probe_limit_ms != 0 && now >= long_probe_due;
        // A short probe gets twice the time of the last successful one, so that a slow store keeps passing.
        let wanted_ms = if is_long {
            long_probe_limit_ms
        } else {
            2 * self.last_success_ms.load(Relaxed)
        };
        let limit = wanted_ms.max(SHORT_PROBE_MS).min(self.timeout_ms);

        // After a recent failure, only the caller that wins this exchange makes a probe, and the others are refused
        // until it is over. Without a recent failure, nobody is refused.
        if now < until + REFUSAL_PERIOD_MS {
            self.refuses_until
                .compare_exchange(until, now + limit.max(REFUSAL_PERIOD_MS), Relaxed, Relaxed)
                .ok()?;
        }
        if is_long {
            self.long_probe_due
                .store(now + limit * LONG_PROBE_SPACING, Relaxed);
            self.long_probe_limit_ms
                .store(LONG_PROBE_GROWTH_FACTOR * limit, Relaxed);
        }
        Some(limit)
    }

    /// Records that an ordinary call has failed after `waited_ms`. A long wait opens the breaker at the call's
    /// deadline.
    pub fn record_call_failure(&self, now: u64, waited_ms: u64) {
        // A quick failure keeps no worker busy, and is ignored. Half of the timeout counts as a long wait, because a
        // call gives up its retries somewhat before its deadline.
        if waited_ms >= self.timeout_ms / 2 {
            let deadline = now + self.timeout_ms.saturating_sub(waited_ms);
            // Only the first such failure sets the time.
            let _ = self.open_since.compare_exchange(0, deadline, Relaxed, Relaxed);
        }
    }

    /// Returns the kind of error with which a refused call would have ended.
    pub fn error_kind(&self) -> ErrorKind {
        let number = self.kind.load(Relaxed);
        let found = ErrorKind::ALL.iter().find(|kind| **kind as u64 == number);
        found.copied().unwrap_or(ErrorKind::Unavailable)
    }

    /// Starts a pause in which callers are refused, and makes sure that the next long probe gets more time.
    pub fn record_probe_failure(&self, now: u64, kind: ErrorKind) {
        let failed_ms = SHORT_PROBE_MS.max(2 * self.last_success_ms.swap(0, Relaxed));
        self.long_probe_limit_ms
            .fetch_max(LONG_PROBE_GROWTH_FACTOR * failed_ms, Relaxed);
        self.kind.store(kind as u64, Relaxed);
        self.refuses_until.store(now + REFUSAL_PERIOD_MS, Relaxed);
    }

    /// Closes the breaker, and remembers how long the probe took.
    pub fn record_probe_success(&self, took_ms: u64) {
        self.last_success_ms.store(took_ms, Relaxed);
        self.close();
    }

    /// Stops refusing callers. If the breaker is open, they still make probes.
    pub fn stop_refusing(&self) {
        self.refuses_until.store(0, Relaxed);
    }

    pub fn close(&self) {
        self.open_since.store(0, Relaxed);
        self.long_probe_limit_ms.store(0, Relaxed);
        self.long_probe_due.store(0, Relaxed);
        self.stop_refusing();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_after_a_timeout_and_admits_one_trial_at_a_time() {
        let breaker = Breaker::for_key("store", 5_000).unwrap();
        breaker.record_call_failure(1_000, 100);
        breaker.record_call_failure(9_000, 4_000);
        assert!(!breaker.is_open(9_999) && breaker.is_open(10_000));
        // One slow call of a healthy store must refuse nobody.
        assert_eq!(breaker.admit_probe(10_000, false), Some(SHORT_PROBE_MS));
        assert_eq!(breaker.admit_probe(10_000, false), Some(SHORT_PROBE_MS));
        breaker.record_probe_failure(10_200, ErrorKind::Timeout);
        assert_eq!(breaker.admit_probe(10_999, false), None);
        assert_eq!(breaker.admit_probe(11_000, false), Some(600));
        assert_eq!(breaker.admit_probe(11_000, false), None);
        assert_eq!(breaker.admit_probe(12_000, true), Some(SHORT_PROBE_MS));
        assert!(!breaker.is_open(12_000));
    }

    /// Calls a store with a stale mirror for 100 s. Returns the time of the last failure, and the time spent in failed
    /// probes.
    fn simulate(latency_ms: u64) -> (u64, u64) {
        let breaker = Breaker::for_key(latency_ms, 5_000).unwrap();
        let mut now = 1_000;
        let mut failed_at = 0;
        let mut blocked_ms = 0;
        while now < 101_000 {
            match breaker.admit_probe(now, true) {
                Some(limit) if limit >= latency_ms => breaker.record_probe_success(latency_ms),
                Some(limit) => {
                    now += limit;
                    blocked_ms += limit;
                    breaker.record_probe_failure(now, ErrorKind::Timeout);
                }
                None => failed_at = now - 1_000,
            }
            now += 10;
        }
        (failed_at, blocked_ms)
    }

    #[test]
    fn a_slow_store_passes_and_a_dead_one_leaves_the_worker_mostly_free() {
        assert!(simulate(250).0 <= 1_000);
        assert!(simulate(1_000).0 <= 5_000);
        assert!(simulate(4_900).0 <= 30_000);
        assert!(simulate(u64::MAX).1 <= 40_000);
    }
}
