//! The types through which the threads of a host share data. None of them hands out a guard.
//!
//! - [`Published`] is an immutable value that is replaced atomically. It has no lock.
//! - [`Watched`] is a small value for whose changes tasks wait. They get copies of it.
//! - [`Exclusive`] is for what cannot be copied, such as an open file. It alone runs its caller's code under a lock,
//!   and panics if that code takes another.
//!
//! So no thread waits for a lock while it holds one. `core/common/tests/order.rs` checks that the host and the agent
//! have no other locks.

use std::cell::Cell;
use std::fmt;
use std::sync::{Arc, Mutex, TryLockError};

use arc_swap::ArcSwap;
use cfgstore_common::IgnorePoison;
use tokio::sync::watch;

const NESTED_LOCK: &str = "no lock may be taken inside `Exclusive::with`";

thread_local! {
    static HOLDS_LOCK: Cell<bool> = const { Cell::new(false) };
}

/// An immutable value that any thread may replace. Clones share it.
#[derive(Clone, Default)]
pub struct Published<T>(Arc<ArcSwap<T>>);

impl<T: Clone> Published<T> {
    /// Returns the present value, which later updates leave alone.
    pub fn get(&self) -> Arc<T> {
        self.0.load_full()
    }

    /// Changes a copy of the value, publishes it, and returns the result of `change`. If another thread publishes
    /// first, `change` runs again on a copy of that value, so it must have no other effects.
    pub fn update<R>(&self, change: impl Fn(&mut T) -> R) -> R {
        loop {
            let former = self.get();
            let mut copy = T::clone(&former);
            let result = change(&mut copy);
            let found = self.0.compare_and_swap(&former, Arc::new(copy));
            if Arc::ptr_eq(&found, &former) {
                return result;
            }
        }
    }
}

impl<T> fmt::Debug for Published<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Published").finish_non_exhaustive()
    }
}

/// A value that is cheap to copy, and whose changes wake its [`Watcher`]s. Clones share it.
#[derive(Clone, Default)]
pub struct Watched<T>(watch::Sender<T>);

impl<T: Clone> Watched<T> {
    /// Starts with `value` and no watchers.
    pub fn new(value: T) -> Watched<T> {
        Watched(watch::Sender::new(value))
    }

    /// Returns a copy of the current value.
    pub fn get(&self) -> T {
        check_no_lock_is_held();
        self.0.borrow().clone()
    }

    /// Replaces the value, and wakes the watchers even if it is equal.
    pub fn set(&self, value: T) {
        check_no_lock_is_held();
        self.0.send_replace(value);
    }

    pub(crate) fn set_if_changed(&self, value: T)
    where
        T: PartialEq,
    {
        if self.get() != value {
            self.set(value);
        }
    }

    /// Changes a copy of the value, and sets it. As in [`Published::update`], `change` may run more than once.
    pub fn update(&self, change: impl Fn(&mut T))
    where
        T: Eq,
    {
        loop {
            let former = self.get();
            let mut copy = former.clone();
            change(&mut copy);
            let is_set = self.0.send_if_modified(|present| {
                if *present != former {
                    return false;
                }
                *present = copy;
                true
            });
            if is_set {
                return;
            }
        }
    }

    /// Returns a watcher that has seen the present value.
    pub fn watch(&self) -> Watcher<T> {
        Watcher(self.0.subscribe())
    }

    /// Completes when no watcher is left.
    pub async fn unwatched(&self) {
        self.0.closed().await;
    }
}

/// Follows a [`Watched`] value, or a channel of another crate. It skips the values that were replaced before it looked.
/// Waiting is cancel-safe, and gives `None` once nobody can set the value any more.
#[derive(Clone)]
pub struct Watcher<T>(watch::Receiver<T>);

impl<T> From<watch::Receiver<T>> for Watcher<T> {
    fn from(receiver: watch::Receiver<T>) -> Watcher<T> {
        Watcher(receiver)
    }
}

impl<T: Clone> Watcher<T> {
    /// Returns the present value, without marking it as seen.
    pub fn get(&self) -> T {
        check_no_lock_is_held();
        self.0.borrow().clone()
    }

    /// Returns the present value, and marks it as seen.
    pub(crate) fn see(&mut self) -> T {
        check_no_lock_is_held();
        self.0.borrow_and_update().clone()
    }

    /// Returns whether [`Watcher::changed`] would complete at once.
    pub fn has_changed(&self) -> bool {
        self.0.has_changed().unwrap_or(true)
    }

    /// Waits for a value that this watcher has not seen.
    pub async fn changed(&mut self) -> Option<()> {
        self.0.changed().await.ok()
    }

    /// Like [`Watcher::changed`], and returns that value.
    pub async fn next(&mut self) -> Option<T> {
        self.changed().await?;
        Some(self.see())
    }

    /// Waits until the value meets a condition, which the present one may do already.
    pub(crate) async fn wait_until(&mut self, mut is_met: impl FnMut(&T) -> bool) -> Option<()> {
        while !is_met(&self.see()) {
            self.changed().await?;
        }
        Some(())
    }
}

/// Channels are on the path of every write, so only builds with debug assertions check their use.
fn check_no_lock_is_held() {
    debug_assert!(!HOLDS_LOCK.get(), "{NESTED_LOCK}");
}

/// Something that one thread uses at a time.
#[derive(Debug, Default)]
pub(crate) struct Exclusive<T>(Mutex<T>);

