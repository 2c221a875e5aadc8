//! Reads all keys that start with a prefix, as a flat or a nested array.

use std::hash::{BuildHasher, Hash, Hasher};
use std::rc::Rc;

use bytes::Bytes;
use cfgstore_client::environment::without_variables;
use cfgstore_client::paths::prefix::{self, PROMOTION_LIST_MEMBER, is_open_ended, is_promotion_name};
use cfgstore_client::paths::tree::Tree;
use cfgstore_common::prefix_range_end;
use cfgstore_local::environment::is_variable;
use cfgstore_local::from_mirror;
use cfgstore_local::releases::Group;
use cfgstore_mirror::Entry;
use ext_php_rs::types::{ZendHashTable, Zval};
use foldhash::fast::FixedState;

use super::Reader;
use super::cache::{Decoded, Load};
use super::reader::Content;
use super::scope::denied;
use super::value::Value;
use crate::engine::convert::{Map, convert, plain};
use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::Result;

/// Beyond this number, a scope forgets its oldest short listing, or else its oldest.
const MAX_LISTINGS: usize = 64;
const SHORT_LISTING_KEYS: usize = 8;
/// One transaction can delete a page.
const PAGE_KEYS: usize = 128;

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Flat,
    Nested,
    Section,
}

/// The last result of `all()` or `tree()` for a prefix.
pub struct Listing {
    prefix: Box<[u8]>,
    shape: Shape,
    /// See [`Reader::groups`].
    groups: Vec<(i64, Group)>,
    /// The last view in which it was current.
    view: u64,
    digest: Option<u64>,
    /// It is kept only from the second equal result on, because a replaced one occupies memory for a minute.
    array: Option<Value>,
    values: Vec<Rc<Decoded>>,
}

impl Listing {
    /// See [`Scope::prune`](super::Scope::prune).
    pub(super) fn stays(&self, oldest_view: u64, load: &mut Load) -> bool {
        let stays = self.view >= oldest_view && !self.values.iter().any(|value| value.is_dropped());
        if stays {
            load.items += self.values.len();
            load.bytes += self.array.as_ref().map_or(0, |array| array.size_bytes);
        }
        stays
    }
}

