//! Records what a client knows of the store, so that a new watch can report what has changed since.
//!
//! The journal has the last revision at which each name was read and each prefix was listed, and the point at which
//! each watch has ended. A read that a cache answers needs no record: the cache proves that the name has not changed
//! since the read that has filled it.

mod baseline;
mod forgotten;
mod shared;
#[cfg(test)]
mod tests;
mod watch;

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};

use cfgstore_client::StoreRevision;
use cfgstore_client::paths::path;

use baseline::{Knowledge, KnownKey, OTHER_STORE};
use forgotten::{Depth, Forgotten, Trace};
pub use shared::SharedJournal;
use watch::{EndedWatch, Subject};
pub use watch::{NameWatch, WatchPlan};

/// The limit on the memory for names, and again for listings and for ended watches.
const MAX_BYTES: usize = 4 << 20;
/// Beyond that limit, the oldest names or listings are dropped, until the rest needs no more than this.
const KEPT_BYTES: usize = MAX_BYTES / 4 * 3;
/// The estimated memory of a record, apart from its name.
const RECORD_BYTES: usize = 64;
/// The size at which the buffer of new reads is merged.
const MAX_NEW_READS: usize = 1_024;
const MAX_NEW_NAME_BYTES: usize = 64 << 10;

/// All names include the client's prefix, or its first layer.
#[derive(Default)]
pub struct ReadJournal {
    /// The store that the revisions belong to, or 0 before the first record.
    cluster_id: u64,
    names: BTreeMap<Vec<u8>, LastRead>,
    name_bytes: usize,
    /// A buffer of recent reads, each with the length of its name. It is merged into `names` only when it is full or a
    /// watch starts, so that a read costs just an append.
    new_reads: Vec<(usize, LastRead)>,
    /// The names of those reads, one after the other.
    new_names: Vec<u8>,
    listings: BTreeMap<Vec<u8>, Listing>,
    listing_bytes: usize,
    /// Counts the reads and listings. Revisions cannot order them, because many have the same.
    last_serial: u64,
    forgotten: Forgotten,
    ended_watches: BTreeMap<Subject, EndedWatch>,
}

#[derive(Clone, Copy)]
struct LastRead {
    revision: i64,
    /// How much of the name is the key that had the value. The rest is a path. `None` if there was no such key.
    key_length: Option<usize>,
    /// Whether the client has learned only that the name has a value.
    is_test: bool,
    serial: u64,
}

struct Listing {
    serial: u64,
    revision: i64,
    /// The keys without the prefix, each after its length in four bytes. `None` if they did not fit.
    keys: Option<Vec<u8>>,
}

impl Listing {
    fn size_bytes(&self, prefix: &[u8]) -> usize {
        RECORD_BYTES + prefix.len() + self.keys.as_ref().map_or(0, Vec::len)
    }

    fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let mut rest = self.keys.as_deref().unwrap_or_default();
        std::iter::from_fn(move || {
            let (length, tail) = rest.split_first_chunk()?;
            let key;
            (key, rest) = tail.split_at(u32::from_ne_bytes(*length) as usize);
            Some(key)
        })
    }
}

impl ReadJournal {
    /// Records the read of a key or path below a layer. `key_length` is that of the key that had the value.
    pub fn note_read(&mut self, layer: &[u8], name: &[u8], key_length: Option<usize>, at: StoreRevision) {
        let is_test = false;
        self.note_name(layer, name, key_length, is_test, at);
    }

    /// Records that a test has found a name. The client may still hold an older value, so this replaces no record.
    pub fn note_presence(&mut self, layer: &[u8], name: &[u8], key_length: usize, at: StoreRevision) {
        let is_test = true;
        self.note_name(layer, name, Some(key_length), is_test, at);
    }

    fn note_name(
        &mut self,
        layer: &[u8],
        name: &[u8],
        key_length: Option<usize>,
        is_test: bool,
        at: StoreRevision,
    ) {
        self.enter_store(at.cluster_id);
        self.last_serial += 1;
        let read = LastRead {
            revision: at.revision,
            key_length: key_length.map(|length| layer.len() + length),
            is_test,
            serial: self.last_serial,
        };
        self.new_reads.push((layer.len() + name.len(), read));
        self.new_names.extend_from_slice(layer);
        self.new_names.extend_from_slice(name);
        if self.new_reads.len() == MAX_NEW_READS || self.new_names.len() > MAX_NEW_NAME_BYTES {
            self.merge_new_reads();
        }
    }

