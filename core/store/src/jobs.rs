//! The keys in which the work queues of cfgstore's clients keep their jobs.
//!
//! A job outlives its workers, so it has no lease. Like a leased key, however, it is not configuration: it must
//! not fill the change log, cause notifications, or return with a rollback.

use crate::auth::LOCK_PREFIX;
use crate::command::{Put, Txn, TxnOp};
use crate::record::Record;
use crate::tree::REVISION_KEY;

/// Follows the name of a queue.
const JOBS: &[u8] = b"##queue/jobs/";

/// If `key` belongs to a job, returns the prefix that it shares with all jobs of its queue.
pub fn jobs_prefix(key: &[u8]) -> Option<&[u8]> {
    let rest = key.strip_prefix(LOCK_PREFIX)?;
    let name_length = rest.windows(JOBS.len()).position(|part| part == JOBS)?;
    Some(&key[..LOCK_PREFIX.len() + name_length + JOBS.len()])
}

fn is_transient_key(key: &[u8]) -> bool {
    jobs_prefix(key).is_some() || key == REVISION_KEY
}

impl Record {
    /// Returns whether the key has a lease, belongs to a job, or only gives a change of the tree its
    /// revision. Such keys have no history.
    pub fn is_transient(&self) -> bool {
        self.lease() != 0 || is_transient_key(self.key())
    }
}

impl Put {
    pub(crate) fn has_transient_key(&self) -> bool {
        is_transient_key(&self.key)
    }
}

impl Txn {
    pub(crate) fn puts_transient_key(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            TxnOp::Put(put) => put.has_transient_key(),
            TxnOp::Txn(nested) => nested.puts_transient_key(),
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::{Caller, Command, DeleteRange, FeatureLevel, KeyRange, Put, Store};

    #[test]
    fn jobs_have_no_history_and_are_not_rolled_back() {
        let mut store = Store::new();
        let [done, open] = [
            "/_cfgstore/lock/q##queue/jobs/1",
            "/_cfgstore/lock/q##queue/jobs/2",
        ];
        let put = |key: &'static str| {
            Command::Put(Put {
                key: key.into(),
                ..Put::default()
            })
        };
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
