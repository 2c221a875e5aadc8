//! The messages and remedies of `doctor/files.rs`.

use std::path::Path;
use std::{fmt, io};

use cfgstore_vocabulary::Topic;

use crate::commands::doctor::report::Report;
use crate::value::quoted;

/// A finding about a program's keyring or credentials. `purpose` says what a file is for.
pub enum FileFinding<'a> {
    KeyringNotInFile {
        program: &'a str,
    },
    CannotDecrypt {
        name: &'a str,
        key: &'a str,
        keyring_file: &'a str,
    },
    NotRegularFile {
        program: &'a str,
        purpose: &'a str,
        file: &'a Path,
    },
    Unreadable {
        program: &'a str,
        purpose: &'a str,
        file: &'a Path,
        error: io::Error,
        remedy: ReadRemedy<'a>,
    },
}

impl FileFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            FileFinding::KeyringNotInFile { program } => {
                let message = format!("the keyring of {program} comes from a command or a variable");
                report.add(Topic::Rights.unexamined(
                    "keyring_not_in_file",
                    message,
                    "read a sealed value with that program",
                ));
            }
            FileFinding::CannotDecrypt {
                name,
                key,
                keyring_file,
            } => {
                let remedy = format!(
                    "if it needs them, copy the current keyring here, run `sudo install -D -g www-data \
                     -m 0640 keys.json {keyring_file}`, set `cfgstore.keyring={keyring_file}` in php.ini, \
                     and reload php-fpm; Python and C take that file as their option `keyring`, and cfgctl as --keyring"
                );
                let message = format!("{name} has no keyring that decrypts sealed values such as {key}");
                report.add(Topic::Rights.warning("cannot_decrypt", message, &remedy));
            }
            FileFinding::NotRegularFile {
                program,
                purpose,
                file,
            } => {
                let name = file.display();
                let message = format!("the {purpose} {name} of {program} is not a regular file");
                report.add(Topic::Rights.unexamined("not_regular_file", message, "name a regular file"));
            }
            FileFinding::Unreadable {
                program,
                purpose,
                file,
                error,
                remedy,
            } => {
                let name = file.display();
                report.add(Topic::Rights.problem(
                    "file_unreadable",
                    format!("{program} cannot read its {purpose} {name}: {error}"),
                    &remedy.to_string(),
                ));
            }
        }
    }
}

/// How to make a file readable for a program.
pub enum ReadRemedy<'a> {
    AllowReading,
    ChangeGroup { gid: u32, file: &'a Path },
    CreateFile,
}

impl fmt::Display for ReadRemedy<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReadRemedy::AllowReading => {
                f.write_str("let that user read the file, and enter the directories above")
            }
            ReadRemedy::ChangeGroup { gid, file } => write!(
                f,
                "run `chgrp {} {file} && chmod g+r {file}` as root, and let that group enter the \
                 directories above",
                gid,
                file = quoted(file)
            ),
            ReadRemedy::CreateFile => f.write_str("create the file, or correct the setting"),
        }
    }
}
