//! Small definitions that several crates of cfgstore share.
//!
//! An item belongs here only if it is needed by crates that do not otherwise depend on each other.

mod hash;
mod pattern;
mod poison;

pub use hash::fnv1a;
pub use pattern::{MAX_PATTERN_BYTES, Pattern, PatternError};
pub use poison::IgnorePoison;
