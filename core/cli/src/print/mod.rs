//! Turns results into text and JSON. Nothing here calls the store or reads the host.

pub mod author;
pub mod leased;
pub mod restore;
pub mod rules;
pub mod secrets;
pub mod tokens;

pub mod difference;
pub mod env;
pub mod show;

pub mod change_set;

use crate::stderr;

/// Prints each warning to the standard error.
pub fn warnings(all: &[impl std::fmt::Display]) {
    for warning in all {
        stderr::above_bars(|| format!("warning: {warning}").lines().for_each(stderr::say));
    }
}
