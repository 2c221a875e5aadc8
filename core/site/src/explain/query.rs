//! The input of `cfgctl env explain`: a web request or a command, with the PHP and the variables that it would have.
//! The command then says whether that program would get an environment's variables from the store, and why.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cfgstore_links::{PhpCommand, ProcessEnv};

use super::answer::AnswerNote;
use crate::php::PhpRuntime;

/// The program that the question is about.
pub enum Subject {
    /// A web request.
    Request {
        script: PathBuf,
        /// The `APP_ENV` that the web server passes with it.
        app_env: Option<String>,
        /// Whether `php -S` serves it.
        is_built_in_server: bool,
    },
    /// A PHP command.
    Command(PhpCommand),
    /// A command that is not PHP. Its `script` is the working directory, so that the answer can name the environment
    /// that is linked to that directory.
    OtherProgram(PhpCommand),
}

pub struct ExplainQuery {
    pub subject: Subject,
    /// The variables with which the program would start.
    pub process: ProcessEnv,
    /// The PHP that would run it. Only its name is set for a program that is not PHP.
    pub php: PhpRuntime,
    /// The variables that the web server sets, by the place that sets them.
    pub server_variables: Vec<(String, BTreeMap<String, String>)>,
    /// Notes on the facts that could not be found out.
    pub notes: Vec<AnswerNote>,
}

impl ExplainQuery {
    /// Returns a setting of PHP, unless it is empty.
    pub fn setting(&self, name: &str) -> Option<&str> {
        self.php.setting(name)
    }

    /// Returns whether it runs with the caller's user and variables. That holds for every command and for PHP's
    /// built-in server, but not for a real web server.
    pub fn runs_as_caller(&self) -> bool {
        !matches!(
            self.subject,
            Subject::Request {
                is_built_in_server: false,
                ..
            }
        )
    }

    pub fn script(&self) -> &Path {
        match &self.subject {
            Subject::Request { script, .. } => script,
            Subject::Command(command) | Subject::OtherProgram(command) => &command.script,
        }
    }

    /// Returns how the answer names the program. It leaves a command's arguments out, because one could be a password.
    pub fn display_name(&self) -> String {
        let script = self.script().display();
        match &self.subject {
            Subject::Request { .. } if self.php.name.is_empty() => format!("a request for {script}"),
            Subject::Request { .. } => format!("a request for {script}, in {}", self.php.name),
            Subject::Command(command) if command.script.is_file() => script.to_string(),
            Subject::Command(_) => "PHP code without a file".into(),
            Subject::OtherProgram(_) => self.php.name.clone(),
        }
    }
}
