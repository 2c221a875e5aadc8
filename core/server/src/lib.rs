//! What one `cfgstored` process serves.
//!
//! A [`Server`] is one member and the agent of its host: it opens the member in its data folder, serves
//! etcd's gRPC API and `cfgstore.v1` on TCP and on a unix socket, and publishes the host's mirror. The binary
//! `cfgstored` is a thin shell around it; a program that embeds a member uses it through [`ServerThread`].

mod agent;
mod config;
mod context;
pub mod embedded;
mod errors;
mod flags;
mod hooks;
mod host;
mod http;
mod metrics;
mod net;
mod rpc;
mod runtime;
mod server;
mod service;
mod start_error;
mod stop;
mod sys;
mod tasks;
mod watch;
mod workers;

pub use agent::{Agent, AgentConfig};
pub use config::{Config, DEFAULT_SECRETS_DIR, ListenAddress, MirrorUse};
pub use embedded::thread::ServerThread;
pub use flags::{Flags, Logging};
pub use hooks::{Hook, Hooks, MAX_HOOKS};
pub use net::open_files::raise_open_files_limit;
pub use runtime::runtime;
pub use server::Server;
pub use start_error::StartError;
pub use tasks::compactor::{AutoCompaction, BOUNDED_REVISIONS};
