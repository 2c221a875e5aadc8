//! Tries links inside a *probe*: a second `cfgctl` process, which has taken the user and the settings of one PHP
//! program. The probe gets a [`ProbeRequest`], meets the same refusals as that program would, and answers with a
//! [`TrialResult`] for each link.
//!
//! A *link* is a line in this host's file of links that gives an environment's variables to the PHP scripts in a
//! directory.

use std::path::Path;

use cfgstore_client::{Address, Error, ErrorKind, Options, Result};
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::{before_star, list_copies, list_entries};
use cfgstore_links::{Link, dotenv};
use cfgstore_local::environment::ResolvedEnvironment;
use rustix::fs::{Access, access};
use rustix::io::Errno;
use serde::{Deserialize, Serialize};

use super::finding::ValueNote;
use super::folders::{live_copy, search_directory_of};
use super::stored::read_with_notes;
use crate::access::SiteReader;
use crate::host_server::is_outage;
use crate::php::{HIDDEN_PASSWORD, StoreProgram};

/// The input of a probe, which it reads as JSON from its standard input.
#[derive(Serialize, Deserialize)]
pub struct ProbeRequest {
    #[serde(flatten)]
    pub program: StoreProgram,
    /// The links to try. With none, the probe examines the program's store for `doctor`.
    #[serde(default)]
    pub(super) trials: Vec<Trial>,
}

/// One link that a probe is to try.
#[derive(Serialize, Deserialize)]
pub(super) struct Trial {
    /// The link, as a line of the file.
    pub line: String,
    /// The file of links.
    pub file: String,
    /// Whether a command is about to rely on the link. An outage is then a failure, and an agent may be started.
    pub is_new: bool,
}

/// The result of trying one link as one program.
#[derive(Serialize, Deserialize)]
pub struct TrialResult {
    pub(super) outcome: TrialOutcome,
    /// The application's dotenv files that it may not read.
    pub(super) unreadable: Vec<String>,
}

/// Whether the program gets the link's variables, and if not, why.
#[derive(Serialize, Deserialize)]
pub(super) enum TrialOutcome {
    /// It cannot enter the directory, so it does not run the site.
    KeptOut,
    /// Its `cfgstore.env` or `cfgstore.environment` takes the place of every link.
    OutrankedBySetting {
        source: String,
    },
    CannotReadLinks {
        file: String,
    },
    /// PHP does not show the password in its php.ini, so the probe cannot log in as it would.
    HiddenPassword,
    /// The store is down, and the host has no copy for this program.
    NoCopy,
    Fails {
        error: String,
        is_denied: bool,
    },
    Works(ReceivedVariables),
}

/// A summary of the variables that a program gets from a link. It has no values but that of `APP_ENV`.
#[derive(Serialize, Deserialize)]
pub(super) struct ReceivedVariables {
    pub names: Vec<String>,
    pub app_env: Option<String>,
    pub notes: Vec<ValueNote>,
    /// Sentences about the lines of dotenv files that the link outranks, from [`dotenv::describe_ignored`].
    pub ignored: Vec<String>,
}

impl AsRef<StoreProgram> for ProbeRequest {
    fn as_ref(&self) -> &StoreProgram {
        &self.program
    }
}

impl ProbeRequest {
    pub fn has_trials(&self) -> bool {
        !self.trials.is_empty()
    }

    /// Tries each link with the rights of this process. `options` are those of the program's client. A result is `None`
    /// if the link's line cannot be parsed.
    pub fn try_links(&self, options: &Result<Options>) -> Vec<Option<TrialResult>> {
        let try_one =
            |trial: &Trial| Some(trial.run(&self.program, &Link::parse(&trial.line)?, options.clone()));
        self.trials.iter().map(try_one).collect()
    }
}

impl Trial {
    fn run(&self, program: &StoreProgram, link: &Link, options: Result<Options>) -> TrialResult {
        if is_access_denied(&before_star(&link.directory), Access::EXEC_OK) {
            return TrialResult {
                outcome: TrialOutcome::KeptOut,
                unreadable: Vec::new(),
            };
        }

        let is_dotenv = |file: &Path| {
            file.file_name()
                .is_some_and(|name| name.as_encoded_bytes().starts_with(b".env"))
        };
        let files = list_copies(&link.directory)
            .into_iter()
            .flat_map(|copy| list_entries(&copy));
        let unreadable = files.filter(|file| is_dotenv(file) && is_access_denied(file, Access::READ_OK));
        TrialResult {
            unreadable: unreadable.map(|file| file.display().to_string()).collect(),
            outcome: self.try_reading_variables(program, link, options),
        }
    }

    fn try_reading_variables(
        &self,
        program: &StoreProgram,
        link: &Link,
        options: Result<Options>,
    ) -> TrialOutcome {
        let mut overriding_settings = ["env", "environment"].into_iter();
        if let Some(setting) = overriding_settings.find(|name| program.setting(name).is_some()) {
            let source = program.settings[setting].source.clone();
            return TrialOutcome::OutrankedBySetting { source };
        }
        if is_access_denied(self.file.as_ref(), Access::READ_OK) {
            return TrialOutcome::CannotReadLinks {
                file: self.file.clone(),
            };
        }
        if program.setting("password") == Some(HIDDEN_PASSWORD) {
            return TrialOutcome::HiddenPassword;
        }

        match options
            .and_then(|options| read_program_variables(program, options, link.environment(), self.is_new))
        {
            Ok((variables, notes)) => TrialOutcome::Works(ReceivedVariables {
                names: variables.values.keys().cloned().collect(),
                app_env: variables.values.get(APP_ENV).cloned(),
                notes,
                ignored: describe_ignored_lines(link, &variables),
            }),
            // For an existing link, an outage is not the link's fault.
            Err(error) if !self.is_new && is_outage(&error) => TrialOutcome::NoCopy,
            Err(error) => TrialOutcome::Fails {
                is_denied: error.kind == ErrorKind::Denied,
                error: error.message,
            },
        }
    }
}

/// Returns whether the kernel denies this process the access. A missing file does not count as closed.
fn is_access_denied(path: &Path, mode: Access) -> bool {
    access(path, mode) == Err(Errno::ACCESS)
}

fn describe_ignored_lines(link: &Link, variables: &ResolvedEnvironment) -> Vec<String> {
    let Some(application) = live_copy(search_directory_of(link)) else {
        return Vec::new();
    };
    let site_reader = SiteReader::for_link(link);
    dotenv::describe_ignored(
        &site_reader,
        &application,
        link.environment(),
        &variables.values,
        &variables.secrets,
    )
}

/// Reads the variables that a program gets from an environment. It fails if the program's `cfgstore.env_allow` refuses
/// one of them. With `may_start`, it may start an agent.
pub fn read_program_variables(
    program: &StoreProgram,
    mut options: Options,
    environment: &str,
    may_start: bool,
) -> Result<(ResolvedEnvironment, Vec<ValueNote>)> {
    // An embedded store is one that the client starts by itself on this host. Without credentials it is never started
    // here, because a new one would be empty.
    options.autostart &= may_start && (options.address != Address::Embedded || options.credentials.is_some());
    let (mut variables, notes) = read_with_notes(options, &environment.parse()?)?;

    let allow_list = program
        .settings
        .get("env_allow")
        .map_or("*", |setting| &setting.value);
    if let Some(refusal) = variables.retain_allowed(allow_list).into_iter().next() {
        return Err(Error::new(ErrorKind::InvalidArgument, refusal));
    }
    Ok((variables, notes))
}
