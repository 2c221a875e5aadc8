//! Commands that change the store, and the reads inside transactions.
//!
//! The types correspond to etcd's requests. Byte strings are [`Bytes`], so decoding a network buffer or a log
//! entry copies nothing. [`Store::apply`](crate::Store::apply) copies the data that it stores, so the buffer
//! can be freed with the command.

use bytes::Bytes;
use cfgstore_common::namespace::{CHANGE_PREFIX, RELEASE_PREFIX, is_reserved};

use crate::alarm::Alarm;
use crate::auth::AuthCommand;
use crate::change_log::Retention;
use crate::error::CommandError;
use crate::redact::RedactionScope;
use crate::reveals::RevealReport;
use crate::rules::{DeadLetter, SchemaRule};
use crate::tree::TreeCommand;

/// An atomic change to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Writes one key.
    Put(Put),
    /// Deletes a key or a range of keys.
    DeleteRange(DeleteRange),
    /// Compares, then runs one of two lists of operations, all at one revision.
    Txn(Txn),
    /// Discards superseded records.
    Compact(Compact),
    /// Creates a lease.
    LeaseGrant(LeaseGrant),
    /// Removes a lease, and every key attached to it.
    LeaseRevoke(LeaseRevoke),
    /// Raises or lowers an alarm.
    Alarm(AlarmChange),
    /// Runs a command whose values were validated against the schemas.
    Validated(Validated),
    /// Binds a schema, or unbinds it.
    SetSchema(SetSchema),
    /// Sets or removes a retention rule.
    SetRetention(SetRetention),
    /// Sets a notification rule, or removes it.
    SetNotification(SetNotification),
    /// Records the delivery progress of a notification rule.
    NotificationProgress(NotificationProgress),
    /// Restores a range of keys to an earlier revision.
    Rollback(Rollback),
    /// Changes users or roles.
    Auth(AuthCommand),
    /// Changes ZooKeeper's nodes or sessions.
    Tree(Box<TreeCommand>),
    /// A transaction that the server has built, and that may also write the server's
    /// [namespaces](cfgstore_common::namespace). The caller needs permissions only for the other keys. The first
    /// one deletes what clients wrote to these namespaces, in a revision of its own and even if it fails.
    ServerTxn(Txn),
    /// Publishes a change set. Only this command and the next write [protected](crate::Protection) keys.
    Publish(Publication),
    /// A step of a release. Unlike [`Command::Publish`], it may write the keys that the release has frozen.
    Release(Publication),
    /// Removes the old values of keys. It also works in a full store.
    Redact(Redaction),
    /// Only raises the store to [`FeatureLevel::FairHistory`](crate::FeatureLevel::FairHistory). Stored logs have it.
    EnableFairHistory,
    /// Changes the server's keys together with users and roles.
    AuthTxn(AuthTxn),
    /// Adds to the record of reveals. It also works in a full store.
    ReportReveals(Box<RevealReport>),
}

/// Replaces the old values of keys with [placeholders](cfgstore_common::redacted).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redaction {
    /// Rewrites the server's records first. If a comparison fails, so does the command.
    pub txn: Txn,
    /// The keys. Their current values stay.
    pub keys: Vec<Bytes>,
    /// Which of their old values go.
    pub values: RedactionScope,
}

/// A transaction on the server's own keys, with changes of users and roles. If one of those fails, nothing changes.
/// A full store accepts it, because access must remain revocable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthTxn {
    /// No schema applies to its puts.
    pub txn: Txn,
    /// They run only if the comparisons hold.
    pub changes: Vec<AuthCommand>,
}

/// A transaction of the server that may also put and delete single protected keys, if their rules are satisfied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Publication {
    /// The changes, with the comparisons that tie them to what was approved.
    pub txn: Txn,
    /// Who agreed to them.
    pub consent: Box<Consent>,
    /// Each of these only raises the [feature level](crate::FeatureLevel). Stored logs have them, and so do the
    /// commands of the last release.
    pub level_bits: [bool; 5],
    /// Whether it creates or deletes an environment, or stores encryption keys. The checks of variables do not apply.
    pub manages_environments: bool,
    /// Whether it only turns a flag off, and withdraws the release that has frozen it. The proposing member checks
    /// that, because versions could disagree about flags. Such an emergency needs
    /// [`State::may_kill_flags`](crate::State::may_kill_flags) in place of root, and passes in a full store.
    pub is_kill_switch: bool,
}

impl Publication {
    /// Returns root's command that manages environments. A protected prefix can become one without a review.
    pub fn of_environments(txn: Txn) -> Publication {
        Publication {
            txn,
            consent: Box::new(Consent {
                emergency: true,
                ..Consent::default()
            }),
            manages_environments: true,
            ..Publication::default()
        }
    }
}

