//! A journal that threads share, and that a forked child inherits.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, TryLockError};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;

use super::ReadJournal;

/// How long a forked child waits for the journal before it concludes that the holder has stayed in the parent.
const INHERITED_LOCK_TIMEOUT: Duration = Duration::from_secs(1);

/// The journal of one client.
pub struct SharedJournal {
    journal: Mutex<ReadJournal>,
    /// The id of the process that has created the journal.
    creator: u32,
    /// Set in a child that was forked while another thread was writing to the journal.
    is_abandoned: AtomicBool,
    /// Orders the creations and uses of watches.
    clock: AtomicU64,
}

impl Default for SharedJournal {
    fn default() -> SharedJournal {
        SharedJournal {
            journal: Mutex::default(),
            creator: std::process::id(),
            is_abandoned: AtomicBool::new(false),
            clock: AtomicU64::new(0),
        }
    }
}

impl SharedJournal {
    /// Runs a `step`, which must not wait. Returns `None` if a fork has made the journal unusable.
    pub fn with<T>(&self, step: impl FnOnce(&mut ReadJournal) -> T) -> Option<T> {
        let mut give_up_at = None;
        let mut journal = loop {
            match self.journal.try_lock() {
                Ok(journal) => break journal,
                Err(TryLockError::Poisoned(poisoned)) => break poisoned.into_inner(),
                Err(TryLockError::WouldBlock) if self.is_abandoned.load(Relaxed) => return None,
                Err(TryLockError::WouldBlock) if self.creator == std::process::id() => {
                    break self.journal.lock().ignore_poison();
                }
                Err(TryLockError::WouldBlock) => {
                    let now = Instant::now();
                    if now > *give_up_at.get_or_insert(now + INHERITED_LOCK_TIMEOUT) {
                        self.is_abandoned.store(true, Relaxed);
                    }
                    std::thread::yield_now();
                }
            }
        };
        if give_up_at.is_some() {
            self.is_abandoned.store(false, Relaxed);
        }
        Some(step(&mut journal))
    }

    pub(super) fn now(&self) -> u64 {
        self.clock.fetch_add(1, Relaxed)
    }
}
