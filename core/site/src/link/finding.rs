//! The results of checking a link, which gives an environment's variables to the PHP scripts in a directory.
//!
//! The checks return each result as a [`Finding`], and sort them into a [`LinkVerdict`]. `wording/link.rs` has the sentence
//! for each finding, which is also its best explanation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cfgstore_client::Error;
use cfgstore_links::resolve::ForeignSymlink;
use serde::{Deserialize, Serialize};

use crate::php::Obstacle;

/// One fact about a link. `program` and `server` are names for people, and `names` are those of variables. The variants
/// `Overwriting`, `UnlistedTools`, `Displaced` and `IgnoredLines` have a whole sentence from `cfgstore_links`, which
/// PHP's log shares.
#[derive(Clone, PartialEq)]
pub enum Finding {
    // What a program gets.
    Works {
        program: String,
        environment: String,
    },
    OutrankedBySetting {
        program: String,
        source: String,
    },
    CannotReadLinks {
        program: String,
        file: String,
    },
    HiddenPassword {
        program: String,
    },
    NoCopy {
        program: String,
    },
    NoVariables {
        program: String,
        error: String,
    },
    NoAccess {
        program: String,
        environment: String,
        user: String,
    },
    NotChecked {
        program: String,
    },
    ClosedDotenv {
        program: String,
        file: String,
        names: Vec<String>,
    },
    Note(ValueNote),

    // This host's servers and its command line.
    Obstacle(Obstacle),
    TooOldForUsers {
        program: String,
    },
    IgnoresTools {
        version: String,
    },
    NoCommandLine,
    ServerNotChecked {
        server: String,
    },
    NoPoolOfUsers,
    UnknownPool(String),

    // The application's folders.
    MissingDirectory,
    LeavesSite(ForeignSymlink),
    /// A dotenv file that root does not read, and the reason.
    NotCompared((PathBuf, String)),
    IsDocumentRoot(PathBuf),
    CoversInner {
        environment: String,
        folders: Vec<PathBuf>,
    },
    SparesInner(Vec<PathBuf>),
    CoversForeignCopies(Vec<PathBuf>),
    PatternCoversForeign(Vec<PathBuf>),
    UnlinkedCopies {
        folders: Vec<PathBuf>,
        symlink: PathBuf,
    },
    MissedCopies {
        folders: Vec<PathBuf>,
        symlink: PathBuf,
    },
    CoversOnlyTarget {
        symlink: PathBuf,
        environment: String,
        /// A pattern that would cover the folders beside the target. `None` if those may be other sites.
        pattern: Option<PathBuf>,
    },
    /// The directories of one command may be different sites. `other` is one whose files differ, or `None` if only
    /// their earlier links do.
    DifferentSites {
        other: Option<PathBuf>,
    },
    InnerLinkLacksTools(PathBuf),

    // Its files.
    Overwriting(String),
    UnlistedTools(String),
    Displaced(String),
    IgnoredLines(String),
    ChoosesStore(PathBuf),
    CodeigniterPrefersFile,
    StillHolds {
        file: PathBuf,
        names: Vec<String>,
        deletion: Deletion,
    },
    CacheHoldsCredentials {
        files: Vec<PathBuf>,
        is_kept: bool,
        caches_config: bool,
    },

    // Its values before and after the link.
    OverridesServer {
        environment: String,
        place: String,
        names: Vec<String>,
    },
    EmptySecrets {
        environment: String,
        names: Vec<String>,
    },
    OtherValues {
        environment: String,
        names: Vec<String>,
    },
    ReadByBuild {
        environment: String,
        names: Vec<String>,
    },
    LostValues {
        old: String,
        new: String,
        names: Vec<String>,
    },
    ReplacedValues {
        old: String,
        new: String,
        names: Vec<String>,
    },
    OutranksFile {
        environment: String,
        file: PathBuf,
        names: Vec<String>,
    },
    OutranksMoreFiles {
        environment: String,
        count: usize,
    },

