//! Finds the PHP program and the script that a command line would start.

use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::cause;
use cfgstore_client::environment::check_name;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::mark::{self, Variables};
use cfgstore_links::process::RUN_VARIABLES;
use cfgstore_links::{Command, Invocation, Process, SWITCH, tools};

use super::question::{Question, Subject};
use super::site;
use crate::failure::Failure;
use crate::views::links::{Examiner, Php};

/// Linux reads no more of a script's first line.
const MAX_SHEBANG_BYTES: u64 = 256;
/// These start another program in a way that only they know.
const WRAPPERS: [&str; 12] = [
    "bash", "doas", "env", "flock", "nice", "nohup", "runuser", "setpriv", "sh", "su", "sudo", "timeout",
];
/// These choose PHP's links, store and settings, which cfgctl looks up with its own variables.
const READ_BY_CFGCTL: [&str; 5] = [
    "CFGSTORE_CONFIG",
    "CFGSTORE_DATA_DIR",
    "CFGSTORE_LINKS",
    "PHPRC",
    "PHP_INI_SCAN_DIR",
];

pub fn question(line: &[String], examiner: Examiner, timeout: Duration) -> Result<Question, Failure> {
    let directory = env::current_dir()?;
    let mut variables = Variables::from_iter(env::vars_os());
    let words = Vec::from_iter(line.iter().map(String::as_str));
    let [program, arguments @ ..] = after_variables(&words, &mut variables) else {
        return Err(Failure::invalid(
            cause!("the command names no program").hint("add one, as in `-- php artisan migrate`"),
        ));
    };
    let is_new = |name: &&&str| {
        variables
            .get(OsStr::new(name))
            .is_some_and(|it| Some(it) != env::var_os(name).as_ref())
    };
    if let Some(name) = READ_BY_CFGCTL.iter().find(is_new) {
        return Err(Failure::invalid(
            cause!("{name} must also apply to cfgctl").hint("put it before `cfgctl env explain`"),
        ));
    }
    let path = find(program, &variables)?;
    if WRAPPERS.iter().any(|it| path.ends_with(it)) {
        return Err(Failure::invalid(
            cause!("cannot tell what {program} would start")
                .hint("put it first, as in `sudo -u www-data cfgctl env explain -- php artisan migrate`"),
        ));
    }
    let mut question = Question {
        subject: Subject::OtherProgram(Command {
            script: directory.clone(),
            ..Command::default()
        }),
        process: Process::new(variables.clone()),
        php: Php {
            name: path.display().to_string(),
            ..Php::default()
        },
        of_server: Vec::new(),
        notes: Vec::new(),
    };
    let interpreter = interpreter(&path);
    let path = path.to_string_lossy();
    let mut words = Vec::from_iter(
        interpreter
            .split_whitespace()
            .skip_while(|it| it.ends_with("/env") || *it == "-S"),
    );
    words.push(&path);
    words.extend(arguments);
    // A host's PHP may have any name, such as cPanel's `ea-php82`.
    let php = words[0];
    if has_php_in_name(php) {
        words[0] = "php";
    } else if !php.ends_with("frankenphp") {
        return Ok(question);
    }
    let Some(invocation) = Invocation::parse(&words, &directory) else {
        return Ok(question);
    };

    let options = php_options(&invocation, &directory);
    let options = Vec::from_iter(options.iter().map(String::as_str));
    let php = find(php, &variables)?;
    // A project's own wrapper, such as `bin/php`, is code of the application. FrankenPHP cannot be asked.
    let is_installed =
        start_of(&php).starts_with("\x7fELF") || find("php", &variables).is_ok_and(|it| it == php);
    let asked = if is_installed && words[0] == "php" {
        (examiner.command_line)(&php, &options, timeout)
    } else {
        Err(format!("{} was not run", php.display()))
    };
    match asked {
        Ok(php) => question.php = php,
        Err(why) => question.notes.push(format!(
            "the answer assumes that PHP loads the extension, and sets no environment itself: {why}"
        )),
    }
    question.subject = subject(invocation, directory, &question.process)?;
    Ok(question)
}

