//! The parts of the server `cfgstored` beyond `cfgstore_server`, which an application can also embed: flags, the host's
//! role in a cluster, hooks (commands that run after changes) and further protocols.
//!
//! They are a library so that they need not be recompiled with `main.rs` after each Git commit. Their log lines have
//! targets below `cfgstore_server`, so that one filter of `--log-level` covers the whole server.
//!
//! `host/` restarts the server within the process when `cfgctl` gives the host another role, and `host/join.rs`
//! decides what a token changes. `backups/` writes the automatic backups. This crate also has the server's
//! integration tests.

mod backups;
mod flags;
mod hooks;
mod host;
mod listeners;
mod readiness;
mod rejection;
mod sys;
mod trace_ids;

pub use flags::{Flags, Logging};
pub use hooks::{Hook, Hooks};
pub use host::serve;
pub use rejection::exit_code;
pub use sys::raise_open_files_limit;
pub use trace_ids::WithTraceIds;
