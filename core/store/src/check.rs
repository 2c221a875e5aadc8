//! Command checks that do not depend on the state.

use crate::command::{Command, DeleteRange, LeaseGrant, Publication, Put, Range, Txn, TxnOp};
use crate::error::CommandError;
use crate::key::MAX_KEY_BYTES;
use crate::write_set::WriteSet;

/// Maximum nesting depth of transactions, where the outermost has depth 1. It bounds all recursion over a
/// transaction. Protobuf libraries stop decoding at about the same depth.
pub const MAX_TXN_DEPTH: usize = 48;

/// The longest time to live of a lease, in seconds (etcd's limit).
pub const MAX_LEASE_TTL_SECS: i64 = 9_000_000_000;

/// Limits that are configured per server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CheckLimits {
    /// Maximum number of comparisons, and of operations per branch (etcd's `--max-txn-ops`). For a nested
    /// transaction, the limit is reduced by the length of its parent's longest list.
    pub max_txn_ops: usize,
}

impl CheckLimits {
    /// No limits, as used by [`Store::apply`](crate::Store::apply).
    pub const NONE: CheckLimits = CheckLimits {
        max_txn_ops: usize::MAX,
    };
}

impl Default for CheckLimits {
    /// etcd's default: 128 operations.
    fn default() -> CheckLimits {
        CheckLimits { max_txn_ops: 128 }
    }
}

/// Checks a command before it is proposed, to avoid replicating an invalid one.
///
/// [`Store::apply`](crate::Store::apply) repeats the checks without `limits`. Limits may differ between
/// members, so they must not affect the result of a replicated command.
pub fn check(command: &Command, limits: &CheckLimits) -> Result<(), CommandError> {
    match command {
        Command::Put(put) => check_put(put),
        Command::DeleteRange(delete) => check_delete_range(delete),
        Command::Txn(txn)
        | Command::ServerTxn(txn)
        | Command::Publish(Publication { txn, .. })
        | Command::Release(Publication { txn, .. }) => check_txn(txn, limits),
        Command::AuthTxn(command) => check_txn(&command.txn, limits),
        Command::Redact(redaction) => check_txn(&redaction.txn, limits),
        Command::LeaseGrant(grant) => check_lease_grant(grant),
        Command::Validated(validated) => match &*validated.command {
            command @ (Command::Put(_)
            | Command::Txn(_)
            | Command::ServerTxn(_)
            | Command::Publish(_)
            | Command::Release(_)
            | Command::Rollback(_))
                if command.has_puts() =>
            {
                check(command, limits)
            }
            Command::Tree(command) => Ok(command.check()?),
            _ => Err(CommandError::NothingToValidate),
        },
        Command::Tree(command) => Ok(command.check()?),
        Command::Rollback(rollback) => check_not_empty(&rollback.key),
        Command::SetSchema(set) => check_not_empty(&set.pattern),
        Command::SetNotification(set) => check_not_empty(set.name.as_bytes()),
        Command::Compact(_)
        | Command::LeaseRevoke(_)
        | Command::Alarm(_)
        | Command::Auth(_)
        | Command::SetRetention(_)
        | Command::EnableFairHistory
        | Command::ReportReveals(_)
        | Command::NotificationProgress(_) => Ok(()),
    }
}

fn check_put(put: &Put) -> Result<(), CommandError> {
    check_not_empty(&put.key)?;
    if put.key.len() > MAX_KEY_BYTES {
        return Err(CommandError::KeyTooLarge {
            size_bytes: put.key.len(),
            limit_bytes: MAX_KEY_BYTES,
        });
    }
    if put.ignore_value && !put.value.is_empty() {
        return Err(CommandError::ValueProvided);
    }
    if put.ignore_lease && put.lease != 0 {
        return Err(CommandError::LeaseProvided);
    }
    Ok(())
}

fn check_delete_range(delete: &DeleteRange) -> Result<(), CommandError> {
    check_not_empty(&delete.key)
}

pub(crate) fn check_range(range: &Range) -> Result<(), CommandError> {
    check_not_empty(&range.key)
}

fn check_not_empty(key: &[u8]) -> Result<(), CommandError> {
    if key.is_empty() {
        Err(CommandError::EmptyKey)
    } else {
        Ok(())
    }
}

fn check_lease_grant(grant: &LeaseGrant) -> Result<(), CommandError> {
    if grant.id == 0 {
        return Err(CommandError::LeaseNotFound { id: 0 });
    }
    if grant.ttl_secs > MAX_LEASE_TTL_SECS {
        return Err(CommandError::LeaseTtlTooLarge {
            ttl_secs: grant.ttl_secs,
            limit_secs: MAX_LEASE_TTL_SECS,
        });
    }
    Ok(())
}

/// Checks a transaction: its operations, their number and nesting, and that no path can write a key twice.
pub(crate) fn check_txn(txn: &Txn, limits: &CheckLimits) -> Result<(), CommandError> {
    check_txn_ops(txn, limits.max_txn_ops, 1)?;
    WriteSet::check(&txn.success)?;
    WriteSet::check(&txn.failure)
}

fn check_txn_ops(txn: &Txn, limit: usize, depth: usize) -> Result<(), CommandError> {
    if depth > MAX_TXN_DEPTH {
        return Err(CommandError::TxnTooDeep { limit: MAX_TXN_DEPTH });
    }
    let count = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
    if count > limit {
        return Err(CommandError::TooManyOps { count, limit });
    }
    for compare in &txn.compare {
        check_not_empty(&compare.key)?;
    }
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Range(range) => check_range(range)?,
            TxnOp::Put(put) => check_put(put)?,
            TxnOp::DeleteRange(delete) => check_delete_range(delete)?,
            TxnOp::Txn(nested) => check_txn_ops(nested, limit - count, depth + 1)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_length_is_limited_only_for_puts() {
        let put = |length: usize| Put {
            key: vec![b'k'; length].into(),
            ..Put::default()
        };
        let limits = CheckLimits::default();
        assert_eq!(check(&Command::Put(put(MAX_KEY_BYTES)), &limits), Ok(()));
        let too_large = CommandError::KeyTooLarge {
            size_bytes: MAX_KEY_BYTES + 1,
            limit_bytes: MAX_KEY_BYTES,
        };
        assert_eq!(
            check(&Command::Put(put(MAX_KEY_BYTES + 1)), &limits),
            Err(too_large.clone())
        );
        let txn = Txn {
            failure: vec![TxnOp::Put(put(MAX_KEY_BYTES + 1))],
            ..Txn::default()
        };
        assert_eq!(check(&Command::Txn(txn), &limits), Err(too_large));
        // As in etcd, reading or deleting a longer key succeeds and finds nothing.
        let delete = DeleteRange {
            key: vec![b'k'; MAX_KEY_BYTES + 1].into(),
            ..DeleteRange::default()
        };
        assert_eq!(check(&Command::DeleteRange(delete), &limits), Ok(()));
    }
}
