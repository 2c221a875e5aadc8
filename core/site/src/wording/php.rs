//! The sentences about this host's PHP: the findings of `cfgctl doctor`, why a program ignores links, and why one could
//! not be run or examined.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use cfgstore_client::shell_word;
use cfgstore_join::pb::UsageFinding;
use cfgstore_link_values::wording::{unknown_finding, warning_finding};
use cfgstore_os::effective_user_id;
use cfgstore_vocabulary::{Finding, Topic};

use crate::access::LaunchError;
use crate::php::pools::MAX_FILE_BYTES;
use crate::php::probe::ProbeError;
use crate::php::service::RestartMethod;
use crate::php::{LinkObstacle, PhpFinding, PoolsError, ProbeObstacle, ScriptError};

/// The remedy if a PHP lacks the extension.
pub const ENABLE: &str =
    "install the extension, and run `phpenmod cfgstore` or add `extension=cfgstore.so` to php.ini";
/// The remedy if the caller lacks the rights for a check.
pub const RUN_AS_ROOT_HINT: &str = "run `sudo cfgctl doctor`";
/// The remedy if a program could not be asked.
pub const QUERY_FAILED_HINT: &str = "check that it runs, or run `cfgctl doctor` as its owner";
/// The remedy if a pool's settings cannot be read from outside.
const PHPINFO_HINT: &str = "read the section cfgstore of phpinfo() in a page of that pool";

impl PhpFinding {
    /// Puts the finding into words for `doctor`.
    pub fn to_finding(&self) -> Finding {
        use Topic::{Php, Store, Versions};

        match self {
            PhpFinding::NoCommandLine => Php.ok("no_php", "php is not in $PATH"),
            PhpFinding::NoFpm => Php.ok("no_fpm", "no running php-fpm is visible"),
            PhpFinding::LoadsExtension { program } => {
                Php.ok("extension_loaded", format!("{program} loads the extension"))
            }
            PhpFinding::CommandLineLacksExtension { php } => {
                Php.warning("no_extension", format!("{} does not load the extension", php.display()), ENABLE)
            }
            PhpFinding::CommandLineQueryFailed(error) => {
                Php.unexamined("query_failed", error.to_string(), QUERY_FAILED_HINT)
            }
            PhpFinding::ServerQueryFailed { server, error } => {
                Php.unexamined("query_failed", format!("{server}: {error}"), QUERY_FAILED_HINT)
            }
            PhpFinding::InContainer { server } => {
                Php.unexamined("fpm_in_container", format!("{server} runs in a container"), "run `cfgctl doctor` in it")
            }
            PhpFinding::MasterOfOtherUser { server } => {
                let message = format!("{server} belongs to another user, so the extension that it runs is unknown");
                Versions.unexamined("fpm_of_other_user", message, RUN_AS_ROOT_HINT)
            }
            PhpFinding::ReplacedExtension { server, file, restart } => {
                let message = format!("{server} still runs an extension that was replaced or removed: {file}");
                Versions.warning("replaced_extension", message, &restart.to_string())
            }
            PhpFinding::NotRestarted { server, restart } => {
                let message = format!("{server} has not loaded the extension that its php.ini names");
                Php.warning("not_restarted", message, &restart.to_string())
            }
            PhpFinding::ServerLacksExtension { server, restart } => {
                let message = format!("{server} does not load the extension");
                Php.warning("no_extension", message, &format!("{ENABLE}; then {restart}"))
            }
            PhpFinding::LoadedOutsideDefaultIni { server } => Php.unexamined(
                "extension_outside_ini",
                format!("{server} does not get the extension from its default php.ini, so only the settings in its pools are known"),
                PHPINFO_HINT,
            ),
            PhpFinding::DocumentsWithoutExtension { server, restart } => Php.problem(
                "documents_without_extension",
                format!("a pool of {server} sets cfgstore.env, which needs the extension in php.ini"),
                &format!("{ENABLE}; then {restart}"),
            ),
            PhpFinding::UnknownPools { server, error } => {
                let remedy = if effective_user_id() == 0 { PHPINFO_HINT } else { RUN_AS_ROOT_HINT };
                Php.unexamined("unknown_pools", format!("the pools of {server}: {error}"), remedy)
            }
            PhpFinding::IgnoredVariable { pool, variable } => Php.warning(
                "ignored_variable",
                format!("{pool} sets env[{variable}], which the extension ignores"),
                "set php_admin_value[cfgstore.endpoints] or php_admin_value[cfgstore.keyring] instead",
            ),
            PhpFinding::UnknownStore { pool, obstacle } => {
                let why = match obstacle {
                    ProbeObstacle::Chroot => "runs in a chroot",
                    ProbeObstacle::SettingsFromMaster => "takes settings from the environment of its master, which php-fpm hides",
                    ProbeObstacle::UnknownAccount => "has an unknown user or group",
                };
                Store.unexamined("unknown_store", format!("{pool} {why}"), PHPINFO_HINT)
            }
            PhpFinding::KeepsMastersVariables { pool } => {
                let message = format!("{pool} has clear_env = no, so a CFGSTORE_DATA_DIR of its master would apply, which php-fpm hides");
                let remedy = "set the store in the pool, with php_admin_value[cfgstore.data_dir]";
                Store.unexamined("keeps_masters_variables", message, remedy)
            }
            PhpFinding::ApacheHidesSettings { server } => Php.unexamined(
                "apache_hides_settings",
                format!("{server} has loaded the extension, but only a script can see its settings"),
                "compare the section cfgstore of phpinfo() in a page with the stores above",
            ),
            PhpFinding::ApacheOfOtherUser { server } => {
                Php.unexamined("apache_of_other_user", format!("{server} belongs to another user"), RUN_AS_ROOT_HINT)
            }
        }
    }
}

