//! The key hash of the index: MurmurHash64A with seed 0, the 64-bit hash of the public-domain MurmurHash2
//! family.
//!
//! It is short to specify, widely implemented, processes eight bytes per step and spreads similar keys well.
//! It is not collision-resistant: a client that can write keys can make lookups slow, but never wrong.

const M: u64 = 0xc6a4_a793_5bd1_e995;
const R: u32 = 47;

#[inline]
pub(crate) fn hash(key: &[u8]) -> u64 {
    let mut h = (key.len() as u64).wrapping_mul(M);
    let (words, tail) = key.as_chunks::<8>();
    for word in words {
        h = absorb(h, mix(u64::from_le_bytes(*word)));
    }
    if !tail.is_empty() {
        h = absorb(h, partial_word(tail));
    }
    finish(h)
}

/// The common start of many keys, prepared so that [`Snapshot::get_below`](crate::Snapshot::get_below) need not
/// assemble a key.
#[derive(Clone, Debug)]
pub struct KeyPrefix {
    bytes: Box<[u8]>,
    /// The whole words, mixed. They cannot be absorbed in advance, because the hash begins with the length.
    mixed: Box<[u64]>,
    tail: u64,
}

impl KeyPrefix {
    /// Prepares a prefix, which may be empty.
    pub fn new(bytes: &[u8]) -> KeyPrefix {
        let (words, tail) = bytes.as_chunks::<8>();
        KeyPrefix {
            bytes: bytes.into(),
            mixed: words.iter().map(|word| mix(u64::from_le_bytes(*word))).collect(),
            tail: partial_word(tail),
        }
    }

    /// Returns the prefix.
    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the [`hash`] of this prefix followed by `rest`.
    #[inline(always)]
    pub(crate) fn hash_with(&self, rest: &[u8]) -> u64 {
        let length = self.bytes.len() + rest.len();
        let mut h = (length as u64).wrapping_mul(M);
        for &mixed in &self.mixed {
            h = absorb(h, mixed);
        }
        // Each word of `rest` completes one word of the key, and leaves `carried` bytes for the next.
        let carried = self.bytes.len() % 8;
        let left_over = |word: u64| (word >> 1) >> (63 - 8 * carried);
        let mut pending = self.tail;
        let (words, tail) = rest.as_chunks::<8>();
        for word in words {
            let word = u64::from_le_bytes(*word);
            h = absorb(h, mix(pending | word << (8 * carried)));
            pending = left_over(word);
        }
        let word = partial_word(tail);
        pending |= word << (8 * carried);
        if carried + tail.len() >= 8 {
            h = absorb(h, mix(pending));
            pending = left_over(word);
        }
        if !length.is_multiple_of(8) {
            h = absorb(h, pending);
        }
        finish(h)
    }

    /// Returns whether `key` is this prefix followed by `rest`.
    #[inline(always)]
    pub(crate) fn joins_to(&self, rest: &[u8], key: &[u8]) -> bool {
        key.split_at_checked(self.bytes.len())
            .is_some_and(|(start, end)| is_equal(end, rest) && is_equal(start, &self.bytes))
    }
}

#[inline(always)]
fn mix(word: u64) -> u64 {
    let k = word.wrapping_mul(M);
    (k ^ (k >> R)).wrapping_mul(M)
}

#[inline(always)]
fn absorb(h: u64, word: u64) -> u64 {
    (h ^ word).wrapping_mul(M)
}

#[inline(always)]
fn finish(h: u64) -> u64 {
    let h = (h ^ (h >> R)).wrapping_mul(M);
    h ^ (h >> R)
}

/// Returns fewer than eight bytes as a little-endian number. Overlapping loads avoid a call of `memcpy`.
#[inline(always)]
fn partial_word(bytes: &[u8]) -> u64 {
    let length = bytes.len();
    if let (Some(low), Some(high)) = (bytes.first_chunk(), bytes.last_chunk()) {
        u64::from(u32::from_le_bytes(*low)) | u64::from(u32::from_le_bytes(*high)) << (8 * (length - 4))
    } else if length > 0 {
        let at = |index: usize| u64::from(bytes[index]) << (8 * index);
        at(0) | at(length / 2) | at(length - 1)
    } else {
        0
    }
}