    // Its users and processes.
    UsersMayLackAccess(String),
    UserMayKeepAccess(String),
    UsersKeepAccess(String),
    LostAccess {
        user: String,
        environment: String,
        is_immediate: bool,
    },
    KeepsAccess {
        user: String,
        directory: PathBuf,
    },
    HadNoUser(String),
    /// The link gives this user the secrets, which these files have kept from it.
    UserCouldNotRead {
        user: String,
        environment: String,
        directory: PathBuf,
        files: Vec<PathBuf>,
    },
    OpenPort,
    SavedCopyRemains {
        environment: String,
        error: String,
    },
    CommandsNotListed(String),
    EarlierCommands(Vec<String>),
    NotFollowing(Vec<String>),
    KeepsValues {
        message: String,
        environment: String,
        next_step: String,
    },

    // Its return to the files.
    OuterLinkApplies {
        environment: String,
        directory: PathBuf,
    },
    ReleasesLackValues(Vec<PathBuf>),
    FilesLackValues {
        copy: PathBuf,
        environment: String,
        names: Vec<String>,
        /// The directory to unlink. `None` if the application is not known to load any file.
        directory: Option<PathBuf>,
    },
    CannotReadFile {
        programs: Vec<String>,
        file: String,
    },
    DumpInOpcache,
    OldConfigCache(PathBuf),
}

/// A way in which a program's values may differ from the store's.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum ValueNote {
    SavedWhileLocked {
        environment: String,
    },
    FromEarlierStore {
        environment: String,
    },
    Saved {
        environment: String,
        revision: i64,
    },
    /// `names` is empty if the overrides cannot be decrypted.
    Overridden {
        environment: String,
        names: Vec<String>,
    },
}

/// Whether the lines with some credentials can go.
#[derive(Clone, Copy, PartialEq)]
pub enum Deletion {
    Safe,
    FileIsForOtherAppEnv,
    NeededByTools,
    NeededByDump,
    OtherValue,
    NotStored,
}

/// The findings about one link.
#[derive(Default)]
pub struct LinkVerdict {
    /// The programs that get the variables.
    pub working: Vec<Finding>,
    /// These prevent a change of the links, unless it is forced.
    pub failing: Vec<Finding>,
    pub warnings: Vec<Finding>,
    /// Each is a [`Finding::Note`].
    pub notes: Vec<Finding>,
    /// The lines of dotenv files that an existing link outranks.
    pub ignored: Vec<Finding>,
    /// Whether the store refuses a program.
    pub is_denied: bool,
    /// If several pools were checked: the names of those without an obstacle, each with its word for `--pool`.
    pub pool_choices: Vec<(String, String)>,
    /// The users of all running pools.
    pub pool_users: BTreeSet<u32>,
    /// Each program with a dotenv file that it may not read, which matters once the link is gone.
    pub unreadable: Vec<(String, String)>,
    /// The pools and files of the web server, with the variables that each sets. A link outranks them.
    pub overridden: Vec<(String, BTreeMap<String, String>)>,
}

impl LinkVerdict {
    /// Adds the failures and warnings that are new. Several directories of one application have many in common.
    pub(super) fn merge(&mut self, other: LinkVerdict) {
        add_new(&mut self.failing, other.failing);
        add_new(&mut self.warnings, other.warnings);
        self.is_denied |= other.is_denied;
        self.pool_users.extend(other.pool_users);
        if self.pool_choices.is_empty() {
            self.pool_choices = other.pool_choices;
        }
    }
}

pub(super) fn add_new(all: &mut Vec<Finding>, found: impl IntoIterator<Item = Finding>) {
    for finding in found {
        if !all.contains(&finding) {
            all.push(finding);
        }
    }
}

/// Collects some items, or returns `None` if there are none.
pub(crate) fn any_of<T>(items: impl IntoIterator<Item = T>) -> Option<Vec<T>> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then_some(items)
}

/// A change of the links that was not made.
pub struct Refused {
    pub error: Box<Error>,
    /// What has prevented it.
    pub failing: Vec<Finding>,
    pub warnings: Vec<Finding>,
}

impl From<Error> for Refused {
    fn from(error: Error) -> Refused {
        Refused {
            error: Box::new(error),
            failing: Vec::new(),
            warnings: Vec::new(),
        }
    }
}
