//! Keys and ranges of keys.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Bound;

pub use cfgstore_common::prefix_range_end;
use triomphe::ThinArc;

/// Maximum key length in bytes. etcd has no such limit; ours keeps index entries small.
pub const MAX_KEY_BYTES: usize = 64 * 1024;

/// A reference-counted key, one pointer wide.
///
/// Ordered, compared and hashed as its bytes, so that a map of keys is searched with a `&[u8]`.
#[derive(Clone)]
pub struct Key(ThinArc<(), u8>);

impl Key {
    /// Copies `bytes` into an allocation of its own.
    pub fn copy_from(bytes: &[u8]) -> Key {
        Key(ThinArc::from_header_and_slice((), bytes))
    }

    /// Returns the bytes of the key.
    #[inline]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0.slice
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Key) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Key) -> Ordering {
        // Equal keys usually share their allocation.
        if self.0.ptr() == other.0.ptr() {
            return Ordering::Equal;
        }
        self.as_bytes().cmp(other.as_bytes())
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_bytes().hash(state);
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.as_bytes().escape_ascii())
    }
}

/// A quick hash of a key. It does not resist attacks, so it suits only caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeyHash(u32);

impl KeyHash {
    pub fn of(key: &[u8]) -> KeyHash {
        let mix = |hash: u64, word: u64| (hash.rotate_left(26) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let (words, rest) = key.as_chunks();
        let last = rest.iter().fold(0, |word, &byte| word << 8 | u64::from(byte));
        let hash = words.iter().copied().map(u64::from_le_bytes).fold(0, mix);
        KeyHash((mix(hash, last) >> 32) as u32)
    }

    /// Selects one of `count` slots by the high bits, which are the best ones. Returns 0 if there is no slot.
    pub fn slot(self, count: usize) -> usize {
        ((u64::from(self.0) * count as u64) >> 32) as usize
    }

    /// Returns other bits, which distinguish most keys that have the same slot.
    pub fn tag(self) -> u8 {
        self.0 as u8
    }
}

/// The keys selected by an etcd `(key, range_end)` pair:
///
/// | `range_end`   | keys                                   |
/// |---------------|----------------------------------------|
/// | empty         | `key` alone                            |
/// | the byte `\0` | every key at or after `key`            |
/// | other         | from `key` to `range_end`, exclusive   |
///
/// The range is empty if `range_end` is at or before `key`. `("\0", "\0")` selects every key, because keys
/// are never empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyRange<'a> {
    /// One key.
    Single(&'a [u8]),
    /// Every key at or after the start.
    From(&'a [u8]),
    /// The keys from the start (inclusive) to the end (exclusive).
    Between(&'a [u8], &'a [u8]),
}

impl<'a> KeyRange<'a> {
    /// Reads an etcd `(key, range_end)` pair.
    pub fn new(key: &'a [u8], range_end: &'a [u8]) -> KeyRange<'a> {
        match range_end {
            [] => KeyRange::Single(key),
            [0] => KeyRange::From(key),
            end => KeyRange::Between(key, end),
        }
    }

    /// Returns the first key that may be in the range.
    pub fn start(&self) -> &'a [u8] {
        match *self {
            KeyRange::Single(key) | KeyRange::From(key) | KeyRange::Between(key, _) => key,
        }
    }

    /// Returns whether `key` is in the range.
    pub fn contains(&self, key: &[u8]) -> bool {
        match *self {
            KeyRange::Single(single) => key == single,
            KeyRange::From(start) => key >= start,
            KeyRange::Between(start, end) => key >= start && key < end,
        }
    }

    /// Returns whether a key of the range may begin with `prefix`.
    pub fn overlaps_prefix(&self, prefix: &[u8]) -> bool {
        match *self {
            KeyRange::Single(key) => key.starts_with(prefix),
            KeyRange::From(start) => start <= prefix || start.starts_with(prefix),
            KeyRange::Between(start, end) => prefix < end && (start <= prefix || start.starts_with(prefix)),
        }
    }

    /// Returns whether no key can be in the range (a watch on such a range is refused).
    pub fn is_empty(&self) -> bool {
        matches!(*self, KeyRange::Between(start, end) if start >= end)
    }

    /// Returns the bounds for our own map. They may be inverted, which would make a `BTreeMap` panic.
    pub(crate) fn bounds(&self) -> (Bound<&'a [u8]>, Bound<&'a [u8]>) {
        match *self {
            KeyRange::Single(key) => (Bound::Included(key), Bound::Included(key)),
            KeyRange::From(start) => (Bound::Included(start), Bound::Unbounded),
            KeyRange::Between(start, end) => (Bound::Included(start), Bound::Excluded(end)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_empty_ranges_have_no_keys() {
        let keys: [&[u8]; 7] = [b"\0", b"\0\0", b"a", b"a\0", b"ab", b"b", b"\xff"];
        let mut ranges = Vec::new();
        for key in keys {
            for end in [b"".as_slice()].into_iter().chain(keys) {
                ranges.push(KeyRange::new(key, end));
            }
        }
        for range in &ranges {
            let found = keys.iter().any(|key| range.contains(key));
            // Every non-empty range contains at least one of the keys above.
            assert_eq!(found, !range.is_empty(), "{range:?}");
        }
    }

    #[test]
    fn range_end_determines_the_kind_of_range() {
        assert_eq!(KeyRange::new(b"a", b""), KeyRange::Single(b"a"));
        assert_eq!(KeyRange::new(b"a", b"\0"), KeyRange::From(b"a"));
        assert_eq!(KeyRange::new(b"a", b"\0\0"), KeyRange::Between(b"a", b"\0\0"));
        assert!(KeyRange::new(b"\0", b"\0").contains(b"\0"));
        assert!(KeyRange::new(b"a", b"a").is_empty());
        assert!(KeyRange::new(b"a", b"\0\0").is_empty());
        assert!(!KeyRange::new(b"a", b"a\0").is_empty());
    }

    #[test]
    fn prefix_ends() {
        assert_eq!(prefix_range_end(b"a/"), "a0");
        assert_eq!(prefix_range_end(b"a\xff\xff"), "b");
        assert_eq!(prefix_range_end(b"\xff\xff"), "\0");
        assert_eq!(prefix_range_end(b""), "\0");
    }
}
