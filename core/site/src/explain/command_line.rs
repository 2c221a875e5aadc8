//! Turns the command line in `cfgctl env explain -- COMMAND` into a question. It finds the PHP program, the script and
//! the variables with which the command would start, but does not start it.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::check_name;
use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::mark::{self, Variables};
use cfgstore_links::process::RUN_VARIABLES;
use cfgstore_links::{PhpCommand, PhpInvocation, ProcessEnv, SWITCH_VARIABLE, tools};

use super::answer::AnswerNote;
use super::options::PhpOptions;
use super::query::{ExplainQuery, Subject};
use super::request;
use crate::access::{SiteReader, is_safe_to_use};
use crate::php::PhpRuntime;

/// Linux reads no more of a script's first line.
const MAX_SHEBANG_BYTES: u64 = 256;
/// Programs that start another program, with a user or variables that cannot be told from here.
const WRAPPER_PROGRAMS: [&str; 12] = [
    "bash", "doas", "env", "flock", "nice", "nohup", "runuser", "setpriv", "sh", "su", "sudo", "timeout",
];
/// Variables that choose PHP's store, settings and file of links. cfgctl looks those up with its own variables, so the
/// command must not give them other values.
const VARIABLES_READ_BY_CFGCTL: [&str; 5] = [
    "CFGSTORE_CONFIG",
    "CFGSTORE_DATA_DIR",
    "CFGSTORE_LINKS",
    "PHPRC",
    "PHP_INI_SCAN_DIR",
];

impl ExplainQuery {
    /// Builds the question for a command `line`, as somebody would type it in the working directory.
    pub fn for_command(line: &[String], timeout: Duration) -> Result<ExplainQuery, Error> {
        let directory = env::current_dir()
            .map_err(|error| invalid_argument(cause!("cannot use the working directory: {error}")))?;
        let mut variables = Variables::from_iter(env::vars_os());
        let command_words = Vec::from_iter(line.iter().map(String::as_str));
        let [program, arguments @ ..] = strip_variable_prefixes(&command_words, &mut variables) else {
            return Err(invalid_argument(
                cause!("the command names no program").hint("add one, as in `-- php artisan migrate`"),
            ));
        };
        let path = find_checked_program(program, &variables)?;
        let mut question = ExplainQuery::for_other_program(&path, &directory, &variables);

        // Put a script's interpreter before it, as the kernel would. `/usr/bin/env -S php` counts as `php`.
        let interpreter = detect_php_interpreter(&path);
        let path_text = path.to_string_lossy();
        let before_script = interpreter
            .split_whitespace()
            .skip_while(|word| word.ends_with("/env") || *word == "-S");
        let mut words = Vec::from_iter(
            before_script
                .chain([&*path_text])
                .chain(arguments.iter().copied()),
        );

        // A host's PHP may have any name, such as cPanel's `ea-php82`, so it is renamed to the `php` that the parser
        // expects. A program that is neither PHP nor FrankenPHP needs no further examination.
        let php_name = words[0];
        let is_plain_php = is_php_cli_name(php_name);
        if is_plain_php {
            words[0] = "php";
        } else if !php_name.ends_with("frankenphp") {
            return Ok(question);
        }
        let Some(invocation) = PhpInvocation::parse(&words, &directory) else {
            return Ok(question);
        };

        // Only an installed PHP is asked for its settings. A project's own wrapper, such as `bin/php`, is code of the
        // application, and FrankenPHP cannot be asked.
        let php = find_in_path(php_name, &variables)?;
        // A PHP counts as installed if it is a binary, or the usual `php` of $PATH.
        let is_installed = read_file_prefix(&php).starts_with("\x7fELF")
            || find_in_path("php", &variables).is_ok_and(|usual| usual == php);
        if is_installed && is_plain_php {
            // The options may come from the first line of a script that another user can change.
            let are_options_untrusted = !interpreter.is_empty() && !is_safe_to_use(&path);
            question.read_php_settings(
                &php,
                PhpOptions::filter_safe(&invocation.options, are_options_untrusted, &directory),
                timeout,
            );
        } else {
            question.notes.push(AnswerNote::PhpNotRun(php));
        }

        question.subject = classify_invocation(invocation, directory, &question.process)?;
        Ok(question)
    }

