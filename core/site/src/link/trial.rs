//! Tries a link inside a probe, which has the user and the settings of one program.

use std::path::Path;

use cfgstore_client::{Address, Error, ErrorKind, Options, Result};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::{children, copies, fixed_part, live_first};
use cfgstore_links::{Link, dotenv};
use cfgstore_local::environment::Resolved;
use rustix::fs::{Access, access};

use super::program::{HIDDEN_PASSWORD, Program, Trial};
use crate::failure::is_outage;
use crate::views::links::{Verdict, read_and_describe};

impl Trial {
    pub fn run(&self, program: &Program, options: Result<Options>) -> Option<Verdict> {
        let (name, link, mut verdict) = (&program.name, Link::parse(&self.line)?, Verdict::default());
        let is_closed = |path: &Path, mode| access(path, mode) == Err(rustix::io::Errno::ACCESS);
        if is_closed(&fixed_part(&link.directory), Access::EXEC_OK) {
            return Some(verdict);
        }
        for file in copies(&link.directory).iter().flat_map(|it| children(it)) {
            let is_dotenv = file
                .file_name()
                .is_some_and(|it| it.as_encoded_bytes().starts_with(b".env"));
            if is_dotenv && is_closed(&file, Access::READ_OK) {
                verdict
                    .unreadable
                    .push((name.clone(), file.display().to_string()));
            }
        }
        if let Some(setting) = ["env", "environment"]
            .into_iter()
            .find(|it| program.setting(it).is_some())
        {
            let source = &program.settings[setting].source;
            verdict
                .warnings
                .push(format!("{name} ignores the link until you remove {source}"));
        } else if is_closed(self.file.as_ref(), Access::READ_OK) {
            verdict.failing.push(format!(
                "{name} cannot read {}; open it and its directory to all users",
                self.file
            ));
        } else if program.setting("password") == Some(HIDDEN_PASSWORD) {
            verdict.warnings.push(format!(
                "{name} could not be checked, because php.ini hides its password"
            ));
        } else {
            match options.and_then(|it| variables_of(program, it, link.environment(), self.is_new)) {
                Ok((Resolved { values, secrets, .. }, notes)) => {
                    verdict.notes = notes;
                    let environment = link.environment();
                    verdict.stored = Some((values.keys().cloned().collect(), values.get(APP_ENV).cloned()));
                    verdict
                        .working
                        .push(format!("{name} gets the variables of {environment}"));
                    // A container's link names no directory, and its working directory is usually the application's.
                    let directory = if link.is_of_everything() {
                        Path::new(".")
                    } else {
                        &link.directory
                    };
                    if let Some(application) = live_first(directory).next() {
                        verdict.ignored =
                            dotenv::describe_ignored(&application, environment, &values, &secrets);
                    }
                }
                Err(error) if !self.is_new && is_outage(&error) => {
                    verdict.warnings.push(format!(
                        "{name} has neither a mirror nor a saved copy, so it fails while its store does not answer"
                    ));
                }
                Err(error) => {
                    verdict.is_denied = error.kind == ErrorKind::Denied;
                    verdict
                        .failing
                        .push(format!("{name} cannot get the variables: {}", error.message));
                }
            }
        }
        Some(verdict)
    }
}

/// Reads what a program gets from an environment. It never starts an embedded store, which would be empty.
pub fn variables_of(
    program: &Program,
    mut options: Options,
    environment: &str,
    may_start: bool,
) -> Result<(Resolved, Vec<String>)> {
    options.autostart &= may_start && (options.address != Address::Embedded || options.credentials.is_some());
    let allowed = program.settings.get("env_allow").map_or("*", |it| &it.value);
    let (mut variables, notes) = read_and_describe(options, &environment.parse()?)?;
    if let Some(refusal) = variables.keep_allowed(allowed).into_iter().next() {
        return Err(Error::new(ErrorKind::InvalidArgument, refusal));
    }
    Ok((variables, notes))
}
