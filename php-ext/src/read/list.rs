//! Reads all keys that start with a prefix as one PHP array, for `all()`, `tree()` and `section()`.
//!
//! A framework asks for the same prefix in every request, so each scope keeps its last [`Listing`]s, and returns the
//! same array for as long as none of its keys changes.
//!
//! A *scope* is a client's key prefix, or several that are read as *layers*. A *view* is a numbered snapshot of the
//! store. During a gradual release, a key may have a *candidate*, a new value that only one *group* of requests reads.
//!
//! The *variables* of an environment (an application's environment variables) are keys too, but listings leave them
//! out.

use std::borrow::Cow;
use std::hash::{BuildHasher, Hash, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use cfgstore_client::environment::without_variables;
use cfgstore_client::on_spare_stack;
use cfgstore_client::paths::prefix::{self, PROMOTION_LIST_MEMBER, is_open_ended, is_promotion_name};
use cfgstore_client::paths::tree::{Members, Nested, Tree};
use cfgstore_client::paths::{Place, TreePlaces, path};
use cfgstore_common::prefix_range_end;
use cfgstore_local::environment::is_variable;
use cfgstore_local::from_mirror;
use cfgstore_local::releases::Group;
use cfgstore_mirror::Entry;
use ext_php_rs::types::{ZendHashTable, Zval};
use foldhash::fast::FixedState;

use super::Reader;
use super::cache::{CacheSize, DecodedValue};
use super::reader::ViewContent;
use super::scope::denied;
use super::value::Value;
use crate::engine::convert::{Map, convert, plain};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

/// Beyond this number, a scope forgets its oldest short listing, or else its oldest.
const MAX_LISTINGS: usize = 64;
const SHORT_LISTING_KEYS: usize = 8;
/// The size of a page of [`Reader::keys`]. One transaction can delete this many.
const KEYS_PER_PAGE: usize = 128;

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    /// By full key, for `all()`.
    Flat,
    /// Nested by slashes, for `tree()`.
    Nested,
    /// Nested by slashes and dots, for `section()`.
    Section,
}

/// The last result of `all()` or `tree()` for a prefix.
pub struct Listing {
    prefix: Box<[u8]>,
    shape: Shape,
    /// See [`Reader::release_groups`].
    groups: Vec<(i64, Group)>,
    /// The last view in which it was current.
    view: u64,
    /// See [`Reader::digest`].
    digest: Option<u64>,
    /// The result. It is kept only once the same values have been listed twice, and is `None` before. A kept array
    /// still occupies memory for a minute after it is replaced, which would be wasted on keys that change all the time.
    array: Option<Value>,
    values: Vec<Rc<DecodedValue>>,
}

impl Listing {
    /// Returns whether the listing survives a [`Scope::prune`](super::Scope::prune), and then adds it to `load`.
    pub(super) fn survives_prune(&self, oldest_view: u64, load: &mut CacheSize) -> bool {
        let stays = self.view >= oldest_view && !self.values.iter().any(|value| value.is_dropped());
        if stays {
            load.items += self.values.len();
            load.bytes += self.array.as_ref().map_or(0, |array| array.size_bytes);
        }
        stays
    }
}

/// The keys without their layer, in byte order, and their values.
type Values<'a> = Vec<(&'a [u8], Rc<DecodedValue>)>;

impl Reader {
    /// Returns an array of the keys and their values.
    pub fn all(&self, prefix: &[u8]) -> Result<Zval> {
        self.list(prefix, Shape::Flat)
    }

    /// Returns the values in an array that is nested by the slashes after `prefix`.
    pub fn tree(&self, prefix: &[u8]) -> Result<Zval> {
        self.list(prefix, Shape::Nested)
    }

    /// See [`section`](super::section).
    pub fn section(&self, name: &[u8]) -> Result<Zval> {
        self.list(name, Shape::Section)
    }