impl LinkObstacle {
    pub(super) fn cause(&self) -> String {
        match self {
            LinkObstacle::NotLoaded {
                server,
                is_thread_safe: true,
                ..
            } => {
                format!("{server} has not loaded a thread-safe build of the extension")
            }
            LinkObstacle::NotLoaded { server, .. } => format!("{server} has not loaded the extension"),
            LinkObstacle::Replaced { server, .. } => {
                format!("{server} still runs an extension that was replaced")
            }
            LinkObstacle::Chroot { pool } => format!("{pool} runs in a chroot, where it sees no links"),
            LinkObstacle::NotInstalled { program } => format!("{program} does not load the extension"),
            LinkObstacle::UnsupportedVersion { program, version } => {
                let oldest = cfgstore_common::version::OLDEST_SUPPORTED_VERSION;
                format!("{program} has the extension {version}, and cfgctl needs {oldest} or later")
            }
        }
    }

    fn remedy(&self) -> Option<String> {
        match self {
            LinkObstacle::NotLoaded { restart, .. } => Some(format!("add it to php.ini, and {restart}")),
            LinkObstacle::Replaced { restart, .. } => Some(restart.to_string()),
            LinkObstacle::Chroot { .. } => None,
            LinkObstacle::NotInstalled { .. } => Some(ENABLE.into()),
            LinkObstacle::UnsupportedVersion { .. } => Some("upgrade the extension".into()),
        }
    }
}

impl Display for LinkObstacle {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self.remedy() {
            Some(remedy) => write!(out, "{}; {remedy}", self.cause()),
            None => out.write_str(&self.cause()),
        }
    }
}

/// Says that a linked directory may be served by a PHP that ignores links.
pub fn describe_missing_extension(directory: &Path, obstacle: &LinkObstacle) -> UsageFinding {
    let message = format!(
        "{} may run on its own files, because {}",
        directory.display(),
        obstacle.cause()
    );
    let remedy = obstacle.remedy().unwrap_or_else(|| "correct that".into());
    let next_step = format!(
        "{remedy}. A server that does not run this site counts no more for a minute after another has answered a request for one of its pages, or once `cfgctl env setup` has got the site's --pool or --unix-user"
    );
    unknown_finding("no_extension", message, &next_step)
}

/// Says that a PHP which is not known to serve the directory ignores links. This is only a warning.
pub fn describe_unrelated_php(directory: &Path, obstacle: &LinkObstacle) -> UsageFinding {
    let message = format!(
        "{}, and is not known to run {}",
        obstacle.cause(),
        directory.display()
    );
    let remedy = obstacle.remedy().unwrap_or_else(|| "correct that".into());
    warning_finding("other_php", message, &format!("if it does, {remedy}"))
}

impl Display for RestartMethod {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            RestartMethod::Unit(unit) => write!(out, "run `systemctl restart {}`", shell_word(unit)),
            RestartMethod::Process(id) => write!(out, "restart process {id}"),
        }
    }
}

impl LaunchError {
    /// Returns the text that follows the program's name.
    fn describe_failure(&self) -> String {
        match self {
            LaunchError::Untrusted(_) => "can be changed by another user".into(),
            LaunchError::NotStarted(_, error) => format!("cannot be started: {error}"),
            LaunchError::Failed(_, status) => format!("failed with {status}"),
            LaunchError::TimedOut(_, limit) => format!("did not finish within {} s", limit.as_secs()),
        }
    }
}

fn write_untrusted(out: &mut Formatter<'_>, path: &Path) -> fmt::Result {
    write!(
        out,
        "root does not use {}, because another user can change it",
        path.display()
    )
}

impl Display for LaunchError {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            LaunchError::Untrusted(path) => write_untrusted(out, path),
            LaunchError::NotStarted(program, _)
            | LaunchError::Failed(program, _)
            | LaunchError::TimedOut(program, _) => {
                write!(out, "{} {}", program.display(), self.describe_failure())
            }
        }
    }
}

/// The text follows the words "the examination of PROGRAM".
impl Display for ProbeError {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ProbeError::Launch(error) => out.write_str(&error.describe_failure()),
            ProbeError::NoReport => out.write_str("gave no report"),
        }
    }
}

impl Display for PoolsError {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            PoolsError::RelativePath(file) => {
                write!(out, "it was started with the relative path {}", file.display())
            }
            PoolsError::TooManyFiles(file) => {
                write!(out, "{} is one of too many included files", file.display())
            }
            PoolsError::NotRegular(file) => write!(out, "{} is not a regular file", file.display()),
            PoolsError::TooLarge(file) => {
                write!(out, "{} is larger than {MAX_FILE_BYTES} bytes", file.display())
            }
            PoolsError::Untrusted(file) => write_untrusted(out, file),
            PoolsError::UnreadableByMaster { file, user } => {
                write!(out, "{} may not be readable by user {user}", file.display())
            }
            PoolsError::Unreadable(file, error) => write!(out, "cannot read {}: {error}", file.display()),
        }
    }
}

impl Display for ScriptError {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ScriptError::AsRoot => out.write_str("root does not run a site's code"),
            ScriptError::ScratchDirFailed(error) => write!(out, "cannot create a temporary folder: {error}"),
            ScriptError::NoPhp => out.write_str("php is not in $PATH"),
            ScriptError::MasterStopped => out.write_str("php-fpm has just stopped"),
            ScriptError::Launch(error) => error.fmt(out),
        }
    }
}