/// Compares like `==`, but without a call of `memcmp` for the usual lengths.
#[inline(always)]
fn is_equal(a: &[u8], b: &[u8]) -> bool {
    #[inline(always)]
    fn ends_are_equal<const N: usize>(a: &[u8], b: &[u8]) -> bool {
        a.first_chunk::<N>() == b.first_chunk::<N>() && a.last_chunk::<N>() == b.last_chunk::<N>()
    }
    a.len() == b.len()
        && match a.len() {
            ..4 => partial_word(a) == partial_word(b),
            4..8 => ends_are_equal::<4>(a, b),
            8..=16 => ends_are_equal::<8>(a, b),
            _ => a == b,
        }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A literal transcription of the reference C code.
    fn published(key: &[u8]) -> u64 {
        let mut h = (key.len() as u64).wrapping_mul(M);
        let full = key.len() / 8 * 8;
        for at in (0..full).step_by(8) {
            let mut k = 0u64;
            for (i, byte) in key[at..at + 8].iter().enumerate() {
                k |= u64::from(*byte) << (8 * i);
            }
            k = k.wrapping_mul(M);
            k ^= k >> R;
            k = k.wrapping_mul(M);
            h ^= k;
            h = h.wrapping_mul(M);
        }
        let rest = &key[full..];
        for i in (0..rest.len()).rev() {
            h ^= u64::from(rest[i]) << (8 * i);
            if i == 0 {
                h = h.wrapping_mul(M);
            }
        }
        h ^= h >> R;
        h = h.wrapping_mul(M);
        h ^= h >> R;
        h
    }

    #[test]
    fn equals_the_published_algorithm_at_every_tail_length() {
        let text: Vec<u8> = (0..=255).collect();
        for len in 0..text.len() {
            assert_eq!(hash(&text[..len]), published(&text[..len]), "length {len}");
        }
    }

    #[test]
    fn a_key_in_two_parts_hashes_and_compares_like_the_whole() {
        let text: Vec<u8> = (200..=240).collect();
        for key in (0..text.len()).map(|length| &text[..length]) {
            for (start, rest) in (0..=key.len()).map(|at| key.split_at(at)) {
                let prefix = KeyPrefix::new(start);
                assert_eq!(prefix.hash_with(rest), published(key), "{start:?} {rest:?}");
                assert!(prefix.joins_to(rest, key));
                assert!(!prefix.joins_to(rest, &text[..=key.len()]));
                for changed in 0..key.len() {
                    let mut other = key.to_vec();
                    other[changed] ^= 1;
                    assert!(!prefix.joins_to(rest, &other) && !prefix.joins_to(rest, &key[..changed]));
                }
            }
        }
    }

    /// The format document lists these test vectors for other implementations.
    #[test]
    fn known_values() {
        assert_eq!(hash(b""), 0);
        assert_eq!(hash(b"a"), 0x0717_17d2_d36b_6b11);
        assert_eq!(hash(b"12345678"), 0x758f_67d1_62b2_d202);
        assert_eq!(hash(b"database/host"), 0x525a_b439_2c24_0c28);
    }

    #[test]
    fn keys_that_differ_in_a_digit_spread_over_the_slots() {
        let slots = 1usize << 17;
        let mut used = vec![false; slots];
        let mut longest = 0;
        for i in 0..slots / 2 {
            let mut slot = hash(format!("/shop/prod/feature/{i}").as_bytes()) as usize & (slots - 1);
            let mut probes = 1;
            while used[slot] {
                slot = (slot + 1) & (slots - 1);
                probes += 1;
            }
            used[slot] = true;
            longest = longest.max(probes);
        }
        assert!(longest < 64, "a probe sequence of {longest} at load 0.5");
    }
}
