//! Process support that the programs `cfgstored` and `cfgctl` share: signals, child processes, the version and manuals.
//!
//! This crate replaces tokio's features `signal` and `process`, which must stay off in the whole workspace. With
//! either of them, the first runtime opens a socket pair for the life of the process, and every later runtime
//! duplicates it by its number. A forked child that closes its inherited descriptors, as a daemon does, could
//! then not use the libraries, or would lose data from its own descriptor with that number.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod child;
mod manuals;
mod signal;
mod version;

pub use child::Child;
#[doc(hidden)]
pub use git_version::git_version;
pub use manuals::{Shell, write_manuals_if_asked};
pub use signal::{Signal, Termination, TerminationSignals};
pub use version::version_text;
