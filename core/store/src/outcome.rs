//! Results of commands and reads.
//!
//! An outcome's `revision` goes into the header of the etcd response. Inside a transaction, it is the
//! revision that the operation saw or created.

use std::fmt;
use std::sync::Arc;

use crate::alarm::Alarm;
use crate::command::Range;
use crate::record::Record;
use crate::state::State;
use crate::tree::TreeOutcome;

/// The result of an applied [`Command`](crate::Command).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Result of [`Command::Put`](crate::Command::Put).
    Put(PutOutcome),
    /// Result of [`Command::DeleteRange`](crate::Command::DeleteRange).
    DeleteRange(DeleteRangeOutcome),
    /// Result of [`Command::Txn`](crate::Command::Txn).
    Txn(TxnOutcome),
    /// Result of [`Command::Compact`](crate::Command::Compact).
    Compact,
    /// Result of [`Command::LeaseGrant`](crate::Command::LeaseGrant).
    LeaseGrant {
        /// The lease's id.
        id: i64,
        /// The time to live granted, in seconds.
        ttl_secs: i64,
    },
    /// Result of [`Command::LeaseRevoke`](crate::Command::LeaseRevoke).
    LeaseRevoke,
    /// Result of [`Command::Alarm`](crate::Command::Alarm): the alarm that was raised or lowered, or `None`
    /// if the alarm to lower was not active.
    Alarm(Option<Alarm>),
    /// Result of the commands that set rules: schemas, retention, notifications and their progress.
    Rules,
    /// Result of [`Command::Rollback`](crate::Command::Rollback).
    Rollback,
    /// The old values were removed.
    Redact,
    /// Result of [`Command::Auth`](crate::Command::Auth).
    Auth,
    /// Result of [`Command::Tree`](crate::Command::Tree), unless it opens or closes a session.
    Tree(TreeOutcome),
}

/// The result of a put.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PutOutcome {
    /// The revision that the put created.
    pub revision: i64,
    /// The record that was replaced, if it was asked for and the key existed.
    pub prev: Option<Record>,
}

/// The result of a delete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRangeOutcome {
    /// The revision that the delete created, or the current one if nothing has been written.
    pub revision: i64,
    /// Number of deleted keys.
    pub deleted: i64,
    /// The deleted records in key order, if asked for.
    pub prev: Vec<Record>,
}

/// The result of a range read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RangeOutcome {
    /// The current revision (not the one read at).
    pub revision: i64,
    /// The records, filtered, sorted, limited. Empty for `count_only`.
    pub records: Vec<Record>,
    /// Number of keys in the range at the revision read, ignoring the limit and the revision filters.
    pub count: i64,
    /// Whether the limit truncated the result.
    pub more: bool,
}

/// The lazy result of a range inside a transaction. Only the member that responds to the client evaluates it,
/// so the range does not slow down applying the transaction.
#[derive(Clone)]
pub struct RangeView {
    pub(crate) state: Arc<State>,
    /// The request, whose key and revision are already checked.
    pub(crate) range: Range,
}

impl RangeView {
    /// Returns the request.
    pub fn range(&self) -> &Range {
        &self.range
    }

    /// Returns the state that the preceding operations produced.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// Reads the range from the state that the preceding operations produced.
    pub fn read(&self) -> RangeOutcome {
        self.state.range_readable(&self.range)
    }
}

/// Two views are equal if they produce the same result.
impl PartialEq for RangeView {
    fn eq(&self, other: &RangeView) -> bool {
        self.read() == other.read()
    }
}

impl Eq for RangeView {}

impl fmt::Debug for RangeView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RangeView").field(&self.range).finish()
    }
}

/// The result of a transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TxnOutcome {
    /// The revision after the transaction. For a nested transaction: after its last operation (etcd leaves
    /// the header of a nested response empty).
    pub revision: i64,
    /// Whether every comparison held.
    pub succeeded: bool,
    /// One outcome for each operation that ran, in order.
    pub responses: Vec<TxnOpOutcome>,
}

/// The result of one operation in a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOpOutcome {
    /// Result of [`TxnOp::Range`](crate::TxnOp::Range).
    Range(RangeView),
    /// Result of [`TxnOp::Put`](crate::TxnOp::Put).
    Put(PutOutcome),
    /// Result of [`TxnOp::DeleteRange`](crate::TxnOp::DeleteRange).
    DeleteRange(DeleteRangeOutcome),
    /// Result of [`TxnOp::Txn`](crate::TxnOp::Txn).
    Txn(TxnOutcome),
}