    /// Returns the question for a program that is not PHP.
    fn for_other_program(path: &Path, directory: &Path, variables: &Variables) -> ExplainQuery {
        ExplainQuery {
            subject: Subject::OtherProgram(PhpCommand {
                script: directory.into(),
                ..PhpCommand::default()
            }),
            process: ProcessEnv::new(variables.clone()),
            php: PhpRuntime {
                name: path.display().to_string(),
                ..PhpRuntime::default()
            },
            server_variables: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Runs PHP to learn its settings, and stores them in the question. A failure becomes a note.
    fn read_php_settings(&mut self, php: &Path, options: PhpOptions, timeout: Duration) {
        let words = Vec::from_iter(options.words.iter().map(String::as_str));
        match PhpRuntime::query_command_line(php, &words, timeout) {
            Ok(php) => self.php = php,
            Err(error) => self.notes.push(AnswerNote::PhpQueryFailed(error)),
        }
        if !options.left_out.is_empty() {
            self.notes.push(AnswerNote::OptionsLeftOut(options.left_out));
        }
    }
}

/// Applies the `NAME=value`, `env` and `cfgctl env run` before a program, and returns the remaining words.
fn strip_variable_prefixes<'a>(mut words: &'a [&'a str], variables: &mut Variables) -> &'a [&'a str] {
    let is_program = |word: &str, program: &str| Path::new(word).ends_with(program);
    loop {
        words = match words {
            [program, "-i", rest @ ..] if is_program(program, "env") => {
                variables.retain(|name, _| name == "PATH");
                rest
            }
            [program, "-u", name, rest @ ..] if is_program(program, "env") => {
                variables.remove(OsStr::new(name));
                rest
            }
            [program, next, ..] if is_program(program, "env") && !next.starts_with('-') => &words[1..],
            [program, "env", "run", environment, "--", rest @ ..]
            | [program, "env", "run", environment, "--watch", "--", rest @ ..]
                if is_program(program, "cfgctl") =>
            {
                // `env run` drops the variables inherited from a linked parent, turns links off for its program, and
                // tells it the environment.
                let inherited = mark::find_inherited(variables);
                variables.retain(|name, _| !inherited.contains_key(name));
                variables.insert(SWITCH_VARIABLE.into(), "off".into());
                variables.insert(RUN_VARIABLES.into(), environment.into());
                rest
            }
            [first, rest @ ..] => match first.split_once('=') {
                Some((name, value)) if check_name(name.as_bytes()).is_ok() => {
                    variables.insert(name.into(), value.into());
                    rest
                }
                _ => return words,
            },
            [] => return words,
        }
    }
}

/// Finds the program of a command. It fails if that is one of the [`WRAPPER_PROGRAMS`], or if the command changes a
/// variable of [`VARIABLES_READ_BY_CFGCTL`].
fn find_checked_program(program: &str, variables: &Variables) -> Result<PathBuf, Error> {
    let is_overridden = |name: &&&str| {
        let value = variables.get(OsStr::new(name));
        value.is_some() && value != env::var_os(name).as_ref()
    };
    if let Some(name) = VARIABLES_READ_BY_CFGCTL.iter().find(is_overridden) {
        return Err(invalid_argument(
            cause!("{name} must also apply to cfgctl").hint("put it before `cfgctl env explain`"),
        ));
    }

    let path = find_in_path(program, variables)?;
    if WRAPPER_PROGRAMS.iter().any(|wrapper| path.ends_with(wrapper)) {
        return Err(invalid_argument(
            cause!("cannot tell what {program} would start")
                .hint("put it first, as in `sudo -u www-data cfgctl env explain -- php artisan migrate`"),
        ));
    }
    Ok(path)
}

/// Finds a program as a shell does.
fn find_in_path(program: &str, variables: &Variables) -> Result<PathBuf, Error> {
    let found = if program.contains('/') {
        Some(PathBuf::from(program)).filter(|file| file.is_file())
    } else {
        let matches = which::which_in_global(program, variables.get(OsStr::new("PATH")));
        matches.into_iter().flatten().next()
    };
    // The error has only the first word, because a whole command in quotes may have a password among its arguments.
    let name = program.split_whitespace().next().unwrap_or_default();
    found
        .and_then(|file| std::path::absolute(file).ok())
        .ok_or_else(|| not_found_error(name))
}

fn not_found_error(name: &str) -> Error {
    invalid_argument(
        cause!("cannot find {name}")
            .hint("give the command as you would type it in this directory, without quotes around it"),
    )
}

/// Returns whether a program is named like a command-line PHP, as `php8.3` and `ea-php82` are. `php-fpm`, `frankenphp`
/// and `index.php` are not.
fn is_php_cli_name(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or_default();
    let mut words = name.split(|character: char| !character.is_ascii_alphabetic());
    !name.contains("fpm") && !name.ends_with(".php") && words.any(|word| word == "php" || word == "phpdbg")
}

fn read_file_prefix(file: &Path) -> String {
    String::from_utf8_lossy(&SiteReader::default().read_prefix(file, MAX_SHEBANG_BYTES)).into()
}

/// Returns the PHP command that runs a script, such as `/usr/bin/env php`. It is empty if the file is no PHP script.
fn detect_php_interpreter(script: &Path) -> String {
    let start = read_file_prefix(script);
    let command = PhpCommand {
        script: script.into(),
        ..PhpCommand::default()
    };
    match start.lines().next().and_then(|line| line.strip_prefix("#!")) {
        Some(shebang) if shebang.contains("php") => shebang.into(),
        // wp and drush may be shell scripts, which pass their arguments to a PHP script of the same installation.
        _ if tools::is_known(&command) || start.starts_with("<?php") => "php".into(),
        _ => String::new(),
    }
}

/// Decides whether PHP would run a script, its built-in web server, or code without a file.
fn classify_invocation(
    invocation: PhpInvocation,
    directory: PathBuf,
    process: &ProcessEnv,
) -> Result<Subject, Error> {
    Ok(match invocation.command {
        Some(command) if command.script.is_file() => Subject::Command(command),
        Some(command) => return Err(not_found_error(&command.script.to_string_lossy())),
        None if invocation.options.iter().any(|(option, _)| option == "-S") => Subject::Request {
            script: request::find_entry_script(&directory)?,
            app_env: process.own_variable(APP_ENV),
            is_built_in_server: true,
        },
        None => Subject::Command(PhpCommand {
            directory,
            ..PhpCommand::default()
        }),
    })
}

fn invalid_argument(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
