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

mod address;
mod apply;
pub mod autostart;
mod blame;
pub mod blocking;
pub mod browse;
mod by_path;
mod call;
mod change_sets;
mod client;
mod cluster;
mod comment;
mod connection;
mod connections;
mod credentials;
mod difference;
mod endpoint;
mod environment;
mod error;
mod etcd;
mod expiring;
mod first_read;
pub mod fleet;
mod follow;
mod fork;
mod gathering;
mod history;
pub mod host;
mod http;
mod interrupt;
mod json_call;
mod keyspace;
mod kv;
mod leases;
mod listed_members;
mod lock;
mod login;
mod maintenance;
mod metrics;
mod notification_kind;
mod notification_target;
mod notifications;
mod options;
mod pin;
mod protection;
mod readable;
mod recipes;
mod refusal;
mod replaced;
mod revision;
mod schemas;
mod security;
mod selection;
pub mod services;
mod status;
mod sys;
mod tls;
pub mod trace;
mod transfer;
pub mod trust;
mod txn;
pub mod upstream;
mod users;
mod watch;
pub mod zookeeper;

pub use cfgstore_documents as documents;
pub use cfgstore_paths as paths;
pub use cfgstore_seal::{self as seal, LiveKeyring};
pub use cfgstore_tls::ClientSettings as TlsOptions;

pub use address::{Address, MemberAddress};
pub use apply::{Applied, Apply};
pub use blame::{Blame, BlamedLeaf};
pub use by_path::PathOptions;
pub use cfgstore_common::namespace::RESERVED_PREFIX;
pub use change_sets::{
    ChangeSet, ChangeSetState, ProposedChange, ReleasePlan, ReleaseProgress, ReleaseStep, ReleaseVerdict,
    RequestCounts, Requirement, Review,
};
pub use client::Client;
pub use cluster::{Member, Members};
pub use comment::{MAX_COMMENT_BYTES, checked_comment};
pub use credentials::{Credentials, Password, Secret};
pub use difference::{Diff, DifferenceKind, KeyDifference};
pub use error::{Error, ErrorKind, Result, RevisionConflict};
pub use expiring::checked_ttl;
pub use follow::ChangeFollower;
pub use history::{Author, HistoryChange, HistoryQuery, KeyAt, Retention};
pub use keyspace::MAX_KEY_BYTES;
pub use kv::{DeleteOptions, Deleted, KeyValue, PutOptions, Range, RangeResult};
pub use leases::LeaseTime;
pub use lock::{Lock, LockOptions};
pub use maintenance::{Alarm, KvHash, MemberStatus, Snapshot};
pub use notification_kind::NotificationKind;
pub use notification_target::NotificationTarget;
pub use notifications::{DeadLetter, NotificationRule, NotificationStatus};
pub use options::Options;
pub use pin::{ANCESTORS_HEADER, ClusterPin};
pub use protection::ProtectionRule;
pub use recipes::{Assignment, DoubleBarrier, Job, LeaderLatch, Share};
pub use replaced::StoreRevision;
pub use schemas::{BoundSchema, MAX_SCHEMA_TEXT_BYTES, Violation, Violations};
pub use security::{PASSWORD_VARIABLE, SecuritySettings};
pub use selection::Selection;
pub use status::{AgentStatus, Status};
pub use transfer::{Transfer, Transferred, TransferredKey};
pub use txn::{Txn, TxnOutcome};
pub use users::{Access, AuthStatus, Permission};
pub use watch::{Change, ChangeBatch, ChangeKind, Watch, WatchOptions};

/// Version of the client core.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
