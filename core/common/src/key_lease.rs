//! Tells the leases of expiring keys from all other leases, by the high bits of their ids.
//!
//! A client grants such a lease for one write of one key. So the leader may revoke it early, once that key has been
//! deleted or written again. Because that prefix is a part of the id, it needs no new encoding, and etcd treats the
//! lease like any other.

/// The highest 24 bits of such an id. etcd never chooses them by itself: in its ids, the last byte of these is a part
/// of the time, and is not 0 between 2005 and 2039.
const ID_PREFIX: i64 = 0x7e_c000 << 40;
/// The other bits, which are random.
const RANDOM_BITS: i64 = (1 << 40) - 1;

/// All ids of such leases.
pub const KEY_LEASE_IDS: std::ops::RangeInclusive<i64> = ID_PREFIX..=ID_PREFIX | RANDOM_BITS;

/// Returns the id of a lease for one key.
pub fn key_lease_id(random: u64) -> i64 {
    ID_PREFIX | (random.cast_signed() & RANDOM_BITS)
}

/// Returns whether an id comes from [`key_lease_id`].
pub fn is_key_lease(id: i64) -> bool {
    id & !RANDOM_BITS == ID_PREFIX
}
