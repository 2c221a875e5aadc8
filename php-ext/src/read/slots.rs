//! The hash table of the names that a scope has read.
//!
//! It uses the hash that PHP has already stored in a string, and a lookup calls no function. A read of a
//! cached value therefore needs no stack frame. A request finds little of this in the processor's caches, so the slots
//! lie side by side in the order of their first reads, which the next request usually repeats.

use std::cell::Cell;
use std::ptr;
use std::rc::Rc;

use ext_php_rs::ffi;
use ext_php_rs::types::{ZendStr, Zval};

use super::CompiledFlag;
use super::cache::DecodedValue;
use crate::engine::zval::{self, Shared};

const MIN_BUCKETS: usize = 16;
/// Absent names are not pruned below this number of slots.
const MIN_PRUNE_AT: usize = 1024;
const WORD: usize = size_of::<usize>();

/// What `has()` and `isset()` learn about a name.
#[derive(Clone, Copy, PartialEq)]
pub enum Presence {
    Absent,
    Null,
    NotNull,
}

/// The cached state of one name. The fields that most reads need come first.
///
/// The fast path notes nothing in the journal. So a slot that has been filled, perhaps for the read of another name,
/// answers there only after the slow path has noted a read of its own name.
#[repr(C)]
pub struct Slot {
    /// The last view in which the value was current, or a [stamp](super::groups) if it depends on a release.
    pub view: Cell<u64>,
    /// The first and the last word of `key`. They identify a short key, and rule out most others.
    ends: (usize, usize),
    /// The value of `source`, or a part of it. It is undefined if the name does not exist or needs the slow path.
    zval: Shared,
    next: *const Slot,
    /// The length of the key followed by its bytes, as in a PHP string.
    key: Box<[u8]>,
    /// The flag of `source`, or null.
    flag: *const CompiledFlag,
    /// Set until a read of the name has been noted, and for a key whose value is withheld.
    pub needs_slow_path: bool,
    /// `None` until a read or a test of the name has been noted.
    pub presence: Option<Presence>,
    /// False for an absent key with a dot, until the name is read as a path.
    pub(super) is_final: bool,
    is_withheld: bool,
    /// Length of the part of the name that is an existing key, or 0.
    pub(super) key_length: usize,
    hash: u64,
    source: Option<Rc<DecodedValue>>,
    /// What `zval` will be once a read has been noted.
    unnoted: Option<Shared>,
}

impl Slot {
    /// Returns the value, or `None` if there is none or the name [needs the slow path](Slot::needs_slow_path).
    #[inline(always)]
    pub fn value(&self) -> Option<&Zval> {
        Some(&*self.zval).filter(|value| zval::type_of(value) != ffi::IS_UNDEF)
    }

    /// Returns whether the name has a value, even a withheld one.
    pub(super) fn exists(&self) -> bool {
        self.source.is_some()
    }

    /// Lets the fast path answer tests of presence.
    pub(super) fn allow_tests(&mut self) {
        let value = self.unnoted.as_ref().unwrap_or(&self.zval);
        self.presence = Some(if !self.exists() {
            Presence::Absent
        } else if zval::type_of(value) == ffi::IS_NULL {
            Presence::Null
        } else {
            Presence::NotNull
        });
    }

    /// Lets the fast path answer all reads, unless the value is withheld.
    pub(super) fn allow_reads(&mut self) {
        self.allow_tests();
        if let Some(value) = self.unnoted.take() {
            self.zval = value;
        }
        self.needs_slow_path = self.is_withheld;
    }

    /// Returns the flag, if the slot is in a scope of flags and its key exists.
    #[inline(always)]
    pub fn flag(&self) -> Option<&CompiledFlag> {
        // SAFETY: `source` keeps the flag.
        unsafe { self.flag.as_ref() }
    }

    /// Returns the value if the name is an existing key.
    pub(super) fn value_of_key(&self) -> Option<&Rc<DecodedValue>> {
        self.source.as_ref().filter(|_| self.key_length == self.ends.0)
    }

    pub(super) fn name(&self) -> &[u8] {
        &self.key[WORD..]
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

    fn fill(&mut self, view: u64, found: Option<(&Zval, &Rc<DecodedValue>)>, key_length: usize) {
        self.view.set(view);
        self.key_length = key_length;
        self.zval = Shared::new(zval::undefined());
        self.unnoted = found.map(|found| Shared::copy_of(found.0));
        (self.needs_slow_path, self.presence) = (true, None);
        (self.is_final, self.is_withheld) = (true, false);
        self.source = found.map(|found| found.1.clone());
        let flag = self
            .source
            .as_ref()
            .and_then(|source| source.value.flag.as_deref());
        self.flag = flag.map_or(ptr::null(), ptr::from_ref);
    }
}

pub struct Slots {
    /// Their number is a power of two. They and the chains point into `slots`.
    buckets: Box<[*const Slot]>,
    /// The number of buckets minus one.
    mask: usize,
    slots: Vec<Slot>,
    prune_at: usize,
}

impl Slots {
    pub fn new() -> Slots {
        Slots {
            buckets: Box::new([ptr::null()]),
            mask: 0,
            slots: Vec::new(),
            prune_at: MIN_PRUNE_AT,
        }
    }

