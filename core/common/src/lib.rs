//! Small definitions that several crates of cfgstore share.
//!
//! An item belongs here only if it is needed by crates that do not otherwise depend on each other.
//!
//! `namespace.rs` declares cfgstore's own keys. `text::decode` turns every file that a person has saved into text,
//! and `printable` keeps text from controlling a terminal.

pub mod duration;
mod hash;
mod key;
mod key_lease;
pub mod namespace;
mod pattern;
pub mod person;
mod poison;
mod printable;
mod reason;
pub mod redacted;
mod spelling;
mod stat;
pub mod text;
pub mod version;

pub use hash::fnv1a;
pub use key::{prefix_range_end, quoted_key};
pub use key_lease::{KEY_LEASE_IDS, is_key_lease, key_lease_id};
pub use pattern::{MAX_PATTERN_BYTES, Pattern, PatternError};
pub use poison::IgnorePoison;
pub use printable::{is_unprintable, join_abbreviated, printable, printable_lines};
pub use reason::Reason;
pub use spelling::closest_spelling;
pub use stat::Stat;
