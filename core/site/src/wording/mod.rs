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
mod web_users;

pub use application::name_of_framework;
pub use clean::describe_clean_checks;
pub use link::describe_uncovered_target;
pub use php::{
    ENABLE, QUERY_FAILED_HINT, RUN_AS_ROOT_HINT, describe_missing_extension, describe_unrelated_php,
};

use std::path::PathBuf;

use cfgstore_common::join_abbreviated;

/// Joins the first names with commas, and counts the others.
fn list_names(names: &[String]) -> String {
    join_abbreviated(names.iter().cloned())
}

/// Joins the first paths with commas, and counts the others.
pub fn list_paths(paths: &[PathBuf]) -> String {
    join_abbreviated(paths.iter().map(|path| path.display().to_string()))
}
