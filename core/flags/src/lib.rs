//! Feature flags in the format of flagd, an OpenFeature flag server. PHP, C, Python, cfgctl and the console share this
//! crate, which performs no I/O.
//!
//! A [`Flag`] is compiled once, and evaluated for a [`Context`]. A [`Form`] stands for the rules that people write
//! without JsonLogic. Where the implementations of JsonLogic differ, we follow flagd's evaluator for Python, with which
//! `tests/features/flags` compares ours.
//!
//! `change.rs` puts a change into words, and callers show the values too unless it is `complete`. Servers keep no
//! state for flags.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod attributes;
mod audience;
mod bucket;
mod change;
mod condition;
mod context;
mod evaluation;
mod flag;
mod form;
mod operand;
mod operators;
mod outcome;
mod rule;
mod switch;
mod value;
mod warnings;
mod wording;

pub use attributes::set_attribute;
pub use audience::{audience_warning, describe_flag, state_and_audience};
pub use bucket::hash_of_subject;
pub use change::FlagChange;
pub use condition::{Condition, Conditions};
pub use context::{Context, MAX_CONTEXT_BYTES, Shape, parse_context};
pub use flag::{Flag, MAX_DEFINITION_BYTES, Variant, VariantKind, full_definition};
pub use form::Form;
pub use outcome::{FlagError, FlagErrorCode, FlagOutcome, InvalidFlag, Reason};
pub use switch::{
    FlagState, fold_flag, is_disabled_boolean_flag, is_folded_flag, is_stored_boolean_flag, set_enabled,
    turned_off, unfold_flag,
};

/// The folder that holds the flags. A reader with the prefix `/shop/` finds the flag `beta` in `/shop/flags/beta`.
pub const FOLDER: &str = "flags/";

/// Returns the name by which an application asks for the flag in a key.
pub fn flag_name_in_key(key: &str) -> Option<&str> {
    let is_folder = |prefix: &str| prefix.is_empty() || prefix.ends_with('/');
    let mut folders = key.match_indices(FOLDER).filter(|(at, _)| is_folder(&key[..*at]));
    let (start, _) = folders.next()?;
    let name = &key[start + FOLDER.len()..];

    // With a second such folder, the name would depend on the reader's prefix. It must be certain, because it is hashed
    // to decide which users are in a percentage.
    if name.is_empty() || folders.next().is_some() {
        return None;
    }
    Some(name)
}

/// The deepest nesting of a definition or a context. A thread of musl has a stack of only 128 KiB.
const MAX_DEPTH: usize = 48;
