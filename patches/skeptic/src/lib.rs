//! Replaces the crate `skeptic` with functions that do nothing.
//!
//! The build script of ext-php-rs turns the examples of its guide into tests, which only its own authors run. The
//! real crate brings a dozen others into every build. Remove this crate once ext-php-rs makes that step optional.

use std::path::PathBuf;

/// Finds no files.
pub fn markdown_files_of_directory(_directory: &str) -> Vec<PathBuf> {
    Vec::new()
}

/// Generates no tests.
pub fn generate_doc_tests(_files: &[PathBuf]) {}
