//! Lets the calls that read a key and write it back take turns on this member. Concurrent calls would read the same
//! value, and all but one would have to retry.

use tokio::sync::{Mutex, MutexGuard};

/// Keys share this many locks, by their hash.
const LOCK_SHARDS: usize = 1_024;

pub(in crate::service) struct KeyTurns(Vec<Mutex<()>>);

impl Default for KeyTurns {
    fn default() -> KeyTurns {
        KeyTurns((0..LOCK_SHARDS).map(|_| Mutex::new(())).collect())
    }
}

impl KeyTurns {
    pub(super) async fn wait_for(&self, key: &[u8]) -> MutexGuard<'_, ()> {
        self.lock_of(key).lock().await
    }

    /// Returns the turn if nobody else has it.
    pub(super) fn try_take(&self, key: &[u8]) -> Option<MutexGuard<'_, ()>> {
        self.lock_of(key).try_lock().ok()
    }

    fn lock_of(&self, key: &[u8]) -> &Mutex<()> {
        &self.0[cfgstore_common::fnv1a(key) as usize % LOCK_SHARDS]
    }
}
