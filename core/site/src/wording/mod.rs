//! Turns the findings that the other modules return into the sentences that `cfgctl` prints. Nothing here reads a file,
//! or decides anything.
//!
//! An administrator pastes the commands in them into root's shell. So each path is quoted, and no command follows a
//! path that a site can change, unless it runs as that site's user.

mod application;
mod clean;
mod explain;
mod exposure;
mod link;
mod php;
mod setup;

pub use application::name_of_framework;
pub use clean::searched_by_clean;
pub use php::{
    AS_ROOT, DoctorLine, ENABLE, NOT_ASKED, Severity, Topic, ignores_cache_config, other_php,
    without_extension,
};

use std::path::PathBuf;

use cfgstore_common::listed;

/// Joins the first names with commas, and counts the others.
fn list_names(names: &[String]) -> String {
    listed(names.iter().cloned())
}

/// Joins the first paths with commas, and counts the others.
pub fn list_paths(paths: &[PathBuf]) -> String {
    listed(paths.iter().map(|path| path.display().to_string()))
}
