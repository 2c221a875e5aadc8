//! Tries a link inside a probe, which has the user and the settings of one program.

use std::path::Path;

use cfgstore_client::{Address, Error, ErrorKind, Options, Result};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::{children, copies, fixed_part};
use cfgstore_links::{Link, dotenv};
use cfgstore_local::environment::Resolved;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::finding::Note;
use super::folders::{directory_of, live};
use super::stored::read_with_notes;
use crate::access::SiteReader;
use crate::host_server::is_outage;
use crate::php::{HIDDEN_PASSWORD, Program};

/// What a probe gets on its standard input.
#[derive(Serialize, Deserialize)]
pub struct ProbeRequest {
    #[serde(flatten)]
    pub program: Program,
    /// With none, the probe examines the program's store.
    #[serde(default)]
    pub(super) trials: Vec<Trial>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Trial {
    pub line: String,
    /// The file of links.
    pub file: String,
    pub is_new: bool,
}

/// What one program makes of one link.
#[derive(Serialize, Deserialize)]
pub struct Tried {
    pub(super) outcome: Outcome,
    /// The application's dotenv files that it may not read.
    pub(super) unreadable: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Outcome {
    /// It cannot enter the directory, so it does not run the site.
    KeptOut,
    OutrankedBySetting {
        source: String,
    },
    CannotReadLinks {
        file: String,
    },
    HiddenPassword,
    NoCopy,
    Fails {
        error: String,
        is_denied: bool,
    },
    Works(Gets),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Gets {
    pub names: Vec<String>,
    pub app_env: Option<String>,
    pub notes: Vec<Note>,
    /// The sentences of [`dotenv::describe_ignored`].
    pub ignored: Vec<String>,
}

impl AsRef<Program> for ProbeRequest {
    fn as_ref(&self) -> &Program {
        &self.program
    }
}

impl ProbeRequest {
    pub fn has_trials(&self) -> bool {
        !self.trials.is_empty()
    }

    /// Tries each link with the rights of this process. `options` are those of the program's client.
    pub fn try_links(&self, options: &Result<Options>) -> Vec<Option<Tried>> {
        let try_one =
            |trial: &Trial| Some(trial.run(&self.program, &Link::parse(&trial.line)?, options.clone()));
        self.trials.iter().map(try_one).collect()
    }
}

impl Trial {
    fn run(&self, program: &Program, link: &Link, options: Result<Options>) -> Tried {
        if is_closed(&fixed_part(&link.directory), Access::EXEC_OK) {
            return Tried {
                outcome: Outcome::KeptOut,
                unreadable: Vec::new(),
            };
        }

        let is_dotenv = |file: &Path| {
            file.file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b".env"))
        };
        let files = copies(&link.directory)
            .into_iter()
            .flat_map(|copy| children(&copy));
        let unreadable = files.filter(|file| is_dotenv(file) && is_closed(file, Access::READ_OK));
        Tried {
            unreadable: unreadable.map(|file| file.display().to_string()).collect(),
            outcome: self.outcome(program, link, options),
        }
    }

    fn outcome(&self, program: &Program, link: &Link, options: Result<Options>) -> Outcome {
        let mut outranking = ["env", "environment"].into_iter();
        if let Some(setting) = outranking.find(|name| program.setting(name).is_some()) {
            let source = program.settings[setting].source.clone();
            return Outcome::OutrankedBySetting { source };
        }
        if is_closed(self.file.as_ref(), Access::READ_OK) {
            return Outcome::CannotReadLinks {
                file: self.file.clone(),
            };
        }
        if program.setting("password") == Some(HIDDEN_PASSWORD) {
            return Outcome::HiddenPassword;
        }

        match options.and_then(|options| variables_of(program, options, link.environment(), self.is_new)) {
            Ok((variables, notes)) => Outcome::Works(Gets {
                names: variables.values.keys().cloned().collect(),
                app_env: variables.values.get(APP_ENV).cloned(),
                notes,
                ignored: ignored_lines(link, &variables),
            }),
            Err(error) if !self.is_new && is_outage(&error) => Outcome::NoCopy,
            Err(error) => Outcome::Fails {
                is_denied: error.kind == ErrorKind::Denied,
                error: error.message,
            },
        }
    }
}

fn is_closed(path: &Path, mode: Access) -> bool {
    access(path, mode) == Err(Errno::ACCESS)
}

fn ignored_lines(link: &Link, variables: &Resolved) -> Vec<String> {
    let Some(application) = live(directory_of(link)) else {
        return Vec::new();
    };
    let site = SiteReader::of_link(link);
    dotenv::describe_ignored(
        &site,
        &application,
        link.environment(),
        &variables.values,
        &variables.secrets,
    )
}

/// Reads what a program gets from an environment. It never starts an embedded store, which would be empty.
pub fn variables_of(
    program: &Program,
    mut options: Options,
    environment: &str,
    may_start: bool,
) -> Result<(Resolved, Vec<Note>)> {
    options.autostart &= may_start && (options.address != Address::Embedded || options.credentials.is_some());
    let (mut variables, notes) = read_with_notes(options, &environment.parse()?)?;

    let allowed = program
        .settings
        .get("env_allow")
        .map_or("*", |setting| &setting.value);
    if let Some(refusal) = variables.keep_allowed(allowed).into_iter().next() {
        return Err(Error::new(ErrorKind::InvalidArgument, refusal));
    }
    Ok((variables, notes))
}
