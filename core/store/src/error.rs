//! Errors of commands and reads. A failed command changes nothing.

use bytes::Bytes;
use thiserror::Error;

use crate::auth::AuthError;
use crate::protection::ProtectionError;
use crate::tree::TreeError;

/// The reason a command or read failed. The server maps each variant to etcd's exact text and code.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CommandError {
    /// A key was empty.
    #[error("the key is empty; give a key of at least one byte")]
    EmptyKey,
    /// A key was longer than [`MAX_KEY_BYTES`](crate::MAX_KEY_BYTES).
    #[error("the key has {size_bytes} bytes; the limit is {limit_bytes}")]
    KeyTooLarge {
        /// The key's length in bytes.
        size_bytes: usize,
        /// The maximum.
        limit_bytes: usize,
    },
    /// `ignore_value` or `ignore_lease` on a key that does not exist.
    #[error("the key does not exist, so it has no value or lease to keep")]
    KeyNotFound,
    /// `ignore_value` together with a value.
    #[error("ignore_value keeps the present value, but a value was given too")]
    ValueProvided,
    /// `ignore_lease` together with a lease.
    #[error("ignore_lease keeps the present lease, but a lease was given too")]
    LeaseProvided,
    /// The lease does not exist: never granted, revoked, or expired. Lease id 0 never exists.
    #[error("lease {id:x} does not exist; it may have expired or been revoked")]
    LeaseNotFound {
        /// The lease asked for.
        id: i64,
    },
    /// A lease with this id exists already.
    #[error("lease {id:x} exists already; choose another id")]
    LeaseExists {
        /// The id asked for.
        id: i64,
    },
    /// The time to live is above [`MAX_LEASE_TTL_SECS`](crate::MAX_LEASE_TTL_SECS).
    #[error("a time to live of {ttl_secs} s is above the limit of {limit_secs} s")]
    LeaseTtlTooLarge {
        /// The time to live asked for, in seconds.
        ttl_secs: i64,
        /// The maximum, in seconds.
        limit_secs: i64,
    },
    /// A transaction exceeds [`CheckLimits::max_txn_ops`](crate::CheckLimits::max_txn_ops).
    #[error("the transaction has {count} comparisons or operations in one list, {limit} are allowed here")]
    TooManyOps {
        /// The length of the longest of its lists.
        count: usize,
        /// The maximum at this depth.
        limit: usize,
    },
    /// Transactions nested deeper than [`MAX_TXN_DEPTH`](crate::MAX_TXN_DEPTH). etcd reports too many
    /// operations.
    #[error("transactions are nested deeper than {limit} levels")]
    TxnTooDeep {
        /// The deepest nesting allowed.
        limit: usize,
    },
    /// The branches of a transaction together exceed [`MAX_TXN_KEYS`](crate::MAX_TXN_KEYS).
    #[error(
        "the comparisons and ranges of the transaction cover more than {limit} keys together; {hint}",
        hint = self.hint()
    )]
    TooManyKeys {
        /// The maximum.
        limit: usize,
    },
    /// A transaction could write one key twice: two puts, or a put and a delete, on one path.
    #[error("the transaction could write the same key twice; each key may be written once per transaction")]
    DuplicateKey,
    /// The revision has been compacted away.
    #[error("revision {requested} has been compacted; the oldest readable revision is {compact_revision}")]
    Compacted {
        /// The revision asked for.
        requested: i64,
        /// The state's compact revision.
        compact_revision: i64,
    },
    /// The revision has not happened yet.
    #[error("revision {requested} is in the future; the current revision is {revision}")]
    FutureRevision {
        /// The revision asked for.
        requested: i64,
        /// The state's revision.
        revision: i64,
    },
    /// The sort order or sort target is unknown.
    #[error("{number} is not a sort order or sort target")]
    InvalidSortOption {
        /// The number given.
        number: i32,
    },
    /// An out-of-space alarm is active, and the command would add data.
    #[error("the store is out of space; delete keys, compact, then disarm the alarm NOSPACE")]
    NoSpace,
    /// An alarm is active because members have different data.
    #[error("members hold different data; replace the corrupt member, then disarm the alarm CORRUPT")]
    Corrupt,
    /// The maximum number of alarms is already active.
    #[error("{limit} alarms are raised already; disarm some first")]
    TooManyAlarms {
        /// The maximum.
        limit: usize,
    },
    /// The history does not go back that far.
    #[error(
        "the state at revision {requested} is no longer kept; the history is complete from revision {kept_from} on"
    )]
    NotKept {
        /// The revision asked for.
        requested: i64,
        /// The revision at which the retained history of the affected keys begins.
        kept_from: i64,
    },
    /// A write would restore a value that no longer exists.
    #[error("that value of {} was redacted, so it cannot be restored; {}", cfgstore_common::quoted_key(key), self.hint())]
    Redacted {
        /// The key.
        key: Bytes,
    },
    /// The schemas changed after the command was validated. Validate and propose it again.
    #[error("the schemas have changed meanwhile; the values have to be validated again")]
    SchemasChanged {
        /// The state's schema revision.
        schema_revision: i64,
    },
    /// A value that violates a schema.
    #[error("a value violates its schema")]
    SchemaViolation {
        /// The validator's report.
        report: Bytes,
    },
    /// The affected keys changed after the command was planned and validated. Plan and propose it again.
    #[error("the values have changed meanwhile; {hint}", hint = self.hint())]
    ValuesChanged,
    /// The schema, retention rule or notification rule does not exist.
    #[error("there is no {kind} {name:?}")]
    RuleNotFound {
        /// The kind of rule.
        kind: &'static str,
        /// Its pattern, prefix or name.
        name: String,
    },
    /// The number or size of rules would exceed a limit.
    #[error("the limit of {limit} {kind} would be exceeded; {hint}", hint = self.hint())]
    TooManyRules {
        /// The quantity that is limited.
        kind: &'static str,
        /// The maximum.
        limit: u64,
    },
    /// A validation result wraps a command without puts, or another validation result.
    #[error("only a put or a transaction with puts can carry a validation result")]
    NothingToValidate,
    /// A transaction with writes was given to [`State::read_txn`](crate::State::read_txn); propose it
    /// instead.
    #[error("the transaction writes; it has to be proposed as a command")]
    NotReadOnly,
    /// A client's write is aimed at keys that only the server writes, or the server gave such a key a lease.
    #[error("only the server writes the keys below {}; {hint}", prefix.escape_ascii(), hint = self.hint())]
    ServerKeys {
        /// The prefix of their namespace.
        prefix: &'static [u8],
    },
    /// A write is aimed at protected keys.
    #[error("protected: {0}")]
    Protected(#[from] ProtectionError),
    /// A write would damage an environment.
    #[error(transparent)]
    Variable(#[from] cfgstore_environment::Error),
    /// A prefix has a key that disappears without a writer.
    #[error(
        "the prefix cannot be protected, because {} has a lease or is a container or TTL node, and would disappear without a change set; {}",
        key[..key.len().min(200)].escape_ascii(), self.hint()
    )]
    CannotProtect {
        /// The first such key.
        key: Bytes,
    },
    /// A key of a release could disappear while it is frozen.
    #[error(
        "{} cannot be released, because it has a lease or is a container or TTL node; {}",
        key[..key.len().min(200)].escape_ascii(), self.hint()
    )]
    CannotFreeze {
        /// The key.
        key: Bytes,
    },
    /// The caller lacks a right, or a change of users or roles is invalid.
    #[error(transparent)]
    Auth(#[from] AuthError),
    /// A command of the tree failed as a whole.
    #[error(transparent)]
    Tree(#[from] TreeError),
    /// A node made its batch of an import fail.
    #[error("cannot import {path:?}: {error}")]
    Import {
        /// The node.
        path: String,
        /// The reason.
        error: TreeError,
    },
}

impl CommandError {
    /// Returns the advice at the end of a message that names a user's key, or nothing.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::Protected(cause) => cause.hint(),
            Self::Variable(error) => error.problem.hint(),
            Self::CannotProtect { .. } => "move it, or choose a longer prefix",
            Self::Redacted { .. } => "write a new value, and restore any other keys separately",
            Self::CannotFreeze { .. } => "publish the change set instead",
            Self::TooManyKeys { .. } => "use fewer or narrower ranges",
            Self::ValuesChanged => "try again",
            Self::TooManyRules { .. } => "remove some first",
            Self::ServerKeys { .. } => "keep your own keys outside /_cfgstore/",
            Self::Tree(error) | Self::Import { error, .. } => error.hint(),
            _ => "",
        }
    }
}