/// The users behind a publication. The store decides which approvals count, with the roles and rules that it has when
/// it applies the command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consent {
    /// The user who proposed the changes, or empty.
    pub author: String,
    /// The users who approved them.
    pub approvers: Vec<String>,
    /// Whether no approval is needed. The caller must be root, or use a kill switch.
    pub emergency: bool,
}

/// A put, transaction, rollback or tree command together with the result of its schema validation.
///
/// The proposing member validates the values. The store never does, because members of different versions
/// could disagree, and a slow schema would block all of them. The store only checks that the schemas are
/// unchanged and that no put that would run has a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validated {
    /// The [`State::schema_revision`](crate::State::schema_revision) at the time of validation.
    pub schema_revision: i64,
    /// The puts whose values violate a schema, sorted by index.
    pub violations: Vec<PutViolation>,
    /// The wrapped command. It must be a tree command or contain puts ([`Command::has_puts`]), and must not
    /// be wrapped itself.
    pub command: Box<Command>,
}

/// A put whose value violates a schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutViolation {
    /// Index of the put in the command. Puts are counted depth-first from 0, `success` before `failure`.
    /// In a tree command, this is the index of the operation or of the imported node.
    pub put: u32,
    /// The validator's report, which is opaque to the store.
    pub report: Bytes,
}

/// Binds a schema to a pattern, or unbinds it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetSchema {
    /// A key, or a prefix followed by `*`.
    pub pattern: Bytes,
    /// The schema; `None` unbinds.
    pub schema: Option<SchemaRule>,
    /// The revision at which the existing values were validated. The command fails if a matching key has been
    /// put since.
    pub checked_revision: i64,
    /// Only raises the store to [`FeatureLevel::Drafts`](crate::FeatureLevel::Drafts). Stored logs have it, and so do
    /// the commands of the last release.
    pub extended: bool,
}

/// Sets or removes the retention rule for a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetRetention {
    /// The prefix. An empty prefix matches every key.
    pub prefix: Bytes,
    /// The rule; its floor is ignored. `None` removes it.
    pub retention: Option<Retention>,
}

/// Sets a notification rule, or removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetNotification {
    /// Its name.
    pub name: String,
    /// The encoded rule, which is opaque to the store. `None` removes the rule.
    pub rule: Option<Bytes>,
}

/// Records the delivery progress of a notification rule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotificationProgress {
    /// The name of the rule.
    pub name: String,
    /// Every change up to this revision was delivered or is a dead letter. It never decreases.
    pub done_through_revision: i64,
    /// New dead letters. The store assigns their ids and ignores the ids given here.
    pub dead_letters: Vec<DeadLetter>,
    /// Ids of the dead letters to remove.
    pub forget: Vec<u64>,
}

impl Put {
    /// Sets a key without a lease.
    pub fn new(key: Bytes, value: Bytes) -> Put {
        Put {
            key,
            value,
            ..Put::default()
        }
    }
}

impl DeleteRange {
    /// Deletes one key.
    pub fn single(key: Bytes) -> DeleteRange {
        DeleteRange {
            key,
            ..DeleteRange::default()
        }
    }
}

impl Compare {
    /// Requires that one key has the value of `target`.
    pub fn equal(key: Bytes, target: CompareTarget) -> Compare {
        Compare {
            key,
            range_end: Bytes::new(),
            result: CompareResult::Equal,
            target,
        }
    }

    /// Requires that no key of a range has been put after `revision`. This does not notice a deletion.
    pub fn unwritten_since(key: Bytes, range_end: Bytes, revision: i64) -> Compare {
        Compare {
            key,
            range_end,
            result: CompareResult::Less,
            target: CompareTarget::Mod(revision + 1),
        }
    }
}

impl Txn {
    /// A withdrawal deletes a running step and puts only the state of a change set. It must work in a full store.
    fn is_withdrawal(&self) -> bool {
        let ends_step =
            |op: &TxnOp| matches!(op, TxnOp::DeleteRange(delete) if delete.key.starts_with(RELEASE_PREFIX));
        let belongs = |op: &TxnOp| match op {
            TxnOp::Put(put) => put.key.starts_with(CHANGE_PREFIX),
            // A publication may consist of deletions too.
            TxnOp::DeleteRange(delete) => is_reserved(&delete.key),
            TxnOp::Range(_) | TxnOp::Txn(_) => false,
        };
        self.failure.is_empty() && self.success.iter().any(ends_step) && self.success.iter().all(belongs)
    }
}