    /// Returns a page of the keys that [`Reader::all`] finds in the first layer, from `from` on. It decodes no value.
    pub fn keys(&self, prefix: &[u8], from: &[u8]) -> Result<Vec<Bytes>> {
        let snapshot = self.snapshot()?;
        let layer = &self.scope.layers.prefixes()[..1];
        let start = [&layer[0], prefix].concat();
        let mut next = [&layer[0], from.max(prefix)].concat();
        if !snapshot.lists_prefix(&start) {
            return Err(denied(layer, "all keys that start with", prefix));
        }

        let mut keys = Vec::new();
        while keys.len() < KEYS_PER_PAGE
            && let Some(key) = snapshot
                .first_key_from(&next)
                .map_err(|error| from_mirror(&error))?
            && key.starts_with(&start)
        {
            let entry = snapshot.get(key).map_err(|error| from_mirror(&error))?;
            if entry.is_some_and(|entry| !prefix::is_promotion_list(key, entry.value))
                && !is_variable(&snapshot, key)
            {
                keys.push(Bytes::copy_from_slice(&key[layer[0].len()..]));
            }
            next = [key, b"\0"].concat();
        }
        Ok(keys)
    }

    /// Returns the keys below `prefix` as an array of this shape, from the kept listing if that is still current.
    fn list(&self, prefix: &[u8], shape: Shape) -> Result<Zval> {
        let listings = &self.scope.listings;
        let stats = &self.scope.store.stats;
        let groups = self.release_groups(prefix)?;
        let is_wanted = |listing: &Listing| {
            listing.shape == shape && *listing.prefix == *prefix && listing.groups == groups
        };

        // Return the kept array if none of its keys has changed.
        if let Some(listing) = listings
            .borrow_mut()
            .iter_mut()
            .find(|listing| is_wanted(listing))
            && let Some(array) = &listing.array
            && (self.is_unchanged_since(listing.view, prefix)
                || (listing.digest.is_some() && listing.digest == self.digest(prefix)))
        {
            listing.view = self.view;
            stats.count_read(!listing.values.is_empty());
            return Ok(array.zval.shallow_clone());
        }

        // Collect the values.
        let content = self.content()?;
        let starts = self.scope.layers.below(prefix);
        if let Some(newest) = self.newest_reader_if_equal(prefix) {
            return newest.list(prefix, shape);
        }
        let (mut values, is_released) = self.collect_values(&content, starts.prefixes(), prefix, shape)?;
        let mut has_withheld = false;
        for (key, value) in values.iter_mut().filter(|(_, value)| self.is_withheld(value)) {
            *value = self.unwrap(key, value.clone())?;
            has_withheld = true;
        }
        stats.count_read(!values.is_empty());
        self.scope.store.note_read(self.revision(), |journal, read_at| {
            journal.note_listing(
                self.scope.prefix(),
                prefix,
                values.iter().map(|(key, _)| *key),
                read_at,
            );
        });

        // Make the array, unless the last listing had the same values and has kept it.
        let has_same_values = |last: &Listing| {
            let new_values = values.iter().map(|(_, value)| Rc::as_ptr(value));
            last.values.iter().map(Rc::as_ptr).eq(new_values)
        };
        let last = listings
            .borrow_mut()
            .extract_if(.., |last| is_wanted(last))
            .last();
        // The outer `Option` says whether there is an equal listing, and the inner one whether it has kept its array.
        let (result, array) = match last.filter(has_same_values).map(|last| last.array) {
            Some(Some(array)) => (Shared::copy_of(&array.zval), Some(array)),
            equal_listing => {
                let result = Shared::new(build_array(&values, prefix, shape)?);
                // The value of a contested key is decoded for each listing, so no two listings count as equal.
                let is_repeated =
                    equal_listing.is_some() || values.iter().any(|(_, value)| value.is_dropped());
                let array =
                    (is_repeated && !has_withheld).then(|| Value::of_array(&result, self.scope.is_kept));
                (result, array)
            }
        };
        let digest = if array.is_some() {
            self.digest(prefix)
        } else {
            None
        };

        // Keep the listing. During a release, the next request may be in the other group, so a listing with released
        // keys is kept only if it records the groups for which it holds.
        let is_reusable = !has_withheld && (!is_released || !groups.is_empty());
        if is_reusable {
            if let Some(array) = &array {
                self.scope.note(array);
            }
            let mut listings = listings.borrow_mut();
            // Code that ran while the array was made may have listed the same prefix.
            listings.retain(|other| !is_wanted(other));
            if listings.len() == MAX_LISTINGS {
                let short = listings
                    .iter()
                    .position(|listing| listing.values.len() <= SHORT_LISTING_KEYS);
                listings.remove(short.unwrap_or(0));
            }
            listings.push(Listing {
                prefix: prefix.into(),
                shape,
                groups,
                view: self.view,
                digest,
                array,
                values: values.into_iter().map(|(_, value)| value).collect(),
            });
        }
        Ok(result.shallow_clone())
    }

