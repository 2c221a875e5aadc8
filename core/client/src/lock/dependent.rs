//! Locks that have no lease of their own, but rest on that of another lock.
//!
//! A worker of shared work, for example, has one lock with a lease, and a dependent lock for each part of the work that
//! it owns. When the main lock is released or lost, all its dependents end with it, and none of them can recover.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::sync::watch;

use super::{Hold, Lock, RELEASED};
use crate::error::Result;

/// Refers to the main lock without keeping it held.
#[derive(Clone)]
pub(crate) struct WeakLock {
    /// The object that keeps the main lock's lease alive.
    hold: Weak<Hold>,
    /// The reason why the main lock has ended, or `None` while it is held. Whether `hold` is alive does not tell that,
    /// for two reasons. A hold can recover after a stall, while an ended lock must stay ended. And a running call of a
    /// dependent lock can keep the hold alive after the main lock is released.
    end: watch::Sender<Option<String>>,
}

/// A guard that the main lock owns. Dropping it ends all dependent locks.
pub(super) struct EndDependentsOnDrop(WeakLock);

impl Drop for EndDependentsOnDrop {
    fn drop(&mut self) {
        self.0.set_end_reason(RELEASED);
    }
}

/// A resource that a dependent lock holds, and that can be released without ending the main lock.
pub(crate) trait Part: Send + Sync {
    fn is_given_up(&self) -> bool;
    fn give_up(&self) -> BoxFuture<'_, Result<()>>;
}

/// The extra state of a [`Lock`] that is a dependent one.
pub(super) struct Dependent {
    /// The main lock.
    main: WeakLock,
    /// `None` for a lock that only follows the main lock, and holds nothing of its own.
    pub part: Option<Box<dyn Part>>,
}

impl Lock {
    /// Makes this a main lock, and returns the handle from which dependent locks are created.
    pub(crate) fn make_main_lock(&mut self) -> WeakLock {
        let anchor = self.anchor.get_or_insert_with(|| {
            EndDependentsOnDrop(WeakLock {
                hold: self.hold.as_ref().map_or_else(Weak::new, Arc::downgrade),
                end: watch::Sender::new(None),
            })
        });
        anchor.0.clone()
    }

    /// Returns the handle of the main lock, if this lock is a main lock or a dependent one.
    pub(super) fn main_lock_handle(&self) -> Option<&WeakLock> {
        let own = self.anchor.as_ref().map(|anchor| &anchor.0);
        own.or_else(|| Some(&self.dependent.as_ref()?.main))
    }

    /// Passes a loss of the lease on to the locks that share it, and returns the first loss that any of them saw.
    /// `seen` is the reason for a loss that this lock has noticed, if any.
    pub(super) fn propagate_loss(&self, seen: Option<String>) -> Option<String> {
        let Some(shared) = self.main_lock_handle() else {
            return seen;
        };
        if let Some(reason) = seen {
            shared.end(&reason);
        }
        shared.end.borrow().clone()
    }
}

impl WeakLock {
    /// Returns a lock that is held while this one is, and while `part` is not given up. The caller still has to set its
    /// key and its fencing token.
    pub fn dependent(&self, name: String, part: Option<Box<dyn Part>>) -> Lock {
        let main = self.clone();
        Lock {
            name,
            key: Bytes::new(),
            token: 0,
            granted_at: None,
            cluster_id: 0,
            anchor: None,
            hold: None,
            dependent: Some(Box::new(Dependent { main, part })),
            lost: None,
            read_write: None,
        }
    }

    /// Ends the lock and its dependents. It also gives up the lease, which would otherwise keep their keys.
    pub fn end(&self, reason: &str) {
        if self.set_end_reason(reason) {
            match self.hold.upgrade().as_deref() {
                Some(Hold::Agent(hold)) => hold.give_up(),
                Some(Hold::Lease(hold)) => hold.give_up(),
                None => {}
            }
        }
    }

    /// Records why the lock has ended. Returns false, and keeps the earlier reason, if it had already ended.
    fn set_end_reason(&self, reason: &str) -> bool {
        self.end.send_if_modified(|end| {
            let is_first = end.is_none();
            end.get_or_insert_with(|| reason.to_owned());
            is_first
        })
    }

    /// Waits until the lock has ended, ends it if `loss` completes first, and returns the reason.
    pub(super) async fn wait_until_ended(&self, loss: impl Future<Output = String>) -> String {
        let mut end = self.end.subscribe();
        tokio::select! {
            biased;
            // The sender lives as long as `self`.
            _ = end.wait_for(Option::is_some) => {}
            reason = loss => self.end(&reason),
        }
        self.end.borrow().clone().expect("both branches leave a reason")
    }
}

impl Dependent {
    /// Returns the object that keeps the main lock's lease alive, or `None` once that lock has ended or the part is
    /// given up.
    pub fn hold(&self) -> Option<Arc<Hold>> {
        if self.main.end.borrow().is_some() || self.part.as_ref().is_some_and(|part| part.is_given_up()) {
            return None;
        }
        self.main.hold.upgrade()
    }
}
