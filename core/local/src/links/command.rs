//! Tells an application's own commands from tests and tools, by their command lines.

use std::fs;
use std::path::{Path, PathBuf};

/// Words in the names of test runners, as in `phpunit-9.phar` and `simple-phpunit`.
const RUNNERS: &str = "atoum behat codecept dusk infection kahlan paratest paraunit pest phpbench phpspec phpunit testbench tester";
const TESTS: &str = "runtests test tests";
/// These restart after a change, or do their work in children, which read the variables themselves.
const FOLLOWING: &str = "horizon horizon:supervisor horizon:work messenger:consume queue:listen queue:work schedule:run schedule:work serve";

/// A PHP script on the command line.
pub struct Command {
    /// The path of the script.
    pub script: PathBuf,
    /// The words after it.
    pub arguments: Vec<String>,
}

fn is_in(list: &str, word: &str) -> bool {
    list.split(' ').any(|it| it.eq_ignore_ascii_case(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_ascii_alphabetic())
}

/// Returns whether frameworks use this value of `APP_ENV` for tests.
pub fn is_test_environment(name: &str) -> bool {
    words(name).any(|it| is_in("behat dusk panther test testing", it))
}

/// Returns whether a program's own `APP_ENV` asks for another environment than the one with the `stored` value.
pub fn is_other_environment(own: &str, stored: Option<&[u8]>) -> bool {
    stored.map_or(!matches!(own, "prod" | "production"), |it| it != own.as_bytes())
}

impl Command {
    /// Returns the command of a process, if that is PHP's command-line program with a script.
    pub fn of_process(id: u32) -> Option<Command> {
        let line = fs::read(format!("/proc/{id}/cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut rest = line.split_terminator('\0');
        let program = rest.next()?.rsplit('/').next()?;
        words(program)
            .all(|it| ["php", "phpdbg", ""].contains(&it))
            .then_some(())?;
        let script = loop {
            match rest.next()? {
                "-r" | "-S" | "--" => return None,
                "-c" | "-d" | "-t" | "-z" | "--define" | "--php-ini" => _ = rest.next(),
                option if option.starts_with('-') => {}
                script => break script,
            }
        };
        Some(Command {
            script: fs::read_link(format!("/proc/{id}/cwd"))
                .unwrap_or_default()
                .join(script),
            arguments: rest.map(str::to_owned).collect(),
        })
    }

    fn name(&self) -> &str {
        self.script
            .file_name()
            .and_then(|it| it.to_str())
            .unwrap_or_default()
    }

    fn operands(&self) -> impl Iterator<Item = &str> {
        let takes_value = |at: usize| is_in("--env -e --working-dir -d", &self.arguments[at]);
        let all = self.arguments.iter().map(String::as_str).enumerate();
        all.filter(move |(at, it)| !it.starts_with('-') && !at.checked_sub(1).is_some_and(takes_value))
            .map(|it| it.1)
    }

    /// Returns a word such as `queue:work`, or nothing.
    pub fn subcommand(&self) -> &str {
        self.operands().next().unwrap_or_default()
    }

    /// Returns whether the script is Composer.
    pub fn is_composer(&self) -> bool {
        words(self.name()).next() == Some("composer")
    }

    /// Returns whether it is a known way to run tests. `composer update phpunit/phpunit` is none.
    pub fn is_test(&self) -> bool {
        if self.is_composer() {
            let script = self.operands().find(|it| !is_in("exec run run-script", it));
            return script.is_some_and(|it| words(it).any(|it| is_in(TESTS, it) || is_in(RUNNERS, it)));
        }
        words(self.name()).any(|it| is_in(RUNNERS, it))
            || self
                .group()
                .is_some_and(|it| self.subcommand() == "test" || is_in(RUNNERS, it))
    }

    /// Guesses from names whether it runs tests. `path` is the script's below the linked directory.
    pub fn may_be_test(&self, path: &Path) -> bool {
        let folders = path.iter().filter_map(|it| it.to_str());
        folders
            .chain(words(self.name()))
            .chain(self.group())
            .any(|it| is_in(TESTS, it))
            || words(self.name()).any(|it| it.ends_with("Test") || it.ends_with("Tests"))
    }

    /// Returns `mailer` for a framework's command `mailer:test`.
    fn group(&self) -> Option<&str> {
        self.subcommand()
            .split(':')
            .next()
            .filter(|_| is_in("artisan console", self.name()))
    }

    /// Returns whether the script, with this path below the linked directory, is a tool. It may be an unknown test runner.
    pub fn is_tool(&self, path: &Path) -> bool {
        let is_octane = is_in("roadrunner-worker swoole-server", self.name());
        self.name().ends_with(".phar") || (path.iter().any(|it| it == "vendor") && !is_octane)
    }

    /// Returns the values of `--env`, and of `-e` where it means the same. `artisan optimize -e views` skips a task.
    pub fn environments(&self) -> impl Iterator<Item = &str> {
        let options = self.arguments.iter().enumerate().take_while(|it| it.1 != "--");
        options.filter_map(|(at, option)| {
            let next = self.arguments.get(at + 1).map(String::as_str);
            if let Some(rest) = option.strip_prefix("--env") {
                return if rest.is_empty() {
                    next
                } else {
                    rest.strip_prefix('=')
                };
            }
            let value = match option
                .strip_prefix('-')?
                .trim_start_matches(['n', 'q', 'v'])
                .strip_prefix('e')?
            {
                "" => next?,
                rest => rest.trim_start_matches('='),
            };
            (self.name().contains("console") || is_test_environment(value)).then_some(value)
        })
    }

    /// Returns whether it is Symfony's `dotenv:dump`, or an abbreviation. That writes resolved references to disk.
    pub fn dumps_variables(&self) -> bool {
        let parts = self.subcommand().split_once(':');
        parts.is_some_and(|(first, second)| first.starts_with("dot") && "dump".starts_with(second))
    }

    /// Returns whether nobody needs to restart it after a change.
    pub fn follows_changes(&self) -> bool {
        is_in(FOLLOWING, self.subcommand())
    }
}