impl Command {
    /// Returns whether the command may add data. Such commands are rejected during an out-of-space alarm.
    pub fn grows(&self) -> bool {
        match self {
            Command::LeaseGrant(_) => true,
            Command::SetSchema(set) => set.schema.is_some(),
            Command::SetNotification(set) => set.rule.is_some(),
            Command::Tree(command) => command.grows(),
            Command::Validated(validated) => validated.command.grows(),
            Command::Release(publication) if publication.is_kill_switch => false,
            Command::Release(Publication { txn, .. }) => self.has_puts() && !txn.is_withdrawal(),
            Command::Put(_)
            | Command::Txn(_)
            | Command::ServerTxn(_)
            | Command::Publish(_)
            | Command::Rollback(_) => self.has_puts(),
            Command::DeleteRange(_)
            | Command::Redact(_)
            | Command::AuthTxn(_)
            | Command::EnableFairHistory
            | Command::ReportReveals(_)
            | Command::Compact(_)
            | Command::LeaseRevoke(_)
            | Command::Alarm(_)
            | Command::SetRetention(_)
            | Command::NotificationProgress(_)
            | Command::Auth(_) => false,
        }
    }

    /// Returns whether any branch of the command puts a key. The records of a redaction or an [`AuthTxn`] do not count.
    pub fn has_puts(&self) -> bool {
        match self {
            Command::Put(_) | Command::Rollback(_) => true,
            Command::Txn(txn)
            | Command::ServerTxn(txn)
            | Command::Publish(Publication { txn, .. })
            | Command::Release(Publication { txn, .. }) => txn.has_puts(),
            Command::Validated(validated) => validated.command.has_puts(),
            Command::Tree(command) => command.has_puts(),
            Command::DeleteRange(_)
            | Command::Redact(_)
            | Command::AuthTxn(_)
            | Command::EnableFairHistory
            | Command::ReportReveals(_)
            | Command::Compact(_)
            | Command::LeaseGrant(_)
            | Command::LeaseRevoke(_)
            | Command::Alarm(_)
            | Command::SetSchema(_)
            | Command::SetRetention(_)
            | Command::SetNotification(_)
            | Command::NotificationProgress(_)
            | Command::Auth(_) => false,
        }
    }

    /// Returns the lease that the command ends if it succeeds.
    pub fn revoked_lease(&self) -> Option<i64> {
        match self {
            Command::LeaseRevoke(revoke) => Some(revoke.id),
            Command::Validated(validated) => validated.command.revoked_lease(),
            Command::Tree(command) => match **command {
                TreeCommand::SessionClose { id, .. } => Some(id),
                _ => None,
            },
            _ => None,
        }
    }
}

/// Writes one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key, not empty, at most [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES).
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The lease to attach the key to. 0 detaches the key from its current lease.
    pub lease: i64,
    /// Whether the outcome carries the record that was replaced.
    pub prev_kv: bool,
    /// Keeps the current value. `value` must be empty and the key must exist.
    pub ignore_value: bool,
    /// Keeps the current lease. `lease` must be 0 and the key must exist.
    pub ignore_lease: bool,
}

/// Deletes the keys in a [`KeyRange`](crate::KeyRange).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeleteRange {
    /// The key or the start of the range, not empty.
    pub key: Bytes,
    /// The end of the range.
    pub range_end: Bytes,
    /// Whether the outcome carries the deleted records.
    pub prev_kv: bool,
}

/// Restores a [`KeyRange`](crate::KeyRange) to an earlier revision by applying
/// [`State::rollback_plan`](crate::State::rollback_plan) as one new revision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollback {
    /// The key or the start of the range, not empty.
    pub key: Bytes,
    /// The end of the range.
    pub range_end: Bytes,
    /// The revision to restore.
    pub revision: i64,
    /// The revision at which the rollback was planned and validated. The command fails if a key in the range
    /// has changed since.
    pub planned_at: i64,
}

/// Reads the keys in a [`KeyRange`](crate::KeyRange).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Range {
    /// The key or the start of the range, not empty.
    pub key: Bytes,
    /// The end of the range.
    pub range_end: Bytes,
    /// Maximum number of records to return; 0 or less means no limit.
    pub limit: i64,
    /// The revision to read at; 0 or less is the current one.
    pub revision: i64,
    /// The order of the records.
    pub sort_order: SortOrder,
    /// The field to sort by.
    pub sort_target: SortTarget,
    /// Omits values from the response. The store still returns whole records, because they are shared and not
    /// copied; the server drops the values.
    pub keys_only: bool,
    /// Returns only the count and no records.
    pub count_only: bool,
    /// Leaves out records with a lower mod revision; 0 means no bound.
    pub min_mod_revision: i64,
    /// Leaves out records with a higher mod revision; 0 means no bound.
    pub max_mod_revision: i64,
    /// Leaves out records with a lower create revision; 0 means no bound.
    pub min_create_revision: i64,
    /// Leaves out records with a higher create revision; 0 means no bound.
    pub max_create_revision: i64,
}

/// The order of a range's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// By key ascending; with a sort target other than the key, ascending by that target.
    #[default]
    None,
    /// Ascending.
    Ascend,
    /// Descending.
    Descend,
}

