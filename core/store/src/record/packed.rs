//! A few numbers without their leading zero bytes. Unlike with varints, each one is read in constant time.
//!
//! Four bits per number give its length in bytes. The numbers follow in little-endian order. This format exists
//! only in memory.

/// How many numbers are packed together.
pub(super) const COUNT: usize = 9;
const LENGTHS_BYTES: usize = COUNT.div_ceil(2);
pub(super) const MAX_BYTES: usize = LENGTHS_BYTES + 8 * COUNT;

/// Appends `numbers` to `out`.
pub(super) fn pack(numbers: [u64; COUNT], out: &mut Vec<u8>) {
    let mut bytes = [0; MAX_BYTES];
    let (mut lengths, mut end) = (0, LENGTHS_BYTES);
    for (index, number) in numbers.into_iter().enumerate() {
        let length = 8 - number.leading_zeros() / 8;
        lengths |= u64::from(length) << (4 * index);
        bytes[end..end + 8].copy_from_slice(&number.to_le_bytes());
        end += length as usize;
    }
    bytes[..LENGTHS_BYTES].copy_from_slice(&lengths.to_le_bytes()[..LENGTHS_BYTES]);
    out.extend_from_slice(&bytes[..end]);
}

/// Returns one of the numbers at the start of `packed`.
#[inline]
pub(super) fn number(packed: &[u8], index: usize) -> u64 {
    let length = (first_word(packed) >> (4 * index)) & 0xf;
    let mask = u64::MAX.unbounded_shr(64 - 8 * length as u32);
    first_word(skip(packed, index)) & mask
}

/// Returns the bytes after the first `count` numbers of `packed`.
#[inline]
pub(super) fn skip(packed: &[u8], count: usize) -> &[u8] {
    const LOW_HALVES: u64 = 0x0f0f_0f0f_0f0f_0f0f;
    let lengths = first_word(packed) & ((1 << (4 * count)) - 1);
    let pairs = (lengths & LOW_HALVES) + ((lengths >> 4) & LOW_HALVES);
    // The multiplication adds up all bytes in the highest one.
    let sum = pairs.wrapping_mul(0x0101_0101_0101_0101) >> 56;
    &packed[LENGTHS_BYTES + sum as usize..]
}

/// Reads eight bytes. Those beyond the end are zero.
#[inline]
fn first_word(bytes: &[u8]) -> u64 {
    #[cold]
    fn short(bytes: &[u8]) -> u64 {
        bytes.iter().rfold(0, |word, &byte| (word << 8) | u64::from(byte))
    }
    bytes
        .first_chunk()
        .map_or_else(|| short(bytes), |word| u64::from_le_bytes(*word))
}
