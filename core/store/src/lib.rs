//! The key-value state machine of cfgstore: etcd v3's semantics, deterministic and free of I/O.
//!
//! [`Store`] is the single writer and applies [`Command`]s in order. Readers use a [`State`], an immutable
//! version of the store that is built from persistent maps and cloned in O(1). Ranges, watches, snapshots and
//! checkpoints therefore never block the writer and are never blocked by it. [`codec`] defines the byte
//! formats, and [`StateLoader`] rebuilds a store. [`tree`] presents the same keys as ZooKeeper's nodes.
//!
//! ```
//! use cfgstore_store::{Caller, Command, Put, Range, Store};
//!
//! let mut store = Store::new();
//! let put = Put { key: "app/theme".into(), value: "dark".into(), ..Put::default() };
//! store.apply(0, &Caller::default(), &Command::Put(put))?;
//!
//! let state = store.state();
//! assert_eq!(state.get(b"app/theme").unwrap().value(), b"dark");
//! assert_eq!(state.range(&Range { key: "app/".into(), range_end: "app0".into(), ..Range::default() })?.count, 1);
//! assert_eq!(state.events(2)?.count(), 1);
//! # Ok::<(), cfgstore_store::CommandError>(())
//! ```
//!
//! This crate must not do I/O, read a clock, generate random numbers, start threads or use async code, and it
//! depends on no cfgstore crate but `cfgstore-common`. Time, ids and the caller's identity arrive with the
//! commands, so every member computes the same state.
//!
//! It also has the change log, redaction, users and roles, protection and the record of reveals.
//! `change_log/eviction.rs` decides whose changes a full change log loses.

mod alarm;
mod amend;
mod auth;
mod btree;
mod budget;
mod bump;
mod caller;
mod change_log;
mod check;
pub mod codec;
mod command;
mod compact;
mod environments;
mod error;
mod events;
mod feature;
mod frozen;
mod history;
mod jobs;
mod key;
mod lease;
mod lineage;
mod loader;
mod log;
mod map;
mod outcome;
mod prefetch;
mod prefix_filter;
mod protection;
mod queues;
mod range;
mod record;
mod redact;
mod released;
mod relocate;
mod reveals;
mod rollback;
mod rules;
mod server_keys;
mod snapshot;
mod state;
mod store;
pub mod tree;
mod txn;
mod usage;
mod write;
mod write_set;
mod written;

pub use alarm::{Alarm, AlarmKind, MAX_ALARMS};
pub use auth::{
    Access, Auth, AuthCommand, AuthError, AuthItem, Grant, KeySet, MAX_AUTH_BYTES, MAX_NAME_BYTES,
    MAX_ROLE_PERMISSIONS, MAX_USER_ROLES, Permission, PermissionKind, READ_ONLY_VARIABLES, ROOT, Role,
    Secret, SiteRole, User, WebRole, is_built_in_role,
};
pub use budget::MAX_TXN_KEYS;
pub use bump::{BumpTooLarge, REVISION_BUMP};
pub use caller::Caller;
pub use change_log::{
    ChangeFilter, Commit, DEFAULT_RETENTION_COUNT, LoggedChange, MAX_CHANGE_LOG_BYTES, MAX_RETENTION_RULES,
    PruningProgress, Retention, RetentionScope, StoreTime,
};
pub use check::{CheckLimits, MAX_LEASE_TTL_SECS, MAX_TXN_DEPTH, check};
pub use command::{
    AlarmChange, AuthTxn, Command, Compact, Compare, CompareResult, CompareTarget, Consent, DeleteRange,
    LeaseGrant, LeaseRevoke, NotificationProgress, Publication, Put, PutViolation, Range, Redaction,
    Rollback, SetNotification, SetRetention, SetSchema, SortOrder, SortTarget, Txn, TxnOp, Validated,
};
pub use environments::{DECLARED_PREFIX, Intent, Write};
pub use error::CommandError;
pub use events::{Changes, Event, Events};
pub use feature::FeatureLevel;
pub use jobs::jobs_prefix;
pub use key::{Key, KeyRange, MAX_KEY_BYTES, prefix_range_end};
pub use lease::Lease;
pub use lineage::{Ancestor, MAX_ANCESTORS};
pub use loader::{LoadError, StateHeader, StateLoader};
pub use outcome::{
    DeleteRangeOutcome, Outcome, PutOutcome, RangeOutcome, RangeView, TxnOpOutcome, TxnOutcome,
};
pub use prefetch::Prefetch;
pub use protection::{APPROVER_PREFIX, MAX_PROTECTIONS, PROTECT_PREFIX, Protection, ProtectionError};
pub use record::{MAX_RECORDS_PER_REVISION, Record, RecordMeta};
pub use redact::RedactionScope;
pub use released::{RoleRevocation, record_revocation, release_variables};
pub use relocate::Relocation;
pub use reveals::{GapCause, Occurrences, Reveal, RevealAccount, RevealGap, RevealReport, Reveals};
pub use rollback::RollbackPlan;
pub use rules::{
    DeadLetter, MAX_DEAD_LETTERS, MAX_NOTIFICATION_BYTES, MAX_NOTIFICATIONS, MAX_REASON_BYTES,
    MAX_SCHEMA_BYTES, MAX_SCHEMAS, NotificationRule, SchemaRule, pattern_range,
};
pub use snapshot::Records;
pub use state::State;
pub use store::Store;
pub use written::Written;
