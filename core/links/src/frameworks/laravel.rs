//! The names of Laravel's files, classes and commands that cfgstore needs when it gives stored variables to an
//! application (which is then *linked*). They include those of Horizon (its manager of queue workers), Octane (its
//! application server) and phpdotenv (its dotenv library).
//!
//! The PHP extension uses them to keep a stale configuration cache from hiding the variables, and to restart a worker
//! between two jobs after a change.

use std::ffi::CStr;
use std::path::Path;

use crate::PhpCommand;

/// The console's script, below the application's directory.
pub const CONSOLE: &str = "artisan";
/// The file that `config:cache` writes. While it exists, Laravel reads neither `.env` nor any variable.
pub const CONFIG_CACHE: &str = "bootstrap/cache/config.php";
/// The variable that gives [`CONFIG_CACHE`] another path.
pub const CONFIG_CACHE_VARIABLE: &str = "APP_CONFIG_CACHE";
/// The code that loads the configuration cache: the end of its class's name, and its method.
pub const CACHE_LOADER: (&[u8], &CStr) = (br"\LoadConfiguration", c"bootstrap");
/// The list of packages, which each `composer install` writes again.
pub const PACKAGE_MANIFEST: &str = "bootstrap/cache/packages.php";
/// The start of the names of the classes that look for the configuration cache.
pub const FOUNDATION_NAMESPACE: &[u8] = br"Illuminate\Foundation\";
/// The start of the names of phpdotenv's classes.
pub const DOTENV_NAMESPACE: &[u8] = br"Dotenv\";

/// The folders into which the application's requests write.
pub const WRITABLE_FOLDERS: &[&str] = &[
    "storage/framework/sessions",
    "storage/framework/views",
    "storage/logs",
];

/// The key of cookies, sessions and encrypted data.
pub const APP_KEY: &str = "APP_KEY";
/// The keys with which Laravel 11 and later still decrypt.
pub const PREVIOUS_KEYS: &str = "APP_PREVIOUS_KEYS";
/// The application's name.
pub const APP_NAME: &str = "APP_NAME";
/// The settings whose defaults contain [`APP_NAME`]. Horizon adds `HORIZON_PREFIX`.
pub const DERIVED_FROM_APP_NAME: [&str; 3] = ["REDIS_PREFIX", "CACHE_PREFIX", "SESSION_COOKIE"];
/// An environment that has one of these belongs to a Laravel application.
pub const TYPICAL_VARIABLES: [&str; 4] = [APP_KEY, "QUEUE_CONNECTION", "CACHE_STORE", "SESSION_DRIVER"];

