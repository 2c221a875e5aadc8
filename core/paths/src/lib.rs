//! The rules that decide what a name means, without any I/O. PHP, C, Python and cfgctl share them.
//!
//! - [`path`]: `database.host` is `host` in the key `database`, unless a key has that name.
//! - [`field`]: which field of a document a path names.
//! - [`json`] and [`edit`]: reading and changing the JSON text at a path.
//! - [`Layers`]: several prefixes that are read as one.
//! - [`tree`]: the keys below a prefix as one nested value.
//!
//! Documents are handled as text, so numbers, order, escapes and white space stay as they were written.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

pub mod edit;
pub mod field;
pub mod json;
mod layers;
pub mod name;
mod outline;
pub mod path;
mod precedence;
pub mod prefix;
pub mod sealed;
pub mod tree;

pub use layers::{Layers, LayersError, MAX_LAYERS, Unreadable, search};
pub use precedence::{Decision, Place, TreePlaces};
