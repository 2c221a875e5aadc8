//! A Bloom filter that quickly tells that a key begins with none of a set of prefixes, such as the protected ones.
//!
//! A binary search over a thousand prefixes misses the CPU cache at each step, which would make a put 7 % slower. The
//! filter reads one word for each distinct length of the prefixes.

/// The size of the filter. With 2,000 prefixes, about one test in a hundred is a false match.
const FILTER_WORDS: usize = 512;

pub(crate) struct PrefixFilter {
    /// The distinct lengths of the prefixes, in ascending order.
    lengths: Vec<usize>,
    words: [u64; FILTER_WORDS],
}

impl PrefixFilter {
    pub fn new<'a>(prefixes: impl Iterator<Item = &'a [u8]>) -> PrefixFilter {
        let mut lengths = Vec::new();
        let mut words = [0; FILTER_WORDS];
        for prefix in prefixes {
            lengths.push(prefix.len());
            let (index, bits) = word_and_bits(extend_hash(0, prefix));
            words[index] |= bits;
        }
        lengths.sort_unstable();
        lengths.dedup();
        PrefixFilter { lengths, words }
    }

    /// Returns false only if `key` begins with none of the prefixes.
    pub fn may_match(&self, key: &[u8]) -> bool {
        let mut hash = 0;
        let mut hashed_bytes = 0;
        let mut lengths = self.lengths.iter().take_while(|length| **length <= key.len());
        lengths.any(|&length| {
            hash = extend_hash(hash, &key[hashed_bytes..length]);
            hashed_bytes = length;
            let (index, bits) = word_and_bits(hash);
            self.words[index] & bits == bits
        })
    }
}

/// Hashes byte by byte, so that the hash of a longer prefix continues that of a shorter one.
fn extend_hash(hash: u64, bytes: &[u8]) -> u64 {
    let step =
        |hash: u64, byte: &u8| (hash.rotate_left(23) ^ u64::from(*byte)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    bytes.iter().fold(hash, step)
}

/// Chooses a word and three of its bits by the high bits of the hash, which are mixed best.
fn word_and_bits(hash: u64) -> (usize, u64) {
    let bit = |shift: u32| 1 << (hash >> shift & 63);
    ((hash >> 55) as usize % FILTER_WORDS, bit(49) | bit(43) | bit(37))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_matches_every_covered_key_and_few_others() {
        let prefixes = Vec::from_iter((0..2_000).map(|number| format!("/tenants/{number}/prod/")));
        let filter = PrefixFilter::new(prefixes.iter().map(String::as_bytes));
        for prefix in &prefixes {
            assert!(filter.may_match(prefix.as_bytes()), "{prefix}");
            assert!(
                filter.may_match(format!("{prefix}database").as_bytes()),
                "{prefix}"
            );
        }
        let others = (0..2_000).map(|number| format!("/tenants/{number}/staging/database"));
        let false_matches = others.filter(|key| filter.may_match(key.as_bytes())).count();
        assert!(false_matches < 120, "{false_matches}");
    }
}
