//! Gives a process the view of a store that the host's mirror holds in shared memory.
//!
//! `cfgstore-mirror` reads one mirror, and `cfgstore-client` talks to one server. [`Source`] combines them. It
//! finds the mirror, starts the agent if necessary, follows the mirror across restarts, reports how stale it
//! is, and waits until it shows the caller's own writes ([`MinRevision`]).
//!
//! The PHP extension has one `Source` per thread. The C library and the Python module use [`Store`], which
//! shares a `Source` between threads. `docs/code/python.md` describes its guarantees.
//!
//! A circuit breaker, which forked workers share, keeps web requests from waiting through an outage.

mod breaker;
pub mod encoding;
pub mod environment;
mod error;
pub mod fence;
pub mod journal;
mod min_revision;
pub mod releases;
pub mod services;
mod source;
mod store;
mod sys;
pub mod variable;
mod writes;

pub use breaker::share_outages;
pub use cfgstore_flags as flags;
pub use cfgstore_mirror::Entry;
pub use error::from_mirror;
pub use min_revision::MinRevision;
pub use source::{Dependency, Heartbeat, SILENT_MS, Settings, Source, View, is_outage, path_setting};
pub use store::{
    Caller, CallerId, Compiled, Cursor, FLAG_REFUSALS, FoundValue, HeldLock, LockRef, LoopWait, MirrorStatus,
    ReadGuard, ReadOptions, ServiceWatch, Store, ValueReading, ValueWatch, Watch, environment_keyring,
    interruptible,
};
pub use sys::shared_words;
pub use writes::{NameChange, Writes};
