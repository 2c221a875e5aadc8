//! The client core of cfgstore.
//!
//! This crate implements addresses, connections, retries, watches, locks, recipes and autostart for all
//! language bindings. It speaks etcd v3, so it works with a cfgstore member, a host agent or etcd. Operations
//! that a server lacks fail with [`ErrorKind::Unsupported`].
//!
//! - [`Client`] is the asynchronous client. It needs a tokio runtime with I/O and time enabled.
//! - [`blocking::Client`] is the same for programs without a runtime: with no thread at all (PHP), or with
//!   one background thread (C, Python).
//! - [`host`] provides the paths of a host's files, and [`trust`] checks their ownership.
//! - [`fleet`] finds out which revision each host shows.
//! - [`trace`] makes calls part of a distributed trace.
//!
//! Keys and values are bytes. [`Options::prefix`] is prepended to keys in requests and removed from keys in
//! responses. Keys under [`RESERVED_PREFIX`] belong to cfgstore itself.
//!
//! With a [keyring](Options::keyring), values are sealed (encrypted) when written and opened (decrypted) when
//! read.
//!
//! With [credentials](Options::credentials), the client logs in at its first call, and again whenever a server
//! rejects its token.
//!
//! Every failure is an [`Error`] with a [`kind`](ErrorKind) that C, PHP and Python share, and reports whether
//! a write may have happened.
//!
//! `Error::message` keeps a server's exact text, and `Error::for_people` gives its cause and its hint (`message.rs`).
//!
//! `calls/browse/` builds the pages of listings and searches, for members too, and suggests similar names.
//! `variables` turns keys into environment variables for `cfgctl exec` and PHP. `settings/token.rs` parses tokens, to
//! refuse a host of another cluster.

// Each module imports only the groups before its own, also inside the folders. See `core/common/tests/order.rs`.
mod fork;
mod kinds;
mod lock_holder;
#[macro_use]
mod message;
mod shell;
pub mod trace;
mod violations;

mod error;

mod sys;

// What a client is given, and what its calls carry.
mod data;
mod settings;
pub mod variables;

// Starting a server, and reaching it.
pub mod autostart;

mod transport;

// The handle with its retries, and its methods.
mod client;

mod calls;

// Coordination.
mod lock;

mod recipes;

// The front for programs without a runtime.
pub mod blocking;

pub use cfgstore_documents as documents;
pub use cfgstore_environment as environment;
pub use cfgstore_paths as paths;
pub use cfgstore_seal::{self as seal, LiveKeyring};

pub use calls::apply::{Applied, Apply};
pub use calls::blame::{Blame, BlamedLeaf, blame_versions};
pub use calls::change_sets::{
    ChangeSet, ChangeSetState, Period, ProposedChange, ReleasePlan, ReleaseProgress, ReleaseStep,
    ReleaseVerdict, RequestCounts, Requirement, Review, Schedule, Timeline, TimelineOutcome, TimelineStep,
    TimelineStepKind,
};
pub use calls::cluster::{Member, Members};
pub use calls::difference::Diff;
pub use calls::fence::{Fence, MAX_FENCE_BYTES, MAX_FENCING_LOCKS};
pub use calls::field_history::{FieldHistory, FieldRollback};
pub use calls::follow::ChangeFollower;
pub use calls::history::{Author, HistoryChange, HistoryQuery, KeyAt, Retention};
pub use calls::leases::LeaseTime;
pub use calls::maintenance::{Alarm, KvHash, MemberStatus, Snapshot};
pub use calls::notification_kind::NotificationKind;
pub use calls::notification_target::{Email, NotificationTarget, Slack, Webhook};
pub use calls::notifications::{DeadLetter, NotificationRule, NotificationStatus};
pub use calls::protection::ProtectionRule;
pub use calls::schemas::{BoundSchema, MAX_SCHEMA_TEXT_BYTES, Violation};
pub use calls::status::{AgentStatus, Status};
pub use calls::transfer::{Transfer, Transferred, TransferredKey};
pub use calls::users::{Access, AuthStatus, Permission};
pub use calls::watch::{
    Change, ChangeBatch, ChangeKind, KeyNews, SetProgress, Watch, WatchOptions, WatchSet, WatchedKeys,
};
pub use calls::{browse, descriptions, environments, fleet, services, zookeeper};
pub use cfgstore_common::namespace::RESERVED_PREFIX;
pub use cfgstore_proto::ErrorCode;
pub use cfgstore_proto::cfgstore::v1::FencingLock;
pub use cfgstore_vocabulary::{StoreRevision, Warning};
pub use client::Client;
pub use data::comment::{MAX_COMMENT_BYTES, checked_comment};
pub use data::key_difference::{DifferenceKind, KeyDifference};
pub use data::keyspace::MAX_KEY_BYTES;
pub use data::kv::{DeleteOptions, Deleted, KeyValue, PutOptions, Range, RangeResult};
pub use data::txn::{Txn, TxnOutcome, checked_ttl};
pub use data::{names, redaction};
pub use error::{Error, ErrorKind, KEY_GONE, Parts, RESTORED, Result, RevisionConflict, lock_lost_message};
pub use lock::{Lock, LockKind, LockOptions, LockRefusal, MAX_HOLDER_BYTES, MAX_REPORTED_HOLDERS};
pub use lock_holder::LockHolder;
pub use message::Message;
pub use recipes::{
    Assignment, DoubleBarrier, Job, LeaderLatch, ListedLock, LockCaller, LockMode, ReadWriteClaim, Share,
    locks_contend, locks_may_mismatch, sets_of_hold,
};
pub use settings::address::{Address, MemberAddress};
pub use settings::credentials::{Credentials, Password, Secret, TlsOptions};
pub use settings::options::Options;
pub use settings::requirement::RequireEndpoints;
pub use settings::security::{PASSWORD_VARIABLE, SecuritySettings};
pub use settings::selection::Selection;
pub use settings::{cfgctl_variables, container, host, join_token, token, trust};
pub use shell::shell_word;
pub use sys::{ForkLocal, Timer, on_spare_stack, start_in_background};
pub use transport::pin::{ANCESTORS_HEADER, ClusterPin, LEADER_HEADER};
pub use transport::upstream;
pub use violations::Violations;

/// Version of the client core.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
