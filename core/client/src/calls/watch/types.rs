//! Watch options and change events.

use bytes::Bytes;
use cfgstore_paths::Layers;

use crate::data::kv::KeyValue;
use crate::error::Error;

/// Selects the keys and the start revision of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchOptions {
    /// The watched keys or prefixes. There is at least one.
    pub(super) starts: Vec<Vec<u8>>,
    pub(super) single: bool,
    pub(super) is_signal: bool,
    pub(crate) from_revision: i64,
    pub(super) cluster_id: u64,
    pub(super) with_previous: bool,
    pub(super) with_reserved: bool,
    pub(super) layers: Option<Layers>,
}

impl WatchOptions {
    /// Watches one key.
    pub fn key(key: impl AsRef<[u8]>) -> WatchOptions {
        WatchOptions {
            starts: vec![key.as_ref().to_vec()],
            single: true,
            is_signal: false,
            from_revision: 0,
            cluster_id: 0,
            with_previous: false,
            with_reserved: false,
            layers: None,
        }
    }

    /// Watches all keys that start with `prefix`. An empty prefix selects all keys under the client's prefix.
    pub fn prefix(prefix: impl AsRef<[u8]>) -> WatchOptions {
        WatchOptions {
            single: false,
            ..WatchOptions::key(prefix)
        }
    }

    /// Watches a further key, or a further prefix.
    pub fn and(mut self, start: impl AsRef<[u8]>) -> WatchOptions {
        self.starts.push(start.as_ref().to_vec());
        self
    }

    /// For a caller who reads the state after each change. Changes of different keys or layers may then arrive out of
    /// order, which saves a round trip. After a reconnect, the watch [fails](super::Watch::verify_continuity).
    pub fn only_as_signal(mut self) -> WatchOptions {
        self.is_signal = true;
        self
    }

    /// Starts at `revision`, which may be in the past. With 0, starts at the first change after the server
    /// creates the watch.
    pub fn from_revision(mut self, revision: i64) -> WatchOptions {
        self.from_revision = revision;
        self
    }

    /// Sets the cluster id that the start revision refers to. The watch fails with
    /// [`ErrorKind::Compacted`](crate::ErrorKind::Compacted) if it finds another cluster, or the same cluster
    /// at an earlier revision.
    pub fn of_cluster(mut self, cluster_id: u64) -> WatchOptions {
        self.cluster_id = cluster_id;
        self
    }

    /// Watches the keys in each of these layers, whose prefixes take the place of the client's. With several
    /// layers, each change costs one more round trip.
    pub fn in_layers(mut self, layers: &Layers) -> WatchOptions {
        self.layers = Some(layers.clone());
        self
    }

    /// Includes the previous value in each change.
    pub fn with_previous(mut self) -> WatchOptions {
        self.with_previous = true;
        self
    }

    /// Includes cfgstore's reserved keys, which are hidden by default.
    pub fn with_reserved(mut self) -> WatchOptions {
        self.with_reserved = true;
        self
    }
}

/// Whether a key was written or deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeKind {
    /// Created or overwritten.
    Put,
    /// Deleted, by a client or with its lease.
    Delete,
}

/// One change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// Put or delete.
    pub kind: ChangeKind,
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// The position of the key's layer in [`WatchOptions::in_layers`], or 0.
    pub layer: usize,
    /// The new value, decrypted if sealed. Empty for a delete.
    pub value: Bytes,
    /// Set if a sealed value could not be decrypted. `value` then holds the stored bytes.
    pub unopened: Option<Box<Error>>,
    /// The key's previous state, if requested and still available.
    pub previous: Option<KeyValue>,
    /// Revision of this change.
    pub revision: i64,
    /// Number of changes since the key was created; 0 for a delete.
    pub version: i64,
    /// Revision in which the key was created; 0 for a delete.
    pub create_revision: i64,
    /// Id of the attached lease, or 0 for none.
    pub lease: i64,
}

/// Every change of one revision, in the order in which they were made. Only
/// [`Client::watch_ranges`](crate::Client::watch_ranges) delivers empty batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeBatch {
    /// The revision.
    pub revision: i64,
    /// Its changes.
    pub changes: Vec<Change>,
}
