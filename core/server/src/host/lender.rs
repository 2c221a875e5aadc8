//! Lets another thread use the mirrors, the host's copies of the store in shared memory, while their own thread is
//! idle.
//!
//! The thread that serves clients then publishes a small change by itself, which is faster than waking the mirror
//! thread. [`super::shortcut`] does that.

use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;

use super::mirrors::Mirrors;

/// A shared slot that holds the mirrors while the mirror thread is idle, and `None` while that thread uses them.
#[derive(Clone, Default)]
pub(crate) struct IdleMirrorSlot(Arc<Mutex<Option<Box<Mirrors>>>>);

impl IdleMirrorSlot {
    /// Lends the mirrors until `waiting` completes, and then takes them back.
    pub async fn lend_while<T>(
        &self,
        mirrors: Box<Mirrors>,
        waiting: impl Future<Output = T>,
    ) -> (Box<Mirrors>, T) {
        *self.0.lock().ignore_poison() = Some(mirrors);
        let output = waiting.await;
        let mirrors = self.0.lock().ignore_poison().take();
        (
            mirrors.expect("borrowers leave the mirrors in their place"),
            output,
        )
    }

    /// Runs `work` with the mirrors. Returns `None` without waiting if the mirror thread has them.
    pub fn borrow<T>(&self, work: impl FnOnce(&mut Mirrors) -> T) -> Option<T> {
        let mut lent = self.0.lock().ignore_poison();
        lent.as_deref_mut().map(work)
    }
}
