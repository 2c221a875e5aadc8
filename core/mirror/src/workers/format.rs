//! The layout of the workers page. Positions within a slot are indexes of 64-bit words.

use std::ops::Range;

/// The name includes the version of the format, because any worker could overwrite a header.
pub(super) const PAGE_NAME: &str = "workers.1";

pub(super) const SLOTS: usize = 1024;
pub(super) const SLOT_WORDS: usize = 64;
pub(super) const SLOT_BYTES: usize = SLOT_WORDS * 8;
pub(super) const PAGE_BYTES: usize = SLOTS * SLOT_BYTES;
pub(super) const POOL_BYTES: usize = 32;

pub(super) const SERIES: usize = 0;
pub(super) const POOL: Range<usize> = 1..1 + POOL_BYTES / 8;
pub(super) const REVISION: usize = 5;
pub(super) const IS_HELD: usize = 6;
pub(super) const COUNTERS: usize = 7;
pub(super) const VARIABLES: usize = 61;
pub(super) const USER: usize = SLOT_WORDS - 1;

/// The counters of a slot, at the positions in [`counter`].
pub type Counters = [u64; USER - COUNTERS];

/// Inclusive upper bounds of [`counter::DURATIONS`].
pub const DURATION_BOUNDS_US: [u64; 14] = [
    500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// Inclusive upper bounds of [`counter::MEMORY_PEAKS`].
pub const MEMORY_BOUNDS_KIB: [u64; 10] = [
    2_048, 4_096, 8_192, 16_384, 32_768, 65_536, 131_072, 262_144, 524_288, 1_048_576,
];

/// The kinds of [`counter::EXCEPTIONS`]. A slot has no room for another.
pub const EXCEPTIONS: [&str; 22] = [
    "AccessDenied",
    "Authentication",
    "Canceled",
    "Compacted",
    "Conflict",
    "Corrupt",
    "Encoding",
    "Exhausted",
    "Internal",
    "InvalidArgument",
    "KeyNotFound",
    "LockLost",
    "NotSynced",
    "Schema",
    "Sealed",
    "Timeout",
    "Tls",
    "TooLarge",
    "Type",
    "Unavailable",
    "Unsupported",
    "Protected",
];

/// Positions in [`Counters`].
pub mod counter {
    use std::ops::Range;

    /// Reads that found a value.
    pub const HITS: usize = 0;
    /// Reads of an absent key or path.
    pub const MISSES: usize = 1;
    /// Decoded values.
    pub const DECODES: usize = 2;
    /// Failed requests.
    pub const ERRORS: usize = 3;
    /// The total duration of all requests.
    pub const DURATION_SUM_US: usize = 4;
    /// The total of the memory peaks of all requests.
    pub const MEMORY_SUM_KIB: usize = 5;
    /// Requests by duration. The last bucket has no upper bound.
    pub const DURATIONS: Range<usize> = 6..21;
    /// Requests by peak memory. The last bucket has no upper bound.
    pub const MEMORY_PEAKS: Range<usize> = 21..32;
    /// Exceptions by kind.
    pub const EXCEPTIONS: Range<usize> = 32..32 + super::EXCEPTIONS.len();
    /// Evaluations of flags that have failed.
    pub const FLAG_ERRORS: usize = super::USER - super::COUNTERS - 1;
}

const _: () = assert!(COUNTERS + counter::EXCEPTIONS.end <= VARIABLES);
const _: () = assert!(
    SERIES == 0 && POOL.start == 1,
    "`shared::restart_slot` assumes this"
);

/// A copy of a slot. A worker may have written any numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// A random id that changes whenever the counters restart at zero.
    pub series: u64,
    /// The name of the pool: 1 to 32 characters of `[A-Za-z0-9_.-]`.
    pub pool: String,
    /// The revision that the worker last used.
    pub revision: i64,
    /// Whether a running request stays at that revision.
    pub is_held: bool,
    /// The totals of all workers of this series.
    pub counters: Counters,
    /// The unix user for which the worker requests a page.
    pub(super) user: Option<u32>,
}

impl Record {
    /// Returns `None` if the slot is unused or damaged. `slot` must have [`SLOT_BYTES`].
    pub(super) fn decode(slot: &[u8]) -> Option<Record> {
        let word = |at: usize| u64::from_le_bytes(slot[at * 8..][..8].try_into().expect("eight bytes"));
        let pool = slot[POOL.start * 8..POOL.end * 8]
            .split(|&byte| byte == 0)
            .next()?;
        (word(SERIES) != 0 && !pool.is_empty() && pool.iter().all(is_name_byte)).then(|| Record {
            series: word(SERIES),
            pool: String::from_utf8_lossy(pool).into_owned(),
            revision: word(REVISION).cast_signed(),
            is_held: word(IS_HELD) != 0,
            counters: std::array::from_fn(|at| word(COUNTERS + at)),
            user: word(USER).checked_sub(1).and_then(|user| user.try_into().ok()),
        })
    }
}

fn is_name_byte(byte: &u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.-".contains(byte)
}

/// Shortens a name and replaces the bytes that the format does not allow.
pub(super) fn pool_name(name: &[u8]) -> String {
    let allowed = |byte: &u8| {
        if is_name_byte(byte) {
            char::from(*byte)
        } else {
            '_'
        }
    };
    name.iter().take(POOL_BYTES).map(allowed).collect()
}

pub(super) fn offset_of(slot: usize) -> u64 {
    (slot * SLOT_BYTES) as u64
}

pub(super) fn page_of_user(user: u32) -> String {
    format!("{PAGE_NAME}.{user}")
}

pub(super) fn user_of_page(name: &str) -> Option<u32> {
    name.strip_prefix(PAGE_NAME)?.strip_prefix('.')?.parse().ok()
}

pub(crate) fn is_page_name(name: &str) -> bool {
    name == PAGE_NAME || user_of_page(name).is_some()
}
