//! The general reads of a [`Store`], which return copies.
//!
//! Unlike the reads that borrow from the mirror, these may ask the server, decrypt (*open*) sealed values with the
//! keyring, take part in a gradual release, and combine the keys of several *layers* (prefixes that are tried in
//! order).
//!
//! A *pinned* store reads one fixed revision.

use bytes::Bytes;
use cfgstore_client::paths::{Place, Unreadable, json, path, sealed, search};
use cfgstore_client::{Error, ErrorKind, KeyValue, Range, RangeResult, Result, StoreRevision};
use cfgstore_mirror::{Entry, KeyPrefix};

use super::layered::LayeredReads;
use super::read::Mapped;
use super::{ReadGuard, Store};
use crate::variable::is_wrapper;

/// The result of [`Store::find`].
pub struct FoundValue {
    /// The key and revisions of the document, with the value at the path.
    pub kv: KeyValue,
    /// Whether the value may be cached: it came from the mirror, was neither decrypted nor resolved, and is in no
    /// gradual release.
    pub is_plain: bool,
}

/// An entry without its layer's prefix, and the index of that layer.
#[derive(Clone)]
pub(super) struct LayerEntry {
    pub layer: usize,
    pub kv: KeyValue,
}

impl Store {
    /// Like [`Store::find`], but reads only the first layer.
    pub fn entry(&self, guard: &ReadGuard, name: &[u8]) -> Result<Option<KeyValue>> {
        let mut lookup = Lookup::new(self, guard);
        lookup.layer_count = 1;
        Ok(lookup.find(name)?.map(|found| found.kv))
    }

    /// Like [`Store::find`], but the name is only a key.
    pub fn get(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        let mut lookup = Lookup::new(self, guard);
        let entry = lookup.read_key(key)??;
        lookup.note_read(key, entry.as_ref());
        entry.map(|entry| Ok(lookup.unwrap(entry)?.kv)).transpose()
    }

    /// Like [`Store::find_stored`], but the name is only a key.
    pub fn get_stored(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        Ok(Lookup::new(self, guard).read_key(key)??.map(|entry| entry.kv))
    }

    /// Like [`Store::get_stored`], but layers are never merged.
    pub(super) fn get_unmerged(&self, guard: &ReadGuard, key: &[u8]) -> Result<Option<KeyValue>> {
        let mut lookup = Lookup::new(self, guard);
        lookup.merges = false;
        lookup.notes_stored_keys = true;
        let entry = lookup.read_key(key)??;
        if entry.is_none() || !lookup.is_plain {
            lookup.note_read(key, entry.as_ref());
        }
        Ok(entry.map(|entry| entry.kv))
    }

    /// Returns the value of a name, with the key and the revisions of the first layer that has it.
    ///
    /// A dotted name that is no key is a path into the longest key at its start. For `a.b.c`, the keys `a.b.c`, `a.b`
    /// and `a` are tried in that order. A variable has the value that `getenv()` would give, and a value that cannot be
    /// decrypted is an error.
    ///
    /// A key that is unreadable in some layer, and that no readable layer has, is skipped. If all keys are skipped, the
    /// read fails with the first refusal.
    pub fn find(&self, guard: &ReadGuard, name: &[u8]) -> Result<Option<FoundValue>> {
        Lookup::new(self, guard).find(name)
    }

    /// Returns whether [`Store::find_stored`] finds a name, and whether that answer may be cached. A later watch still
    /// reports the changes of a value that was read before.
    pub fn has(&self, guard: &ReadGuard, name: &[u8]) -> Result<(bool, bool)> {
        let mut lookup = Lookup::new(self, guard);
        let key_length = lookup.search_name(name)?.map(|entry| entry.kv.key.len());
        if let Some(at) = lookup.at {
            self.note_test_at(at, name, key_length);
        }
        Ok((key_length.is_some(), key_length.is_some() && lookup.is_plain))
    }

    /// Like [`Store::find`], but returns a variable as it is stored, and also an envelope if there is no keyring.
    pub fn find_stored(&self, guard: &ReadGuard, name: &[u8]) -> Result<Option<FoundValue>> {
        let mut lookup = Lookup::new(self, guard);
        Ok(lookup.read_name(name)?.map(|entry| lookup.found(entry)))
    }
}

/// Takes a key that the process may not read as missing.
pub(super) fn unless_denied<T>(read: Result<Option<T>>) -> Result<Option<T>> {
    match read {
        Err(error) if error.kind == ErrorKind::Denied => Ok(None),
        read => read,
    }
}