    /// Returns the request's group in the release of each released key below `prefix`, so that each group gets a
    /// listing of its own.
    ///
    /// The result is empty in two cases, in which such a listing is not kept. With layers, asking for the group of a
    /// key that another layer hides would enrol the request in a release that does not affect it. And the values of a
    /// release that has ended during the request are valid for that request alone.
    fn release_groups(&self, prefix: &[u8]) -> Result<Vec<(i64, Group)>> {
        let choice = self.choice().filter(|choice| !choice.steps.has_ended());
        let (Some(choice), [layer]) = (choice, self.scope.layers.prefixes()) else {
            return Ok(Vec::new());
        };
        let snapshot = self.snapshot()?;
        let start = [layer, prefix].concat();

        let mut candidates = choice.candidates(&snapshot, &start)?;
        candidates
            .retain(|candidate| snapshot.lists_prefix(&start) && !is_variable(&snapshot, candidate.key));
        let groups = candidates
            .iter()
            .map(|candidate| (candidate.step.id, choice.group(candidate.step)));
        Ok(groups.collect())
    }

    /// For a `View` that the store has left behind, returns a reader of the newest view if that has the same keys below
    /// `prefix`. The listings of that reader outlive the request.
    fn newest_reader_if_equal(&self, prefix: &[u8]) -> Option<Reader> {
        let store = &self.scope.store;
        let origin = self.scope.origin.clone()?;
        let snapshot = store.held_snapshot()?;
        if store.has_releases() || self.choice().is_some() {
            return None;
        }

        let newest = Reader::at(origin, store.view(), snapshot, None);
        let is_equal = || {
            self.digest(prefix)
                .is_some_and(|digest| Some(digest) == newest.digest(prefix))
        };
        (newest.is_unchanged_since(self.view, prefix) || is_equal()).then_some(newest)
    }

