//! The results of examining this host's PHP: whether each program loads cfgstore's extension, and why some could not be
//! examined. `wording/php.rs` has the sentence for each finding.
//!
//! The extension implements *links*, each of which gives an environment's variables to the PHP scripts in a directory.
//! A [`RestartMethod`] says how to restart the server concerned.

use std::path::PathBuf;

use super::pools::PoolsError;
use super::service::RestartMethod;
use crate::access::LaunchError;

/// A result of [`HostPhp::examine`](super::HostPhp::examine). `server` and `pool` are names for people, such as
/// `php-fpm8.2 (process 17)` and `pool www of php-fpm8.2`.
pub enum PhpFinding {
    NoCommandLine,
    NoFpm,
    LoadsExtension {
        program: String,
    },
    CommandLineLacksExtension {
        php: PathBuf,
    },
    /// `php -i` could not be run.
    CommandLineQueryFailed(LaunchError),
    /// `php-fpm -i` could not be run.
    ServerQueryFailed {
        server: String,
        error: LaunchError,
    },
    InContainer {
        server: String,
    },
    /// The caller cannot see which extension a master of php-fpm runs.
    MasterOfOtherUser {
        server: String,
    },
    /// The server still runs the extension from a file that has been replaced or removed since.
    ReplacedExtension {
        server: String,
        file: String,
        restart: RestartMethod,
    },
    /// The server's php.ini names the extension now, but the running server has not loaded it.
    NotRestarted {
        server: String,
        restart: RestartMethod,
    },
    ServerLacksExtension {
        server: String,
        restart: RestartMethod,
    },
    /// The default php.ini does not name the extension. The server gets it from a pool's settings, or from another
    /// php.ini.
    LoadedOutsideDefaultIni {
        server: String,
    },
    /// A pool sets `cfgstore.env`, which takes variables from JSON documents in the store, but the extension is not
    /// loaded.
    DocumentsWithoutExtension {
        server: String,
        restart: RestartMethod,
    },
    /// The master's configuration files could not be read.
    UnknownPools {
        server: String,
        error: PoolsError,
    },
    /// A pool sets a variable that looks as if it chose a store, but has no effect there.
    IgnoredVariable {
        pool: String,
        variable: &'static str,
    },
    /// It is unknown which store a pool uses, because the pool cannot be imitated.
    UnknownStore {
        pool: String,
        obstacle: ProbeObstacle,
    },
    /// The pool has `clear_env = no`, and so inherits variables that php-fpm hides.
    KeepsMastersVariables {
        pool: String,
    },
    /// Apache has the extension, but cannot be asked for its settings.
    ApacheHidesSettings {
        server: String,
    },
    /// The caller cannot see whether Apache has the extension.
    ApacheOfOtherUser {
        server: String,
    },
}

/// Why no probe can imitate a pool. A probe is a process that tries the store with the pool's user and settings.
pub enum ProbeObstacle {
    Chroot,
    /// Its settings refer to variables of its master, which php-fpm hides.
    SettingsFromMaster,
    /// Its user or group does not exist.
    UnknownAccount,
}

/// Why a PHP program ignores links.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkObstacle {
    /// A running server lacks the extension. With `is_thread_safe`, it needs a thread-safe build of it.
    NotLoaded {
        server: String,
        is_thread_safe: bool,
        restart: RestartMethod,
    },
    /// A running server has an extension whose file has been replaced or removed.
    Replaced { server: String, restart: RestartMethod },
    /// The pool runs in a chroot, where it cannot see the file of links.
    Chroot { pool: String },
    /// The command line lacks the extension.
    NotInstalled { program: String },
    /// The extension is so old that it may ignore a link, or some of its options.
    UnsupportedVersion { program: String, version: String },
}

/// Returns an obstacle if the extension of `program` has a `version` that is too old.
pub(crate) fn version_obstacle(program: &str, version: &str) -> Option<LinkObstacle> {
    if !cfgstore_common::version::is_too_old(version) {
        return None;
    }
    Some(LinkObstacle::UnsupportedVersion {
        program: program.into(),
        version: version.into(),
    })
}