/// The field by which a range is sorted. Ties are in ascending key order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SortTarget {
    /// The key.
    #[default]
    Key,
    /// The version.
    Version,
    /// The create revision.
    Create,
    /// The mod revision.
    Mod,
    /// The value.
    Value,
}

impl TryFrom<i32> for SortOrder {
    type Error = CommandError;

    /// Reads etcd's enum number; an unknown one is [`CommandError::InvalidSortOption`].
    fn try_from(number: i32) -> Result<SortOrder, CommandError> {
        match number {
            0 => Ok(SortOrder::None),
            1 => Ok(SortOrder::Ascend),
            2 => Ok(SortOrder::Descend),
            number => Err(CommandError::InvalidSortOption { number }),
        }
    }
}

impl TryFrom<i32> for SortTarget {
    type Error = CommandError;

    /// Reads etcd's enum number; an unknown one is [`CommandError::InvalidSortOption`].
    fn try_from(number: i32) -> Result<SortTarget, CommandError> {
        match number {
            0 => Ok(SortTarget::Key),
            1 => Ok(SortTarget::Version),
            2 => Ok(SortTarget::Create),
            3 => Ok(SortTarget::Mod),
            4 => Ok(SortTarget::Value),
            number => Err(CommandError::InvalidSortOption { number }),
        }
    }
}

/// A transaction: if every comparison holds, `success` runs, else `failure`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Txn {
    /// The comparisons, which must all hold. An empty list succeeds.
    pub compare: Vec<Compare>,
    /// Operations to run if all comparisons hold.
    pub success: Vec<TxnOp>,
    /// Operations to run otherwise.
    pub failure: Vec<TxnOp>,
}

impl Txn {
    /// Returns whether all branches only read. [`State::read_txn`](crate::State::read_txn) can run such a
    /// transaction without replication.
    pub fn is_read_only(&self) -> bool {
        self.success.iter().chain(&self.failure).all(|op| match op {
            TxnOp::Range(_) => true,
            TxnOp::Put(_) | TxnOp::DeleteRange(_) => false,
            TxnOp::Txn(txn) => txn.is_read_only(),
        })
    }

    /// Returns whether any branch puts a key.
    pub fn has_puts(&self) -> bool {
        self.success.iter().chain(&self.failure).any(|op| match op {
            TxnOp::Put(_) => true,
            TxnOp::Range(_) | TxnOp::DeleteRange(_) => false,
            TxnOp::Txn(txn) => txn.has_puts(),
        })
    }
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TxnOp {
    /// Reads keys, including earlier writes of the same transaction.
    Range(Range),
    /// Writes one key.
    Put(Put),
    /// Deletes keys.
    DeleteRange(DeleteRange),
    /// A nested transaction. Its comparisons see the state before the outermost transaction.
    Txn(Txn),
}

/// One comparison of a transaction: `<target of the key> <result> <given operand>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    /// The key or the start of the range, not empty.
    pub key: Bytes,
    /// The end of the range. The comparison must hold for every key in the range; a range without keys
    /// compares like one key that is missing.
    pub range_end: Bytes,
    /// How the target must compare to the operand.
    pub result: CompareResult,
    /// The field to compare, and the operand.
    pub target: CompareTarget,
}

/// How a comparison's target must relate to its operand.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompareResult {
    /// Equal to it.
    #[default]
    Equal,
    /// Greater than it.
    Greater,
    /// Less than it.
    Less,
    /// Not equal to it.
    NotEqual,
}

/// The field to compare, and the operand. For a missing key, all numeric fields are 0 and every value
/// comparison fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompareTarget {
    /// The version.
    Version(i64),
    /// The create revision.
    Create(i64),
    /// The mod revision.
    Mod(i64),
    /// The value.
    Value(Bytes),
    /// The lease.
    Lease(i64),
}

/// Discards the records that no read at or after `revision` can see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compact {
    /// The new oldest readable revision. It must be above the compact revision and not in the future.
    pub revision: i64,
}

/// Creates a lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseGrant {
    /// The id, chosen before the command is proposed; not 0.
    pub id: i64,
    /// Time to live in seconds. The proposer has already enforced its minimum. The store raises values below
    /// 1 to 1 and rejects values above [`MAX_LEASE_TTL_SECS`](crate::MAX_LEASE_TTL_SECS).
    pub ttl_secs: i64,
}

/// Removes a lease and deletes every key attached to it, all at one revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseRevoke {
    /// The id.
    pub id: i64,
}

/// Raises or lowers an alarm. Both are idempotent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AlarmChange {
    /// The alarm.
    pub alarm: Alarm,
    /// `true` raises the alarm, and `false` lowers it.
    pub raised: bool,
}
