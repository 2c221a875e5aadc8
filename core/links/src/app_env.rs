//! Interprets `APP_ENV`, by which a PHP application knows whether it runs in production, in development or in a test.
//!
//! An *environment* is an application's set of variables in the store, and may include `APP_ENV`. A program that asks
//! for another value, as a test does, must not get those variables, which name the real database.

use crate::{contains_ignore_case, split_words};

/// The variable by which frameworks choose their files.
pub const APP_ENV: &str = "APP_ENV";
/// The words by which an import recognises a production environment.
pub const PRODUCTION_WORDS: [&str; 3] = ["prod", "production", "live"];
/// The words by which an import recognises files or an environment for development.
pub const DEVELOPMENT_WORDS: [&str; 5] = ["dev", "development", "local", "test", "testing"];

/// Symfony's and Laravel's own names for production. An environment that stores no `APP_ENV` accepts only these.
const DEFAULT_PRODUCTION_NAMES: [&str; 2] = ["prod", "production"];
/// The words that mark an `APP_ENV` as one for tests.
const TEST_WORDS: [&str; 5] = ["behat", "dusk", "panther", "test", "testing"];

/// Returns whether frameworks use this value for tests.
pub fn is_for_tests(value: &str) -> bool {
    split_words(value).any(|word| contains_ignore_case(&TEST_WORDS, word))
}

/// Returns whether a program's `requested` `APP_ENV` differs from the `stored` one. If none is stored, production is
/// assumed.
pub fn differs_from_stored(requested: &str, stored: Option<&str>) -> bool {
    match stored {
        Some(stored) => requested != stored,
        None => !DEFAULT_PRODUCTION_NAMES.contains(&requested),
    }
}
