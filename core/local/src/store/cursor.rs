//! A cheap way to find out whether a [`Store`] has changed, for callers that cache what they have read.
//!
//! Each state of the store has a serial number. A [`Cursor`] returns the number of the state that a read would see now:
//! the pinned state while the store is *pinned* (held at one revision), and otherwise the newest one.

use std::ops::Deref;
use std::sync::Arc;

use arc_swap::{ArcSwap, Cache};

use super::state::{Shared, State};
use super::{Pin, Store};

/// Follows a [`Store`] for one thread at a time. Unlike [`Store::try_read`], it writes to no shared memory.
pub struct Cursor {
    store: Store,
    /// The caches of the newest and of the pinned state. At most one is set, so that the other keeps no old snapshot
    /// mapped.
    newest: Option<Cache<StateOf<Shared>, Arc<State>>>,
    pinned: Option<Cache<StateOf<Pin>, Arc<State>>>,
}

/// Lends a [`Cache`] the `state` field of its owner.
struct StateOf<T>(Arc<T>);

impl Deref for StateOf<Shared> {
    type Target = ArcSwap<State>;

    #[inline]
    fn deref(&self) -> &ArcSwap<State> {
        &self.0.state
    }
}

impl Deref for StateOf<Pin> {
    type Target = ArcSwap<State>;

    #[inline]
    fn deref(&self) -> &ArcSwap<State> {
        &self.0.state
    }
}

impl Cursor {
    /// Creates a cursor, which keeps the store open.
    pub fn new(store: Store) -> Cursor {
        Cursor {
            store,
            newest: None,
            pinned: None,
        }
    }

    /// Returns the [serial](super::ReadGuard::serial) of the guard that [`Store::try_read`] would return.
    ///
    /// `None` means that there is no such guard, or that its results must not be cached.
    #[inline(always)]
    pub fn serial(&mut self) -> Option<u64> {
        match (self.store.is_pinned(), &mut self.pinned, &mut self.newest) {
            (true, Some(pinned), _) => Some(pinned.load()).filter(|state| state.is_valid_pin())?.serial,
            (false, _, Some(newest)) => Some(newest.load()).filter(|state| state.is_newest())?.serial,
            (is_pinned, ..) => self.switch_state(is_pinned),
        }
    }

    /// Starts to follow the pinned or the newest state, and drops the cache of the other.
    #[cold]
    fn switch_state(&mut self, is_pinned: bool) -> Option<u64> {
        self.pinned = is_pinned.then(|| Cache::new(StateOf(self.store.pin.clone())));
        self.newest = (!is_pinned).then(|| Cache::new(StateOf(self.store.shared.clone())));
        self.store.try_read()?.serial()
    }
}