/// Applies the `NAME=value`, `env` and `cfgctl env run` before a program, and returns the remaining words.
fn after_variables<'a>(mut words: &'a [&'a str], variables: &mut Variables) -> &'a [&'a str] {
    let is = |word: &str, program: &str| Path::new(word).ends_with(program);
    loop {
        words = match words {
            [program, "-i", rest @ ..] if is(program, "env") => {
                variables.retain(|name, _| name == "PATH");
                rest
            }
            [program, "-u", name, rest @ ..] if is(program, "env") => {
                variables.remove(OsStr::new(name));
                rest
            }
            [program, next, ..] if is(program, "env") && !next.starts_with('-') => &words[1..],
            [program, "env", "run", environment, "--", rest @ ..]
            | [program, "env", "run", environment, "--watch", "--", rest @ ..]
                if is(program, "cfgctl") =>
            {
                let inherited = mark::inherited(variables);
                variables.retain(|name, _| !inherited.contains_key(name));
                variables.insert(SWITCH.into(), "off".into());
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

/// Finds a program as a shell does.
fn find(program: &str, variables: &Variables) -> Result<PathBuf, Failure> {
    let found = if program.contains('/') {
        Some(PathBuf::from(program)).filter(|it| it.is_file())
    } else {
        let folders = variables
            .get(OsStr::new("PATH"))
            .into_iter()
            .flat_map(env::split_paths);
        folders.map(|it| it.join(program)).find(|it| it.is_file())
    };
    // A whole command in quotes may have a password among its arguments.
    let name = program.split_whitespace().next().unwrap_or_default();
    Ok(std::path::absolute(found.ok_or_else(|| missing(name))?)?)
}

fn missing(name: &str) -> Failure {
    Failure::invalid(
        cause!("cannot find {name}")
            .hint("give the command as you would type it in this directory, without quotes around it"),
    )
}

fn has_php_in_name(program: &str) -> bool {
    let name = program.rsplit('/').next().unwrap_or_default();
    let mut words = name.split(|it: char| !it.is_ascii_alphabetic());
    !name.contains("fpm") && !name.ends_with(".php") && words.any(|it| it == "php" || it == "phpdbg")
}

fn start_of(file: &Path) -> String {
    let mut start = Vec::new();
    let _ = File::open(file).and_then(|it| it.take(MAX_SHEBANG_BYTES).read_to_end(&mut start));
    String::from_utf8_lossy(&start).into()
}

/// Returns the words that come before a script when it is run by its name, or nothing unless that is PHP.
fn interpreter(script: &Path) -> String {
    let start = start_of(script);
    let command = Command {
        script: script.into(),
        ..Command::default()
    };
    match start.lines().next().and_then(|it| it.strip_prefix("#!")) {
        Some(shebang) if shebang.contains("php") => shebang.into(),
        // wp and drush may be shell scripts, which pass their arguments to a PHP script of the same installation.
        _ if tools::is_known(&command) || start.starts_with("<?php") => "php".into(),
        _ => String::new(),
    }
}

/// Returns the options that choose PHP's settings. PHP is asked in another directory, and must preload no application.
fn php_options(invocation: &Invocation, directory: &Path) -> Vec<String> {
    let mut words = Vec::new();
    for (option, value) in &invocation.options {
        match option.as_str() {
            "-n" | "--no-php-ini" => words.push("-n".into()),
            "-d" | "--define" => words.extend(["-d".into(), value.clone()]),
            "-c" | "--php-ini" => words.extend(["-c".into(), directory.join(value).display().to_string()]),
            _ => {}
        }
    }
    words.extend(["-d".into(), "opcache.preload=".into()]);
    words
}

fn subject(invocation: Invocation, directory: PathBuf, process: &Process) -> Result<Subject, Failure> {
    Ok(match invocation.command {
        Some(command) if command.script.is_file() => Subject::Command(command),
        Some(command) => return Err(missing(&command.script.to_string_lossy())),
        None if invocation.options.iter().any(|(option, _)| option == "-S") => Subject::Request {
            script: site::script(&directory)?,
            app_env: process.own_text(APP_ENV),
            is_built_in_server: true,
        },
        None => Subject::Command(Command {
            directory,
            ..Command::default()
        }),
    })
}
