//! The general reads of a [`Store`], which return copies.
//!
//! Unlike the reads that borrow from the mirror, these may ask the server, decrypt (*open*) sealed values with the
//! keyring, take part in a gradual release, and combine the keys of several *layers* (prefixes that are tried in
//! order).
//!
//! The variables of environments are left out of ordinary listings. A *pinned* store reads one fixed revision.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::{MAX_VARIABLES, without_variables};
use cfgstore_client::paths::{Unreadable, json, path, sealed, search, tree};
use cfgstore_client::seal::is_managed;
use cfgstore_client::{Error, ErrorKind, KeyValue, Range, RangeResult, Result};
use cfgstore_mirror::{Entry, KeyPrefix};

use super::read::Mapped;
use super::state::Position;
use super::{ReadGuard, Store};

/// The result of [`Store::find`].
pub struct FoundValue {
    /// The key and revisions of the document, with the value at the path.
    pub kv: KeyValue,
    /// Whether the value may be cached: it came from the mirror, was not decrypted, and is in no gradual release.
    pub is_plain: bool,
}

impl Store {
    /// Returns a key of the first layer. A sealed value is opened.
    pub fn entry(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        Lookup::new(self, guard).read_key_in_layer(&self.shared.first_layer, key)
    }

    /// Returns a key with the value that the layers give it, and the revisions of the first layer that has it.
    pub fn get(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        Lookup::new(self, guard).read_key(key)?
    }

    /// Like [`Store::get`], but layers are never merged.
    pub(super) fn get_unmerged(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        let mut lookup = Lookup::new(self, guard);
        lookup.merges = false;
        lookup.read_key(key)?
    }

    /// Like [`Store::get`], but a dotted name that is no key is a path into the longest key at its start. For `a.b.c`,
    /// the keys `a.b.c`, `a.b` and `a` are tried in that order.
    ///
    /// A key that is unreadable in some layer, and that no readable layer has, is skipped. If all keys are skipped, the
    /// read fails with the first refusal.
    pub fn find(&self, guard: &ReadGuard, name: &[u8]) -> Result<Option<FoundValue>> {
        let mut lookup = Lookup::new(self, guard);
        let mut first_refusal = None;
        let mut has_readable_key = false;

        for key in std::iter::once(name).chain(path::documents(name).map(|(key, _)| key)) {
            match lookup.read_key(key)? {
                Ok(Some(kv)) => {
                    let value = match name.get(key.len() + 1..) {
                        Some(path) => value_at_path(key, &kv.value, path)?,
                        None => Some(kv.value.clone()),
                    };
                    return Ok(value.map(|value| FoundValue {
                        kv: KeyValue { value, ..kv },
                        is_plain: lookup.is_plain,
                    }));
                }
                Ok(None) => has_readable_key = true,
                Err(denied) => first_refusal = first_refusal.or(Some(denied)),
            }
        }

        match first_refusal {
            Some(denied) if !has_readable_key => Err(denied),
            _ => Ok(None),
        }
    }

    /// Returns the keys of all layers that begin with `prefix`, in ascending order and at one revision.
    ///
    /// A `limit` of 0 means no limit. Unless the result comes from one request, `count` is the number of keys
    /// returned. The variables of environments are left out, unless `prefix` reaches into their names.
    pub fn range(&self, guard: &ReadGuard, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        let mut lookup = Lookup::new(self, guard);
        self.combined_range(limit, |layer| lookup.read_range_in_layer(layer, prefix, limit))
    }

    /// Like [`Store::range`], but asks the server for the keys at a revision.
    pub fn range_at(&self, revision: i64, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        self.combined_range(limit, |layer| {
            range_without_variables(limit, |limit| {
                let range = |start: &[u8]| Range::prefix(start).limit(limit).revision(revision);
                self.shared.server_range(layer, prefix, range)
            })
        })
    }

    /// Returns the keys that begin with `prefix` as one JSON object, nested at their slashes, and its revision.
    pub fn tree(&self, guard: &ReadGuard, prefix: &[u8]) -> Result<(String, i64)> {
        let found = self.range(guard, prefix, 0)?;
        if let Some(error) = found.kvs.iter().find_map(|kv| kv.unopened.as_deref()) {
            return Err(error.clone());
        }
        let entries = found
            .kvs
            .iter()
            .map(|kv| (&kv.key[prefix.len()..], &kv.value[..]));
        Ok((tree::to_json(entries)?, found.revision))
    }

