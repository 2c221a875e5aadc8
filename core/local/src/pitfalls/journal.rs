//! Records which keys a program has read, and at which revision of the store.
//!
//! When the program starts a watch, the record shows two mistakes that deserve a hint in the log: the watch repeats
//! changes that an earlier one has delivered, or it starts after a change that the program has never read.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound::{Included, Unbounded};

use cfgstore_client::StoreRevision;
use cfgstore_client::paths::path;

use super::keys::LayeredKeys;

/// The limits of the journal. Further names and prefixes are not recorded, and so give no hint.
const MAX_NAMES: usize = 1_024;
const MAX_PREFIXES: usize = 64;
const MAX_NAME_BYTES: usize = 1_024;
const MAX_OWN_WRITES: usize = 64;

/// The last revision at which a program read each name, or followed each prefix. A name is a key, or a path into a
/// key's document. All names include the client's own prefix. If the client searches several prefixes (*layers*), that
/// is the first of them.
#[derive(Clone, Default)]
pub struct ReadJournal {
    /// The store that the revisions belong to, or 0 before the first record.
    cluster_id: u64,
    names: BTreeMap<Vec<u8>, LastRead>,
    /// A buffer of recent reads, each with the length of its name. It is merged into `names` only when it is full or a
    /// watch starts, so that a read costs just an append.
    new_reads: Vec<(usize, LastRead)>,
    /// The names of those reads, one after the other.
    new_names: Vec<u8>,
    /// For each prefix that was listed or watched, the revision of the listing or of the last delivered change.
    prefixes: BTreeMap<Vec<u8>, i64>,
    /// For each prefix whose watch has ended, the last revision that it delivered.
    ended_watches: BTreeMap<Vec<u8>, i64>,
    /// The revisions of the program's latest writes, oldest first.
    own_writes: VecDeque<i64>,
}

#[derive(Clone, Copy)]
struct LastRead {
    revision: i64,
    /// How much of the name is the key that had the value. The rest is a path. `None` if there was no such key.
    key_length: Option<usize>,
}

impl ReadJournal {
    /// Returns whether nothing has been recorded.
    pub fn is_empty(&self) -> bool {
        self.cluster_id == 0
    }

    /// Records the read of a key or path below a layer. `key_length` is that of the key that had the value.
    pub fn note_read(&mut self, layer: &[u8], name: &[u8], key_length: Option<usize>, at: StoreRevision) {
        self.reset_if_other_store(at);
        let length = layer.len() + name.len();
        if length > MAX_NAME_BYTES {
            return;
        }

        let read = LastRead {
            revision: at.revision,
            key_length: key_length.map(|length| layer.len() + length),
        };
        self.new_reads.push((length, read));
        self.new_names.extend_from_slice(layer);
        self.new_names.extend_from_slice(name);
        if self.new_reads.len() == MAX_NAMES {
            self.merge_new_reads();
        }
    }

    /// Moves `new_reads` into `names`.
    fn merge_new_reads(&mut self) {
        let mut rest = &self.new_names[..];
        for (length, read) in self.new_reads.drain(..) {
            let name;
            (name, rest) = rest.split_at(length);
            if let Some(known) = self.names.get_mut(name) {
                if known.revision < read.revision {
                    *known = read;
                }
            } else if self.names.len() < MAX_NAMES {
                self.names.insert(name.to_vec(), read);
            }
        }
        self.new_names.clear();
    }

    /// Records that the program has all keys of a prefix, from a listing or a watch.
    pub fn note_prefix(&mut self, prefix: &[u8], at: StoreRevision) {
        self.reset_if_other_store(at);
        raise_revision(&mut self.prefixes, prefix, at.revision);
    }

    /// Records the end of a watch that has delivered everything up to a revision.
    pub fn note_ended_watch(&mut self, prefix: &[u8], at: StoreRevision) {
        self.note_prefix(prefix, at);
        raise_revision(&mut self.ended_watches, prefix, at.revision);
    }

    /// Records the revision of the program's own write, which must not count as an unread change.
    pub fn note_write(&mut self, revision: i64) {
        if self.is_empty() {
            return;
        }
        if self.own_writes.len() == MAX_OWN_WRITES {
            self.own_writes.pop_front();
        }
        self.own_writes.push_back(revision);
    }

    /// Returns whether the program has read this name.
    pub fn has_read(&mut self, name: &[u8]) -> bool {
        self.merge_new_reads();
        self.names.contains_key(name)
    }

    /// Returns whether a watch of this prefix, which has ended, has delivered the changes of a revision.
    pub fn has_delivered(&self, prefix: &[u8], at: StoreRevision) -> bool {
        let delivered = self.ended_watches.get(prefix);
        at.cluster_id == self.cluster_id && delivered.is_some_and(|&delivered| at.revision <= delivered)
    }