    /// Returns a hash of the keys below `prefix`, or `None` if none is available, as during a release. It is the
    /// fallback for proving that the keys are unchanged when the mirror has no list of its changes, as after the
    /// release of a lock.
    fn digest(&self, prefix: &[u8]) -> Option<u64> {
        let snapshot = self.held_snapshot()?;
        if self.choice().is_some() || self.has_outer_documents(prefix) {
            return None;
        }

        let mut hasher = FixedState::default().build_hasher();
        (snapshot.mirror_id(), snapshot.cluster_id()).hash(&mut hasher);
        for start in self.scope.layers.below(prefix).prefixes() {
            let end = prefix_range_end(start);
            if start.is_empty() || end <= start || !snapshot.lists_prefix(start) {
                return None;
            }
            snapshot.digest(start, &end).ok()?.hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    fn is_unchanged_since(&self, view: u64, prefix: &[u8]) -> bool {
        let has_outer_documents = self.has_outer_documents(prefix);
        let matters =
            |name: &[u8]| name.starts_with(prefix) || (has_outer_documents && prefix.starts_with(name));
        self.has_no_change_since(view, |key| self.scope.names_of(key).any(matters))
    }

    /// Returns whether a document that is shorter than `prefix` may decide the value of a key below it.
    fn has_outer_documents(&self, prefix: &[u8]) -> bool {
        self.scope.layers.prefixes().len() > 1 && path::parent(prefix).is_some()
    }

    /// Returns whether it is known that no key that `matters` has changed between `view` and this reader's view.
    pub(super) fn has_no_change_since(&self, view: u64, matters: impl Fn(&[u8]) -> bool) -> bool {
        let changes = self.scope.store.cache.changes.borrow();
        view == self.view
            || (self.view == changes.view() && changes.unchanged_since(view, usize::MAX, matters) == view)
    }

    /// Returns the values below `prefix`, and whether a release has one of their keys. `starts` has `prefix` in each
    /// layer.
    fn collect_values<'a>(
        &self,
        content: &'a ViewContent,
        starts: &'a [Vec<u8>],
        prefix: &[u8],
        shape: Shape,
    ) -> Result<(Values<'a>, bool)> {
        let ViewContent { snapshot, choice } = content;
        let layers = self.scope.layers.prefixes();
        let mut values = Vec::new();
        // With several layers, the keys are only collected here, and each is then read through all layers.
        let mut layered_keys = Vec::new();
        let mut is_released = false;
        let value_of = |key, entry: Entry| Result::Ok((key, self.get_or_decode(snapshot, key, &[entry])?));

        // Each `layer` is a slice of one prefix, which is the form that `denied` takes.
        for (layer, start) in layers.chunks(1).zip(starts) {
            if !snapshot.lists_prefix(start) {
                return Err(denied(layer, "all keys that start with", prefix));
            }

            let mut candidates = match choice {
                Some(choice) => choice.candidates(snapshot, start)?,
                None => Vec::new(),
            };
            candidates.retain(|candidate| !is_variable(snapshot, candidate.key));

            // The stored keys.
            let mut is_not_variable = without_variables();
            for entry in snapshot.iter_prefix(start) {
                let entry = entry.map_err(|error| from_mirror(&error))?;
                let key = &entry.key[layer[0].len()..];
                if !is_not_variable(entry.key, entry.value) {
                    continue;
                }
                if layers.len() > 1 {
                    layered_keys.push(key);
                } else if candidates
                    .binary_search_by_key(&entry.key, |candidate| candidate.key)
                    .is_err()
                {
                    values.push(value_of(key, entry)?);
                }
            }

            // The keys for which a release proposes another value.
            for candidate in &candidates {
                let key = &candidate.key[layer[0].len()..];
                let (Some(choice), [_only_layer]) = (choice, layers) else {
                    layered_keys.push(key);
                    continue;
                };
                let stored = snapshot.get(candidate.key).map_err(|error| from_mirror(&error))?;
                if let Some(entry) = choice.entry_for_group(candidate, stored) {
                    values.push(value_of(key, entry)?);
                }
            }
            if !candidates.is_empty() {
                values.sort_by_key(|(key, _)| *key);
                is_released = true;
            }
        }

        layered_keys.sort_unstable();
        layered_keys.dedup();
        let keys = layered_keys.iter().copied();
        let tree = match shape {
            Shape::Flat => None,
            Shape::Nested => Some(TreePlaces::new(keys, prefix.len(), false)),
            Shape::Section => Some(TreePlaces::new(keys, 0, true)),
        };
        for key in layered_keys {
            let places = tree
                .as_ref()
                .map_or_else(|| Place::of_name(key), |tree| tree.of_key(key));
            let mut stamp = self.view;
            values.extend(
                self.listed_value(content, &places, &mut stamp)?
                    .map(|value| (key, value)),
            );
            is_released |= stamp != self.view;
        }
        Ok((values, is_released))
    }

    /// Returns the value that a listing of several layers has for the key of the first place.
    fn listed_value(
        &self,
        content: &ViewContent,
        places: &[Place],
        stamp: &mut u64,
    ) -> Result<Option<Rc<DecodedValue>>> {
        let key = places[0].key;
        let entries = self.entries_of(content, self.scope.layers.prefixes(), key, stamp)?;
        let Some(entries) = entries.filter(|entries| !entries.is_empty()) else {
            return Ok(None);
        };
        if places.len() > 1 && self.is_contested(content, places)? {
            let decided = self.decide(content, places, stamp)?;
            let Some((decision, entry)) = decided.filter(|(decision, _)| !decision.is_shown_by_other_key)
            else {
                return Ok(None);
            };
            if self.with_text(&entries, |own| Ok(own != decision.value))? {
                return self.decode_decision(content, &decision, entry).map(Some);
            }
        }
        self.get_or_decode(&content.snapshot, key, &entries).map(Some)
    }
}

/// Puts the values into a PHP array of the given shape.
fn build_array(values: &Values, prefix: &[u8], shape: Shape) -> Result<Zval> {
    // A flat listing of the whole store may be a backup, so it stays complete.
    let lists_whole_store = shape == Shape::Flat && prefix.is_empty();
    let values = values
        .iter()
        .filter(|(key, decoded)| {
            (lists_whole_store && key.starts_with(b"/")) || is_setting(key, &decoded.value.zval)
        })
        .map(|(key, decoded)| (*key, Shared::copy_of(&decoded.value.zval)));
    match shape {
        Shape::Flat => convert(&Map(&Vec::from_iter(values))),
        Shape::Section => super::section::build_section(values, prefix),
        Shape::Nested => nest_by_slashes(values.map(|(key, value)| (&key[prefix.len()..], value))),
    }
}

/// Returns the values in an array that is nested by the slashes of their keys.
pub fn nest_by_slashes<'a>(values: impl Iterator<Item = (&'a [u8], Shared)>) -> Result<Zval> {
    let values = Vec::from_iter(values);
    let tree = Tree::of(values.iter().map(|(key, value)| (*key, &**value)));
    let tree = tree.map_err(cfgstore_client::Error::from)?;
    let nested = on_spare_stack(|| tree.nest(&members_of));
    protect(|| to_array(&nested))
}

