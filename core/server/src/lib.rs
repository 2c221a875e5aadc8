//! A member of a cluster, as a library.
//!
//! A [`Server`] runs a member. It serves etcd's gRPC API and `cfgstore.v1` on TCP and on a unix socket, and
//! publishes the host's mirror. The sockets and the mirror are those of `core/host`. The program `cfgstored` starts it
//! with a [`Listener`](cfgstore_host::listeners::Listener) for each further protocol. [`embedded`] runs a member in the
//! C library and the Python module, which therefore compile every dependency of this crate.
//!
//! # Source layout
//!
//! The modules are declared below in groups, and each imports only the groups before its own.
//! `core/common/tests/order.rs` holds this order, and lists its exceptions.
//!
//! - `admission/` identifies callers, and `context` proposes commands.
//! - `service/` serves etcd's API, and `features/` cfgstore's own.

// Conversions of messages; passwords and tokens.
mod auth;
mod convert;

// A member's settings.
mod config;

// A new store that must not pass for an empty one.
mod no_data;

// The encryption keys of environments.
mod secrets;

// The source of the host's mirror.
mod mirror;

// A member's shared state and its one path for commands.
mod context;

// The callers of a member, health checks, compaction and alarms, and watches.
mod admission;
mod fence;
mod health;
mod tasks;
mod watch;

// What the listeners ask of a member.
mod member_role;

// What a member offers beyond etcd's API.
mod features;
pub mod zookeeper;

// The gate, and etcd's services.
mod service;

// The start and the shutdown.
mod server;

// A member inside an application.
pub mod embedded;

use cfgstore_common::duration;
use cfgstore_proto::rpc;

pub use auth::{AuthSettings, Jwt, TokenKind};
pub use config::discovery::cluster_discovery;
pub use config::{AutoCompaction, BOUNDED_REVISIONS, Config, DEFAULT_SECRETS_DIR, MirrorUse};
pub use context::Context;
pub use context::restore_notice::RestoreNotice;
pub use embedded::thread::ServerThread;
pub use features::change_sets::role_guard::is_store_unwritten;
pub use features::join::records::permanent_records;
pub use features::join::status_from_error;
pub use features::join::unheard::known_machines;
pub use features::sign_on::{Person, Session, SignOn};
pub use no_data::NoData;
pub use server::Server;
pub use service::snapshot::snapshot_source;
