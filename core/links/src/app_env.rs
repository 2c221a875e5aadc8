//! What production, development and tests are called.

use crate::{is_in, words};

/// The variable by which frameworks choose their files.
pub const APP_ENV: &str = "APP_ENV";
/// The words by which an import recognises a production environment.
pub const PRODUCTION: [&str; 3] = ["prod", "production", "live"];
/// The words by which an import recognises files or an environment for development.
pub const DEVELOPMENT: [&str; 5] = ["dev", "development", "local", "test", "testing"];

/// Symfony's and Laravel's own names for production. An environment that stores no `APP_ENV` accepts only these.
const ASSUMED: [&str; 2] = ["prod", "production"];
const TESTS: [&str; 5] = ["behat", "dusk", "panther", "test", "testing"];

/// Returns whether frameworks use this value for tests.
pub fn is_for_tests(value: &str) -> bool {
    words(value).any(|it| is_in(&TESTS, it))
}

/// Returns whether a program's own value asks for another environment than the one with the `stored` value.
pub fn differs(own: &str, stored: Option<&str>) -> bool {
    match stored {
        Some(stored) => own != stored,
        None => !ASSUMED.contains(&own),
    }
}
