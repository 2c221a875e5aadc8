//! The results of checking a link, which gives an environment's variables to the PHP scripts in a directory.
//!
//! The checks return each result as a [`LinkFinding`], and sort them into a [`LinkVerdict`]. `wording/link.rs` has the
//! sentence for each finding, which is also its best explanation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cfgstore_client::Error;
use cfgstore_links::resolve::ForeignSymlink;
use serde::{Deserialize, Serialize};

use crate::php::LinkObstacle;

/// One fact about a link. In all variants, `program` and `server` are names to show to the user, and `names` are the
/// names of variables.
///
/// `Overwriting`, `UnlistedTools`, `DotenvDisplaced` and `IgnoredLines` hold a whole sentence. It comes from
/// `cfgstore_links`, because PHP's log has the same text.
#[derive(Clone, PartialEq)]
pub enum LinkFinding {
    // The result of trying the link as one PHP program.
    /// The program gets the variables.
    Works {
        program: String,
        environment: String,
    },
    /// The setting of PHP in `source` takes the place of every link.
    OutrankedBySetting {
        program: String,
        source: String,
    },
    CannotReadLinks {
        program: String,
        file: String,
    },
    /// PHP does not show the password in its php.ini, so the program could not be tried.
    HiddenPassword {
        program: String,
    },
    /// The store does not answer, and the host has no copy of it for this program.
    NoCopy {
        program: String,
    },
    /// Reading the variables has failed.
    ReadFailed {
        program: String,
        error: String,
    },
    /// The store refuses the program's user, whom the link does not name.
    NoAccess {
        program: String,
        environment: String,
        user: String,
    },
    /// The process that should try the link as this program gave no answer.
    NotChecked {
        program: String,
    },
    /// The program cannot read a dotenv file, and so lacks these variables, which are not stored.
    UnreadableDotenv {
        program: String,
        file: String,
        names: Vec<String>,
    },
    Note(ValueNote),

    // This host's servers and its command line.
    LinkObstacle(LinkObstacle),
    /// No `php` that loads the extension was found.
    NoCommandLine,
    /// The link could not be tried as this server.
    ServerNotChecked {
        server: String,
    },
    /// No running web server has one of the link's users.
    NoPoolOfUsers,
    /// `--pool` names a pool that does not run.
    UnknownPool(String),

    // The application's folders. A copy is a folder with its code, such as one release.
    MissingDirectory,
    /// A symbolic link, such as `current`, leads out of the site, so the link does not cover its target.
    LeavesSite(ForeignSymlink),
    /// A dotenv file that root does not read, and the reason.
    NotCompared((PathBuf, String)),
    /// The directory is only the application's `public` folder.
    IsDocumentRoot(PathBuf),
    /// Other applications inside the linked one would get its variables.
    CoversNestedApplications {
        environment: String,
        folders: Vec<PathBuf>,
    },
    /// Other applications inside the linked one are left out, and keep their own files.
    SkipsNestedApplications(Vec<PathBuf>),
    /// Folders that the link takes for copies have other secrets or another database.
    CoversForeignCopies(Vec<PathBuf>),
    /// Folders that the link's `*` matches have other secrets or another database.
    PatternCoversForeign(Vec<PathBuf>),
    /// The directory is the present target of `symlink`, and the copies beside it have no link.
    UnlinkedCopies {
        folders: Vec<PathBuf>,
        symlink: PathBuf,
    },
    /// The link reaches these copies only once `symlink` points at them.
    MissedCopies {
        folders: Vec<PathBuf>,
        symlink: PathBuf,
    },
    /// The link would not cover a deployment's next copy before `symlink` is switched to it.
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
    /// A directory inside the linked one has its own link, which lacks a tool of the new one.
    InnerLinkLacksTools(PathBuf),

    // The application's files.
    /// The application's code lets its dotenv files overwrite the link's variables.
    Overwriting(String),
    /// The application has command-line tools that the link does not name.
    UnlistedTools(String),
    /// With the stored `APP_ENV`, Laravel would load another file in place of `.env`.
    DotenvDisplaced(String),
    /// Lines of a dotenv file have no effect, because the link gives other values.
    IgnoredLines(String),
    /// This `.user.ini` or `.htaccess` chooses a store, which may not be the one that was checked.
    ChoosesStore(PathBuf),
    /// CodeIgniter would prefer a line of `.env` to a stored value that is empty or 0.
    CodeigniterPrefersFile,
    /// A dotenv file still has these credentials.
    LeftoverSecrets {
        file: PathBuf,
        names: Vec<String>,
        deletion: DeletionAdvice,
    },
    /// Laravel's own cache files still exist. The flags are the link's `keep-config-cache` and `cache-config`.
    CacheHoldsCredentials {
        files: Vec<PathBuf>,
        is_kept: bool,
        caches_config: bool,
    },

    // The application's values before and after the link.
    /// The link would override variables that a pool or a file of the web server, the `place`, sets.
    OverridesServer {
        environment: String,
        place: String,
        names: Vec<String>,
    },
    /// These stored secrets are empty, and would replace real values in the dotenv files.
    EmptySecrets {
        environment: String,
        names: Vec<String>,
    },
    /// The dotenv files have other values for these variables.
    OtherValues {
        environment: String,
        names: Vec<String>,
    },
    /// The front end's build reads these variables from `.env`, and not through the link.
    ReadByBuild {
        environment: String,
        names: Vec<String>,
    },
    /// The `new` environment has no values for variables that the `old` one gave.
    LostValues {
        old: String,
        new: String,
        names: Vec<String>,
    },
    /// The `new` environment has other values than the `old` one gave.
    ReplacedValues {
        old: String,
        new: String,
        names: Vec<String>,
    },
    /// The link also outranks a dotenv file that a script below the application may load itself.
    OutranksFile {
        environment: String,
        file: PathBuf,
        names: Vec<String>,
    },
    /// The number of further such files, which are not listed.
    OutranksMoreFiles {
        environment: String,
        count: usize,
    },

