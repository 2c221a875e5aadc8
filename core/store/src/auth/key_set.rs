//! Unions of key ranges.

use bytes::Bytes;

use crate::key::{KeyRange, prefix_range_end};

/// The smallest key, because keys are never empty.
const FIRST_KEY: &[u8] = b"\0";

/// The exclusive end of a range. The order of the variants makes `Unbounded` the greatest end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    Before(Bytes),
    Unbounded,
}

/// A set of keys, as sorted ranges that neither overlap nor touch. The default is the empty set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet(Vec<(Bytes, End)>);

impl KeySet {
    /// Returns the set of all keys.
    pub(super) fn all() -> KeySet {
        KeySet::from_iter([KeyRange::From(FIRST_KEY)])
    }

    /// Returns the set of the keys that begin with one of the prefixes.
    pub(super) fn of_prefixes(prefixes: impl Iterator<Item = String>) -> KeySet {
        let bounds = Vec::from_iter(prefixes.map(|prefix| (prefix_range_end(prefix.as_bytes()), prefix)));
        bounds
            .iter()
            .map(|(end, prefix)| KeyRange::new(prefix.as_bytes(), end))
            .collect()
    }

    /// Returns the ranges in key order. A single key appears as a range that ends at its successor.
    pub fn ranges(&self) -> impl Iterator<Item = KeyRange<'_>> {
        self.0.iter().map(|(start, end)| match end {
            End::Before(end) => KeyRange::Between(start, end),
            End::Unbounded => KeyRange::From(start),
        })
    }

    /// Returns [`KeySet::ranges`] as etcd's `(key, range_end)` pairs.
    pub fn to_pairs(&self) -> Vec<(Bytes, Bytes)> {
        let pair = |(start, end): &(Bytes, End)| match end {
            End::Before(end) => (start.clone(), end.clone()),
            End::Unbounded => (start.clone(), Bytes::from_static(b"\0")),
        };
        self.0.iter().map(pair).collect()
    }

    /// Returns the keys that are in both sets.
    pub(super) fn intersection(&self, other: &KeySet) -> KeySet {
        let mut both = Vec::new();
        let (mut ours, mut theirs) = (self.0.iter().peekable(), other.0.iter().peekable());
        while let Some(((our_start, our_end), (their_start, their_end))) =
            ours.peek().copied().zip(theirs.peek().copied())
        {
            let (start, end) = (our_start.max(their_start), our_end.min(their_end));
            if End::Before(start.clone()) < *end {
                both.push((start.clone(), end.clone()));
            }
            if our_end < their_end {
                ours.next();
            } else {
                theirs.next();
            }
        }
        KeySet(both)
    }

    /// Returns the keys that are not in `other`.
    pub(super) fn without(&self, other: &KeySet) -> KeySet {
        let mut gaps = Vec::new();
        let mut gap_start = Some(FIRST_KEY);
        for (start, end) in &other.0 {
            gaps.extend(gap_start.map(|gap_start| KeyRange::Between(gap_start, start)));
            gap_start = match end {
                End::Before(end) => Some(end),
                End::Unbounded => None,
            };
        }
        gaps.extend(gap_start.map(KeyRange::From));
        self.intersection(&KeySet::from_iter(gaps))
    }

    /// Returns whether the set has a key of a range that is not empty.
    pub(super) fn intersects(&self, keys: KeyRange<'_>) -> bool {
        let after = self.0.partition_point(|(start, _)| &start[..] <= keys.start());
        self.end_of(keys.start()).is_some()
            || self.0.get(after).is_some_and(|(start, _)| keys.contains(start))
    }

    /// Returns the part of a range that is in the set, if the set has both ends of that range.
    pub(super) fn spanning(&self, keys: KeyRange<'_>) -> Option<KeySet> {
        let whole = KeySet::from_iter([keys]);
        let part = self.intersection(&whole);
        let (start, end) = whole.0.first()?;
        let has_both_ends = part.0.first()?.0 == *start && part.0.last()?.1 == *end;
        has_both_ends.then_some(part)
    }

    /// Returns the end of the range that contains `key`.
    pub(super) fn end_of(&self, key: &[u8]) -> Option<&End> {
        let after = self.0.partition_point(|(start, _)| &start[..] <= key);
        match &self.0[..after].last()?.1 {
            End::Before(end) if &end[..] <= key => None,
            end => Some(end),
        }
    }
}

/// Returns whether a chain of ranges covers `keys`. `end_of` returns the end of a range that contains a key.
/// An empty range counts as its start.
pub(super) fn is_covered<'a>(keys: KeyRange<'_>, end_of: impl Fn(&[u8]) -> Option<&'a End>) -> bool {
    let mut next = keys.start().max(FIRST_KEY);
    loop {
        match end_of(next) {
            None => return false,
            Some(End::Before(end)) if keys.contains(end) => next = end,
            Some(_) => return true,
        }
    }
}

impl<'a> FromIterator<KeyRange<'a>> for KeySet {
    fn from_iter<I: IntoIterator<Item = KeyRange<'a>>>(ranges: I) -> KeySet {
        let mut ranges: Vec<KeyRange<'a>> = ranges.into_iter().collect();
        ranges.sort_unstable_by_key(KeyRange::start);
        let mut merged: Vec<(Bytes, End)> = Vec::new();
        for range in ranges {
            let start = Bytes::copy_from_slice(range.start().max(FIRST_KEY));
            if !range.contains(&start) {
                continue;
            }
            let end = match range {
                KeyRange::Single(key) => End::Before([key, b"\0"].concat().into()),
                KeyRange::Between(_, end) => End::Before(Bytes::copy_from_slice(end)),
                KeyRange::From(_) => End::Unbounded,
            };
            match merged.last_mut() {
                Some((_, last)) if *last >= end => {}
                Some((_, last)) if *last >= End::Before(start.clone()) => *last = end,
                _ => merged.push((start, end)),
            }
        }
        KeySet(merged)
    }
}
