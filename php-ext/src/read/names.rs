//! The reads that resolve a name on the stored text, without slots: `getBytes()`, `entry()`, and a *contested* name.
//!
//! A name is contested if the layers have several of the keys that may hold it, such as `database.host` and `database`.

use std::rc::Rc;

use arrayvec::ArrayVec;
use cfgstore_client::Error;
use cfgstore_client::paths::{Decision, MAX_LAYERS, Place, Unreadable, json, path, sealed, search};
use cfgstore_local::variable::{check_opened, is_wrapper};
use cfgstore_mirror::Entry;
use zeroize::Zeroizing;

use super::Reader;
use super::cache::DecodedValue;
use super::reader::ViewContent;
use super::scope::{check_key, denied};
use super::value::Value;
use crate::engine::zval::Shared;
use crate::failure::Result;

/// The entries that make up the value of a key, in the order of the layers.
pub(super) type Entries<'a> = ArrayVec<Entry<'a>, MAX_LAYERS>;

impl Reader {
    /// Looks up a key in some layers. Returns `None` if it may not be read. Sets `stamp` if the key is in a release.
    pub(super) fn entries_of<'a>(
        &self,
        content: &'a ViewContent,
        prefixes: &[Vec<u8>],
        key: &[u8],
        stamp: &mut u64,
    ) -> Result<Option<Entries<'a>>> {
        let mut entries = Entries::new();
        let read = |layer: usize, is_needed: bool| {
            // `is_needed` is false for a layer that an earlier one hides. A release of the key in that layer cannot
            // affect the request, so the request is not assigned a group in it.
            let choice = content.choice.as_deref().filter(|_| is_needed);
            self.look_up(&content.snapshot, choice, &prefixes[layer], key, stamp)
                .map(|entry| entry.ok_or(layer))
        };
        // `search` fills `entries`, and returns `None` unless an unreadable layer matters.
        match search(0..prefixes.len(), self.scope.layers.merges(), &mut entries, read)? {
            None => {}
            Some(Unreadable::Skippable(_)) => return Ok(None),
            Some(Unreadable::Final(layer)) => return Err(denied(&prefixes[layer..=layer], "key", key)),
        }
        // A variable is a text, and is never merged.
        if entries.len() > 1 && is_wrapper(entries[0].key, entries[0].value) {
            entries.truncate(1);
        }
        Ok(Some(entries))
    }

    /// Returns the longest key at the start of a name that one of these layers has, with its entries.
    fn longest_key<'a, 'n>(
        &self,
        content: &'a ViewContent,
        prefixes: &[Vec<u8>],
        name: &'n [u8],
        stamp: &mut u64,
    ) -> Result<Option<(&'n [u8], Entries<'a>)>> {
        check_key(name)?;
        let mut is_readable = false;
        for key in path::keys(name) {
            match self.entries_of(content, prefixes, key, stamp)? {
                Some(entries) if entries.is_empty() => is_readable = true,
                Some(entries) => return Ok(Some((key, entries))),
                None => {}
            }
        }
        if is_readable {
            Ok(None)
        } else {
            Err(denied(prefixes, "key", name))
        }
    }

    /// Returns whether the layers have the keys of several of these places, or a release proposes them.
    pub(super) fn is_contested(&self, content: &ViewContent, places: &[Place]) -> Result<bool> {
        let mut count = 0;
        for place in places {
            for prefix in self.scope.layers.prefixes() {
                let mut unused_stamp = 0;
                let entry = self.look_up(&content.snapshot, None, prefix, place.key, &mut unused_stamp)?;
                let is_released = || self.scope.store.is_released(&[prefix, place.key].concat());
                if entry.flatten().is_some() || (content.choice.is_some() && is_released()) {
                    count += 1;
                    break;
                }
            }
        }
        Ok(count > 1)
    }

    /// Returns the places of a name if it is contested.
    pub(super) fn contested_places<'n>(&self, name: &'n [u8]) -> Result<Option<Vec<Place<'n>>>> {
        if self.scope.layers.prefixes().len() == 1 || !name.contains(&b'.') {
            return Ok(None);
        }
        let places = Place::of_name(name);
        // One layer may nest a field, and another have it as a member with dots. A merge would keep both.
        let may_have_twins = self.scope.layers.merges() && places.len() > 2;
        Ok((may_have_twins || self.is_contested(&self.content()?, &places)?).then_some(places))
    }

    /// Returns the value of a contested name, and the entry that has decided it.
    pub(super) fn decide<'a, 'n>(
        &self,
        content: &'a ViewContent,
        places: &[Place<'n>],
        stamp: &mut u64,
    ) -> Result<Option<(Decision<'n>, Entry<'a>)>> {
        let layers = &self.scope.layers;
        // This fails if a layer of the longest key may not be read.
        if !places[0].key.is_empty() {
            self.longest_key(content, layers.prefixes(), places[0].key, stamp)?;
        }
        let mut entry_of = |layer: usize, key: &[u8]| {
            let prefix = &layers.prefixes()[layer];
            let entry = self.look_up(&content.snapshot, content.choice.as_deref(), prefix, key, stamp);
            entry.map(Option::flatten)
        };
        let decision = layers.decide(places, |layer, place| {
            let text_of = |entry: Entry| {
                self.with_plaintext(&entry, |text| {
                    if place.is_field() {
                        // A variable is a text, and has no fields.
                        if is_wrapper(entry.key, text) {
                            return Ok(Zeroizing::default());
                        }
                        check_opened(place.key, text)?;
                    }
                    Ok(Zeroizing::new(text.to_vec()))
                })
            };
            entry_of(layer, place.key)?.map(text_of).transpose()
        })?;
        let Some(decision) = decision else {
            return Ok(None);
        };
        Ok(entry_of(decision.layer, decision.key)?.map(|entry| (decision, entry)))
    }

    /// Decodes a result of [`Reader::decide`].
    pub(super) fn decode_decision(
        &self,
        content: &ViewContent,
        decision: &Decision,
        entry: Entry,
    ) -> Result<Rc<DecodedValue>> {
        self.scope.store.stats.count_decode();
        let value = Value::decode(&decision.value, self.scope.is_kept, None)?;
        self.scope.note(&value);
        Ok(Rc::new(DecodedValue::uncached(&content.snapshot, entry, value)))
    }

    /// Passes the decrypted and merged text of some entries to `body`, and wipes it afterwards.
    pub(super) fn with_text<T>(&self, entries: &[Entry], body: impl FnOnce(&[u8]) -> Result<T>) -> Result<T> {
        if let [entry] = entries {
            return self.with_plaintext(entry, body);
        }
        let copy = |entry| self.with_plaintext(entry, |bytes| Ok(Zeroizing::new(bytes.to_vec())));
        let values = entries.iter().map(copy).collect::<Result<Vec<_>>>()?;
        let merged = self.scope.layers.combine(values.iter().map(|value| &value[..]));
        body(&Zeroizing::new(merged.unwrap_or_default().into_owned()))
    }

    /// Passes the bytes of a key or the JSON of a field to `body`, unless it is missing. A variable is not resolved.
    pub fn with_bytes<T>(&self, name: &[u8], body: impl FnOnce(&[u8]) -> Result<T>) -> Result<Option<T>> {
        let content = self.content()?;
        let mut unused_stamp = 0;
        let prefixes = self.scope.layers.prefixes();
        let result = if let Some(places) = self.contested_places(name)? {
            let decided = self.decide(&content, &places, &mut unused_stamp)?;
            self.note_read(
                name,
                decided.as_ref().map_or(0, |(decision, _)| decision.key.len()),
            );
            decided.map(|(decision, _)| body(&decision.value)).transpose()?
        } else if let Some((key, entries)) = self.longest_key(&content, prefixes, name, &mut unused_stamp)? {
            self.note_read(name, key.len());
            self.with_text(&entries, |text| {
                let Some(path) = name.get(key.len() + 1..) else {
                    return body(text).map(Some);
                };
                if is_wrapper(entries[0].key, text) {
                    return Ok(None);
                }
                let field = json::find(text, path);
                if sealed::hides(text, field) {
                    return Err(Error::needs_keyring(key).into());
                }
                field.map(body).transpose()
            })?
        } else {
            self.note_read(name, 0);
            None
        };
        self.scope.store.stats.count_read(result.is_some());
        Ok(result)
    }

    /// Passes the value of a key or a field in the first layer to `body`, with the entry of its key.
    pub fn with_first_layer<T>(&self, name: &[u8], body: impl FnOnce(Shared, &Entry) -> T) -> Result<T> {
        let content = self.content()?;
        let mut unused_stamp = 0;
        let layer = &self.scope.layers.prefixes()[..1];
        let found = self.longest_key(&content, layer, name, &mut unused_stamp)?;
        self.note_read(name, found.as_ref().map_or(0, |(key, _)| key.len()));

        let mut result = None;
        if let Some((key, entries)) = found {
            let decoded = self.get_or_decode(&content.snapshot, key, &entries)?;
            let value = match name.get(key.len() + 1..) {
                Some(path) => decoded.field(key, path)?.map(Shared::copy_of),
                None => Some(Shared::copy_of(&self.unwrap(key, decoded)?.value.zval)),
            };
            result = value.map(|value| body(value, &entries[0]));
        }
        self.scope.store.stats.count_read(result.is_some());
        result.ok_or_else(|| self.not_found_error_in(layer, name, 0))
    }
}
