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
        self.0[cfgstore_common::fnv1a(key) as usize % LOCK_SHARDS]
            .lock()
            .await
    }
}
