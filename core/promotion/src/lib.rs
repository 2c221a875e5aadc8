//! The rules for comparing two environments and promoting one to the other. This crate performs no I/O.
//!
//! A promotion copies the differences of a source, such as `/shop/staging/`, to a target, such as `/shop/prod/`.
//! `cfgctl` and the console read both [`Side`]s and the target's [`parent_folder_keys`], build a [`Comparison`], and
//! propose the [merged](ComparedKey::merged) values for review, as a change set.
//!
//! This crate also has the project's only three-way merge. `cfgctl` and the console (the web interface) use it to
//! combine edits, and the cluster's servers use it for change sets that are scheduled or reverted.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod error;
mod merge;
mod names;
mod plan;
mod replay;
mod rows;
mod sides;
mod undo;
mod wording;

pub use error::Error;
pub use merge::{merge, mixes_flags};
pub use names::parent_folder_keys;
pub use plan::{ComparedKey, Comparison, ComparisonRequest};
pub use replay::{MergeResult, ValueChange, apply_change, changes_overlap, would_lose_edit};
pub use rows::{DifferenceRow, SkipReason, is_flag, value_at};
pub use sides::{KeyWithValue, Side, check_prefixes};
pub use undo::{flag_state, is_disabled_flag, is_same_value, keep_flag_disabled, undo_change};

/// A callback with which a server bounds the time and memory of a comparison. It is called before each step, with
/// roughly the bytes that the step keeps in memory, and its error ends the work.
pub type Budget<'a> = &'a dyn Fn(usize) -> Result<(), Error>;