pub(super) fn replaced_pin_error() -> Error {
    let message = "the pinned revision belongs to a store that has been replaced; refresh or unpin";
    Error::new(ErrorKind::Compacted, message)
}

/// One read, whose steps all see the revision of the first.
pub(super) struct Lookup<'a> {
    pub store: &'a Store,
    pub guard: &'a ReadGuard,
    /// The revision that all steps read. Unless the store is pinned to one, the first step sets it.
    at: Option<StoreRevision>,
    /// The number of layers in which a name is looked up.
    layer_count: usize,
    merges: bool,
    /// Whether the keys that it finds in the mirror are noted in the journal, which is cheaper than noting the name.
    notes_stored_keys: bool,
    /// See [`FoundValue::is_plain`].
    pub is_plain: bool,
}

impl<'a> Lookup<'a> {
    pub fn new(store: &'a Store, guard: &'a ReadGuard) -> Lookup<'a> {
        Lookup {
            store,
            guard,
            at: guard.0.pinned_at,
            layer_count: store.shared.layers().count(),
            merges: store.shared.merges(),
            notes_stored_keys: false,
            is_plain: true,
        }
    }

    fn find(&mut self, name: &[u8]) -> Result<Option<FoundValue>> {
        match self.read_name(name)? {
            Some(entry) if entry.kv.key == name => self.unwrap(entry).map(Some),
            field => Ok(field.map(|field| self.found(field))),
        }
    }

    pub fn found(&self, entry: LayerEntry) -> FoundValue {
        FoundValue {
            kv: entry.kv,
            is_plain: self.is_plain,
        }
    }

    /// Reads a key or a field. For a field, the result has the key of its document.
    fn read_name(&mut self, name: &[u8]) -> Result<Option<LayerEntry>> {
        let found = self.search_name(name)?;
        self.note_read(name, found.as_ref());
        Ok(found)
    }

    fn note_read(&self, name: &[u8], found: Option<&LayerEntry>) {
        if let Some(at) = self.at
            && !self.guard.0.skips_journal
        {
            self.store
                .note_read_at(at, name, found.map(|entry| entry.kv.key.len()));
        }
    }

    fn search_name(&mut self, name: &[u8]) -> Result<Option<LayerEntry>> {
        let mut first_refusal = None;
        let mut has_readable_key = false;
        for key in path::keys(name) {
            match self.read_key(key)? {
                Ok(Some(entry)) => return self.value_of_name(name, entry),
                Ok(None) => has_readable_key = true,
                Err(denied) => first_refusal = first_refusal.or(Some(denied)),
            }
        }
        match first_refusal {
            Some(denied) if !has_readable_key => Err(denied),
            _ => Ok(None),
        }
    }

    /// Returns the value of a name, given the longest key at its start that any layer has.
    fn value_of_name(&mut self, name: &[u8], mut entry: LayerEntry) -> Result<Option<LayerEntry>> {
        let shared = &self.store.shared;
        let path = name.get(entry.kv.key.len() + 1..);
        let is_final = entry.layer == 0 && path.is_none() && !self.merges;
        if let Some(layered) = shared
            .layered
            .as_ref()
            .filter(|_| self.layer_count > 1 && !is_final)
        {
            let mut places = Place::of_name(name);
            places.retain(|place| place.key.len() <= entry.kv.key.len());
            // One layer may nest the field, and another have it as a member with dots. A merge would keep both.
            let may_have_twins = self.merges && path.is_some_and(|path| path.contains(&b'.'));
            if may_have_twins || self.has_any(&places[1..])? {
                return self.decide(layered, &places);
            }
        }

        let Some(path) = path else {
            return Ok(Some(entry));
        };
        let KeyValue { key, value, .. } = &entry.kv;
        if is_wrapper(&shared.full_key(entry.layer, key), value) {
            return Ok(None);
        }
        let field = json::find(value, path);
        if sealed::hides(value, field) {
            return Err(Error::needs_keyring(key));
        }
        let Some(field) = field else {
            return Ok(None);
        };
        entry.kv.value = Bytes::copy_from_slice(field);
        Ok(Some(entry))
    }

    /// Returns whether a readable layer has the key of one of these places.
    fn has_any(&mut self, places: &[Place]) -> Result<bool> {
        for place in places {
            for layer in self.store.shared.layers() {
                if unless_denied(self.read_entry_in_layer(layer, place.key))?.is_some() {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Returns the value of a name for which the layers have several keys.
    fn decide(&mut self, layered: &LayeredReads, places: &[Place]) -> Result<Option<LayerEntry>> {
        let prefixes = Vec::from_iter(self.store.shared.layers());
        let mut entries = Vec::new();
        let decision = layered.layers.decide(places, |layer, place| {
            let Some(kv) = unless_denied(self.read_entry_in_layer(prefixes[layer], place.key))? else {
                return Ok(None);
            };
            let entry = LayerEntry { layer, kv };
            let value = layered.value_for_decision(&entry, place);
            entries.push(entry);
            value.map(Some)
        })?;
        Ok(decision.and_then(|decision| {
            let is_decisive =
                |entry: &LayerEntry| entry.layer == decision.layer && entry.kv.key == decision.key;
            let mut entry = entries.into_iter().find(is_decisive)?;
            entry.kv.value = decision.value.into();
            Some(entry)
        }))
    }

    /// Reads one key from all layers.
    ///
    /// The inner error is the refusal of a key that no readable layer has. [`Store::find`] may pass over such a key.
    fn read_key(&mut self, key: &[u8]) -> Result<Result<Option<LayerEntry>>> {
        let shared = &self.store.shared;
        let mut found = Vec::new();
        // `search` visits the layers in order, and collects their entries in `found`. `is_needed` is false for a layer
        // that an earlier one hides. It returns `None` unless an unreadable layer affects the result.
        let layers = shared.layers().take(self.layer_count).enumerate();
        let unreadable = search(layers, self.merges, &mut found, |(index, layer), is_needed| {
            let read = if is_needed {
                self.read_key_in_layer(layer, key)
            } else {
                self.check_readable(layer, key).map(|()| None)
            };
            // A missing permission is an inner result, which `search` weighs. Any other error ends the search.
            match read {
                Err(error) if error.kind != ErrorKind::Denied => Err(error),
                read => Ok(read.map(|kv| kv.map(|kv| LayerEntry { layer: index, kv }))),
            }
        })?;
        match (unreadable, &shared.layered) {
            (Some(Unreadable::Skippable(denied)), _) => Ok(Err(denied)),
            (Some(Unreadable::Final(denied)), _) => Err(denied),
            (None, Some(layered)) => Ok(Ok(layered.combine_entries(found, self.is_plain))),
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
        let stored = if self.notes_stored_keys {
            self.store.stored_and_noted(self.guard, layer, key).answer()?
        } else {
            self.guard.stored(layer, key).answer()?
        };
        if !self.try_use_mirror() {
            return None;
        }
        let Some(candidate) = self.guard.candidate(layer, key).ok()? else {
            return Some(stored);
        };
        self.is_plain = false;
        Some(self.store.entry_for_group(self.guard, &candidate, stored))
    }

    /// Reads a key of one layer, from the mirror if possible.
    fn read_entry_in_layer(&mut self, layer: &KeyPrefix, key: &[u8]) -> Result<Option<KeyValue>> {
        Ok(match self.entry_from_mirror(layer, key) {
            Some(Some(entry)) => Some(self.copy_entry(layer, &entry)?),
            Some(None) => None,
            None => {
                let mut found = self.ask_server(layer, key, |key| Range::key(key))?;
                match self.held_variables(layer, key, found.cluster_id)? {
                    Some(held) => held.into_iter().find(|kv| kv.key == key),
                    None => found.kvs.pop(),
                }
            }
        })
    }

    /// Like [`Lookup::read_entry_in_layer`], but a value that the keyring cannot decrypt is an error.
    pub fn read_key_in_layer(&mut self, layer: &KeyPrefix, key: &[u8]) -> Result<Option<KeyValue>> {
        match self.read_entry_in_layer(layer, key)? {
            Some(KeyValue {
                unopened: Some(error),
                ..
            }) => Err(*error),
            found => Ok(found),
        }
    }

    /// Returns whether the mirror has the revision of this read. If the read has none yet, it takes the mirror's.
    pub fn try_use_mirror(&mut self) -> bool {
        let Some(mirror_position) = self.guard.0.snapshot_position() else {
            return false;
        };
        *self.at.get_or_insert(mirror_position) == mirror_position
    }

    /// Copies an entry of the mirror without its layer's prefix, and decrypts its value if necessary.
    pub fn copy_entry(&mut self, layer: &KeyPrefix, entry: &Entry<'_>) -> Result<KeyValue> {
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
    pub fn ask_server(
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
        let at = *self.at.get_or_insert(StoreRevision {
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
