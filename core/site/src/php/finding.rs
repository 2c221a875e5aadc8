//! What an examination of this host's PHP can find: whether each program loads cfgstore's extension, and why some could
//! not be examined. `wording/php.rs` has the sentence for each finding.

use std::path::PathBuf;

use super::pools::PoolsError;
use super::service::Restart;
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
    CommandLineNotAsked(LaunchError),
    ServerNotAsked {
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
    ReplacedExtension {
        server: String,
        file: String,
        restart: Restart,
    },
    /// Its php.ini has got the extension since its start.
    NotRestarted {
        server: String,
        restart: Restart,
    },
    ServerLacksExtension {
        server: String,
        restart: Restart,
    },
    /// It has the extension from a pool, or from a php.ini that its options name.
    OtherIni {
        server: String,
    },
    /// A pool sets `cfgstore.env`, but the extension is not loaded.
    DocumentsWithoutExtension {
        server: String,
        restart: Restart,
    },
    UnknownPools {
        server: String,
        error: PoolsError,
    },
    IgnoredVariable {
        pool: String,
        variable: &'static str,
    },
    UnknownStore {
        pool: String,
        obstacle: PoolObstacle,
    },
    KeepsMastersVariables {
        pool: String,
    },
    ApacheHidesSettings {
        server: String,
    },
    ApacheOfOtherUser {
        server: String,
    },
}

/// Why no probe can imitate a pool. A probe is a process that tries the store with the pool's user and settings.
pub enum PoolObstacle {
    Chroot,
    SettingsFromMaster,
    UnknownAccount,
}

/// Why a PHP program ignores links.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    NotLoaded {
        server: String,
        is_thread_safe: bool,
        restart: Restart,
    },
    Replaced {
        server: String,
        restart: Restart,
    },
    OldServer {
        server: String,
        restart: Restart,
    },
    Chroot {
        pool: String,
    },
    NotInstalled {
        program: String,
    },
    OldCommandLine {
        program: String,
        version: String,
    },
}
