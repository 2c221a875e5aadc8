//! Limits the work that one transaction can cause.
//!
//! A range of a few bytes can cover every key, and nested transactions multiply the ranges.
//! [`check`](crate::check()) limits the size of the request. This module limits the number of keys visited,
//! which depends on the store's content.

use crate::command::{Txn, TxnOp};
use crate::error::CommandError;
use crate::key::KeyRange;
use crate::state::State;

/// Maximum number of key visits by all comparisons and operations of one transaction. If the store has more
/// keys than this, the limit is the number of keys.
pub const MAX_TXN_KEYS: usize = 1_000_000;

impl State {
    /// Returns the number of keys that a transaction visits, summed over all branches.
    ///
    /// Call this before proposing or reading the transaction. Applying does not check the limit, because it
    /// may differ between members.
    ///
    /// # Errors
    /// [`CommandError::TooManyKeys`] if the number exceeds the limit described at [`MAX_TXN_KEYS`].
    pub fn check_txn_keys(&self, txn: &Txn) -> Result<usize, CommandError> {
        let limit = MAX_TXN_KEYS.max(self.live.len() + self.tombstones.len());
        let keys = self.txn_keys(txn);
        if keys > limit {
            return Err(CommandError::TooManyKeys { limit });
        }
        Ok(keys)
    }

    fn txn_keys(&self, txn: &Txn) -> usize {
        let covered = |key, range_end| self.keys_covered(KeyRange::new(key, range_end));
        let compared = txn.compare.iter();
        let compared: usize = compared
            .map(|compare| covered(&compare.key, &compare.range_end))
            .sum();
        let ops = txn.success.iter().chain(&txn.failure);
        let visited = ops.map(|op| match op {
            TxnOp::Range(range) => self.keys_to_visit(range),
            TxnOp::DeleteRange(delete) => covered(&delete.key, &delete.range_end),
            TxnOp::Put(_) => 1,
            TxnOp::Txn(nested) => self.txn_keys(nested),
        });
        compared + visited.sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::caller::Caller;
    use crate::command::{Command, Compare, CompareResult, CompareTarget, Put, Range};
    use crate::store::Store;

    const KEYS: usize = 1_000;

    fn store() -> Store {
        let mut store = Store::default();
        for number in 0..KEYS {
            let put = Put {
                key: format!("k{number}").into(),
                ..Put::default()
            };
            store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
        }
        store
    }

    fn everything(revision: i64) -> TxnOp {
        TxnOp::Range(Range {
            key: "k".into(),
            range_end: "l".into(),
            revision,
            ..Range::default()
        })
    }

    fn txn(success: Vec<TxnOp>) -> Txn {
        Txn {
            success,
            ..Txn::default()
        }
    }

    #[test]
    fn nested_transactions_count_together() {
        let state = store().state();
        let most = MAX_TXN_KEYS / KEYS;
        let hundred = || TxnOp::Txn(txn(vec![everything(0); 100]));
        let allowed = txn(vec![hundred(); most / 100]);
        assert_eq!(state.check_txn_keys(&allowed), Ok(MAX_TXN_KEYS));
        let mut refused = txn(vec![hundred(); most / 100]);
        refused.failure = vec![everything(0)];
        let too_many = Err(CommandError::TooManyKeys { limit: MAX_TXN_KEYS });
        assert_eq!(state.check_txn_keys(&refused), too_many);
    }

    #[test]
    fn comparisons_and_deleted_keys_count() {
        let mut store = store();
        let everything_is_old = Compare {
            key: "k".into(),
            range_end: "l".into(),
            result: CompareResult::Less,
            target: CompareTarget::Mod(i64::MAX),
        };
        let compares = Txn {
            compare: vec![everything_is_old; MAX_TXN_KEYS / KEYS + 1],
            ..Txn::default()
        };
        let too_many = Err(CommandError::TooManyKeys { limit: MAX_TXN_KEYS });
        assert_eq!(store.state().check_txn_keys(&compares), too_many);

        let revision = store.state().revision();
        let delete = crate::command::DeleteRange {
            key: "k".into(),
            range_end: "l".into(),
            ..Default::default()
        };
        store
            .apply(0, &Caller::default(), &Command::DeleteRange(delete))
            .unwrap();
        assert_eq!(store.state().check_txn_keys(&compares), Ok(0));
        let reads = txn(vec![everything(revision); MAX_TXN_KEYS / KEYS + 1]);
        assert_eq!(store.state().check_txn_keys(&reads), too_many);
    }
}
