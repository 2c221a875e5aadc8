//! The keys in which the work queues of cfgstore's clients keep their jobs.
//!
//! A job outlives its workers, so it has no lease. Like a leased key, however, it is not configuration: it must
//! not fill the change log, cause notifications, or return with a rollback.

use cfgstore_common::namespace::{LOCK_PREFIX, Namespace, QUEUE_JOBS_INFIX, Writers};

use crate::command::{Txn, TxnOp};
use crate::feature::FeatureLevel;
use crate::record::Record;

/// Follows [`QUEUE_JOBS_INFIX`] in the key that only a producer writes.
const PAYLOADS: &[u8] = b"payloads/";

/// If `key` belongs to a job, returns the prefix that it shares with all jobs of its queue.
pub fn jobs_prefix(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(LOCK_PREFIX)?;
    let name_length = rest
        .windows(QUEUE_JOBS_INFIX.len())
        .position(|part| part == QUEUE_JOBS_INFIX)?;
    Some(&key[..LOCK_PREFIX.len() + name_length + QUEUE_JOBS_INFIX.len()])
}

impl Record {
    /// Returns whether the key has no history, because it has a lease or because its namespace says so.
    ///
    /// `level` is that of the store. While older members may share it, only a lease counts, as it does there.
    pub fn is_transient(&self, level: FeatureLevel) -> bool {
        let applies = |row: &Namespace| match row.writers {
            Writers::Clients => level >= FeatureLevel::Tree,
            Writers::Server => level >= crate::server_keys::namespace_feature_level(row.prefix),
        };
        let key = self.key();
        self.lease() != 0 || Namespace::of(key).is_some_and(|row| applies(row) && !row.has_history(key))
    }
}

impl Txn {
    /// Returns whether any branch adds a job to a queue. Taking and completing a job do not count.
    pub fn adds_job(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            TxnOp::Put(put) => {
                jobs_prefix(&put.key).is_some_and(|jobs| put.key[jobs.len()..].starts_with(PAYLOADS))
            }
            TxnOp::Txn(nested) => nested.adds_job(),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::tree::TreeCommand;
    use crate::{Caller, Command, DeleteRange, FeatureLevel, KeyRange, Put, Store};

    fn put(key: &'static str) -> Command {
        Command::Put(Put {
            key: key.into(),
            ..Put::default()
        })
    }

    #[test]
    fn a_job_that_an_older_member_proposed_is_an_ordinary_key() {
        let (mut store, key) = (Store::new(), "/_cfgstore/lock/q##queue/jobs/payloads/1");
        store.apply(0, &Caller::default(), &put(key)).unwrap();
        let state = store.state();
        assert_eq!(state.feature_level(), FeatureLevel::Keys);
        assert!(state.last_change(key.as_bytes()).is_some());
        assert_eq!(
            state
                .rollback_plan(KeyRange::From(b"/"), 1)
                .unwrap()
                .deletes
                .len(),
            1
        );
    }

    #[test]
    fn jobs_have_no_history_and_are_not_rolled_back() {
        let mut store = Store::new();
        let _ = store.apply(
            0,
            &Caller::default(),
            &TreeCommand::Reap { paths: Vec::new() }.into(),
        );
        let [done, open] = [
            "/_cfgstore/lock/q##queue/jobs/1",
            "/_cfgstore/lock/q##queue/jobs/2",
        ];
        let delete = Command::DeleteRange(DeleteRange {
            key: done.into(),
            ..DeleteRange::default()
        });
        for command in [put(done), delete, put(open), put(open), put("/q##queue/jobs/1")] {
            store.apply(0, &Caller::default(), &command).unwrap();
        }
        let state = store.state();
        assert_eq!(state.feature_level(), FeatureLevel::Tree);
        assert!(
            [done, open]
                .iter()
                .all(|key| state.last_change(key.as_bytes()).is_none())
        );
        assert!(state.last_change(b"/q##queue/jobs/1").is_some());
        assert_eq!(state.unlogged_revisions(KeyRange::From(b"/"), 0), [0; 0]);
        let plan = state.rollback_plan(KeyRange::From(b"/"), 2).unwrap();
        assert_eq!((plan.puts.len(), plan.deletes.len()), (0, 1));
    }
}
