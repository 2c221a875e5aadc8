//! Recognises PHPUnit and the other test runners, and guesses which other commands are tests.
//!
//! A test must not get an application's stored variables. They would outrank the `<env>` settings in `phpunit.xml`, and
//! the test could then empty the real database.

use std::path::Path;

use super::{composer, is_console, laravel};
use crate::{Command, is_in, words};

/// The names of the programs that run tests.
const RUNNERS: &[&str] = &[
    "atoum",
    "behat",
    "codecept",
    "dusk",
    "infection",
    "kahlan",
    "paratest",
    "paraunit",
    "pest",
    "phpbench",
    "phpspec",
    "phpunit",
    "simple-phpunit",
    "testbench",
    "tester",
];
/// The words that suggest tests in the name of a script, a folder or a command.
const TESTS: &[&str] = &["runtests", "test", "tests"];

fn names_tests(word: &str) -> bool {
    is_in(TESTS, word) || is_in(RUNNERS, word)
}

/// Returns the part of a framework's command before its colon, such as `mailer` for `mailer:test`. It is empty for a
/// script that is no framework's console.
fn command_group(command: &Command) -> &str {
    if !is_console(command) {
        return "";
    }
    command.subcommand().split(':').next().unwrap_or_default()
}

/// Returns whether a command certainly runs tests. This verdict is not logged, and the user cannot overrule it, so only
/// whole names count.
pub fn is_runner(command: &Command) -> bool {
    command.is_program(RUNNERS)
        || (is_console(command) && is_in(laravel::TEST_COMMANDS, command.subcommand()))
        || names_tests(composer::script(command))
}

/// Guesses from single words whether a command starts a test runner, as `run-behat.php` and `composer test:unit` do.
pub(crate) fn may_start_runner(command: &Command) -> bool {
    words(command.name()).any(|word| is_in(RUNNERS, word))
        || is_in(RUNNERS, command_group(command))
        || words(composer::script(command)).any(names_tests)
}

/// Guesses from names whether a command is a test. `path` is the part of the script's path below the linked directory.
pub(crate) fn may_be_test(command: &Command, path: &Path) -> bool {
    let is_test_word = |word: &str| is_in(TESTS, word) || word.ends_with("Test") || word.ends_with("Tests");
    let mut path_parts = path.iter().filter_map(|part| part.to_str());
    path_parts.any(|part| is_in(TESTS, part))
        || words(command.name()).any(is_test_word)
        || is_in(TESTS, command_group(command))
}

/// Returns whether a file is the main class of PHPUnit 9, or of a later one. Other tools use these names too,
/// so the path must also contain `phpunit`.
#[inline]
pub fn starts_phpunit(file: &[u8]) -> bool {
    (file.ends_with(b"/TextUI/Command.php") || file.ends_with(b"/TextUI/Application.php"))
        && file
            .windows(b"phpunit".len())
            .any(|bytes| bytes.eq_ignore_ascii_case(b"phpunit"))
}
