//! Drops the cached values of keys that are gone or have changed. A read replaces only the value of its own key, and
//! nobody reads an expired key again.

use std::cell::Cell;

use cfgstore_mirror::Snapshot;

use super::slots::Slot;
use super::{Scope, Store};
use crate::module::globals;

/// A sweep is due once this many bytes were decoded, or after its pause.
const MAX_DECODED_BYTES: u64 = 8 << 20;
const MIN_PAUSE_MS: u64 = 1_000;
/// The pause grows with the number of slots, so that sweeps take a small and constant share of the time.
const SLOTS_PER_PAUSE_MS: u64 = 10;

/// The last sweep of a store.
#[derive(Default)]
pub struct Sweep {
    view: Cell<u64>,
    decoded_bytes: Cell<u64>,
    next_ms: Cell<u64>,
}

impl Sweep {
    /// `snapshot` is that of the store's view.
    pub fn run_if_due(&self, store: &Store, snapshot: &Snapshot, now_ms: u64) {
        let registry = &globals().registry;
        let decoded_bytes = registry.decoded_bytes.get();
        if self.view.get() == store.view()
            || (now_ms < self.next_ms.get() && decoded_bytes - self.decoded_bytes.get() < MAX_DECODED_BYTES)
        {
            return;
        }
        let mut kept = 0;
        registry.each_scope_of(store, |scope| {
            let mut slots = scope.slots.borrow_mut();
            kept += slots.prune(store.view(), |slot| is_stored(scope, snapshot, slot)) as u64;
        });
        self.view.set(store.view());
        self.decoded_bytes.set(decoded_bytes);
        self.next_ms
            .set(now_ms + MIN_PAUSE_MS + kept / SLOTS_PER_PAUSE_MS);
    }
}

/// Returns whether a read may still need the value of a slot. That read makes the exact comparison.
fn is_stored(scope: &Scope, snapshot: &Snapshot, slot: &Slot) -> bool {
    let Some(version) = &slot.version else {
        return false;
    };
    let keys = || (scope.layers.prefixes().iter()).map(|prefix| [&prefix[..], slot.name()].concat());
    if slot.is_released() && keys().any(|key| scope.store.is_released(&key)) {
        return true;
    }
    let exists = |revision| {
        keys().any(|key| matches!(snapshot.get(&key), Ok(Some(entry)) if entry.mod_revision == revision))
    };
    !slot.is_released() && slot.value().is_some() && version.revisions().all(exists)
}