/// The loop of `queue:work` and `horizon:work`. It sleeps only between two jobs, and stops in good order on SIGTERM.
pub const QUEUE_WORKER_CLASS: &[u8] = br"Illuminate\Queue\Worker";
/// The loop of Horizon's master. On SIGTERM, it stops all workers, and waits for the last one.
pub const HORIZON_MASTER_CLASS: &[u8] = br"Laravel\Horizon\MasterSupervisor";
/// The classes that keep their paused state only in memory. Each entry has the class, a public property, and the value
/// of that property during a pause.
pub const PAUSE_PROPERTIES: [(&[u8], &CStr, bool); 3] = [
    (QUEUE_WORKER_CLASS, c"paused", true),
    (HORIZON_MASTER_CLASS, c"working", false),
    (br"Laravel\Horizon\Supervisor", c"working", false),
];
/// The properties that show that [`QUEUE_WORKER_CLASS`] is about to give up. It sets one of them if its database
/// refuses it, then sleeps once more, and exits with the status 0.
pub const QUIT_PROPERTIES: [&CStr; 2] = [c"shouldQuit", c"lostConnection"];
/// The method in which Horizon's classes wait for their children to end. Meanwhile their properties look like a pause.
pub const HORIZON_TERMINATE_METHOD: &CStr = c"terminate";
/// Horizon's cooldown: after it has restarted a worker, it does not restart it again within this time. An earlier exit
/// would leave the queue without a worker.
pub const HORIZON_COOLDOWN_MS: u64 = 60_000;
/// The method that [`QUEUE_WORKER_CLASS`] calls before each job. It gets the job, or null if there is none, and calls
/// `pcntl_alarm()`.
pub const BEFORE_JOB_METHOD: &CStr = c"registerTimeoutHandler";
/// The command that takes jobs from a queue.
pub const QUEUE_WORK_COMMAND: &str = "queue:work";
/// With this option, a worker takes one job, and handles no signal.
pub const ONCE_OPTION: &str = "--once";
/// The command that starts a worker with [`ONCE_OPTION`] for each job. It handles no signal either.
pub const QUEUE_LISTEN_COMMAND: &str = "queue:listen";
/// The commands of Horizon's master, supervisors and workers.
pub(crate) const HORIZON_COMMANDS: &[&str] = &["horizon", "horizon:supervisor", "horizon:work"];
/// These commands do their work in children, which read the variables themselves.
pub(crate) const LAUNCHER_COMMANDS: &[&str] = &[
    "octane:frankenphp",
    "octane:roadrunner",
    "octane:start",
    "octane:swoole",
    QUEUE_LISTEN_COMMAND,
    SCHEDULE_WORK_COMMAND,
    "serve",
];
/// With one of these options, a worker is meant to end soon.
pub const SHORT_LIVED_OPTIONS: [&str; 2] = [ONCE_OPTION, "--stop-when-empty"];
/// The command that runs the scheduled tasks which are due, and ends with them.
pub const SCHEDULE_RUN_COMMAND: &str = "schedule:run";
/// The command that starts [`SCHEDULE_RUN_COMMAND`] every minute.
pub const SCHEDULE_WORK_COMMAND: &str = "schedule:work";
/// The command that the scheduler appends to a background task, so that it runs when the task has ended.
pub const SCHEDULE_FINISH_COMMAND: &str = "schedule:finish";
/// Without a link, an edit of `.env` takes effect after one of these commands.
pub(super) const APPLY_DOTENV_COMMANDS: &[&str] =
    &["config:cache", "config:clear", "optimize", "optimize:clear"];
/// The commands that run tests.
pub(super) const TEST_COMMANDS: &[&str] = &["dusk", "dusk:fails", "pest", "pest:dusk", "test"];
/// Octane runs the application itself through these scripts in `vendor`.
pub(crate) const OCTANE_SERVER_SCRIPTS: &[&str] = &[ROADRUNNER_SCRIPT, SWOOLE_SCRIPT];
pub(crate) const ROADRUNNER_SCRIPT: &str = "roadrunner-worker";
pub(crate) const SWOOLE_SCRIPT: &str = "swoole-server";
/// Octane's script for FrankenPHP's workers.
pub const FRANKENPHP_SCRIPT: &str = "frankenphp-worker.php";

/// The files in which an application may change how its dotenv file is loaded.
pub(super) const DOTENV_LOADERS: &[&str] = &["bootstrap/app.php"];
/// The calls with which phpdotenv overwrites existing variables.
pub(crate) const OVERWRITE_CALLS: &[&str] = &["Dotenv::createMutable(", "Dotenv::createUnsafeMutable("];

/// Returns whether a directory holds a Laravel application.
pub fn is_in_use(application: &Path) -> bool {
    application.join(CONSOLE).is_file()
}

/// Returns whether a script's path looks like a configuration cache: [`CONFIG_CACHE`], or a usual alternative to it.
#[inline]
pub fn is_named_like_cache(script: &[u8]) -> bool {
    script.ends_with(b"/config.php")
        && (script.ends_with(b"/cache/config.php") || script.ends_with(b"/framework/config.php"))
}

/// Returns the file, such as `.env.production`, that Laravel loads in place of `.env` once `APP_ENV` comes from
/// outside.
pub fn app_env_dotenv_file(app_env: Option<&str>, exists: impl Fn(&str) -> bool) -> Option<String> {
    // A value with `..` could name a file outside of the application.
    let app_env = app_env.filter(|name| super::is_safe_in_file_name(name))?;
    let file = format!(".env.{app_env}");
    exists(&file).then_some(file)
}

/// Returns whether a variable is meant for Vite or Mix, the tools that build the front end. They read `.env`
/// themselves.
pub fn is_frontend_variable(name: &str) -> bool {
    name.starts_with("VITE_") || name.starts_with("MIX_")
}

/// Returns whether a command writes a new [`APP_KEY`] to `.env`.
pub fn writes_app_key(command: &PhpCommand) -> bool {
    command.subcommand().starts_with("key:g") && command.arguments.iter().all(|argument| argument != "--show")
}
