//! A circuit breaker that the workers of a pool share, so that a new worker need not discover an outage again.
//!
//! It opens when an outage has outlasted the timeout. Callers are then refused, except for one short trial at a time.
//! There is no lock, because a worker can be killed anywhere. A race costs one more trial or one more pause.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_client::ErrorKind;

use crate::sys::shared_words;

pub(crate) const TRIAL_MS: u64 = 200;
/// How long callers are refused after a failed trial.
const PAUSE_MS: u64 = 800;
/// A slow store fails every short trial. So after this many timeouts, one trial gets the full timeout.
const TIMEOUTS_UNTIL_FULL_TRIAL: u64 = 4;
/// Keys with the same slot evict each other. Only the slots in use take memory.
const SLOTS: usize = 4096;
const SLOT_WORDS: usize = 4;

static TABLE: LazyLock<Option<&[AtomicU64]>> = LazyLock::new(|| shared_words(SLOTS * SLOT_WORDS));

/// Makes the processes that this one forks from now on tell each other about outages.
pub fn share_outages() {
    LazyLock::force(&TABLE);
}

/// All times are milliseconds of one monotonic clock, and 0 means "not set".
pub(crate) struct Breaker {
    timeout_ms: u64,
    /// The deadline of the first call that waited in vain.
    open_since: &'static AtomicU64,
    refuses_until: &'static AtomicU64,
    /// The [`ErrorKind`] of the last trial.
    kind: &'static AtomicU64,
}

impl Breaker {
    /// Returns `None` if there is no memory for it.
    pub fn of(key: impl Hash, timeout_ms: u64) -> Option<Breaker> {
        let key = BuildHasherDefault::<DefaultHasher>::default().hash_one((key, timeout_ms));
        let [owner, open_since, refuses_until, kind] =
            (*TABLE)?[key as usize % SLOTS * SLOT_WORDS..].first_chunk()?;
        let breaker = Breaker {
            timeout_ms,
            open_since,
            refuses_until,
            kind,
        };
        if owner.swap(key, Relaxed) != key {
            breaker.close();
        }
        Some(breaker)
    }

    pub fn is_open(&self, now: u64) -> bool {
        (1..=now).contains(&self.open_since.load(Relaxed))
    }

    /// Returns how long the caller's trial may take, or `None` if it is refused. If the mirror shows the outage, it
    /// will also show the end, so earlier failures are forgotten.
    pub fn admit(&self, now: u64, mirror_shows_outage: bool) -> Option<u64> {
        if mirror_shows_outage {
            self.open_since.store(0, Relaxed);
        }
        let until = self.refuses_until.load(Relaxed);
        if now < until {
            return None;
        }
        // Only a recent failure is a reason to refuse others during the trial.
        if now < until + PAUSE_MS {
            self.refuses_until
                .compare_exchange(until, now + PAUSE_MS, Relaxed, Relaxed)
                .ok()?;
        }
        let since = self.open_since.load(Relaxed);
        let is_full = since != 0
            && now >= since + self.timeout_ms * TIMEOUTS_UNTIL_FULL_TRIAL
            && self
                .open_since
                .compare_exchange(since, now, Relaxed, Relaxed)
                .is_ok();
        Some(if is_full { self.timeout_ms } else { TRIAL_MS })
    }

    pub fn call_failed(&self, now: u64, waited_ms: u64) {
        // A quick failure keeps no worker busy. Retries end a little before the deadline.
        if waited_ms >= self.timeout_ms / 2 {
            let deadline = now + self.timeout_ms.saturating_sub(waited_ms);
            let _ = self.open_since.compare_exchange(0, deadline, Relaxed, Relaxed);
        }
    }

    /// Returns the kind of error with which a refused call would have ended.
    pub fn kind(&self) -> ErrorKind {
        let number = self.kind.load(Relaxed);
        let found = ErrorKind::ALL.iter().find(|kind| **kind as u64 == number);
        found.copied().unwrap_or(ErrorKind::Unavailable)
    }

    pub fn trial_failed(&self, now: u64, kind: ErrorKind) {
        self.kind.store(kind as u64, Relaxed);
        self.refuses_until.store(now + PAUSE_MS, Relaxed);
    }

    pub fn end_pause(&self) {
        self.refuses_until.store(0, Relaxed);
    }

    pub fn close(&self) {
        self.open_since.store(0, Relaxed);
        self.end_pause();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_opens_after_a_timeout_and_admits_one_trial_at_a_time() {
        let breaker = Breaker::of("store", 5_000).unwrap();
        breaker.call_failed(1_000, 100);
        breaker.call_failed(9_000, 4_000);
        assert!(!breaker.is_open(9_999) && breaker.is_open(10_000));
        // One slow call of a healthy store must refuse nobody.
        assert_eq!(breaker.admit(10_000, false), Some(TRIAL_MS));
        assert_eq!(breaker.admit(10_000, false), Some(TRIAL_MS));
        breaker.trial_failed(10_200, ErrorKind::Timeout);
        assert_eq!(breaker.admit(10_999, false), None);
        assert_eq!(breaker.admit(11_000, false), Some(TRIAL_MS));
        assert_eq!(breaker.admit(11_000, false), None);
        assert_eq!(breaker.admit(30_000, false), Some(5_000));
        assert_eq!(breaker.admit(30_000, false), Some(TRIAL_MS));
        assert_eq!(breaker.admit(60_000, true), Some(TRIAL_MS));
        assert!(!breaker.is_open(60_000));
    }
}
