//! Gives a process the view of a store that the host's mirror holds in shared memory.
//!
//! `cfgstore-mirror` reads one mirror, and `cfgstore-client` talks to one server. [`Source`] combines them. It
//! finds the mirror, starts the agent if necessary, follows the mirror across restarts, reports how stale it
//! is, and waits until it shows the caller's own writes ([`MinRevision`]).

mod error;
mod min_revision;
mod source;

pub use error::from_mirror;
pub use min_revision::MinRevision;
pub use source::{Heartbeat, SILENT_MS, Settings, Source, View, path_setting};