    // The site's users and processes. The first three variants have the text of an error.
    /// A forced link was written, although the server has not confirmed the users' access.
    UsersMayLackAccess(String),
    /// Revoking the access of users that no link names has failed.
    UserMayKeepAccess(String),
    /// `env unlink` could not begin to revoke the users' access.
    UsersKeepAccess(String),
    /// `is_immediate` is false if the server is stopped, and so revokes the access when it starts.
    LostAccess {
        user: String,
        environment: String,
        is_immediate: bool,
        /// Whether the environment has got a new encryption key since.
        is_rotated: bool,
    },
    /// `--no-unix-user` has left the user its access, because the link of `directory` names it too.
    KeepsAccess {
        user: String,
        directory: PathBuf,
    },
    /// `--no-unix-user` has named a user that the link did not have.
    HadNoUser(String),
    /// The link gives this user the secrets, which these files have kept from it.
    UserCouldNotRead {
        user: String,
        environment: String,
        directory: PathBuf,
        files: Vec<PathBuf>,
    },
    SavedCopyRemains {
        environment: String,
        error: String,
    },
    /// The server could not be told of the commands that began before the link.
    CommandsNotListed(String),
    /// These running commands began before the link, and need a restart.
    CommandsPredateLink(Vec<String>),
    /// These running commands do not restart by themselves after a change.
    CommandsNotRestarting(Vec<String>),
    /// A process keeps the values of an environment that has lost its last link.
    KeepsValues {
        message: String,
        environment: String,
        next_step: String,
    },

    // The checks of `env unlink`, after which the application returns to its dotenv files.
    /// The link of a surrounding directory would take over, with another environment.
    OuterLinkApplies {
        environment: String,
        directory: PathBuf,
    },
    /// The files of these releases lack stored variables.
    ReleasesLackValues(Vec<PathBuf>),
    /// The files of the `copy` give these variables another value or none.
    FilesLackValues {
        copy: PathBuf,
        environment: String,
        names: Vec<String>,
        /// The directory to unlink. `None` if the application is not known to load any file.
        directory: Option<PathBuf>,
    },
    /// These programs cannot read a dotenv file that the application would need.
    CannotReadFile {
        programs: Vec<String>,
        file: String,
    },
    /// Opcache may still have an earlier version of Symfony's compiled `.env.local.php`.
    DumpInOpcache,
    /// Laravel's own cache in this copy is older than its `.env`.
    OldConfigCache(PathBuf),
}

/// A way in which a program's values may differ from the store's.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub enum ValueNote {
    /// They come from the host's saved copy on disk, because the store's secrets are locked.
    SavedWhileLocked { environment: String },
    /// They come from the host's saved copy of an earlier store, because the present one lacks the environment.
    FromEarlierStore { environment: String },
    /// They come from the host's saved copy, until the server has the environment again.
    Saved { environment: String, revision: i64 },
    /// This host overrides some variables. `names` is empty if the overrides cannot be decrypted.
    Overridden { environment: String, names: Vec<String> },
}

/// Whether the lines with some credentials can be deleted from a dotenv file, and if not, why.
#[derive(Clone, Copy, PartialEq)]
pub enum DeletionAdvice {
    Safe,
    /// The application loads the file only under another `APP_ENV`.
    FileIsForOtherAppEnv,
    /// Command-line tools that the link does not name still read them.
    NeededByTools,
    /// Unstored lines refer to them, and `composer dump-env` resolves those references without the store.
    NeededByDump,
    /// The store has another value for them.
    OtherValue,
    NotStored,
}

/// The findings about one link.
#[derive(Default)]
pub struct LinkVerdict {
    /// The programs that get the variables.
    pub working: Vec<LinkFinding>,
    /// These prevent a change of the links, unless it is forced.
    pub failing: Vec<LinkFinding>,
    pub warnings: Vec<LinkFinding>,
    /// Each is a [`LinkFinding::Note`].
    pub notes: Vec<LinkFinding>,
    /// The lines of dotenv files that an existing link outranks.
    pub ignored: Vec<LinkFinding>,
    /// Whether a program that runs as one of the site's own users gets no variables. Only `doctor` finds that out.
    pub fails_for_own_user: bool,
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
        extend_unique(&mut self.failing, other.failing);
        extend_unique(&mut self.warnings, other.warnings);
        self.is_denied |= other.is_denied;
        self.pool_users.extend(other.pool_users);
        if self.pool_choices.is_empty() {
            self.pool_choices = other.pool_choices;
        }
    }
}

pub(super) fn extend_unique(all: &mut Vec<LinkFinding>, found: impl IntoIterator<Item = LinkFinding>) {
    for finding in found {
        if !all.contains(&finding) {
            all.push(finding);
        }
    }
}

/// Collects some items, or returns `None` if there are none.
pub(crate) fn collect_non_empty<T>(items: impl IntoIterator<Item = T>) -> Option<Vec<T>> {
    let items = Vec::from_iter(items);
    (!items.is_empty()).then_some(items)
}

/// A change of the links that was not made.
pub struct LinkChangeError {
    pub error: Box<Error>,
    /// The findings that have prevented it.
    pub failing: Vec<LinkFinding>,
    pub warnings: Vec<LinkFinding>,
}

impl From<Error> for LinkChangeError {
    fn from(error: Error) -> LinkChangeError {
        LinkChangeError {
            error: Box::new(error),
            failing: Vec::new(),
            warnings: Vec::new(),
        }
    }
}
