//! One host's shared-memory copy of the configuration: one writer, many readers.
//!
//! A mirror is a directory on tmpfs. Its [`Publisher`], the host agent, writes each *generation* as a file.
//! Any number of [`Reader`]s, such as PHP workers, map the file and read it without system calls, locks or
//! copies. `core/mirror/formats/mirror.md` specifies the format.
//!
//! A published file never changes while a reader uses it. The publisher writes it under a temporary name, renames it, and only then
//! stores its generation in the control page. A reader validates the file once and sees one complete revision
//! for as long as it keeps the [`Snapshot`]. Because files are immutable,
//! reads need neither a seqlock nor a checksum on every access.
//!
//! Small changes first go into the *journal*, one mapped file whose last record a reader lays over the generation. The next
//! generation follows a few milliseconds later.
//!
//! The mirror is a complete copy that the agent keeps up to date, not a cache. Entries do not expire, and a
//! miss means that the key does not exist at that revision. A mirror may be limited to the [`KeyRanges`] that
//! its readers may read; it then says nothing about other keys.
//!
//! This crate does not depend on networking, Raft or gRPC. Only a publisher starts threads, to write and to free
//! large files.
//!
//! It also has the pages in which PHP workers count their requests and their release groups, and leave their notes. `model/` checks the memory order
//! of `shared.rs` with loom.

pub mod acl;
mod changes;
mod control;
mod directory;
mod encode;
mod error;
mod file;
mod format;
mod hash;
mod hold;
mod journal;
mod keys;
pub mod notes;
mod options;
mod publisher;
mod ranges;
mod reader;
mod recent;
mod reclaim;
pub mod releases;
mod saved;
mod shared;
mod snapshot;
mod sweep;
mod sys;
mod trust;
pub mod workers;

// `shared` takes its atomics from its parent, so that the model checker can replace them.
use std::sync::atomic;

pub use changes::{GenerationChanges, GenerationId};
pub use directory::has_free_space;
pub use error::{PublishError, ReadError};
pub use hash::KeyPrefix;
pub use keys::{all_offered_keys, offered_keys};
pub use options::{Change, FileKind, Location, Origin, Published, PublisherOptions, RewritePolicy};
pub use publisher::Publisher;
pub use ranges::KeyRanges;
pub use reader::Reader;
pub use saved::AppendableCopy;
pub use snapshot::{Entries, Entry, Snapshot};
pub use sys::boot_ms;
