//! Small definitions that several crates of cfgstore share.
//!
//! An item belongs here only if it is needed by crates that do not otherwise depend on each other.

mod hash;
mod key_lease;
mod pattern;
mod poison;

pub use hash::fnv1a;
pub use key_lease::{is_key_lease, key_lease_id};
pub use pattern::{MAX_PATTERN_BYTES, Pattern, PatternError};
pub use poison::IgnorePoison;