    /// Returns whether the program has read anything of a prefix at a revision before `after`, where a watch starts.
    pub fn has_older_reads(&mut self, prefix: &[u8], after: StoreRevision) -> bool {
        self.merge_new_reads();
        let overlaps = |other: &[u8]| other.starts_with(prefix) || prefix.starts_with(other);
        let has_name = self
            .names_below(prefix)
            .any(|(_, read)| read.revision < after.revision);
        let has_prefix = self
            .prefixes
            .iter()
            .any(|(other, &revision)| revision < after.revision && overlaps(other));
        after.cluster_id == self.cluster_id && (has_name || has_prefix)
    }

    /// Returns a key that has changed since the program last read it, and before a watch that starts `after` a
    /// revision. Neither `prefix` nor the result includes the first layer. Call [`ReadJournal::has_older_reads`] first,
    /// which merges the newest reads.
    pub fn find_unread_change(&self, keys: &LayeredKeys, prefix: &[u8], after: i64) -> Option<Vec<u8>> {
        let layer = &keys.layers[0][..];
        let listing = keys.list(prefix)?;

        // Look for a key that somebody else has written.
        for (key, changed_at) in &listing.keys {
            let known_at = self.known_revision_of(&[layer, key].concat());
            let is_unread = known_at.is_some_and(|known_at| known_at < *changed_at);
            if is_unread && *changed_at <= after && !self.may_have_written(*changed_at) {
                return Some(key.clone());
            }
        }

        // Look for a key that somebody else has deleted. If the listing is newer than the watch's start, a missing key
        // proves nothing, because it may have been deleted after that start.
        if listing.revision > after {
            return None;
        }
        let full_prefix = [layer, prefix].concat();
        let last_write = self.own_writes.back().copied().unwrap_or(0);
        for (name, read) in self.names_below(&full_prefix) {
            let Some(key) = read.key_length.map(|length| &name[..length]) else {
                continue;
            };
            let is_gone = key.starts_with(&full_prefix)
                && listing.keys.iter().all(|(other, _)| *other != key[layer.len()..]);
            // The program may have deleted the key itself, or have seen in a later read that it is gone.
            let may_know_of_deletion =
                last_write > read.revision || self.last_whole_read_of(key) > Some(read.revision);
            if is_gone && !may_know_of_deletion {
                return Some(key[layer.len()..].to_vec());
            }
        }
        None
    }

    /// Returns the revision up to which the program's knowledge of a key is current, or `None` if it has read none of
    /// it. If the program read `app.a` at revision 5 and `app.b` at 9, that is 5 for the key `app`. A later read of the
    /// whole value raises it.
    fn known_revision_of(&self, key: &[u8]) -> Option<i64> {
        let start = [key, b"."].concat();
        let is_field = |name: &[u8], read: &LastRead| match read.key_length {
            Some(length) => length == key.len(),
            // The read found no key, so it counts for each key that could have held the name.
            None => path::documents(name).any(|(document, _path)| document == key),
        };
        let fields = self
            .names_below(&start)
            .filter(|(name, read)| is_field(name, read));
        let oldest_field = fields.map(|(_, read)| read.revision).min();
        oldest_field.max(self.last_whole_read_of(key))
    }

    /// Returns the last revision at which the program got a key's whole value, by its name or with a prefix.
    fn last_whole_read_of(&self, key: &[u8]) -> Option<i64> {
        let prefixes = self.prefixes.iter().filter(|(prefix, _)| key.starts_with(prefix));
        let listed = prefixes.map(|(_, &revision)| revision).max();
        listed.max(self.names.get(key).map(|read| read.revision))
    }

    /// Returns whether a revision is the program's own write, or is too old for the journal to tell.
    fn may_have_written(&self, revision: i64) -> bool {
        let is_forgotten = self.own_writes.len() == MAX_OWN_WRITES && revision < self.own_writes[0];
        is_forgotten || self.own_writes.contains(&revision)
    }

    fn names_below<'a>(&'a self, prefix: &'a [u8]) -> impl Iterator<Item = (&'a Vec<u8>, &'a LastRead)> {
        let later = self.names.range::<[u8], _>((Included(prefix), Unbounded));
        later.take_while(move |(name, _)| name.starts_with(prefix))
    }

    /// Empties the journal if `at` belongs to another store, because the recorded revisions mean nothing there.
    fn reset_if_other_store(&mut self, at: StoreRevision) {
        if self.cluster_id != at.cluster_id {
            *self = ReadJournal {
                cluster_id: at.cluster_id,
                ..ReadJournal::default()
            };
        }
    }
}

/// Records a revision for a prefix, unless the prefix has a later one or the limits are reached.
fn raise_revision(revisions: &mut BTreeMap<Vec<u8>, i64>, prefix: &[u8], revision: i64) {
    if let Some(known) = revisions.get_mut(prefix) {
        *known = revision.max(*known);
    } else if revisions.len() < MAX_PREFIXES && prefix.len() <= MAX_NAME_BYTES {
        revisions.insert(prefix.to_vec(), revision);
    }
}
