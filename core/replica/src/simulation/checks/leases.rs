//! Checks leases and locks. All times are world time, from which the machines' clocks drift slightly.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_store::State;

use super::super::clock;
use super::{Checks, text, with};

/// Tolerances for clock drift and for the length of a turn.
const CLOCKS_DIFFER_PERCENT: u64 = 3;
const TURN_ADDS_MS: u64 = 20;

#[derive(Default)]
pub(super) struct History {
    /// Time until which each lease is guaranteed.
    promised: BTreeMap<i64, u64>,
    /// The lease of each lock's holder, and the time until which the lock is guaranteed.
    locks: BTreeMap<Bytes, (i64, u64)>,
}

/// Returns until when a lease is guaranteed if its grant or renewal was requested at `requested_ms`.
fn until(requested_ms: u64, ttl_secs: i64) -> u64 {
    let ttl_ms = ttl_secs as u64 * 1_000;
    (requested_ms + ttl_ms - ttl_ms * CLOCKS_DIFFER_PERCENT / 100).saturating_sub(TURN_ADDS_MS)
}

/// Records a grant or renewal that was requested at `requested_ms`.
pub(in crate::simulation) fn promised(lease: i64, requested_ms: u64, ttl_secs: i64, is_new: bool) {
    with(|checks| {
        checks.counts.leases += 1;
        let until_ms = until(requested_ms, ttl_secs);
        checks.note((lease, until_ms));
        // The response arrived too late, which the holder can detect.
        if until_ms <= clock::world_ms() {
            return;
        }
        let before = checks.leases.promised.insert(lease, until_ms);
        let left = before.and_then(|before_ms| before_ms.checked_sub(clock::world_ms()));
        if is_new && let Some(left) = left.filter(|left| *left > 0) {
            checks.violated(format!(
                "lease {lease} was granted twice, {left} ms before its first holder's time ended"
            ));
        }
    });
}

/// Records that the holder is revoking the lease.
pub(in crate::simulation) fn returned(lease: i64) {
    with(|checks| {
        checks.leases.promised.remove(&lease);
    });
}

/// Records that a client holds a lock with a lease that it requested or renewed at `requested_ms`.
pub(in crate::simulation) fn locked(lock: &Bytes, lease: i64, requested_ms: u64, ttl_secs: i64) {
    with(|checks| {
        checks.counts.locks += 1;
        let until_ms = until(requested_ms, ttl_secs);
        let now_ms = clock::world_ms();
        if until_ms <= now_ms {
            return;
        }
        let before = checks.leases.locks.insert(lock.clone(), (lease, until_ms));
        if let Some((holder, before_ms)) = before
            && holder != lease
            && before_ms > now_ms
        {
            checks.violated(format!(
                "{} was given to another holder {} ms before the first one's time ended",
                text(lock),
                before_ms - now_ms
            ));
        }
    });
}

/// Records that the holder is releasing the lock.
pub(in crate::simulation) fn unlocked(lock: &Bytes) {
    with(|checks| {
        checks.leases.locks.remove(lock);
    });
}

impl Checks {
    /// Checks that the newest state contains all guaranteed leases.
    pub(super) fn follow_leases(&mut self, state: &State) {
        let now_ms = clock::world_ms();
        self.leases.promised.retain(|_, until_ms| *until_ms > now_ms);
        let mut promised = self.leases.promised.iter();
        if let Some((lease, until_ms)) = promised.find(|(lease, _)| state.lease(**lease).is_none()) {
            let early = until_ms - now_ms;
            self.violated(format!(
                "lease {lease} ended {early} ms before its holder's time did"
            ));
        }
    }

    /// Checks that a deleted lock had expired or been released.
    pub(super) fn lock_deleted(&mut self, lock: &[u8]) {
        let now_ms = clock::world_ms();
        if let Some((_, until_ms)) = self.leases.locks.get(lock)
            && *until_ms > now_ms
        {
            let early = until_ms - now_ms;
            self.violated(format!(
                "{} was taken from its holder {early} ms before the holder's time ended",
                text(lock)
            ));
        }
    }
}
