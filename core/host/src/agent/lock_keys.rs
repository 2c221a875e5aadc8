//! Notifies lock holders when their key is deleted.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::host::sync::Exclusive;

/// The keys of the locks that this agent holds. The mirror's watch reports their deletion.
#[derive(Debug, Default)]
pub(super) struct LockKeys(Exclusive<Subscriptions>);

#[derive(Debug, Default)]
struct Subscriptions {
    waiting: HashMap<Bytes, Wait>,
    /// The revision of the latest deletion or reload.
    reported: i64,
}

#[derive(Debug)]
struct Wait {
    /// The create revision of the key. Information about earlier revisions does not apply to it.
    token: i64,
    deleted: oneshot::Sender<()>,
}

impl LockKeys {
    /// Completes when the key created at revision `token` is deleted. The caller must then check for an
    /// earlier deletion, if [`LockKeys::has_reported_after`] says that it may have missed one.
    pub fn deletion(&self, key: Bytes, token: i64) -> impl Future<Output = ()> + use<> {
        let (sender, deleted) = oneshot::channel();
        let wait = Wait {
            token,
            deleted: sender,
        };
        self.0.with(|keys| {
            // Prune the entries of locks that ended in another way.
            keys.waiting.retain(|_, wait| !wait.deleted.is_closed());
            keys.waiting.insert(key, wait);
        });
        async move {
            if deleted.await.is_err() {
                // A later subscription to the same key replaced this one.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Returns whether the deletion of a key that existed at `revision` may have been reported already.
    pub fn has_reported_after(&self, revision: i64) -> bool {
        self.0.with(|keys| keys.reported > revision)
    }

    /// Reports that `key` was deleted at `revision`.
    pub fn deleted(&self, key: &[u8], revision: i64) {
        self.0.with(|keys| {
            keys.reported = revision;
            if keys.waiting.get(key).is_some_and(|wait| wait.token <= revision)
                && let Some(wait) = keys.waiting.remove(key)
            {
                // An error means that the holder is no longer waiting.
                let _ = wait.deleted.send(());
            }
        });
    }

    /// Returns the keys that currently have a subscription.
    pub fn held(&self) -> HashSet<Bytes> {
        self.0.with(|keys| keys.waiting.keys().cloned().collect())
    }

    /// After a reload at `revision`, reports the keys that are missing from the copy as deleted.
    ///
    /// The copy must contain every key created up to `revision`. It must also contain the keys in
    /// `held_before`, which were held before loading started, because a restored store may be at an earlier
    /// revision than a lost lock. A lock acquired during loading may be newer than the copy, and the new
    /// watch reports its deletion.
    pub fn keep_only(&self, revision: i64, held_before: &HashSet<Bytes>, exists: impl Fn(&[u8]) -> bool) {
        let must_exist = |key: &Bytes, wait: &Wait| wait.token <= revision || held_before.contains(key);
        let gone = |key: &Bytes, wait: &mut Wait| must_exist(key, wait) && !exists(key);
        self.0.with(|keys| {
            keys.reported = revision;
            for (_, wait) in keys.waiting.extract_if(gone) {
                // An error means that the holder is no longer waiting.
                let _ = wait.deleted.send(());
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;

    use futures_util::FutureExt;

    use super::*;

    type Deletion = Pin<Box<dyn Future<Output = ()>>>;

    fn is_notified(deletion: &mut Deletion) -> bool {
        deletion.as_mut().now_or_never().is_some()
    }

    #[test]
    fn each_deletion_is_reported_once() {
        let keys = LockKeys::default();
        let mut a: Deletion = Box::pin(keys.deletion("a".into(), 5));
        let mut b: Deletion = Box::pin(keys.deletion("b".into(), 6));
        keys.deleted(b"c", 7);
        keys.deleted(b"a", 7);
        assert!(is_notified(&mut a));
        assert!(!is_notified(&mut b));
        let none = HashSet::new();
        keys.keep_only(8, &none, |key| key == b"b");
        assert!(!is_notified(&mut b));
        keys.keep_only(8, &none, |_| false);
        assert!(is_notified(&mut b));
    }

    #[test]
    fn revisions_before_the_creation_of_a_key_are_ignored() {
        let keys = LockKeys::default();
        let mut a: Deletion = Box::pin(keys.deletion("a".into(), 5));
        keys.deleted(b"a", 4);
        keys.keep_only(4, &HashSet::new(), |_| false);
        assert!(!is_notified(&mut a));
        keys.keep_only(5, &HashSet::new(), |_| false);
        assert!(is_notified(&mut a));
    }

    #[test]
    fn a_copy_must_contain_the_locks_held_before_loading() {
        let keys = LockKeys::default();
        let mut a: Deletion = Box::pin(keys.deletion("a".into(), 5));
        let held = keys.held();
        let mut b: Deletion = Box::pin(keys.deletion("b".into(), 6));
        keys.keep_only(2, &held, |_| false);
        assert!(is_notified(&mut a));
        assert!(!is_notified(&mut b));
    }

    #[test]
    fn a_late_subscriber_learns_that_it_may_have_missed_a_deletion() {
        let keys = LockKeys::default();
        keys.deleted(b"a", 7);
        assert!(keys.has_reported_after(6) && !keys.has_reported_after(7));
        keys.keep_only(9, &HashSet::new(), |_| false);
        assert!(keys.has_reported_after(8) && !keys.has_reported_after(9));
    }

    #[test]
    fn waits_that_were_dropped_leave_nothing() {
        let keys = LockKeys::default();
        for i in 0..100_u32 {
            drop(keys.deletion(i.to_string().into(), 1));
        }
        assert_eq!(keys.held().len(), 1);
    }
}
