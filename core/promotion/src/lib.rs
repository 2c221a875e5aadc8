//! The rules for comparing two environments and promoting one to the other. This crate performs no I/O.
//!
//! `cfgctl` and the console read both [`Side`]s and the target's [`outer_keys`], build a [`Plan`], and propose the
//! [merged](Key::merged) values as a change set.
//!
//! This crate has the only three-way merge. `cfgctl` and the console merge edits with it, and members scheduled and
//! reverted change sets.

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

pub use error::Error;
pub use merge::{merge, mixes_flags};
pub use names::outer_keys;
pub use plan::{Key, Plan, Request};
pub use replay::{Change, Replayed, loses_edit, overlap, replay};
pub use rows::{Reason, Row, find, is_flag};
pub use sides::{Entry, Side, check_prefixes};
pub use undo::{is_off, is_same, keep_off, undo};

/// Lets a server bound the work. It is called before each step, with roughly the bytes that the step keeps in memory.
pub type Budget<'a> = &'a dyn Fn(usize) -> Result<(), Error>;
