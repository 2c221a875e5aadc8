//! Splits a PHP command line into PHP's own options, the script, and the script's arguments.
//!
//! These parts show whether a command is a test runner or a tool, which decides whether it gets an application's stored
//! variables. The module `frameworks` knows the names of those programs.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{contains_ignore_case, file_name_str, split_words};

/// The options of `php` that are followed by a value.
const PHP_OPTIONS_WITH_VALUE: [&str; 6] = ["-c", "-d", "-t", "-z", "--define", "--php-ini"];
/// The options of the frameworks' consoles and of Composer that are followed by a value, and may precede the
/// subcommand.
const SCRIPT_OPTIONS_WITH_VALUE: [&str; 4] = ["--env", "-e", "--working-dir", "-d"];

/// A PHP script on the command line, such as `artisan queue:work --once` in `php -d a=1 artisan queue:work --once`.
#[derive(Clone, Debug, Default)]
pub struct PhpCommand {
    /// The path of the script, with its symbolic links as they were typed. It names no file for `php -r`.
    pub script: PathBuf,
    /// The words after the script.
    pub arguments: Vec<String>,
    /// The working directory.
    pub directory: PathBuf,
}

/// A call of PHP's command-line program.
#[derive(Default)]
pub struct PhpInvocation {
    /// PHP's own options. The value is empty for one that takes none.
    pub options: Vec<(String, String)>,
    /// `None` for `php -r`, the built-in web server, and code from the standard input.
    pub command: Option<PhpCommand>,
}

impl PhpInvocation {
    /// Parses a command line that runs in `directory`. Returns `None` if it calls another program than PHP.
    pub fn parse(line: &[&str], directory: &Path) -> Option<PhpInvocation> {
        let mut rest = line.iter().copied().peekable();
        let program = file_name_str(Path::new(rest.next()?));
        // `words` splits at everything but letters, so `php8.3` gives `php` and some empty words.
        let is_php = split_words(program).all(|word| ["php", "phpdbg", ""].contains(&word));
        if !is_php {
            // Apart from those, only `frankenphp php-cli` runs PHP commands.
            if program != "frankenphp" {
                return None;
            }
            let subcommand = rest.next();
            if subcommand != Some("php-cli") {
                return None;
            }
        }

        let mut invocation = PhpInvocation::default();
        while let Some(word) = rest.next() {
            // The first word that is no option names the script.
            if !word.starts_with('-') {
                // After `php -f SCRIPT`, a `--` still belongs to PHP.
                let last_option = invocation.options.last();
                if last_option.is_some_and(|(option, _)| option == "-f") {
                    rest.next_if_eq(&"--");
                }
                invocation.command = Some(PhpCommand {
                    script: directory.join(word),
                    arguments: rest.map(str::to_owned).collect(),
                    directory: directory.into(),
                });
                break;
            }

            // An option's value has one of three forms: `-d a=1`, `-da=1` or `--define=a=1`.
            let (option, value) = if PHP_OPTIONS_WITH_VALUE.contains(&word) {
                (word, rest.next().unwrap_or_default())
            } else if let Some((short, value)) = word.split_at_checked(2)
                && PHP_OPTIONS_WITH_VALUE.contains(&short)
            {
                (short, value)
            } else {
                word.split_once('=').unwrap_or((word, ""))
            };
            invocation.options.push((option.into(), value.into()));

            // No script follows one of these options.
            if ["-r", "-S", "--"].contains(&word) {
                break;
            }
        }
        Some(invocation)
    }
}

impl PhpCommand {
    /// Returns the command of a process, if that is PHP's command-line program with a script.
    pub fn of_process(id: u32) -> Option<PhpCommand> {
        PhpCommand::read_from_proc(id, None)
    }

    /// Like [`PhpCommand::of_process`], for a process that is known to be PHP, under whatever name it was started.
    pub fn of_php_process(id: u32) -> Option<PhpCommand> {
        PhpCommand::read_from_proc(id, Some("php"))
    }

    /// Reads a process's command line from `/proc`. `program`, if given, replaces its first word.
    fn read_from_proc(id: u32, program: Option<&str>) -> Option<PhpCommand> {
        let line = fs::read(format!("/proc/{id}/cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let mut words = Vec::from_iter(line.split_terminator('\0'));
        if let Some(program) = program {
            *words.first_mut()? = program;
        }

        let directory = fs::read_link(format!("/proc/{id}/cwd")).unwrap_or_default();
        PhpInvocation::parse(&words, &directory)?.command
    }

    /// Returns the script's file name.
    pub fn name(&self) -> &str {
        file_name_str(&self.script)
    }

    /// Returns the first operand, such as `queue:work`. It is empty if the command has none.
    pub fn subcommand(&self) -> &str {
        self.operands().next().unwrap_or_default()
    }

    /// Returns the arguments that are neither an option nor its value.
    pub(crate) fn operands(&self) -> impl Iterator<Item = &str> {
        let mut previous = "";
        self.arguments.iter().map(String::as_str).filter(move |word| {
            let is_value = contains_ignore_case(&SCRIPT_OPTIONS_WITH_VALUE, previous);
            previous = word;
            !is_value && !word.starts_with('-')
        })
    }

    /// Returns each argument before `--`, together with the one after it.
    fn options(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        let before_end = self.arguments.iter().take_while(|word| *word != "--");
        before_end
            .enumerate()
            .map(|(index, word)| (word.as_str(), self.arguments.get(index + 1).map(String::as_str)))
    }

    /// Returns the values of an option, as in `--root DIR`, `--root=DIR` and `-rDIR`.
    pub(crate) fn option_values(&self, option: &str) -> impl Iterator<Item = &str> {
        self.options().filter_map(move |(word, next)| {
            if option.starts_with("--") {
                let rest = word.strip_prefix(option)?;
                return if rest.is_empty() {
                    next
                } else {
                    rest.strip_prefix('=')
                };
            }

            // A short option may follow the flags `-n`, `-q` and `-v` behind one dash, as in `-nvrDIR`. Symfony's
            // Console, on which the tools are built, allows that.
            let letters = word.strip_prefix('-')?.trim_start_matches(['n', 'q', 'v']);
            match letters.strip_prefix(option.trim_start_matches('-'))? {
                "" => next,
                value => Some(value.trim_start_matches('=')),
            }
        })
    }

    /// Returns whether the script is one of these programs. A version or a suffix is ignored, so `composer2` counts as
    /// `composer`, and `phpunit-nightly.phar` as `phpunit`.
    pub(crate) fn is_program(&self, programs: &[&str]) -> bool {
        if let Some(phar) = self.name().strip_suffix(".phar") {
            return split_words(phar)
                .next()
                .is_some_and(|first| contains_ignore_case(programs, first));
        }
        let without_version = self
            .name()
            .trim_end_matches(|character: char| !character.is_alphabetic());
        contains_ignore_case(programs, without_version)
    }
}
