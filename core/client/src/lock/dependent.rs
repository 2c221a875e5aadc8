//! Locks that rest on the lease of another lock, and end with it.

use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::{Hold, Lock};
use crate::recipes::Part;

/// Refers to a lock without keeping it.
#[derive(Clone)]
pub(crate) struct WeakLock {
    hold: Weak<Hold>,
    /// Ends when a release begins. The hold lasts longer, because a call of a dependent lock may be using it.
    unreleased: Weak<()>,
}

pub(super) struct Dependent {
    on: WeakLock,
    pub part: Option<Part>,
}

impl Lock {
    pub(crate) fn weak(&mut self) -> WeakLock {
        WeakLock {
            hold: self.hold.as_ref().map_or_else(Weak::new, Arc::downgrade),
            unreleased: Arc::downgrade(self.unreleased.get_or_insert_default()),
        }
    }
}

impl WeakLock {
    /// Returns a lock that is held while this one is, and while `part` is not given up. It has no fence yet.
    pub fn dependent(&self, name: String, part: Option<Part>) -> Lock {
        let on = self.clone();
        Lock {
            name,
            key: Bytes::new(),
            token: 0,
            unreleased: None,
            hold: None,
            dependent: Some(Box::new(Dependent { on, part })),
            lost: None,
            read_write: None,
        }
    }
}

impl Dependent {
    /// Returns `None` once the other lock is released or the part is given up.
    pub fn hold(&self) -> Option<Arc<Hold>> {
        let has_ended =
            self.on.unreleased.strong_count() == 0 || self.part.as_ref().is_some_and(Part::is_given_up);
        self.on.hold.upgrade().filter(|_| !has_ended)
    }
}
