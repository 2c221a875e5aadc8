//! Maps the keys of Consul's API to those of the store. Here, a *name* is Consul's key, and a *key* is the store's.
//!
//! A name's value is at the configured prefix followed by the name. Consul's state that the store has no place for is
//! in further keys, the *records*. They are in the namespace of cfgstore's locks, so that a permission on a prefix
//! covers them too. With the prefix `/app/` and the name `a`:
//!
//! ```text
//! /app/a                                       the value
//! /_cfgstore/lock//app/a##consul/entry         its side record: flags, lock index and holder
//! /_cfgstore/lock//app/a##consul/delay         its lock-delay
//! /_cfgstore/lock//app/##consul/sessions/ID    a session
//! ```

use bytes::Bytes;
use cfgstore_client::services::PREFIX as SERVICES;
use cfgstore_common::namespace::{LOCK_PREFIX, RESERVED_PREFIX};
use cfgstore_common::prefix_range_end;
use cfgstore_mirror::KeyRanges;

use crate::response::{ApiError, quoted};

/// The text that separates a name from the kind of its record, as in `a##consul/entry`. No name may contain it.
const RECORD_SEPARATOR: &str = "##consul/";
const SIDE_RECORD_SUFFIX: &[u8] = b"##consul/entry";
const LOCK_DELAY_SUFFIX: &[u8] = b"##consul/delay";
const SESSIONS_INFIX: &[u8] = b"##consul/sessions/";
/// The keys with these prefixes have no name, so that a recursive deletion cannot remove them.
const HIDDEN_PREFIXES: [&[u8]; 2] = [RESERVED_PREFIX, SERVICES.as_bytes()];

/// A range of keys in etcd's notation: the first key, and the end, which is empty for a single key.
pub(crate) type KeyRange = (Bytes, Bytes);

