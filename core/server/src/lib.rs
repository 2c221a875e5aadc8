//! The server side of cfgstore: everything that a `cfgstored` process runs.
//!
//! A [`Server`] runs a member. It serves etcd's gRPC API and `cfgstore.v1` on TCP and on a unix socket, and
//! publishes the host's mirror. An [`Agent`] provides the same socket and mirror for remote members. The
//! `cfgstored` binary is a thin wrapper around both, and [`ServerThread`] embeds a member in another program.
//!
//! # Source layout
//!
//! - `flags`, `config`: the command line and the settings.
//! - `server`, `context`: startup, shutdown and the state that the services share.
//! - `net`, `role`: sockets, connections and their limits.
//! - `grpc`, `rpc`: the gRPC protocol, and the table of RPC properties.
//! - `auth`, `audit`: logins, the identity of callers, and the audit log.
//! - `service`, `watch`: the gRPC services.
//! - `zookeeper`: sessions, requests and watches of ZooKeeper's clients.
//! - `http`, `metrics`: the JSON gateway, health checks and metrics.
//! - `trace`, `otlp`: the spans of calls, and the export to an OpenTelemetry collector.
//! - `host`: the mirror, the data directory and lock streams.
//! - `agent`: following remote members and forwarding calls to them.
//! - `tasks`: compaction, alarms and notifications in the background.
//! - `hooks`: local commands that run when keys change.
//! - `embedded`: a member inside an application.

mod agent;
mod audit;
mod auth;
mod certificates;
mod config;
mod context;
pub mod embedded;
mod errors;
mod flags;
mod grpc;
mod hooks;
mod host;
mod http;
mod metrics;
mod net;
mod otlp;
mod role;
mod rpc;
mod runtime;
mod server;
mod service;
mod start_error;
mod stop;
mod sys;
mod tasks;
mod trace;
mod watch;
mod workers;
mod zookeeper;

pub use agent::{Agent, AgentConfig};
pub use auth::{AuthSettings, Jwt, TokenKind};
pub use config::{Config, DEFAULT_SECRETS_DIR, ListenAddress, MirrorUse, TlsConfig, ZooKeeperConfig};
pub use embedded::thread::ServerThread;
pub use flags::{Flags, Logging};
pub use hooks::{Hook, Hooks, MAX_HOOKS};
pub use metrics::{MetricsConfig, Registry};
pub use net::open_files::raise_open_files_limit;
pub use otlp::OtlpConfig;
pub use runtime::runtime;
pub use server::Server;
pub use start_error::StartError;
pub use tasks::compactor::{AutoCompaction, BOUNDED_REVISIONS};
pub use trace::WithTraceIds;