impl<T> Exclusive<T> {
    /// Waits for this thread's turn, and runs `work`.
    ///
    /// # Panics
    /// Panics if `work` uses an [`Exclusive`]. It must not use a [`Watched`] either, but may use a [`Published`].
    pub fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> R {
        let _only_lock = OnlyLockOfThread::claim();
        work(&mut self.0.lock().ignore_poison())
    }

    /// Like [`Exclusive::with`], but returns `None` instead of waiting.
    pub fn try_with<R>(&self, work: impl FnOnce(&mut T) -> R) -> Option<R> {
        let _only_lock = OnlyLockOfThread::claim();
        match self.0.try_lock() {
            Ok(mut value) => Some(work(&mut value)),
            Err(TryLockError::Poisoned(poisoned)) => Some(work(&mut poisoned.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }
}

/// While this lives, its thread may take no further lock.
struct OnlyLockOfThread;

impl OnlyLockOfThread {
    fn claim() -> OnlyLockOfThread {
        let held_lock = HOLDS_LOCK.replace(true);
        assert!(!held_lock, "{NESTED_LOCK}");
        OnlyLockOfThread
    }
}

impl Drop for OnlyLockOfThread {
    fn drop(&mut self) {
        HOLDS_LOCK.set(false);
    }
}

#[cfg(test)]
mod tests {
    use std::panic::{AssertUnwindSafe, catch_unwind};

    use futures_util::FutureExt;

    use super::*;

    fn panics(work: impl FnOnce()) -> bool {
        catch_unwind(AssertUnwindSafe(work)).is_err()
    }

    #[test]
    fn a_reader_keeps_its_value_and_sees_an_update_whole() {
        let published = Published::<[u32; 2]>::default();
        let before = published.get();
        published.update(|pair| {
            pair[0] = 1;
            assert_eq!(*published.get(), [0, 0]);
            pair[1] = 1;
        });
        assert_eq!((*before, *published.get()), ([0, 0], [1, 1]));
    }

    #[test]
    fn an_update_that_was_overtaken_starts_again() {
        let published = Published::<u32>::default();
        let former = published.update(|number| {
            if *number == 0 {
                published.update(|number| *number = 10);
            }
            std::mem::replace(number, *number + 1)
        });
        assert_eq!((former, *published.get()), (10, 11));

        let watched = Watched::new(0);
        watched.update(|number| {
            if *number == 0 {
                watched.set(10);
            }
            *number += 1;
        });
        assert_eq!(watched.get(), 11);
    }

    #[test]
    fn concurrent_updates_all_count() {
        let published = Published::<u32>::default();
        let watched = Watched::new(0);
        let exclusive = Exclusive::<u32>::default();
        std::thread::scope(|threads| {
            for _ in 0..4 {
                threads.spawn(|| {
                    for _ in 0..1_000 {
                        published.update(|count| *count += 1);
                        watched.update(|count| *count += 1);
                        exclusive.with(|count| *count += 1);
                    }
                });
            }
        });
        let counts = [*published.get(), watched.get(), exclusive.with(|count| *count)];
        assert_eq!(counts, [4_000; 3]);
    }

    #[test]
    fn a_watcher_gets_the_newest_value_once() {
        let watched = Watched::new(1);
        let mut watcher = watched.watch();
        watched.set_if_changed(1);
        assert_eq!(watcher.next().now_or_never(), None);

        watched.set(1);
        assert!(watcher.has_changed());
        watched.set_if_changed(2);
        assert_eq!(watcher.get(), 2);
        assert_eq!(watcher.next().now_or_never(), Some(Some(2)));
        assert!(!watcher.has_changed());

        // The last value arrives although its sender is gone.
        watched.set(3);
        drop(watched);
        assert_eq!(watcher.next().now_or_never(), Some(Some(3)));
        assert_eq!(watcher.next().now_or_never(), Some(None));
    }

    #[test]
    fn a_condition_is_tested_without_a_lock() {
        let watched = Watched::new(0);
        let mut watcher = watched.watch();
        assert_eq!(watcher.wait_until(|number| *number == 1).now_or_never(), None);

        let counts_to_three = |number: &u32| {
            watched.set(number + 1);
            *number == 3
        };
        assert_eq!(watcher.wait_until(counts_to_three).now_or_never(), Some(Some(())));

        drop(watched);
        assert_eq!(
            watcher.wait_until(|number| *number == 0).now_or_never(),
            Some(None)
        );
    }

    #[test]
    fn no_lock_is_taken_under_another() {
        let outer = Exclusive::<u32>::default();
        let inner = Exclusive::<u32>::default();
        assert!(panics(|| outer.with(|_| inner.with(|_| ()))));
        assert!(panics(|| outer.with(|_| outer.with(|_| ()))));
        assert!(panics(|| outer.with(|_| inner.try_with(|_| ()).unwrap())));
        let watched = Watched::new(0);
        assert_eq!(panics(|| outer.with(|_| watched.set(1))), cfg!(debug_assertions));

        // The panics have left the lock and the thread usable.
        let published = Published::<u32>::default();
        outer.with(|_| published.update(|number| *number = 1));
        assert_eq!(outer.try_with(|_| *published.get()), Some(1));
    }

    #[test]
    fn an_attempt_does_not_wait_for_another_thread() {
        let exclusive = Exclusive::<u32>::default();
        let attempt =
            || std::thread::scope(|threads| threads.spawn(|| exclusive.try_with(|_| ())).join().unwrap());
        assert_eq!(exclusive.with(|_| attempt()), None);
        assert_eq!(attempt(), Some(()));
    }
}