    pub fn len(&self) -> usize {
        self.slots.len()
    }

    #[inline(always)]
    fn search(&self, hash: u64, matches: impl Fn(&Slot) -> bool) -> Option<&Slot> {
        // SAFETY: the mask keeps the index in bounds, and the slots are linked again whenever they move.
        unsafe {
            let mut slot = self.buckets.get_unchecked(hash as usize & self.mask).as_ref()?;
            while !matches(slot) {
                slot = slot.next.as_ref()?;
            }
            Some(slot)
        }
    }

    /// Looks up a PHP string. It may find nothing if the string's hash has not been computed yet.
    #[inline(always)]
    pub fn get_string(&self, key: &ZendStr) -> Option<&Slot> {
        self.search(key.h, |slot| slot.has_key(key))
    }

    #[inline(always)]
    pub fn get(&self, key: &[u8], hash: u64) -> Option<&Slot> {
        self.search(hash, |slot| slot.hash == hash && slot.name() == key)
    }

    /// Stores the value that `key` has in a view. Only [`Slot::value_of_key`] shows one that `is_withheld`.
    pub fn set_key(
        &mut self,
        key: &[u8],
        hash: u64,
        view: u64,
        value: Option<&Rc<DecodedValue>>,
        is_withheld: bool,
    ) {
        let slot = self.slot_of(key, hash);
        let found = value.map(|source| (&*source.value.zval, source));
        slot.fill(view, found, value.map_or(0, |_| key.len()));
        slot.is_final = value.is_some() || !key.contains(&b'.');
        if is_withheld {
            (slot.is_withheld, slot.unnoted) = (true, None);
        }
    }

    /// Stores the value of a name that is no key in a view, with its document.
    pub fn set_path(
        &mut self,
        name: &[u8],
        hash: u64,
        view: u64,
        found: Option<(&Zval, &Rc<DecodedValue>)>,
        key_length: usize,
    ) {
        self.slot_of(name, hash).fill(view, found, key_length);
    }

    /// Returns the position of one of these slots. It holds until a slot is added or dropped.
    pub(super) fn index_of(&self, slot: &Slot) -> usize {
        (ptr::from_ref(slot).addr() - self.slots.as_ptr().addr()) / size_of::<Slot>()
    }

    pub(super) fn by_index(&self, index: usize) -> &Slot {
        &self.slots[index]
    }

    /// Finds or adds a slot, which the caller must fill.
    fn slot_of(&mut self, key: &[u8], hash: u64) -> &mut Slot {
        if let Some(index) = self.get(key, hash).map(|slot| self.index_of(slot)) {
            return self.at(index);
        }
        if self.len() >= self.prune_at {
            // Deleted keys and keys that never existed must not accumulate in a long-running process.
            self.retain(|slot| slot.source.is_some());
            self.prune_at = MIN_PRUNE_AT.max(2 * self.len());
        }
        if self.len() == self.slots.capacity() {
            self.slots.reserve(1);
            self.link_all();
        }
        let stored = [&key.len().to_ne_bytes(), key].concat();
        let last_word = usize::from_ne_bytes(*stored.last_chunk().expect("the length is a word"));
        self.slots.push(Slot {
            view: Cell::default(),
            ends: (key.len(), last_word),
            zval: Shared::new(zval::undefined()),
            next: ptr::null(),
            key: stored.into(),
            flag: ptr::null(),
            needs_slow_path: true,
            presence: None,
            is_final: false,
            is_withheld: false,
            key_length: 0,
            hash,
            source: None,
            unnoted: None,
        });
        self.link(self.len() - 1);
        self.at(self.len() - 1)
    }

    /// Unlike indexing, this borrows one slot only, and so leaves the pointers to the others valid.
    pub(super) fn at(&mut self, index: usize) -> &mut Slot {
        assert!(index < self.len());
        // SAFETY: the index is in bounds.
        unsafe { &mut *self.slots.as_mut_ptr().add(index) }
    }

    /// Drops the slots of values that the cache has dropped, and those that were last read before a view.
    pub fn prune(&mut self, oldest_view: u64) {
        self.retain(|slot| {
            slot.view.get() >= oldest_view && slot.source.as_ref().is_some_and(|source| !source.is_dropped())
        });
    }

    fn retain(&mut self, keep: impl Fn(&Slot) -> bool) {
        self.slots.retain(keep);
        self.slots.shrink_to(2 * self.len());
        self.link_all();
    }

    fn link(&mut self, index: usize) {
        let bucket = self.at(index).hash as usize & self.mask;
        self.at(index).next = self.buckets[bucket];
        self.buckets[bucket] = self.slots.as_mut_ptr().wrapping_add(index);
    }

    fn link_all(&mut self) {
        let count = (4 * self.slots.capacity()).next_power_of_two().max(MIN_BUCKETS);
        (self.buckets, self.mask) = (vec![ptr::null(); count].into(), count - 1);
        (0..self.len()).for_each(|index| self.link(index));
    }
}
