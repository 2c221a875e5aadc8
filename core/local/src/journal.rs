//! Records which keys a program has read, and at which revision of the store.

use std::collections::BTreeMap;

use cfgstore_client::StoreRevision;

/// The limits of the journal. Further names and prefixes are not recorded, and so give no hint.
const MAX_NAMES: usize = 1_024;
const MAX_PREFIXES: usize = 64;
const MAX_NAME_BYTES: usize = 1_024;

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
