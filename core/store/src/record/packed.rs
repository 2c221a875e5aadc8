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
        // The first number is padded, so that each one can be read as the end of a whole word.
        let length = (8 - number.leading_zeros() as usize / 8).max(8usize.saturating_sub(end));
        lengths |= (length as u64) << (4 * index);
        bytes[end..end + 8].copy_from_slice(&number.to_le_bytes());
        end += length;
    }
    bytes[..LENGTHS_BYTES].copy_from_slice(&lengths.to_le_bytes()[..LENGTHS_BYTES]);
    out.extend_from_slice(&bytes[..end]);
}

/// Returns one of the numbers at the start of `packed`. Inlining turns the masks into constants.
#[inline(always)]
pub(super) fn number(packed: &[u8], index: usize) -> u64 {
    let length = (lengths(packed) >> (4 * index)) & 0xf;
    // A read beyond the number could touch a further cache line.
    let word = packed[..end_of(packed, index)].last_chunk();
    u64::from_le_bytes(*word.expect("the first number is padded")).unbounded_shr(64 - 8 * length as u32)
}

/// Returns the bytes that follow the numbers.
#[inline]
pub(super) fn rest(packed: &[u8]) -> &[u8] {
    &packed[end_of(packed, COUNT - 1)..]
}

/// Returns a word whose low bits are the lengths.
#[inline]
fn lengths(packed: &[u8]) -> u64 {
    u64::from_le_bytes(*packed.first_chunk().expect("the first number is padded"))
}

#[inline]
fn end_of(packed: &[u8], index: usize) -> usize {
    const LOW_HALVES: u64 = 0x0f0f_0f0f_0f0f_0f0f;
    let lengths = lengths(packed) & ((1 << (4 * (index + 1))) - 1);
    let pairs = (lengths & LOW_HALVES) + ((lengths >> 4) & LOW_HALVES);
    // The multiplication adds up all bytes in the highest one.
    LENGTHS_BYTES + (pairs.wrapping_mul(0x0101_0101_0101_0101) >> 56) as usize
}
