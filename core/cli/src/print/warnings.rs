//! The warnings of a command.

use crate::stderr;

/// Prints each warning to the standard error.
pub fn warnings(all: &[impl std::fmt::Display]) {
    for warning in all {
        stderr::with_progress_hidden(|| format!("warning: {warning}").lines().for_each(stderr::say));
    }
}
