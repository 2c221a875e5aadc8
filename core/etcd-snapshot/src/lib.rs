//! Writes a [`State`](cfgstore_store::State) as an etcd snapshot file, and loads such a file into a
//! [`Store`](cfgstore_store::Store).
//!
//! A snapshot file is a bbolt database followed by its SHA-256. It contains the leases and all revisions that
//! are not compacted. [`EtcdSnapshot`] writes it, and [`SnapshotFile`] reads it. Both are compatible with
//! etcd 3.4 to 3.6.
//!
//! A lease keeps its granted time to live but not its remaining time. Users, password hashes and roles are
//! saved, and alarms are not. The ZooKeeper tree is saved too, but its sessions are loaded as plain leases.

mod auth;
mod bolt;
mod content;
mod error;
mod load;
mod save;

pub use content::{MemberEntry, STORAGE_VERSION, SnapshotSource};
pub use error::SnapshotError;
pub use load::{Loaded, SnapshotFile, SnapshotStatus};
pub use save::EtcdSnapshot;

/// Bytes of the SHA-256 that ends a snapshot file.
pub const TRAILER_BYTES: u64 = 32;
