//! The answer of `cfgctl env explain`: whether a program gets an environment's variables, why, and from where it has
//! each value. `docs/reference/link-rules.md#the-answer-of-env-explain` describes the fields,
//! which are also those of the JSON.
//!
//! A *link* is a line in this host's file of links, by which PHP's extension gives an environment's variables to the
//! scripts in a directory. `wording/explain.rs` has the sentences for [`OutcomeReason`], [`Remedy`] and [`AnswerNote`].

use std::fmt::Display;
use std::path::PathBuf;

use serde::{Serialize, Serializer};

use crate::access::LaunchError;
use crate::link::ValueNote;
use crate::php::LinkObstacle;

/// The variables that the program gets from the store.
#[derive(Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// The variables of an environment.
    Variables,
    #[default]
    None,
    /// The variables in the JSON documents that PHP's setting `cfgstore.env` names.
    Documents,
    /// It is not PHP, and has the variables of a linked parent.
    Inherited,
    /// PHP stops it.
    Fails,
    /// The answer is open: a tool's alias chooses the site, or the caller cannot tell whether PHP can read the
    /// environment.
    Unknown,
}

/// A link, and where it is written. It has no file if it comes from `cfgstore.environment`.
#[derive(Serialize)]
pub struct LinkOrigin {
    pub directory: String,
    pub environment: String,
    pub options: Vec<String>,
    pub file: Option<String>,
    pub line: Option<usize>,
}

/// The lines of a dotenv file that have no effect, because the store has other values.
#[derive(Serialize)]
pub struct IgnoredLines {
    pub file: String,
    pub names: Vec<String>,
}

/// The one variable that the user has asked about.
#[derive(Serialize)]
pub struct Variable {
    pub name: String,
    /// The first one wins.
    pub sources: Vec<ValueSource>,
}

/// A place that has a value for that variable, such as the shell, the environment or a file.
#[derive(Serialize)]
pub struct ValueSource {
    pub source: String,
    /// The value, if it is safe to print. Only the store knows which values are secrets, so this is `None` for every
    /// other source.
    pub value: Option<String>,
    /// `None` if either value is unknown, and for the store itself.
    pub equals_stored: Option<bool>,
}

/// The reason for the outcome.
pub enum OutcomeReason {
    /// The rules of links in `cfgstore_links` have decided. This is their sentence.
    Decided(String),
    /// It runs under `cfgctl env run`.
    EnvRun,
    NoExtension(LinkObstacle),
    /// It is not PHP, but a linked PHP has started it.
    HasLinkedParent,
    NotPhp,
    /// The environment cannot be read, with this error.
    Unreadable(String),
}

impl Default for OutcomeReason {
    fn default() -> OutcomeReason {
        OutcomeReason::Decided(String::new())
    }
}

/// How to change what the program gets.
pub enum Remedy {
    /// Advice that `cfgstore_links` has worded.
    Decided(String),
    /// Set a variable, in the store or, with `is_override`, for this host alone. `name` is `None` if the user has asked
    /// about no particular variable. For a secret, the suggested command prompts for the value.
    Set {
        environment: String,
        name: Option<String>,
        is_secret: bool,
        is_override: bool,
    },
    RemoveFromShell(String),
    StartWithEnvRun {
        environment: Option<String>,
    },
}

/// A note on the answer: something that could not be found out, or that may still happen.
pub enum AnswerNote {
    /// This host's values may differ from the store's.
    Stored(ValueNote),
    /// The answer does not hold for this server.
    ServerIgnoresLinks(LinkObstacle),
    /// One of several servers sets `what`, which would change the answer.
    ServerSets {
        server: String,
        what: String,
    },
    /// Asking PHP for its settings has failed.
    PhpQueryFailed(LaunchError),
    /// This PHP was not asked, because it is the project's own wrapper or FrankenPHP.
    PhpNotRun(PathBuf),
    /// These options could make PHP load a site's code, so root has left them out.
    OptionsLeftOut(Vec<String>),
    /// This user cannot reach the file of links.
    LinksFileInaccessible(PathBuf),
    /// Reading the environment has failed with this error.
    NotAllCompared(String),
    /// This user cannot read this host's copy of the store.
    NoCopy,
    /// The command is a tool that may go on to work on another site.
    MayChangeSite {
        environment: String,
    },
    /// The command would write the variables to a file, so it gets empty secrets.
    SecretsAreEmpty,
    UnreadableFile(PathBuf),
    UsesConfigCache(PathBuf),
    /// With `cache-config`, only Laravel's `config/` sees the variables that are only in dotenv files.
    CachedRequestReadsNoFile,
    /// PHP leaves out these stored names, because they are reserved or not allowed.
    LeftOut(Vec<String>),
    /// A sentence of `cfgstore_links` about the application.
    Application(String),
}

/// The whole answer, which is also the command's JSON.
#[derive(Default, Serialize)]
pub struct Explanation {
    pub program: String,
    pub link: Option<LinkOrigin>,
    pub outcome: Outcome,
    /// The environment whose variables the program gets.
    pub environment: Option<String>,
    /// The value of `cfgstore.env`, if the outcome is [`Outcome::Documents`].
    pub documents: Option<String>,
    /// A fixed word for `because`, for programs.
    pub reason: &'static str,
    pub because: OutcomeReason,
    /// Whether Laravel would use a configuration cache.
    pub allows_config_cache: bool,
    /// The state of `cache-config` for web requests.
    pub cache_config: Vec<cfgstore_config_cache::CacheReport>,
    /// The variables that it gets from the store.
    pub names: Vec<String>,
    /// The stored variables for which the shell's value wins.
    pub from_shell: Vec<String>,
    /// The dotenv files that the application loads.
    pub files: Vec<String>,
    /// The variables that only those files have.
    pub from_files: Vec<String>,
    pub ignored: Vec<IgnoredLines>,
    /// For a program without the environment: the stored variables for which its files have another value.
    pub differing: Vec<String>,
    /// For a program without the environment: the stored variables that its files lack.
    pub missing: Vec<String>,
    /// The variables for which the stored value or the files' value is unknown.
    pub not_compared: Vec<String>,
    pub variable: Option<Variable>,
    pub notes: Vec<AnswerNote>,
    pub to_change: Option<Remedy>,
}

impl Explanation {
    /// Records that the program gets the variables of this environment.
    pub(super) fn set_environment(&mut self, environment: &str) {
        self.outcome = Outcome::Variables;
        self.environment = Some(environment.into());
        self.to_change = Some(Remedy::Set {
            environment: environment.into(),
            name: None,
            is_secret: false,
            is_override: false,
        });
    }

    /// Replaces the reason from `cfgstore_links` with one that the rules of links cannot know, such as a missing
    /// extension. It also clears the remedy, which belonged to the old reason.
    pub(super) fn override_reason(&mut self, because: OutcomeReason) {
        self.reason = match because {
            OutcomeReason::Decided(_) => self.reason,
            OutcomeReason::EnvRun => "env_run",
            OutcomeReason::NoExtension(_) => "no_extension",
            OutcomeReason::HasLinkedParent | OutcomeReason::NotPhp => "not_php",
            OutcomeReason::Unreadable(_) => "unreadable_environment",
        };
        self.because = because;
        self.to_change = None;
    }
}

/// Serializes each type as the sentence that its `Display` gives.
macro_rules! serialize_as_text {
    ($($name:ty),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self as &dyn Display)
            }
        }
    )*};
}
serialize_as_text!(OutcomeReason, Remedy, AnswerNote);