    /// Calls `read` for each layer, and combines the keys with the same name.
    fn combined_range(
        &self,
        limit: u32,
        mut read: impl FnMut(&KeyPrefix) -> Result<RangeResult>,
    ) -> Result<RangeResult> {
        let mut all = read(&self.shared.first_layer)?;
        let Some(layered) = &self.shared.layered else {
            return Ok(all);
        };

        let mut by_key = BTreeMap::<Bytes, Vec<KeyValue>>::new();
        let mut collect = |kvs: Vec<KeyValue>| {
            for kv in kvs {
                by_key.entry(kv.key.clone()).or_default().push(kv);
            }
        };
        collect(std::mem::take(&mut all.kvs));
        for layer in &layered.later {
            let found = read(layer)?;
            all.more |= found.more;
            collect(found.kvs);
        }

        let mut keys = by_key.into_values();
        let wanted = keys.by_ref().take(max_keys(limit));
        let may_cache = false;
        all.kvs = wanted
            .filter_map(|found| layered.combine(found, may_cache))
            .collect();
        all.more |= keys.next().is_some();
        all.count = all.kvs.len() as i64;
        Ok(all)
    }
}

/// Returns a field of the document at `key`. Fails if the field may be hidden in a value that is still encrypted.
fn value_at_path(key: &[u8], document: &[u8], path: &[u8]) -> Result<Option<Bytes>> {
    let field = json::find(document, path);
    if !sealed::hides(document, field) {
        return Ok(field.map(Bytes::copy_from_slice));
    }
    if is_managed(document) {
        Err(Error::managed_secret(key))
    } else {
        Err(Error::needs_keyring(key))
    }
}

pub(super) fn replaced_pin_error() -> Error {
    let message = "the pinned revision belongs to a store that has been replaced; refresh or unpin";
    Error::new(ErrorKind::Compacted, message)
}

/// Converts a limit, in which 0 stands for none, into a number of keys.
fn max_keys(limit: u32) -> usize {
    if limit == 0 { usize::MAX } else { limit as usize }
}

/// Requests a range without the variables of environments, which must not use up the `limit`.
fn range_without_variables(
    limit: u32,
    mut request: impl FnMut(u32) -> Result<RangeResult>,
) -> Result<RangeResult> {
    let mut asked = limit;
    loop {
        let mut found = request(asked)?;
        let mut is_not_variable = without_variables();
        let skipped = found
            .kvs
            .extract_if(.., |kv| !is_not_variable(&kv.key, &kv.value))
            .count();
        let has_everything = !found.more || asked == 0;
        let has_enough = skipped == 0 || found.kvs.len() > max_keys(limit);
        if has_everything || has_enough {
            found.count -= skipped as i64;
            found.more |= found.kvs.len() > max_keys(limit);
            found.kvs.truncate(max_keys(limit));
            return Ok(found);
        }

        // Variables have taken the place of wanted keys, so ask for twice as many, and at least for twice the size of
        // an environment. On overflow, 0 asks for all.
        asked = asked.max(MAX_VARIABLES as u32).checked_mul(2).unwrap_or(0);
    }
}

/// One read, whose steps all see the revision of the first.
struct Lookup<'a> {
    store: &'a Store,
    guard: &'a ReadGuard,
    /// The revision that all steps read. Unless the store is pinned to one, the first step sets it.
    at: Option<Position>,
    merges: bool,
    /// See [`FoundValue::is_plain`].
    is_plain: bool,
}

