//! Watch options and change events.

use bytes::Bytes;
use cfgstore_paths::Layers;

use super::WatchSet;
use crate::data::kv::KeyValue;
use crate::error::Error;

/// Selects the keys and the start revision of a watch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchOptions {
    /// The watched key or prefix.
    pub(super) start: Vec<u8>,
    pub(super) single: bool,
    pub(super) set: Option<WatchSet>,
    pub(super) with_fields: bool,
    pub(super) may_skip_history: bool,
    pub(super) skips_history: bool,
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
            start: key.as_ref().to_vec(),
            single: true,
            set: None,
            with_fields: false,
            may_skip_history: false,
            skips_history: false,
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

    /// Watches the members of a set, which may change meanwhile. No other option applies.
    pub fn of_set(set: &WatchSet) -> WatchOptions {
        WatchOptions {
            set: Some(set.clone()),
            ..WatchOptions::prefix("")
        }
    }

    /// While the key or prefix names a field of a document, reports each change of what a read of that field gives. Such
    /// a change has the field's name as its key. A revision that changes only other fields arrives as an empty batch.
    pub fn with_fields(mut self) -> WatchOptions {
        self.with_fields = true;
        self
    }

    /// If the first revision is compacted, starts with the [present state](ChangeBatch::is_state) instead of failing.
    pub fn with_state_if_compacted(mut self) -> WatchOptions {
        self.may_skip_history = true;
        self
    }

    /// Starts with the [present state](ChangeBatch::is_state), whatever the first revision is.
    pub fn with_state(mut self) -> WatchOptions {
        (self.may_skip_history, self.skips_history) = (true, true);
        self
    }

    /// Returns the options with which another watch goes on at the position of this one.
    pub(crate) fn resumed_at(&self, revision: i64, cluster_id: u64) -> WatchOptions {
        let is_at_start = revision == self.from_revision;
        WatchOptions {
            from_revision: revision,
            cluster_id,
            may_skip_history: self.may_skip_history && is_at_start,
            skips_history: self.skips_history && is_at_start,
            ..self.clone()
        }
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

impl Change {
    /// Returns the deletion of a key, without its previous value.
    pub fn deletion(key: Bytes, layer: usize, revision: i64) -> Change {
        Change {
            kind: ChangeKind::Delete,
            key,
            layer,
            value: Bytes::new(),
            unopened: None,
            previous: None,
            revision,
            version: 0,
            create_revision: 0,
            lease: 0,
        }
    }
}

/// Every change of one revision, in the order in which they were made. Only
/// [`Client::watch_ranges`](crate::Client::watch_ranges) and the watches of fields and sets deliver empty batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangeBatch {
    /// The revision.
    pub revision: i64,
    /// Its changes.
    pub changes: Vec<Change>,
    /// Whether `changes` instead has the last write of every watched key that exists at this revision. See
    /// [`WatchOptions::with_state_if_compacted`].
    pub is_state: bool,
}