    /// Records a listing of all `keys` of a prefix below a layer. They do not include the layer.
    pub fn note_listing<'a>(
        &mut self,
        layer: &[u8],
        prefix: &[u8],
        keys: impl Iterator<Item = &'a [u8]>,
        at: StoreRevision,
    ) {
        self.enter_store(at.cluster_id);
        let name_length = prefix.len();
        let prefix = [layer, prefix].concat();
        if self
            .listings
            .get(&prefix)
            .is_some_and(|known| known.revision == at.revision)
        {
            return;
        }
        if let Some(earlier) = self.listings.remove(&prefix) {
            self.listing_bytes -= earlier.size_bytes(&prefix);
        }

        self.last_serial += 1;
        let listing = Listing {
            serial: self.last_serial,
            revision: at.revision,
            keys: pack(keys.map(|key| &key[name_length..]), MAX_BYTES / 2),
        };
        self.listing_bytes += listing.size_bytes(&prefix);
        self.listings.insert(prefix, listing);
        if self.listing_bytes > MAX_BYTES {
            self.forget_oldest_listings();
        }
    }

    /// Moves `new_reads` into `names`.
    fn merge_new_reads(&mut self) {
        let (mut reads, mut names) = (
            std::mem::take(&mut self.new_reads),
            std::mem::take(&mut self.new_names),
        );
        let mut rest = &names[..];
        for (length, read) in reads.drain(..) {
            let name;
            (name, rest) = rest.split_at(length);
            if let Some(known) = self.names.get_mut(name) {
                if !read.is_test {
                    *known = read;
                }
            } else {
                self.name_bytes += RECORD_BYTES + length;
                self.names.insert(name.to_vec(), read);
            }
        }
        names.clear();
        (self.new_reads, self.new_names) = (reads, names);
        if self.name_bytes > MAX_BYTES {
            self.forget_oldest_names();
        }
    }

    fn forget_oldest_names(&mut self) {
        let sizes = (self.names.iter()).map(|(name, read)| (read.serial, RECORD_BYTES + name.len()));
        let last_dropped = last_serial_to_drop(sizes.collect());
        self.names.retain(|name, read| {
            if read.serial > last_dropped {
                return true;
            }
            self.name_bytes -= RECORD_BYTES + name.len();
            let trace = Trace {
                revision: read.revision,
                has_keys: read.key_length.is_some(),
            };
            let key = &name[..read.key_length.unwrap_or(name.len())];
            self.forgotten.add(key, Depth::Children, trace);
            false
        });
    }

    fn forget_oldest_listings(&mut self) {
        let sizes =
            (self.listings.iter()).map(|(prefix, listing)| (listing.serial, listing.size_bytes(prefix)));
        let last_dropped = last_serial_to_drop(sizes.collect());
        self.listings.retain(|prefix, listing| {
            if listing.serial > last_dropped {
                return true;
            }
            self.listing_bytes -= listing.size_bytes(prefix);
            let trace = Trace {
                revision: listing.revision,
                has_keys: listing.keys.as_ref().is_none_or(|keys| !keys.is_empty()),
            };
            self.forgotten.add(prefix, Depth::Descendants, trace);
            false
        });
    }

    /// If another store has replaced the recorded one, all that was read is outdated there.
    fn enter_store(&mut self, cluster_id: u64) {
        if cluster_id == self.cluster_id || cluster_id == 0 {
            return;
        }
        if std::mem::replace(&mut self.cluster_id, cluster_id) == 0 {
            return;
        }
        self.merge_new_reads();
        let reads = self.names.values_mut().map(|read| &mut read.revision);
        let listings = self.listings.values_mut().map(|listing| &mut listing.revision);
        let traces = self
            .forgotten
            .folders
            .values_mut()
            .map(|trace| &mut trace.revision);
        for revision in reads.chain(listings).chain(traces) {
            *revision = OTHER_STORE;
        }
    }

    fn note_ended_watch(&mut self, subject: Subject, mut ended: EndedWatch) {
        self.ended_watches.remove(&subject);
        let size_bytes = |subject: &Subject, ended: &EndedWatch| {
            4 * RECORD_BYTES + subject.layer.len() + subject.name.len() + ended.baseline.size_bytes()
        };
        let earlier = self.ended_watches.iter();
        let mut total_bytes: usize = earlier.map(|(subject, ended)| size_bytes(subject, ended)).sum();
        if ended.baseline.size_bytes() > MAX_BYTES / 2 {
            ended.baseline.forget_keys();
        }
        total_bytes += size_bytes(&subject, &ended);

        while total_bytes > MAX_BYTES {
            let oldest = self.ended_watches.iter().min_by_key(|(_, ended)| ended.last_use);
            let oldest = oldest.map(|(subject, _)| subject.clone());
            let Some((subject, dropped)) = oldest.and_then(|oldest| self.ended_watches.remove_entry(&oldest))
            else {
                break;
            };
            total_bytes -= size_bytes(&subject, &dropped);
            let trace = Trace {
                revision: dropped.baseline.oldest_in(self.cluster_id),
                has_keys: dropped.baseline.may_know_keys(),
            };
            self.forgotten
                .add(&subject.full_name(), Depth::Descendants, trace);
        }
        self.ended_watches.insert(subject, ended);
    }

    /// Returns what the client has read of the keys that a watch covers.
    fn knowledge_of(&mut self, subject: &Subject) -> Knowledge {
        self.merge_new_reads();
        let full_name = subject.full_name();
        let overlaps = |prefix: &[u8]| prefix.starts_with(&full_name) || full_name.starts_with(prefix);
        let relative = |full: &[u8]| full.get(subject.layer.len()..).unwrap_or_default().to_vec();
        let covers = |full: &[u8]| full == full_name || (subject.is_prefix && full.starts_with(&full_name));
        // If the name is a field, a read of its whole document has read it too.
        let is_key =
            (self.names.get(&full_name)).is_some_and(|read| read.key_length == Some(full_name.len()));
        let documents: Vec<&[u8]> = path::documents(&full_name).map(|(key, _)| key).collect();

        let mut knowledge = Knowledge::new(self.cluster_id);
        if let Some(trace) = self.forgotten.trace_for(&full_name) {
            (knowledge.forgotten, knowledge.lacks_keys) = (Some(trace.revision), trace.has_keys);
        }

        for (prefix, listing) in self.listings.iter().filter(|(prefix, _)| overlaps(prefix)) {
            knowledge.listings.push((relative(prefix), listing.revision));
            knowledge.lacks_keys |= listing.keys.is_none();
            for key in listing.keys() {
                let key = [prefix, key].concat();
                let known = KnownKey::new(listing.revision, true);
                if covers(&key) {
                    knowledge.add_whole(relative(&key), known);
                } else if !is_key && documents.contains(&&key[..]) {
                    knowledge.add_whole(subject.name.clone(), known);
                }
            }
        }

        let later = self.names.range::<[u8], _>((Included(&full_name[..]), Unbounded));
        for (name, read) in later.take_while(|(name, _)| name.starts_with(&full_name)) {
            let has_value = read.key_length.is_some();
            if covers(name) {
                let exists = read.key_length == Some(name.len()) || (has_value && *name == full_name);
                let known = KnownKey::new(read.revision, exists);
                if read.is_test {
                    knowledge.add_test(relative(name), known);
                } else {
                    knowledge.add_whole(relative(name), known);
                }
            }
            // A read that found no key counts for each key that could have held the name.
            let may_hold = |key: &[u8]| read.key_length.is_none_or(|length| length == key.len());
            let is_around = |key: &[u8]| key == full_name && read.key_length < Some(key.len());
            for (key, _path) in path::documents(name) {
                if covers(key) && (may_hold(key) || is_around(key)) {
                    knowledge.add_part(relative(key), KnownKey::new(read.revision, has_value));
                }
            }
        }

        for document in documents.into_iter().filter(|_| !is_key) {
            match self.names.get(document) {
                Some(read) if read.is_test => {
                    knowledge.add_test(subject.name.clone(), KnownKey::new(read.revision, true));
                }
                Some(read) if read.key_length.is_some() => {
                    knowledge.add_whole(subject.name.clone(), KnownKey::new(read.revision, true));
                }
                Some(read) => knowledge.add_part(subject.name.clone(), KnownKey::new(read.revision, false)),
                None => {}
            }
        }
        knowledge
    }
}

/// Given the serial and the size of each record, returns the newest one that does not fit into [`KEPT_BYTES`].
fn last_serial_to_drop(mut records: Vec<(u64, usize)>) -> u64 {
    records.sort_unstable();
    let mut kept_bytes = 0;
    for &(serial, size_bytes) in records.iter().rev() {
        kept_bytes += size_bytes;
        if kept_bytes > KEPT_BYTES {
            return serial;
        }
    }
    0
}

/// Returns [`Listing::keys`], unless they need more than `max_bytes`.
fn pack<'a>(keys: impl Iterator<Item = &'a [u8]>, max_bytes: usize) -> Option<Vec<u8>> {
    let mut packed = Vec::new();
    for key in keys {
        packed.extend_from_slice(&(key.len() as u32).to_ne_bytes());
        packed.extend_from_slice(key);
        if packed.len() > max_bytes {
            return None;
        }
    }
    Some(packed)
}
