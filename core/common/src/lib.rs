//! Small definitions that several crates of cfgstore share.
//!
//! An item belongs here only if it is needed by crates that do not otherwise depend on each other.

mod poison;

pub use poison::IgnorePoison;
