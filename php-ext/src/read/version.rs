//! Decides whether a decoded value is still that of its key.

use std::cell::Cell;
use std::hash::BuildHasher;

use cfgstore_mirror::Entry;
use foldhash::fast::FixedState;

/// Identifies a value.
///
/// A restored etcd keeps its cluster id and assigns revisions a second time. The agent then publishes a new
/// base, so the bytes of a value are compared once for each base.
pub struct Version {
    cluster_id: u64,
    /// 0 if the key is absent.
    mod_revision: i64,
    value_hash: u64,
    /// The last base in which the value had that hash.
    base: Cell<u64>,
}

impl Version {
    pub fn new(cluster_id: u64, base: u64, entry: Option<&Entry>) -> Version {
        Version {
            cluster_id,
            mod_revision: mod_revision(entry),
            value_hash: value_hash(entry),
            base: Cell::new(base),
        }
    }

    pub fn is_of(&self, cluster_id: u64, base: u64, entry: Option<&Entry>) -> bool {
        let is_same = (self.cluster_id, self.mod_revision) == (cluster_id, mod_revision(entry))
            && (self.base.get() == base || self.value_hash == value_hash(entry));
        if is_same {
            self.base.set(base);
        }
        is_same
    }
}

fn mod_revision(entry: Option<&Entry>) -> i64 {
    entry.map_or(0, |entry| entry.mod_revision)
}

fn value_hash(entry: Option<&Entry>) -> u64 {
    entry.map_or(0, |entry| FixedState::default().hash_one(entry.value))
}
