//! The key ranges that a mirror covers.

/// A set of key ranges. The default is the empty set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRanges {
    /// Strictly ascending keys at which a range begins and ends in turn. If their number is odd, the last
    /// range has no end.
    bounds: Vec<Vec<u8>>,
}

/// In etcd's notation, this is the smallest key, and also the end of a range without an upper limit.
const ZERO: &[u8] = b"\0";

impl KeyRanges {
    /// Returns the set of all keys.
    pub fn all() -> KeyRanges {
        KeyRanges {
            bounds: vec![Vec::new()],
        }
    }

    /// Returns the union of ranges in etcd's notation `(key, range_end)`.
    pub fn from_pairs<K: AsRef<[u8]>>(pairs: impl IntoIterator<Item = (K, K)>) -> KeyRanges {
        let mut edges = Vec::new();
        for (key, range_end) in pairs {
            let key = key.as_ref();
            match range_end.as_ref() {
                ZERO => {}
                [] if !key.is_empty() => edges.push(([key, ZERO].concat(), -1)),
                end if end > key => edges.push((end.to_vec(), -1)),
                _ => continue,
            }
            // No key is empty, so both notations of the lowest bound mean the same.
            edges.push((if key == ZERO { Vec::new() } else { key.to_vec() }, 1));
        }
        KeyRanges::overlapping(edges, 1)
    }

    /// Returns the keys that lie in at least `min_depth` ranges. An edge is 1 at a start and -1 at an end.
    fn overlapping(mut edges: Vec<(Vec<u8>, i32)>, min_depth: i32) -> KeyRanges {
        edges.sort_unstable();
        let (mut bounds, mut depth) = (Vec::new(), 0);
        for at_key in edges.chunk_by(|a, b| a.0 == b.0) {
            depth += at_key.iter().map(|(_, step)| step).sum::<i32>();
            if (depth >= min_depth) != (bounds.len() % 2 == 1) {
                bounds.push(at_key[0].0.clone());
            }
        }
        KeyRanges { bounds }
    }

    /// Iterates over the ranges in etcd's notation. They are ascending and do not touch each other.
    pub fn pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (self.bounds.chunks(2)).map(|range| (ZERO.max(&range[0]), range.get(1).map_or(ZERO, Vec::as_slice)))
    }

    /// Returns the keys that are in both sets.
    pub fn intersection(&self, other: &KeyRanges) -> KeyRanges {
        let edges = [self, other].map(|set| set.bounds.iter().cloned().zip([1, -1].into_iter().cycle()));
        KeyRanges::overlapping(edges.into_iter().flatten().collect(), 2)
    }

    /// Returns whether the set has no key.
    pub fn is_empty(&self) -> bool {
        self.bounds.is_empty()
    }

    /// Returns whether the set has every key.
    #[inline]
    pub fn is_all(&self) -> bool {
        matches!(&self.bounds[..], [start] if start.is_empty())
    }

    /// Returns whether `key` is in the set.
    #[inline]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.is_all() || self.bounds_up_to(key) % 2 == 1
    }

    /// Returns whether every key that starts with `prefix` is in the set.
    pub fn contains_prefix(&self, prefix: &[u8]) -> bool {
        let passed = self.bounds_up_to(prefix);
        passed % 2 == 1 && self.bounds.get(passed).is_none_or(|end| !end.starts_with(prefix))
    }

    /// Returns whether the set has the first and the last keys that start with `prefix`. It may lack keys between them.
    pub fn spans_prefix(&self, prefix: &[u8]) -> bool {
        let before_end = self
            .bounds
            .partition_point(|bound| bound.as_slice() < prefix || bound.starts_with(prefix));
        self.bounds_up_to(prefix) % 2 == 1 && before_end % 2 == 1
    }

    fn bounds_up_to(&self, key: &[u8]) -> usize {
        self.bounds.partition_point(|bound| bound.as_slice() <= key)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for bound in &self.bounds {
            bytes.extend((bound.len() as u64).to_le_bytes());
            bytes.extend(bound);
        }
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<KeyRanges> {
        let mut bounds = Vec::new();
        while !bytes.is_empty() {
            let (size, rest) = bytes.split_first_chunk()?;
            let (bound, rest) = rest.split_at_checked(u64::from_le_bytes(*size).try_into().ok()?)?;
            bounds.push(bound.to_vec());
            bytes = rest;
        }
        bounds.is_sorted_by(|a, b| a < b).then_some(KeyRanges { bounds })
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

    fn pairs() -> impl Strategy<Value = Pairs> {
        vec((vec(0..3_u8, 0..3), vec(0..3_u8, 0..3)), 0..5)
    }

    fn model(pairs: &Pairs, key: &Vec<u8>) -> bool {
        pairs.iter().any(|(start, end)| match &end[..] {
            [] => key == start,
            [0] => key >= start,
            _ => key >= start && key < end,
        })
    }

    proptest! {
        #[test]
        fn sets_agree_with_a_model(a in pairs(), b in pairs(), key in vec(0..3_u8, 1..4)) {
            let set = KeyRanges::from_pairs(a.clone());
            prop_assert_eq!(set.contains(&key), model(&a, &key));
            let both = set.intersection(&KeyRanges::from_pairs(b.clone()));
            prop_assert_eq!(both.contains(&key), model(&a, &key) && model(&b, &key));

            let mut end = key.clone();
            *end.last_mut().unwrap() += 1;
            let below = KeyRanges::from_pairs([(&key, &end)]);
            prop_assert_eq!(set.contains_prefix(&key), set.intersection(&below) == below);
            let part = set.intersection(&below).bounds;
            let has_both_ends = part.first() == below.bounds.first() && part.last() == below.bounds.last();
            prop_assert_eq!(set.spans_prefix(&key), has_both_ends);

            prop_assert_eq!(&KeyRanges::from_pairs(set.pairs()), &set);
            prop_assert_eq!(KeyRanges::decode(&set.encode()), Some(set));
        }
    }
}
