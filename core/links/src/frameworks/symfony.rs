//! The names of Symfony's files, classes and commands that cfgstore needs when it gives stored variables to an
//! application, and the order of its dotenv files.
//!
//! They include those of its components Dotenv, Runtime, Flex and Messenger (its queue workers).

use std::path::Path;

use super::composer;
use crate::PhpCommand;

/// The console's script, below the application's directory.
pub const CONSOLE: &str = "bin/console";
/// The file name of [`CONSOLE`].
pub const CONSOLE_NAME: &str = "console";
/// The server's own dotenv file.
pub const LOCAL_DOTENV: &str = ".env.local";
/// The file that `composer dump-env` writes. While it exists, Symfony reads no other dotenv file.
pub const DOTENV_DUMP: &str = ".env.local.php";
/// The folders into which the application's requests write.
pub const WRITABLE_FOLDERS: &[&str] = &["var/cache/prod", "var/log"];
pub(super) const DOTENV_CLASS: &[u8] = br"Symfony\Component\Dotenv\Dotenv";
/// The variable in which Symfony lists the names that it has loaded from files, and so may overwrite.
pub(crate) const DOTENV_VARS_VARIABLE: &str = "SYMFONY_DOTENV_VARS";

/// The classes with a worker's main loop. They sleep only between two messages.
pub const WORKER_LOOP_CLASSES: [&[u8]; 2] = [
    br"Symfony\Component\Messenger\Worker",
    br"Symfony\Component\Messenger\EventListener\DispatchPcntlSignalListener",
];
/// Those loops wait through the classes in this namespace.
pub const CLOCK_NAMESPACE: &[u8] = br"Symfony\Component\Clock\";
/// The workers that restart after a change of their variables.
pub(crate) const WORKER_COMMANDS: &[&str] = &["messenger:consume"];
/// The commands with which a deployment applies new dotenv files.
pub(super) const APPLY_DOTENV_COMMANDS: &[&str] = &["cache:clear", "cache:warmup"];

/// The files in which an application may change how its dotenv files are loaded.
pub(super) const DOTENV_LOADERS: &[&str] = &[composer::MANIFEST, CONSOLE, "config/bootstrap.php"];
/// The code, without spaces and quotes, with which Dotenv overwrites existing variables.
pub(crate) const OVERWRITE_CALLS: &[&str] = &[
    "dotenv_overload:true",
    "dotenv_overload=>true",
    "dotenv_overload]=true",
    "overrideExistingVars:true",
    "->overload(",
];

/// Returns whether a directory holds a Symfony application.
pub fn is_in_use(application: &Path) -> bool {
    application.join(CONSOLE).is_file()
}

/// Returns the file that Symfony loads first.
pub fn base_dotenv(exists: impl Fn(&str) -> bool) -> &'static str {
    if exists(".env") { ".env" } else { ".env.dist" }
}

/// Returns whether Symfony loads [`LOCAL_DOTENV`] after its first file.
pub fn loads_local(app_env: Option<&str>) -> bool {
    app_env != Some("test")
}

/// Returns the files of one `APP_ENV`, which Symfony loads last.
pub fn app_env_dotenv_files(app_env: &str) -> Vec<String> {
    // Symfony loads no further file for `local`. A value with `..` could name a file outside of the application.
    if app_env == "local" || !super::is_safe_in_file_name(app_env) {
        return Vec::new();
    }
    vec![format!(".env.{app_env}"), format!(".env.{app_env}.local")]
}

/// Returns all files that Symfony looks for, in the order in which it loads them.
pub(super) fn dotenv_files(app_env: Option<&str>, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let mut files = vec![base_dotenv(exists).to_owned()];
    if loads_local(app_env) {
        files.push(LOCAL_DOTENV.into());
    }
    files.extend(app_env_dotenv_files(app_env.unwrap_or("prod")));
    files
}

/// Returns whether a dotenv file of this name is usually committed to git, so that its lines are only defaults.
pub fn is_committed(name: &str) -> bool {
    !name.contains(".local")
}

/// Returns whether a command writes [`DOTENV_DUMP`]: `dotenv:dump`, Composer's `dump-env`, or an abbreviation of
/// either. Such a command replaces each `${NAME}` with its value, and so can write a stored value to disk.
pub fn dumps_variables(command: &PhpCommand) -> bool {
    // Symfony's console accepts an abbreviation of each part, as in `dot:d`.
    let parts = command.subcommand().split_once(':');
    if parts.is_some_and(|(group, verb)| group.starts_with("dot") && "dump".starts_with(verb)) {
        return true;
    }
    let composer_script = composer::script_name(command).trim_start_matches("symfony:");
    composer_script.starts_with("dump-e")
}
