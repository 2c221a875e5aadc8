//! A hash whose values may be stored.

/// Returns the 64-bit FNV-1a hash of `bytes`. Unlike the standard library's hashers, it is the same in every build,
/// so file names and file formats can contain it. It offers no protection against deliberate collisions.
///
/// ```
/// assert_eq!(cfgstore_common::fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
/// ```
pub fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, &byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
