//! Decides whether a cached, decoded value is still that of its key, usually without looking at the value's bytes.

use std::cell::Cell;
use std::hash::{BuildHasher, Hash, Hasher};

use cfgstore_mirror::{Entry, Snapshot};
use foldhash::fast::FixedState;

/// Identifies a value by the entries that make it up: none if the key is absent, and several if layers are merged.
///
/// The entries' revisions nearly suffice. The exception is an etcd that was restored from a backup, which keeps its
/// cluster id and reuses revisions. After a restore, the host's server rewrites its copy of the store in shared memory
/// as a new *base* file. So the hash of the bytes is also compared, but only once for each base.
#[derive(Clone)]
pub struct Version {
    cluster_id: u64,
    /// The revision of the first entry, or 0 if there is none.
    first_revision: i64,
    /// The revisions of the entries in further layers (the key prefixes whose documents are merged).
    later_revisions: Box<[i64]>,
    /// The hash of the entries' keys. Revisions cannot tell which layers have the entries, because one transaction can
    /// give two layers the same revision.
    keys_hash: u64,
    values_hash: u64,
    /// The last base in which the values had that hash.
    base: Cell<u64>,
}

impl Version {
    pub fn new(snapshot: &Snapshot, entries: &[Entry]) -> Version {
        Version {
            cluster_id: snapshot.cluster_id(),
            first_revision: first_revision(entries),
            later_revisions: later_revisions(entries).collect(),
            keys_hash: hash(entries, |entry| entry.key),
            values_hash: hash(entries, |entry| entry.value),
            base: Cell::new(base_id(snapshot)),
        }
    }

    pub fn revisions(&self) -> impl Iterator<Item = i64> {
        std::iter::once(self.first_revision).chain(self.later_revisions.iter().copied())
    }

    /// Returns bytes that identify the value for all processes that read this mirror.
    pub fn shared_id(&self, snapshot: &Snapshot, entries: &[Entry]) -> Vec<u8> {
        let mut id = [snapshot.mirror_id(), self.cluster_id, self.values_hash]
            .map(u64::to_ne_bytes)
            .concat();
        for entry in entries {
            id.extend(
                [entry.mod_revision, entry.key.len() as i64]
                    .map(i64::to_ne_bytes)
                    .as_flattened(),
            );
            id.extend(entry.key);
        }
        id
    }

    /// Returns whether these entries of `snapshot` still have this version. If so, it remembers the snapshot's base, so
    /// that the values are not hashed again for that base.
    pub fn matches(&self, snapshot: &Snapshot, entries: &[Entry]) -> bool {
        let is_same = self.cluster_id == snapshot.cluster_id()
            && self.first_revision == first_revision(entries)
            && later_revisions(entries).eq(self.later_revisions.iter().copied())
            && self.keys_hash == hash(entries, |entry| entry.key)
            && (self.base.get() == base_id(snapshot)
                || self.values_hash == hash(entries, |entry| entry.value));
        if is_same {
            self.base.set(base_id(snapshot));
        }
        is_same
    }
}

/// Identifies the mirror and the base generation.
fn base_id(snapshot: &Snapshot) -> u64 {
    snapshot.mirror_id() ^ snapshot.base_generation()
}

fn first_revision(entries: &[Entry]) -> i64 {
    entries.first().map_or(0, |entry| entry.mod_revision)
}

fn later_revisions(entries: &[Entry]) -> impl Iterator<Item = i64> {
    entries.iter().skip(1).map(|entry| entry.mod_revision)
}

fn hash<'a>(entries: &[Entry<'a>], part: impl Fn(&Entry<'a>) -> &'a [u8]) -> u64 {
    let mut hasher = FixedState::default().build_hasher();
    entries.iter().for_each(|entry| part(entry).hash(&mut hasher));
    hasher.finish()
}