fn members_of<'a>(value: &&'a Zval) -> Option<Members<'a, &'a Zval>> {
    let name = |key: std::result::Result<&'a [u8], i64>| match key {
        Ok(name) => Cow::Borrowed(name),
        Err(index) => Cow::Owned(index.to_string().into_bytes()),
    };
    let members = zval::keyed_entries(zval::as_array(value)?);
    Some(members.map(|(key, member)| (name(key), member)).collect())
}

/// Returns false for a promotion list: the document, stored at a prefix itself, with the names that are not promoted
/// to another environment. It is no part of the configuration.
fn is_setting(key: &[u8], value: &Zval) -> bool {
    is_open_ended(key) || !is_promotion_list(value)
}

/// Recognises a promotion list by its decoded value, which already reflects the keyring, the layers and any release.
#[cold]
fn is_promotion_list(value: &Zval) -> bool {
    let document = zval::as_array(value).filter(|members| members.len() == 1);
    let list = document.and_then(|members| zval::find(members, PROMOTION_LIST_MEMBER.as_bytes()));
    list.and_then(zval::as_array).is_some_and(|names| {
        zval::entries(names).all(|(key, name)| {
            key.is_none()
                && zval::as_string(name)
                    .map(zval::bytes)
                    .is_some_and(is_promotion_name)
        })
    })
}

/// Converts a tree into nested arrays. PHP may bail out of this with a long jump, so call it within [`protect`].
fn to_array(nested: &Nested<&Zval>) -> Zval {
    let members = match nested {
        Nested::Value(value) => return value.shallow_clone(),
        Nested::Folder(members) => members,
    };
    let mut array = ZendHashTable::new();
    for (name, member) in members {
        let value = Shared::new(to_array(member));
        // SAFETY: the pointer and the length come from a slice. No name is inserted twice, so no value is destroyed.
        unsafe { sys::cfg_array_insert(&mut array, name.as_ptr(), name.len(), &value) };
    }
    plain(array)
}