/// The role of a key of the store in Consul's API.
#[derive(Debug, PartialEq)]
pub(crate) enum KeyKind<'a> {
    /// The value of this name.
    Value(&'a [u8]),
    /// The flags and the holder of this name.
    SideRecord(&'a [u8]),
    /// The lock-delay of this name.
    LockDelay(&'a [u8]),
    /// The session with this id.
    Session(&'a [u8]),
    /// A key that Consul's API does not use.
    Unrelated,
}

pub(crate) struct Layout {
    prefix: Vec<u8>,
    /// The keys that have a name.
    named_keys: KeyRanges,
}

impl Layout {
    pub fn new(prefix: &str) -> Layout {
        let prefix = prefix.as_bytes().to_vec();
        // The range begins just after the prefix, because the key that equals the prefix would have an empty name.
        let named = ([&prefix[..], b"\0"].concat().into(), prefix_range_end(&prefix));
        let visible = complement(&KeyRanges::from_pairs(HIDDEN_PREFIXES.map(prefix_range)));
        let named_keys = KeyRanges::from_pairs([named]).intersection(&visible);
        Layout { prefix, named_keys }
    }

    pub fn prefix(&self) -> String {
        String::from_utf8_lossy(&self.prefix).into_owned()
    }

    pub fn key(&self, name: &[u8]) -> Bytes {
        [&self.prefix, name].concat().into()
    }

    fn record_key(&self, name: &[u8], suffix: &[u8]) -> Bytes {
        [LOCK_PREFIX, &self.prefix, name, suffix].concat().into()
    }

    pub fn side_record_key(&self, name: &[u8]) -> Bytes {
        self.record_key(name, SIDE_RECORD_SUFFIX)
    }

    pub fn lock_delay_key(&self, name: &[u8]) -> Bytes {
        self.record_key(name, LOCK_DELAY_SUFFIX)
    }

    /// With an empty id, this is the prefix of all sessions.
    pub fn session_key(&self, id: &str) -> Bytes {
        self.record_key(SESSIONS_INFIX, id.as_bytes())
    }

    /// Returns the range of the side record and the lock-delay of one name.
    pub fn record_range_of(&self, name: &[u8]) -> KeyRange {
        prefix_range(&self.record_key(name, RECORD_SEPARATOR.as_bytes()))
    }

    /// Returns the keys of all names that begin with `start`.
    pub fn value_ranges_below(&self, start: &[u8]) -> KeyRanges {
        KeyRanges::from_pairs([prefix_range(&self.key(start))]).intersection(&self.named_keys)
    }

    /// Returns the range of the records of all names that begin with `start`. It also contains cfgstore's own locks.
    pub fn record_range_below(&self, start: &[u8]) -> KeyRange {
        prefix_range(&self.record_key(start, b""))
    }

    /// Returns the values and records that a list reads. It has no key that the caller may not read.
    ///
    /// Here and below, a `readable` of `None` allows all keys.
    pub fn list_ranges(&self, start: &[u8], readable: Option<&KeyRanges>) -> KeyRanges {
        let values = to_range_list(&self.value_ranges_below(start));
        let all = KeyRanges::from_pairs(values.into_iter().chain([self.record_range_below(start)]));
        match readable {
            Some(readable) => all.intersection(readable),
            None => all,
        }
    }

    /// Returns whether the records of a name are readable. A permission on one exact key does not cover them.
    pub fn may_read_records(&self, name: &[u8], readable: Option<&KeyRanges>) -> bool {
        readable.is_none_or(|readable| {
            readable.contains_prefix(&self.record_key(name, RECORD_SEPARATOR.as_bytes()))
        })
    }

    /// Returns whether Consul's API can see a name at all.
    pub fn is_visible(&self, name: &[u8]) -> bool {
        self.named_keys.contains(&[&self.prefix, name].concat())
    }

    /// Refuses a name that must not be written.
    pub fn check_writable(&self, name: &str) -> Result<(), ApiError> {
        let reason = if !self.is_visible(name.as_bytes()) {
            "the keys below /services/ and /_cfgstore/ belong to cfgstore; to use these names, give cfgstored a --consul-prefix such as /consul/"
        } else if name.contains(RECORD_SEPARATOR) {
            "cfgstore marks its records of locks with ##consul/"
        } else {
            return Ok(());
        };
        Err(ApiError::bad_request(format!(
            "the key {} cannot be written: {reason}",
            quoted(name)
        )))
    }

    /// Classifies a key of the store as a value, one of the records, or neither.
    pub fn classify<'a>(&self, key: &'a [u8]) -> KeyKind<'a> {
        if self.named_keys.contains(key) {
            return KeyKind::Value(&key[self.prefix.len()..]);
        }
        let rest = key.strip_prefix(LOCK_PREFIX);
        let Some(rest) = rest.and_then(|rest| rest.strip_prefix(&*self.prefix)) else {
            return KeyKind::Unrelated;
        };
        let named = |suffix| rest.strip_suffix(suffix).filter(|name| self.is_visible(name));
        rest.strip_prefix(SESSIONS_INFIX)
            .map(KeyKind::Session)
            .or_else(|| named(SIDE_RECORD_SUFFIX).map(KeyKind::SideRecord))
            .or_else(|| named(LOCK_DELAY_SUFFIX).map(KeyKind::LockDelay))
            .unwrap_or(KeyKind::Unrelated)
    }
}

/// Returns the range of the keys with a prefix.
pub(crate) fn prefix_range(prefix: &[u8]) -> KeyRange {
    let start = if prefix.is_empty() { b"\0" } else { prefix };
    (Bytes::copy_from_slice(start), prefix_range_end(prefix))
}

/// Returns the range of exactly one key.
pub(crate) fn single_key_range(key: Bytes) -> KeyRange {
    (key, Bytes::new())
}

pub(crate) fn to_range_list(ranges: &KeyRanges) -> Vec<KeyRange> {
    let owned = |(start, end)| (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
    ranges.pairs().map(owned).collect()
}

/// Returns all keys except `excluded`.
pub(crate) fn complement(excluded: &KeyRanges) -> KeyRanges {
    // In etcd's notation, this byte means "from the first key" as a start, and "without an end" as an end.
    const UNBOUNDED: &[u8] = b"\0";
    let mut gaps = Vec::new();
    // The start of the next gap, or `None` once an excluded range has no end.
    let mut gap_start = Some(UNBOUNDED);
    for (start, end) in excluded.pairs() {
        if let Some(gap_start) = gap_start
            && start != UNBOUNDED
        {
            gaps.push((gap_start, start));
        }
        gap_start = (end != UNBOUNDED).then_some(end);
    }
    if let Some(gap_start) = gap_start {
        gaps.push((gap_start, UNBOUNDED));
    }
    KeyRanges::from_pairs(gaps)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_and_reserved_keys_have_no_name() {
        for (prefix, slash) in [("/", ""), ("", "/")] {
            let layout = Layout::new(prefix);
            for (name, is_shown) in [
                ("services", true),
                ("services/a/b", false),
                ("services0", true),
                ("_cfgstore/lock/a", false),
                ("é", true),
            ] {
                let name = format!("{slash}{name}");
                let key = layout.key(name.as_bytes());
                assert_eq!(layout.check_writable(&name).is_ok(), is_shown, "{name}");
                assert_eq!(layout.value_ranges_below(b"").contains(&key), is_shown, "{name}");
            }
        }
        assert!(Layout::new("/shop/").is_visible(b"services/a") && !Layout::new("/shop/").is_visible(b""));
    }

    #[test]
    fn each_key_has_one_meaning() {
        let layout = Layout::new("/");
        assert_eq!(layout.classify(&layout.key(b"a")), KeyKind::Value(b"a"));
        assert_eq!(
            layout.classify(&layout.side_record_key(b"a")),
            KeyKind::SideRecord(b"a")
        );
        assert_eq!(
            layout.classify(&layout.lock_delay_key(b"a")),
            KeyKind::LockDelay(b"a")
        );
        assert_eq!(layout.classify(&layout.session_key("1")), KeyKind::Session(b"1"));
        for key in [
            layout.side_record_key(b"services/a"),
            "/_cfgstore/lock//a/1".into(),
            "a".into(),
        ] {
            assert_eq!(layout.classify(&key), KeyKind::Unrelated);
        }
        assert!(layout.check_writable("##consul/sessions/a").is_err());
    }

    #[test]
    fn the_complement_includes_both_ends() {
        assert!(complement(&KeyRanges::default()).is_all() && complement(&KeyRanges::all()).is_empty());
        let rest = complement(&KeyRanges::from_pairs([("b", ""), ("x", "\0")]));
        assert_eq!(rest, KeyRanges::from_pairs([("\0", "b"), ("b\0", "x")]));
    }
}
