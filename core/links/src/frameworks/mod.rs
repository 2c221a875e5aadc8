//! Describes PHP's frameworks and tools, as far as links depend on them. Each has a file of its own, and this file
//! answers the questions that concern several of them.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A framework's *console* is its command-line script, such as `artisan`.

pub mod cakephp;
pub mod codeigniter;
pub mod composer;
mod doctrine;
pub mod drupal;
mod framework;
pub mod laravel;
pub(crate) mod phinx;
pub mod symfony;
pub mod test_runners;
pub mod wordpress;

use std::path::Path;

use crate::{PhpCommand, app_env, contains_ignore_case};
pub use framework::{Dotenv, Framework};

/// A program that works on a site, and may be installed outside of it.
pub(crate) struct Tool {
    /// Its name in `tool:NAME`, which is also that of its script.
    pub name: &'static str,
    /// Further names of that script.
    pub other_names: &'static [&'static str],
    /// The ends of the paths that the tool's shell wrappers give to PHP, where the script has none of the names above.
    pub wrapped_scripts: &'static [&'static str],
    /// The options whose value is a path in the site.
    pub site_options: &'static [&'static str],
    /// Whether an argument such as `@staging` chooses the site, through files that only the tool reads.
    pub has_aliases: bool,
    /// Whether a copy in a project's `vendor` loads that project first, whatever its directory and arguments.
    pub loads_own_project: bool,
    /// The files that name a site's database, below the application's directory or its document root.
    pub site_files: &'static [&'static str],
    /// Whether applications also have it in `vendor` as a library, without ever running it as a program.
    pub is_library: bool,
}

/// The tools whose options and files we know. A link may also name any other program.
pub(crate) const TOOLS: [&Tool; 4] = [
    &wordpress::WP,
    &drupal::DRUSH,
    &phinx::PHINX,
    &doctrine::MIGRATIONS,
];

/// The migrations of Laravel, Doctrine and Drush whose names do not say so.
const OTHER_MIGRATION_COMMANDS: [&str; 6] = [
    "db:seed",
    "d:m:m",
    "d:s:u",
    "doctrine:schema:update",
    "updatedb",
    "updb",
];

/// Where the frameworks, and applications without one, usually load their dotenv files.
pub(crate) const DOTENV_LOADERS: [&[&str]; 4] = [
    symfony::DOTENV_LOADERS,
    &[
        "index.php",
        "public/index.php",
        "public_html/index.php",
        "web/index.php",
        "bootstrap.php",
    ],
    laravel::DOTENV_LOADERS,
    wordpress::DOTENV_LOADERS,
];

/// Returns whether a file has the name of one that configures a site's database, such as `wp-config.php`. Dotenv files
/// do not count.
pub(crate) fn is_site_file(file: &Path) -> bool {
    let mut known_names = TOOLS.iter().flat_map(|tool| tool.site_files);
    let has_known_name = known_names.any(|name| file.ends_with(name));
    (has_known_name && !phinx::is_phinx_source_file(file)) || drupal::is_settings_file(file)
}

/// Returns whether an `APP_ENV` is safe to put into a file name such as `.env.{APP_ENV}`. With a value like
/// `x/../../other`, a site could name a file outside of its folder.
fn is_safe_in_file_name(app_env: &str) -> bool {
    !app_env.split('/').any(|part| part == "..")
}

/// Returns whether a class belongs to phpdotenv or Symfony's Dotenv.
pub(crate) fn is_dotenv_library(class: &[u8]) -> bool {
    class.starts_with(laravel::DOTENV_NAMESPACE) || class == symfony::DOTENV_CLASS
}

/// Returns whether the script is Laravel's or Symfony's console.
pub fn is_console(command: &PhpCommand) -> bool {
    contains_ignore_case(&[laravel::CONSOLE, symfony::CONSOLE_NAME], command.name())
}

/// Returns the application's directory, if a path names its console.
pub fn application_of_console(script: &Path) -> Option<&Path> {
    let console = [laravel::CONSOLE, symfony::CONSOLE]
        .into_iter()
        .find(|console| script.ends_with(console))?;
    script.ancestors().nth(Path::new(console).iter().count())
}

/// Returns whether a command takes up changed variables by itself, so that nobody needs to restart it.
pub fn picks_up_changes(command: &PhpCommand) -> bool {
    let lists = [
        laravel::LAUNCHER_COMMANDS,
        laravel::HORIZON_COMMANDS,
        &[laravel::QUEUE_WORK_COMMAND, laravel::SCHEDULE_RUN_COMMAND],
        symfony::WORKER_COMMANDS,
    ];
    let word = command.subcommand();
    // A launcher is a command whose children read the variables anew. Octane's launchers are the exception, because
    // their children live long, and keep the variables of their start.
    lists.iter().any(|list| contains_ignore_case(list, word)) && !word.starts_with("octane:")
}

/// Returns whether a command changes a database's schema or seeds it, which must not be cut short.
pub fn is_migration(command: &PhpCommand) -> bool {
    let subcommand = command.subcommand();
    // Examples are `migrate:fresh`, `tenants:migrate`, `doctrine:migrations:execute` and Yii's `migrate/up`.
    let mut parts = subcommand.split([':', '/']);
    parts.any(|part| part.starts_with("migrat"))
        || command.name().starts_with("migrat")
        || [phinx::PHINX.name, doctrine::MIGRATIONS.name].contains(&command.name())
        || contains_ignore_case(&OTHER_MIGRATION_COMMANDS, subcommand)
}

/// Returns whether a console's subcommand is a worker that restarts after a change.
pub fn restarts_after_change(subcommand: &str) -> bool {
    let lists = [
        laravel::HORIZON_COMMANDS,
        &[laravel::QUEUE_WORK_COMMAND],
        symfony::WORKER_COMMANDS,
    ];
    lists.iter().any(|list| contains_ignore_case(list, subcommand))
}

/// Returns a name for a command that is safe to show to others, such as `artisan queue:work`. It consists of `script`,
/// and for a console also of the subcommand. Other arguments are left out, because they could be passwords.
pub fn safe_display_name(command: &PhpCommand, script: &str) -> String {
    if !is_console(command) {
        return script.to_owned();
    }
    format!("{script} {}", command.subcommand()).trim_end().to_owned()
}

/// Returns whether people run a command to apply an edit of a dotenv file.
pub fn applies_dotenv(command: &PhpCommand) -> bool {
    let subcommand = command.subcommand();
    match command.name() {
        laravel::CONSOLE => contains_ignore_case(laravel::APPLY_DOTENV_COMMANDS, subcommand),
        symfony::CONSOLE_NAME => contains_ignore_case(symfony::APPLY_DOTENV_COMMANDS, subcommand),
        _ => false,
    }
}

/// Returns each `APP_ENV` that a command asks for with `--env` or `-e`.
///
/// Outside of Symfony's console, `-e` may mean something else: `artisan optimize -e views` skips a task. So it counts
/// there only with a value for tests, such as `testing`.
pub fn app_env_options(command: &PhpCommand) -> impl Iterator<Item = &str> {
    let is_symfony = command.name().contains(symfony::CONSOLE_NAME);
    let short = command
        .option_values("-e")
        .filter(move |value| is_symfony || app_env::is_for_tests(value));
    command.option_values("--env").chain(short)
}
