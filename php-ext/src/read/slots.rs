//! The hash table of cached values.
//!
//! It uses the hash that PHP has already stored in a string, and a lookup calls no function. A read of a
//! cached value therefore needs no stack frame.

use std::cell::Cell;
use std::mem::replace;

use ext_php_rs::ffi;
use ext_php_rs::types::{ZendStr, Zval};

use super::CompiledFlag;
use super::value::Value;
use super::version::Version;
use crate::engine::zval;

const MIN_BUCKETS: usize = 16;
/// Outdated slots are not pruned below this number of slots.
const MIN_PRUNE_AT: usize = 1024;
/// One release gives a key one other value. Merged layers, of which three are in different releases, give it seven.
const MAX_OTHER_VALUES: usize = 7;
const WORD: usize = size_of::<usize>();

/// The cached state of one name.
pub struct Slot {
    /// The last view in which the value was current, or a [stamp](super::lottery) if it depends on a lot.
    pub view: Cell<u64>,
    /// `None` if the name is no key and was read as a path. Such a slot is filled again in each view.
    pub(super) version: Option<Version>,
    /// Set for an absent key with a dot, until the name is read as a path.
    pub may_be_path: bool,
    /// Length of the part of the name that is an existing key, or 0.
    pub(super) key_length: usize,
    value: Value,
    hash: u64,
    /// The length of the key followed by its bytes, as in a PHP string.
    key: Box<[u8]>,
    /// The first and the last word of `key`. They identify a short key, and rule out most others.
    ends: (usize, usize),
    next: Option<Box<Slot>>,
    /// Set if `view` is a stamp.
    released: Option<Box<Released>>,
}

/// Until when a value is current.
#[derive(Clone, Copy)]
pub struct Validity {
    pub view: u64,
    /// The same number, unless the value depends on a lot.
    pub stamp: u64,
}

#[derive(Default)]
struct Released {
    view: u64,
    /// The values of the key for requests with other lots, the most recently used one last.
    others: Vec<(Version, Value)>,
}

impl Slot {
    /// Returns the value, or `None` if there is none or the name [may be a path](Slot::may_be_path).
    #[inline(always)]
    pub fn value(&self) -> Option<&Zval> {
        Some(&*self.value.zval).filter(|value| zval::type_of(value) != ffi::IS_UNDEF)
    }

    /// Returns the flag, if the slot is in a scope of flags and its key exists.
    #[inline(always)]
    pub fn flag(&self) -> Option<&CompiledFlag> {
        self.value.flag.as_deref()
    }

    /// Returns the value if the name is an existing key.
    pub(super) fn value_of_key(&self) -> Option<&Zval> {
        self.value().filter(|_| self.version.is_some())
    }

    pub(super) fn name(&self) -> &[u8] {
        &self.key[WORD..]
    }

    /// Returns whether the value depended on a lot when it was last read.
    pub(super) fn is_released(&self) -> bool {
        self.released.is_some()
    }

    /// Confirms the value of a slot that does not and did not depend on a lot. Returns whether it is such a slot.
    pub(super) fn confirm(&self, validity: Validity) -> bool {
        let is_plain = self.released.is_none() && validity.stamp == validity.view;
        if is_plain {
            self.view.set(validity.view);
        }
        is_plain
    }

    /// Returns whether the slot has a value that was needed in a view.
    fn is_used_in(&self, view: u64) -> bool {
        match &self.released {
            Some(released) => {
                released.view == view && (self.value().is_some() || !released.others.is_empty())
            }
            None => self.view.get() == view && self.value().is_some(),
        }
    }

    /// Stores a value. While the key is released, the previous one is kept for the other group.
    fn fill(&mut self, validity: Validity, value: Value, version: Option<Version>, key_length: usize) {
        self.may_be_path = version.is_some() && key_length == 0 && self.key[WORD..].contains(&b'.');
        self.key_length = key_length;
        self.view.set(validity.stamp);
        let previous = (
            replace(&mut self.version, version),
            replace(&mut self.value, value),
        );
        if validity.stamp == validity.view {
            self.released = None;
            return;
        }
        let released = self.released.get_or_insert_default();
        released.view = validity.view;
        if let (Some(version), value) = previous
            && zval::type_of(&value.zval) != ffi::IS_UNDEF
        {
            if released.others.len() == MAX_OTHER_VALUES {
                released.others.remove(0);
            }
            released.others.push((version, value));
        }
    }

    /// Compares word by word from the end. The last word may overlap the length, which precedes both texts.
    #[inline(always)]
    fn has_key(&self, key: &ZendStr) -> bool {
        let (ours, theirs) = (self.key.as_ptr(), (&raw const key.len).cast::<u8>());
        // SAFETY: both start with their length. If it is equal, both have `WORD + key.len` bytes, and no
        // offset exceeds `key.len`.
        let word =
            |text: *const u8, offset: usize| unsafe { text.add(offset).cast::<usize>().read_unaligned() };
        if self.ends.0 != key.len || self.ends.1 != word(theirs, key.len) {
            return false;
        }
        let mut offset = key.len;
        while offset > WORD {
            offset -= WORD;
            if word(ours, offset) != word(theirs, offset) {
                return false;
            }
        }
        true
    }
}

pub struct Slots {
    /// The number of buckets is a power of two.
    buckets: Vec<Option<Box<Slot>>>,
    /// The number of buckets minus one.
    mask: usize,
    count: usize,
    prune_at: usize,
}

