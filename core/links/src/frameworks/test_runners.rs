//! Recognises PHPUnit and the other test runners, and guesses which other commands are tests.
//!
//! A test must not get an application's stored variables. They would outrank the `<env>` settings in `phpunit.xml`, and
//! the test could then empty the real database.

use std::path::Path;

use super::{composer, is_console, laravel};
use crate::{PhpCommand, contains_ignore_case, split_words};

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
const TEST_WORDS: &[&str] = &["runtests", "test", "tests"];

fn is_test_or_runner_name(word: &str) -> bool {
    contains_ignore_case(TEST_WORDS, word) || contains_ignore_case(RUNNERS, word)
}

/// Returns the part of a framework's command before its colon, such as `mailer` for `mailer:test`. It is empty for a
/// script that is no framework's console.
fn command_group(command: &PhpCommand) -> &str {
    if !is_console(command) {
        return "";
    }
    command.subcommand().split(':').next().unwrap_or_default()
}

/// Returns whether a command certainly runs tests. This verdict is not logged, and the user cannot overrule it, so only
/// whole names count.
pub fn is_runner(command: &PhpCommand) -> bool {
    command.is_program(RUNNERS)
        || (is_console(command) && contains_ignore_case(laravel::TEST_COMMANDS, command.subcommand()))
        || is_test_or_runner_name(composer::script_name(command))
}

/// Guesses from single words whether a command starts a test runner, as `run-behat.php` and `composer test:unit` do.
pub(crate) fn may_start_runner(command: &PhpCommand) -> bool {
    split_words(command.name()).any(|word| contains_ignore_case(RUNNERS, word))
        || contains_ignore_case(RUNNERS, command_group(command))
        || split_words(composer::script_name(command)).any(is_test_or_runner_name)
}

/// Guesses from names whether a command is a test. `path` is the part of the script's path below the linked directory.
pub(crate) fn may_be_test(command: &PhpCommand, path: &Path) -> bool {
    let is_test_word = |word: &str| {
        contains_ignore_case(TEST_WORDS, word) || word.ends_with("Test") || word.ends_with("Tests")
    };
    let mut path_parts = path.iter().filter_map(|part| part.to_str());
    path_parts.any(|part| contains_ignore_case(TEST_WORDS, part))
        || split_words(command.name()).any(is_test_word)
        || contains_ignore_case(TEST_WORDS, command_group(command))
}

/// Returns whether a file is the main class of PHPUnit 9, or of a later one. Other tools use these names too,
/// so the path must also contain `phpunit`.
#[inline]
pub fn is_phpunit_main_file(file: &[u8]) -> bool {
    (file.ends_with(b"/TextUI/Command.php") || file.ends_with(b"/TextUI/Application.php"))
        && file
            .windows(b"phpunit".len())
            .any(|bytes| bytes.eq_ignore_ascii_case(b"phpunit"))
}