/// The keys without their layer, in byte order, and their values.
type Values<'a> = Vec<(&'a [u8], Rc<Decoded>)>;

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
        let (snapshot, layer) = (self.snapshot()?, &self.scope.layers.prefixes()[..1]);
        let [start, mut next] = [prefix, from.max(prefix)].map(|key| [&layer[0], key].concat());
        if !snapshot.covers_prefix(&start) {
            return Err(denied(layer, "all keys that start with", prefix));
        }
        let mut keys = Vec::new();
        while keys.len() < PAGE_KEYS
            && let Some(key) = snapshot
                .first_key_from(&next)
                .map_err(|error| from_mirror(&error))?
            && key.starts_with(&start)
        {
            let entry = snapshot.get(key).map_err(|error| from_mirror(&error))?;
            if entry.is_some_and(|it| !prefix::is_promotion_list(key, it.value))
                && !is_variable(&snapshot, key)
            {
                keys.push(Bytes::copy_from_slice(&key[layer[0].len()..]));
            }
            next = [key, b"\0"].concat();
        }
        Ok(keys)
    }

    fn list(&self, prefix: &[u8], shape: Shape) -> Result<Zval> {
        let (listings, stats) = (&self.scope.listings, &self.scope.store.stats);
        let groups = self.groups(prefix)?;
        let is_wanted = |it: &Listing| it.shape == shape && *it.prefix == *prefix && it.groups == groups;
        if let Some(listing) = listings
            .borrow_mut()
            .iter_mut()
            .find(|listing| is_wanted(listing))
            && let Some(array) = &listing.array
            && (self.is_unchanged_since(listing.view, prefix)
                || listing.digest.is_some() && listing.digest == self.digest(prefix))
        {
            listing.view = self.view;
            stats.count_read(!listing.values.is_empty());
            return Ok(array.zval.shallow_clone());
        }
        let (content, starts) = (self.content()?, self.scope.layers.below(prefix));
        if let Some(newest) = self.newest_if_equal(prefix) {
            return newest.list(prefix, shape);
        }
        let (values, is_released) = self.values(&content, starts.prefixes(), prefix)?;
        stats.count_read(!values.is_empty());
        self.scope.store.note_read(self.revision(), |journal, read_at| {
            journal.note_prefix(&self.scope.prefixed(prefix), read_at);
        });
        let is_equal = |last: &Listing| {
            (last.values.iter().map(Rc::as_ptr)).eq(values.iter().map(|value| Rc::as_ptr(&value.1)))
        };
        let last = listings
            .borrow_mut()
            .extract_if(.., |last| is_wanted(last))
            .last();
        let (result, array) = match last.filter(is_equal).map(|last| last.array) {
            Some(Some(array)) => (Shared::copy_of(&array.zval), Some(array)),
            last => {
                let result = Shared::new(arrange(&values, prefix, shape)?);
                let array = last.map(|_| Value::of_array(&result, self.scope.is_kept));
                (result, array)
            }
        };
        let digest = array.as_ref().and_then(|_| self.digest(prefix));
        // During a release, the next request may be in the other group.
        if !is_released || !groups.is_empty() {
            array.iter().for_each(|array| self.scope.note(array));
            let mut listings = listings.borrow_mut();
            // Code that ran while the array was made may have listed the same prefix.
            listings.retain(|other| !is_wanted(other));
            if listings.len() == MAX_LISTINGS {
                let short = listings
                    .iter()
                    .position(|it| it.values.len() <= SHORT_LISTING_KEYS);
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

    /// Returns the release and the request's group for each released key of a listing, so that each group has its own.
    /// It returns none with layers, where a hidden key must draw no lot, and once a release has ended under the request.
    fn groups(&self, prefix: &[u8]) -> Result<Vec<(i64, Group)>> {
        let choice = self.choice().filter(|it| !it.steps.has_ended());
        let (Some(choice), [layer]) = (choice, self.scope.layers.prefixes()) else {
            return Ok(Vec::new());
        };
        let (snapshot, start) = (self.snapshot()?, [layer, prefix].concat());
        let mut candidates = choice.candidates(&snapshot, &start)?;
        candidates.retain(|it| snapshot.covers_prefix(&start) && !is_variable(&snapshot, it.key));
        Ok(Vec::from_iter(
            candidates.iter().map(|it| (it.step.id, choice.group(it.step))),
        ))
    }

    /// Lets a view that was left behind use the listings that outlive its request, while its keys are unchanged.
    fn newest_if_equal(&self, prefix: &[u8]) -> Option<Reader> {
        let (store, origin) = (&self.scope.store, self.scope.origin.clone()?);
        let snapshot = store
            .held_snapshot()
            .filter(|_| !store.has_releases() && self.choice().is_none())?;
        let newest = Reader::at(origin, store.view(), snapshot, None);
        let is_equal = || {
            self.digest(prefix)
                .is_some_and(|it| Some(it) == newest.digest(prefix))
        };
        (newest.is_unchanged_since(self.view, prefix) || is_equal()).then_some(newest)
    }

    /// Identifies the keys of a listing where the mirror does not list its changes, as after the release of a lock.
    fn digest(&self, prefix: &[u8]) -> Option<u64> {
        let snapshot = self.held_snapshot().filter(|_| self.choice().is_none())?;
        let mut hasher = FixedState::default().build_hasher();
        (snapshot.mirror_id(), snapshot.cluster_id()).hash(&mut hasher);
        for start in self.scope.layers.below(prefix).prefixes() {
            let end = Some(prefix_range_end(start))
                .filter(|end| !start.is_empty() && end > start && snapshot.covers_prefix(start))?;
            snapshot.digest(start, &end).ok()?.hash(&mut hasher);
        }
        Some(hasher.finish())
    }

    fn is_unchanged_since(&self, view: u64, prefix: &[u8]) -> bool {
        self.has_no_change_since(view, |key| {
            self.scope.names_of(key).any(|name| name.starts_with(prefix))
        })
    }

    pub(super) fn has_no_change_since(&self, view: u64, matters: impl Fn(&[u8]) -> bool) -> bool {
        let changes = self.scope.store.cache.changes.borrow();
        view == self.view
            || (self.view == changes.view() && changes.unchanged_since(view, usize::MAX, matters) == view)
    }

    /// `starts` has `prefix` in each layer. Also returns whether a release has one of the keys.
    fn values<'a>(
        &self,
        Content { snapshot, choice }: &'a Content,
        starts: &'a [Vec<u8>],
        prefix: &[u8],
    ) -> Result<(Values<'a>, bool)> {
        let layers = self.scope.layers.prefixes();
        let (mut values, mut layered_keys, mut is_released) = (Vec::new(), Vec::new(), false);
        let value_of = |key, entry: Entry| Result::Ok((key, self.decoded(snapshot, key, &[entry])?));
        for (layer, start) in layers.chunks(1).zip(starts) {
            if !snapshot.covers_prefix(start) {
                return Err(denied(layer, "all keys that start with", prefix));
            }
            let mut candidates = match choice {
                Some(choice) => choice.candidates(snapshot, start)?,
                None => Vec::new(),
            };
            candidates.retain(|it| !is_variable(snapshot, it.key));
            let mut is_listed = without_variables();
            for entry in snapshot.iter_prefix(start) {
                let entry = entry.map_err(|error| from_mirror(&error))?;
                match &entry.key[layer[0].len()..] {
                    _ if !is_listed(entry.key, entry.value) => {}
                    key if layers.len() > 1 => layered_keys.push(key),
                    _ if (candidates.binary_search_by_key(&entry.key, |found| found.key)).is_ok() => {}
                    key => values.push(value_of(key, entry)?),
                }
            }
            for candidate in &candidates {
                let key = &candidate.key[layer[0].len()..];
                let Some(choice) = choice.as_ref().filter(|_| layers.len() == 1) else {
                    layered_keys.push(key);
                    continue;
                };
                let stored = snapshot.get(candidate.key).map_err(|error| from_mirror(&error))?;
                if let Some(entry) = choice.choose(candidate, stored) {
                    values.push(value_of(key, entry)?);
                }
            }
            if !candidates.is_empty() {
                values.sort_by_key(|(key, _)| *key);
                is_released = true;
            }
        }
        // The empty key cannot be read from layers.
        layered_keys.retain(|key| !key.is_empty());
        layered_keys.sort_unstable();
        layered_keys.dedup();
        for key in layered_keys {
            let slot = self.key_slot(key)?;
            values.extend((slot.as_deref()).and_then(|slot| Some((key, slot.value_of_key()?.clone()))));
        }
        Ok((values, is_released))
    }
}

fn arrange(values: &Values, prefix: &[u8], shape: Shape) -> Result<Zval> {
    // A flat listing of the whole store may be a backup, so it stays complete.
    let is_complete = shape == Shape::Flat && prefix.is_empty();
    let values = (values.iter())
        .filter(|(key, decoded)| is_complete && key.starts_with(b"/") || is_setting(key, &decoded.value.zval))
        .map(|(key, decoded)| (*key, Shared::copy_of(&decoded.value.zval)));
    if shape == Shape::Flat {
        return convert(&Map(&Vec::from_iter(values)));
    }
    if shape == Shape::Section {
        return super::section::arrange(values, prefix);
    }
    nest(values.map(|(key, value)| (&key[prefix.len()..], value)))
}

/// Returns the values in an array that is nested by the slashes of their keys.
pub fn nest<'a>(values: impl Iterator<Item = (&'a [u8], Shared)>) -> Result<Zval> {
    let tree = Tree::of(values).map_err(cfgstore_client::Error::from)?;
    protect(|| nested(&tree, None))
}

fn is_setting(key: &[u8], value: &Zval) -> bool {
    is_open_ended(key) || !is_promotion_list(value)
}

/// Tests the decoded value, which already reflects the keyring, the layers and any release.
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

/// Converts a tree. `inherited` is what a shorter key has at this place. This may bail out.
fn nested(tree: &Tree<Shared>, inherited: Option<&Zval>) -> Zval {
    let own = tree.value.as_deref().or(inherited);
    if let Some(value) = own.filter(|_| tree.children.is_empty()) {
        return value.shallow_clone();
    }
    let own = own.and_then(zval::as_array);
    let mut array = own.map_or_else(ZendHashTable::new, ZendHashTable::to_owned);
    for (name, child) in &tree.children {
        let value = Shared::new(nested(child, own.and_then(|own| zval::find(own, name))));
        // SAFETY: the pointer and the length come from a slice. `own` keeps a replaced value alive.
        unsafe { sys::cfg_array_insert(&mut array, name.as_ptr(), name.len(), &value) };
    }
    plain(array)
}