impl<'a> Lookup<'a> {
    fn new(store: &'a Store, guard: &'a ReadGuard) -> Lookup<'a> {
        Lookup {
            store,
            guard,
            at: guard.0.pinned_at,
            merges: store.shared.merges(),
            is_plain: true,
        }
    }

    /// Reads one key from all layers.
    ///
    /// The inner error is the refusal of a key that no readable layer has. [`Store::find`] may pass over such a key.
    fn read_key(&mut self, key: &[u8]) -> Result<Result<Option<KeyValue>>> {
        let shared = &self.store.shared;
        let mut found = Vec::new();
        // `search` visits the layers in order, and collects their entries in `found`. `is_needed` is false for a layer
        // that an earlier one hides. It returns `None` unless an unreadable layer affects the result.
        let unreadable = search(shared.layers(), self.merges, &mut found, |layer, is_needed| {
            let read = if is_needed {
                self.read_key_in_layer(layer, key)
            } else {
                self.check_readable(layer, key).map(|()| None)
            };
            // A missing permission is an inner result, which `search` weighs. Any other error ends the search.
            match read {
                Err(error) if error.kind != ErrorKind::Denied => Err(error),
                read => Ok(read),
            }
        })?;
        match (unreadable, &shared.layered) {
            (Some(Unreadable::Skippable(denied)), _) => Ok(Err(denied)),
            (Some(Unreadable::Final(denied)), _) => Err(denied),
            (None, Some(layered)) => Ok(Ok(layered.combine(found, self.is_plain))),
            (None, None) => Ok(Ok(found.pop())),
        }
    }

    /// Checks only the permission for a key that an earlier layer hides. Its value does not matter, even if it cannot
    /// be decrypted.
    fn check_readable(&mut self, layer: &KeyPrefix, key: &[u8]) -> Result<()> {
        match self.guard.stored(layer, key) {
            Mapped::Found(_) | Mapped::Missing if self.try_use_mirror() => Ok(()),
            _ => self.ask_server(layer, key, |key| Range::key(key)).map(drop),
        }
    }

    /// Returns the entry that this read sees in the mirror, which is `Some(None)` for a missing key. Returns `None` if
    /// only the server can answer.
    fn entry_from_mirror(&mut self, layer: &KeyPrefix, key: &[u8]) -> Option<Option<Entry<'a>>> {
        let stored = self.guard.stored(layer, key).answer()?;
        if !self.try_use_mirror() {
            return None;
        }
        let Some(candidate) = self.guard.candidate(layer, key).ok()? else {
            return Some(stored);
        };
        self.is_plain = false;
        Some(self.store.entry_for_group(self.guard, &candidate, stored))
    }

    /// Reads a key of one layer, from the mirror if possible. A value that cannot be decrypted is an error.
    fn read_key_in_layer(&mut self, layer: &KeyPrefix, key: &[u8]) -> Result<Option<KeyValue>> {
        let found = match self.entry_from_mirror(layer, key) {
            Some(Some(entry)) => Some(self.copy_entry(layer, &entry)?),
            Some(None) => None,
            None => self.ask_server(layer, key, |key| Range::key(key))?.kvs.pop(),
        };
        match found {
            Some(KeyValue {
                unopened: Some(error),
                ..
            }) => Err(*error),
            found => Ok(found),
        }
    }

    /// Reads the keys with a prefix in one layer. It asks the server whenever the mirror cannot answer: if that lacks
    /// the range or the revision, or is damaged.
    fn read_range_in_layer(&mut self, layer: &KeyPrefix, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        let ask_server = |lookup: &mut Self| {
            range_without_variables(limit, |limit| {
                lookup.ask_server(layer, prefix, |start| Range::prefix(start).limit(limit))
            })
        };
        let start = [layer.bytes(), prefix].concat();
        let Some(snapshot) = self.guard.covering(&start) else {
            return ask_server(self);
        };
        if !self.try_use_mirror() {
            return ask_server(self);
        }
        let Ok(released) = self.store.range_with_candidates(self.guard, &start) else {
            return ask_server(self);
        };

        // The entries come from a release if it has keys in this range, and otherwise straight from the snapshot.
        let stored = released.is_none().then(|| snapshot.iter_prefix(&start));
        let stored_entries = stored.into_iter().flatten();
        let released_entries = released.into_iter().flatten().map(Ok);
        let all_entries = stored_entries.chain(released_entries);
        let mut is_not_variable = without_variables();
        let mut entries = all_entries.filter(|entry| match entry {
            Ok(entry) => is_not_variable(entry.key, entry.value),
            Err(_damaged) => true,
        });

        let mut kvs = Vec::new();
        for entry in entries.by_ref().take(max_keys(limit)) {
            match entry {
                Ok(entry) => kvs.push(self.copy_entry(layer, &entry)?),
                Err(_damaged) => return ask_server(self),
            }
        }
        Ok(RangeResult {
            count: kvs.len() as i64,
            kvs,
            more: entries.next().is_some(),
            revision: snapshot.revision(),
            cluster_id: snapshot.cluster_id(),
        })
    }

    /// Returns whether the mirror has the revision of this read. If the read has none yet, it takes the mirror's.
    fn try_use_mirror(&mut self) -> bool {
        let Some(mirror_position) = self.guard.0.snapshot_position() else {
            return false;
        };
        *self.at.get_or_insert(mirror_position) == mirror_position
    }

    /// Copies an entry of the mirror without its layer's prefix, and decrypts its value if necessary.
    fn copy_entry(&mut self, layer: &KeyPrefix, entry: &Entry<'_>) -> Result<KeyValue> {
        let mut plaintext = None;
        let mut unopened = None;
        if self.store.needs_keyring(self.guard, entry)
            && let Some(keyring) = self.store.client().keyring()?
        {
            self.is_plain = false;
            match keyring.open(entry.key, entry.value) {
                Ok(opened) => plaintext = opened,
                Err(error) => unopened = Some(Box::new(error.into())),
            }
        }
        Ok(KeyValue {
            key: Bytes::copy_from_slice(&entry.key[layer.bytes().len()..]),
            value: plaintext.unwrap_or_else(|| entry.value.to_vec()).into(),
            unopened,
            create_revision: entry.create_revision,
            mod_revision: entry.mod_revision,
            version: entry.version,
            // The mirror does not record leases.
            lease: 0,
        })
    }

    /// Reads a range from the server at the revision of this read. If the read has none yet, it takes the response's.
    fn ask_server(
        &mut self,
        layer: &KeyPrefix,
        key: &[u8],
        range: impl FnOnce(&[u8]) -> Range,
    ) -> Result<RangeResult> {
        self.is_plain = false;
        let revision = self.at.map_or(0, |at| at.revision);
        let found = self
            .store
            .shared
            .server_range(layer, key, |key| range(key).revision(revision))?;
        let at = *self.at.get_or_insert(Position {
            cluster_id: found.cluster_id,
            revision: found.revision,
        });
        if found.cluster_id != at.cluster_id {
            return Err(replaced_pin_error());
        }
        Ok(RangeResult {
            revision: at.revision,
            ..found
        })
    }
}
