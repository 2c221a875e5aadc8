//! The server side of cfgstore, as a library.
//!
//! A [`Server`] runs a member. It serves etcd's gRPC API and `cfgstore.v1` on TCP and on a unix socket, and
//! publishes the host's mirror. An [`Agent`] provides the same socket and mirror for remote members. The
//! program `cfgstored` starts either with a [`Listener`] for each further protocol. [`embedded`] runs a member in the
//! C library and the Python module, which therefore compile every dependency of this crate.
//!
//! # Source layout
//!
//! The modules are declared below in groups, and each imports only the groups before its own.
//! `core/common/tests/order.rs` holds this order, and lists its exceptions.
//!
//! - `listeners/` has the sockets, `grpc/` reads calls, `admission/` identifies callers, and `context` proposes
//!   commands.
//! - `service/` serves etcd's API, and `features/` cfgstore's own. `discovery/` finds services for callers.
//! - `host/` publishes the mirror, and `agent/` follows remote members.

// Definitions that know nothing of a server.
mod framing;
mod placed;
mod runtime;
mod start_error;
mod stop;
mod sys;
mod violations;

mod data_dir;
mod errors;

mod convert;
mod otlp;
mod workers;

// What members and agents report.
mod metrics;
mod trace;

mod audit;
mod certificates;

// Passwords and tokens.
mod auth;

// The link to the program.
mod supervisor;

// All settings.
mod config;

// The encryption keys of environments.
mod secrets;

// The mirror and lock streams.
mod host;

// Sockets, connections and their limits.
mod net;

// The gRPC protocol.
mod grpc;

// A member's shared state and its one path for commands.
mod context;

// The callers of a member, compaction and alarms, and watches.
mod admission;
mod fence;
mod probe;
mod role;
mod tasks;
mod watch;

// Service discovery; health checks, the page of metrics and the JSON gateway.
mod discovery;
mod http;

// The protocols on the sockets.
mod listeners;

// What a member offers beyond etcd's API.
mod features;
pub mod zookeeper;

// The gate, and etcd's services.
mod service;

// The two roles of a process.
mod agent;
mod health;
mod member_role;
mod mirror;
mod server;

// A member inside an application.
pub mod embedded;

use cfgstore_common::duration;
use cfgstore_proto::rpc;

pub use agent::{Agent, AgentConfig};
pub use auth::{AuthSettings, Jwt, TokenKind};
pub use config::discovery::cluster_discovery;
pub use config::{
    AutoCompaction, BOUNDED_REVISIONS, Config, DEFAULT_SECRETS_DIR, ETCD_API_VERSION, HostConfig,
    ListenAddress, MirrorUse, ServicesConfig, TlsConfig, ZooKeeperConfig,
};
pub use context::Context;
pub use data_dir::check_content;
pub use embedded::thread::ServerThread;
pub use errors::ClosedReason;
pub use features::join::records::permanent_records;
pub use features::join::status_from_error;
pub use features::join::unheard::known_machines;
pub use features::sign_on::{Person, Session, SignOn};
pub use grpc::Channel;
pub use host::mirror_writer::remove_mirrors;
pub use host::report::{host_name, needs_of_programs};
pub use listeners::{Host, Listener, Socket, Stream, Urls};
pub use metrics::{Collector, MetricsConfig, Registry, Samples, catalog};
pub use net::budget::{MemoryBudget, Share};
pub use net::port::Port;
pub use otlp::{Collector as OtlpCollector, OtlpConfig, Protocol as OtlpProtocol};
pub use runtime::{runtime, ticks};
pub use server::Server;
pub use service::snapshot::snapshot_source;
pub use start_error::StartError;
pub use supervisor::{BackupState, LocalCall, Supervisor};
pub use workers::Workers;
