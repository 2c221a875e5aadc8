//! Tells which mirrors of rules have a reader that may wait for a revision.
//!
//! Such a mirror skips revisions that change none of its keys. But readers of every release wait for the revision of
//! their own writes, locks and events. They learn it from a response, so each response creates a demand for a while.
//! A reader that still waits, or that came by another socket, asks for the status, which updates all mirrors.

use std::sync::Mutex;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use tokio::sync::Notify;

/// An agent may receive a revision later than the response that names it. This spans a reader's first requests for
/// the status.
const LASTS: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// The end of each rule's demand. Reading the clock under the lock ensures that a demand which the mirror thread
    /// has seen expire begins anew.
    until: Vec<Mutex<Instant>>,
    /// Set until the mirror thread has updated all mirrors.
    pub for_all: AtomicBool,
    pub has_begun: Notify,
}

impl Demand {
    pub fn new(rules: usize) -> Demand {
        Demand {
            until: (0..rules).map(|_| Mutex::new(Instant::now())).collect(),
            ..Demand::default()
        }
    }

    /// Notes a response to a process of the rule with this index.
    pub fn renew(&self, rule: usize) {
        let (mut until, now) = (self.until[rule].lock().ignore_poison(), Instant::now());
        if std::mem::replace(&mut *until, now + LASTS) <= now {
            self.has_begun.notify_one();
        }
    }

    pub fn exists_for(&self, rule: usize) -> bool {
        let until = self.until[rule].lock().ignore_poison();
        Instant::now() < *until
    }
}