impl Slots {
    pub fn new() -> Slots {
        Slots {
            buckets: empty_buckets(MIN_BUCKETS),
            mask: MIN_BUCKETS - 1,
            count: 0,
            prune_at: MIN_PRUNE_AT,
        }
    }

    #[inline(always)]
    fn index(&self, hash: u64) -> usize {
        hash as usize & self.mask
    }

    #[inline(always)]
    fn search(&self, hash: u64, matches: impl Fn(&Slot) -> bool) -> Option<&Slot> {
        // SAFETY: the mask keeps `index` in bounds.
        let mut slot = unsafe { self.buckets.get_unchecked(self.index(hash)) }.as_deref()?;
        while !matches(slot) {
            slot = slot.next.as_deref()?;
        }
        Some(slot)
    }

    /// Looks up a PHP string. It may find nothing if the string's hash has not been computed yet.
    #[inline(always)]
    pub fn get_string(&self, key: &ZendStr) -> Option<&Slot> {
        self.search(key.h, |slot| slot.has_key(key))
    }

    #[inline(always)]
    pub fn get(&self, key: &[u8], hash: u64) -> Option<&Slot> {
        self.search(hash, |slot| slot.hash == hash && slot.key[WORD..] == *key)
    }

    fn get_mut(&mut self, key: &[u8], hash: u64) -> Option<&mut Slot> {
        let index = self.index(hash);
        let mut slot = self.buckets[index].as_deref_mut()?;
        while slot.hash != hash || slot.key[WORD..] != *key {
            slot = slot.next.as_deref_mut()?;
        }
        Some(slot)
    }

    /// Removes the value with a wanted version from the slot of a key, which must be set again at once.
    pub fn take(
        &mut self,
        key: &[u8],
        hash: u64,
        is_wanted: impl Fn(&Version) -> bool,
    ) -> Option<(Version, Value)> {
        let slot = self.get_mut(key, hash)?;
        if let Some(version) = slot.version.take_if(|version| is_wanted(version)) {
            return Some((version, replace(&mut slot.value, Value::absent())));
        }
        let others = &mut slot.released.as_mut()?.others;
        let index = others.iter().position(|(version, _)| is_wanted(version))?;
        Some(others.remove(index))
    }

    /// Stores the value that `key` has in the current view.
    pub fn set_key(&mut self, key: &[u8], hash: u64, validity: Validity, value: Value, version: Version) {
        let exists = zval::type_of(&value.zval) != ffi::IS_UNDEF;
        let key_length = if exists { key.len() } else { 0 };
        self.set(key, hash, validity, value, Some(version), key_length);
    }

    /// Stores the value of a name that is no key in the current view.
    pub fn set_path(&mut self, name: &[u8], hash: u64, validity: Validity, value: Value, key_length: usize) {
        self.set(name, hash, validity, value, None, key_length);
    }

    fn set(
        &mut self,
        key: &[u8],
        hash: u64,
        validity: Validity,
        value: Value,
        version: Option<Version>,
        key_length: usize,
    ) {
        if let Some(slot) = self.get_mut(key, hash) {
            return slot.fill(validity, value, version, key_length);
        }
        if self.count >= self.prune_at {
            // Deleted keys and keys that never existed must not accumulate in a long-running process.
            self.prune_at = MIN_PRUNE_AT.max(2 * self.prune(validity.view, |_| false));
        }
        if 4 * self.count >= self.buckets.len() {
            self.rebuild(2 * self.buckets.len(), |_| true);
        }
        let stored = [&key.len().to_ne_bytes(), key].concat();
        let last_word = usize::from_ne_bytes(*stored.last_chunk().expect("the length is a word"));
        let mut slot = Box::new(Slot {
            view: Cell::default(),
            version: None,
            may_be_path: false,
            key_length: 0,
            value: Value::absent(),
            hash,
            key: stored.into(),
            ends: (key.len(), last_word),
            next: None,
            released: None,
        });
        slot.fill(validity, value, version, key_length);
        self.link(slot);
    }

    /// Drops the slots that `keep` declines, and returns how many are left. Those of the current view always stay,
    /// because the slots of its paths point into their values.
    pub fn prune(&mut self, view: u64, keep: impl Fn(&Slot) -> bool) -> usize {
        self.rebuild(self.buckets.len(), |slot| slot.is_used_in(view) || keep(slot));
        self.count
    }

    fn link(&mut self, mut slot: Box<Slot>) {
        let index = self.index(slot.hash);
        slot.next = self.buckets[index].take();
        self.buckets[index] = Some(slot);
        self.count += 1;
    }

    fn rebuild(&mut self, buckets: usize, keep: impl Fn(&Slot) -> bool) {
        let chains = replace(&mut self.buckets, empty_buckets(buckets));
        self.mask = buckets - 1;
        self.count = 0;
        for mut chain in chains {
            while let Some(mut slot) = chain {
                chain = slot.next.take();
                if keep(&slot) {
                    self.link(slot);
                }
            }
        }
    }

    pub fn clear(&mut self) {
        self.count = 0;
        for chain in &mut self.buckets {
            while let Some(slot) = chain.take() {
                *chain = slot.next;
            }
        }
    }
}

impl Drop for Slots {
    /// The default destructor would recurse along each chain.
    fn drop(&mut self) {
        self.clear();
    }
}

fn empty_buckets(count: usize) -> Vec<Option<Box<Slot>>> {
    (0..count).map(|_| None).collect()
}
