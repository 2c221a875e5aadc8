//! Decides which changes are news to a client.

use std::collections::{BTreeMap, HashSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

use bytes::Bytes;
use cfgstore_client::{Change, ChangeBatch, ChangeKind, StoreRevision};

use super::RECORD_BYTES;

/// Stands for a revision of a store that has been replaced. Every write is later.
pub(super) const OTHER_STORE: i64 = -1;
/// The limit on the keys that a watch remembers from its own changes.
const MAX_KEY_BYTES: usize = 1 << 20;

#[derive(Clone, Copy)]
pub(super) struct KnownKey {
    /// The client knows all changes of the key up to this revision.
    revision: i64,
    exists: bool,
}

impl KnownKey {
    pub fn new(revision: i64, exists: bool) -> KnownKey {
        KnownKey { revision, exists }
    }
}

/// What a client has read of the keys of one watch. Names do not include its prefix.
#[derive(Default)]
pub(super) struct Knowledge {
    cluster_id: u64,
    /// The latest read of each whole value.
    wholes: BTreeMap<Vec<u8>, KnownKey>,
    /// For each document, the oldest of the latest reads of its fields.
    parts: BTreeMap<Vec<u8>, KnownKey>,
    /// The keys of `parts` for which a test of presence counts as such a read.
    tested: HashSet<Vec<u8>>,
    pub listings: Vec<(Vec<u8>, i64)>,
    /// Whether the client has found keys that the journal had no room for.
    pub lacks_keys: bool,
    /// The oldest revision of the records that the journal has dropped.
    pub forgotten: Option<i64>,
}

impl Knowledge {
    pub fn new(cluster_id: u64) -> Knowledge {
        Knowledge {
            cluster_id,
            ..Knowledge::default()
        }
    }

    pub fn add_whole(&mut self, key: Vec<u8>, read: KnownKey) {
        let known = self.wholes.entry(key).or_insert(read);
        if (read.revision, read.exists) > (known.revision, known.exists) {
            *known = read;
        }
    }

    pub fn add_part(&mut self, key: Vec<u8>, read: KnownKey) {
        let known = self.parts.entry(key).or_insert(read);
        known.revision = known.revision.min(read.revision);
        known.exists |= read.exists;
    }

    pub fn add_test(&mut self, key: Vec<u8>, test: KnownKey) {
        self.tested.insert(key.clone());
        self.add_part(key, test);
    }
}

/// The revision up to which a client knows each key of a watch.
#[derive(Clone)]
pub(super) struct Baseline {
    name: Vec<u8>,
    pub cluster_id: u64,
    /// The revision of the keys for which nothing else applies.
    others: i64,
    /// All keys are known up to this revision, because a watch has delivered them.
    passed: i64,
    listings: BTreeMap<Vec<u8>, i64>,
    keys: BTreeMap<Vec<u8>, KnownKey>,
    key_bytes: usize,
    /// Whether the client may know of existing keys that are not in `keys`.
    pub lacks_keys: bool,
}

impl Baseline {
    /// Returns the baseline of a client that knows all keys at one revision.
    pub fn at(name: &[u8], known: StoreRevision) -> Baseline {
        Baseline {
            name: name.to_vec(),
            cluster_id: known.cluster_id,
            others: known.revision,
            passed: OTHER_STORE,
            listings: BTreeMap::new(),
            keys: BTreeMap::new(),
            key_bytes: 0,
            lacks_keys: false,
        }
    }

    /// Combines the client's reads with the watch that has `ended` last. Keys that neither covers count as known at
    /// `base`. `is_current` says that no revision of this store is later than that.
    pub fn new(
        name: &[u8],
        reads: &Knowledge,
        ended: Option<&Baseline>,
        base: StoreRevision,
        is_current: bool,
    ) -> Baseline {
        let is_replaced = |cluster_id: u64, revision: i64| {
            (cluster_id != 0 && cluster_id != base.cluster_id) || (is_current && revision > base.revision)
        };
        let revision_of = |revision| {
            if is_replaced(reads.cluster_id, revision) {
                return OTHER_STORE;
            }
            revision
        };

        let mut baseline = match ended {
            Some(ended) if is_replaced(ended.cluster_id, ended.passed) => ended.clone().outdated(),
            Some(ended) => ended.clone(),
            None => Baseline::at(name, base),
        };
        baseline.cluster_id = base.cluster_id;
        for (prefix, revision) in &reads.listings {
            let revision = revision_of(*revision);
            let known = baseline.listings.entry(prefix.clone()).or_insert(revision);
            *known = revision.max(*known);
        }
        if ended.is_none() {
            baseline.others = reads
                .forgotten
                .map_or(base.revision, revision_of)
                .min(base.revision);
            baseline.lacks_keys = reads.lacks_keys;
            // A field or a test says nothing about the rest of a value, so it counts only if nothing else does.
            for (key, read) in &reads.parts {
                if !reads.wholes.contains_key(key) && baseline.listed_at(key).is_none() {
                    let mut revision = revision_of(read.revision);
                    // The client may hold the value from a read that the journal lacks.
                    if reads.forgotten.is_some() || reads.tested.contains(key) {
                        revision = revision.min(baseline.others);
                    }
                    baseline.insert(key, KnownKey::new(revision, read.exists));
                }
            }
        }

        for (key, read) in &reads.wholes {
            let read = KnownKey::new(revision_of(read.revision), read.exists);
            if baseline
                .keys
                .get(key)
                .is_none_or(|known| known.revision <= read.revision)
            {
                baseline.insert(key, read);
            }
        }
        for (key, read) in &reads.parts {
            if read.exists && !baseline.keys.contains_key(key) {
                baseline.insert(key, KnownKey::new(baseline.known_revision(key), true));
            }
        }
        baseline
    }

    fn outdated(mut self) -> Baseline {
        (self.others, self.passed) = (OTHER_STORE, OTHER_STORE);
        self.listings.clear();
        for known in self.keys.values_mut() {
            known.revision = OTHER_STORE;
        }
        self
    }

    fn insert(&mut self, key: &[u8], known: KnownKey) {
        if self.keys.insert(key.to_vec(), known).is_none() {
            self.key_bytes += RECORD_BYTES + key.len();
        }
    }

    /// Returns the revision of the latest listing whose prefix covers a key.
    fn listed_at(&self, key: &[u8]) -> Option<i64> {
        let mut latest = None;
        let mut end = Included(key);
        while let Some((prefix, &revision)) = self.listings.range::<[u8], _>((Unbounded, end)).next_back() {
            let common = prefix
                .iter()
                .zip(key)
                .take_while(|(own, other)| own == other)
                .count();
            // Any further prefix of the key is also one of this entry.
            end = if common == prefix.len() {
                latest = latest.max(Some(revision));
                Excluded(&key[..common])
            } else {
                Included(&key[..common])
            };
        }
        latest
    }

    fn known_revision(&self, key: &[u8]) -> i64 {
        let read_at = self.keys.get(key).map(|known| known.revision);
        read_at
            .max(self.listed_at(key))
            .unwrap_or(self.others)
            .max(self.passed)
    }

    /// Returns the revision up to which all keys are known, which may be [`OTHER_STORE`].
    pub fn oldest(&self) -> i64 {
        let unread = self.listed_at(&self.name).unwrap_or(self.others);
        let listed = self
            .listings
            .keys()
            .filter(|prefix| prefix.starts_with(&self.name));
        let listed = listed.filter_map(|prefix| self.listed_at(prefix));
        let read = self.keys.keys().map(|key| self.known_revision(key));
        read.chain(listed).fold(unread, i64::min).max(self.passed)
    }

    /// Like [`Baseline::oldest`], as a revision of this store.
    pub fn oldest_in(&self, cluster_id: u64) -> i64 {
        if cluster_id != 0 && cluster_id != self.cluster_id {
            return OTHER_STORE;
        }
        self.oldest()
    }

    /// Returns the changes of a batch that the client does not know, in the order of their revisions.
    pub fn news_in(&self, batch: ChangeBatch, has_layers: bool) -> Vec<Change> {
        let mut changes = batch.changes;
        if !batch.is_state {
            changes.retain(|change| change.revision > self.known_revision(&change.key));
            return changes;
        }

        let mut seen = HashSet::new();
        let mut news = Vec::new();
        for mut change in changes {
            let is_in_first_of_its_layers = seen.insert(change.key.clone());
            let was_there = self.was_there(&change.key);
            // An earlier layer may have lost the key, which leaves no trace.
            if has_layers && was_there && is_in_first_of_its_layers && change.layer > 0 {
                change.revision = batch.revision;
            }
            let is_new = change.revision > self.known_revision(&change.key);
            if is_new && (change.kind == ChangeKind::Put || was_there) {
                news.push(change);
            }
        }
        news.sort_by_key(|change| change.revision);

        let gone = self
            .keys
            .keys()
            .filter(|key| self.was_there(key) && !seen.contains(&key[..]));
        news.extend(gone.map(|key| Change::deletion(Bytes::copy_from_slice(key), 0, batch.revision)));
        news
    }

    /// Returns whether the key existed when the client last learned of it.
    fn was_there(&self, key: &[u8]) -> bool {
        let known = self.keys.get(key);
        known.is_some_and(|known| known.exists && Some(known.revision) >= self.listed_at(key))
    }

    pub fn may_know_keys(&self) -> bool {
        self.lacks_keys || self.keys.values().any(|known| known.exists)
    }

    pub fn record(&mut self, change: &Change) {
        let known = KnownKey::new(change.revision, change.kind == ChangeKind::Put);
        if self.key_bytes > MAX_KEY_BYTES && !self.keys.contains_key(&change.key[..]) {
            self.lacks_keys |= known.exists;
        } else {
            self.insert(&change.key, known);
        }
    }

    /// Records that all changes up to a revision have been delivered.
    pub fn pass(&mut self, revision: i64) {
        self.passed = self.passed.max(revision);
    }

    pub fn passed(&self) -> i64 {
        self.passed
    }

    /// Drops the record of a deleted key, once it says no more than [`Baseline::pass`] has.
    pub fn drop_if_deleted(&mut self, key: &[u8]) {
        let is_useless = |known: &KnownKey| !known.exists && known.revision.max(self.others) <= self.passed;
        if self.keys.get(key).is_some_and(is_useless) {
            self.keys.remove(key);
            self.key_bytes -= RECORD_BYTES + key.len();
        }
    }

    pub fn size_bytes(&self) -> usize {
        let listings = self.listings.keys().map(|prefix| RECORD_BYTES + prefix.len());
        self.key_bytes + listings.sum::<usize>()
    }

    /// Keeps only the oldest revision. A watch from there may repeat changes, but misses none.
    pub fn forget_keys(&mut self) {
        let oldest = StoreRevision {
            cluster_id: self.cluster_id,
            revision: self.oldest(),
        };
        *self = Baseline::at(&self.name, oldest);
        (self.passed, self.lacks_keys) = (oldest.revision, true);
    }
}
