//! Checks the setting that names a container's environment, and prepares the variables of the container's command.
//!
//! The setting becomes a *link* for the whole container, by which PHP's extension gives the variables to every script.
//! The command also gets them in its process environment, because it may not be PHP.
//!
//! A container *opts out* if the rules of links withhold the variables from it, for example because of its own
//! `APP_ENV`.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::Path;

use cfgstore_join::Token;
use cfgstore_link_values::container_variables::conflict_error;
use cfgstore_link_values::{Fingerprint, UsageRecord, ValuesId};
use cfgstore_links::deployment::list_entries;
use cfgstore_links::dotenv::{find_overwriting_files, read_assignments, warn_of_laravel_dotenv_switch};
use cfgstore_links::frameworks::application_of_console;
use cfgstore_links::{
    CACHE_CONFIG, KEEP_CONFIG_CACHE, Link, LinkOutcome, Links, NO_CHILDREN, NO_RESTART, ProcessEnv, Program,
    ProgramFacts, Role, TOOL_PREFIX, decide_link, mark, tools,
};
use cfgstore_site::access::SiteReader;

use super::wording::{Notice, StartError};
use crate::failure::Failure;
use crate::stderr;

/// The options of a link that may follow the environment's name.
const LINK_OPTIONS: [&str; 4] = [CACHE_CONFIG, KEEP_CONFIG_CACHE, NO_CHILDREN, NO_RESTART];

pub type Variables = BTreeMap<String, String>;

/// Parses the setting, which is an environment's name with options. Returns `None` if the container has no environment.
pub fn parse_link(text: Option<&str>, is_standalone: bool) -> Result<Option<Link>, Failure> {
    let Some(link) = text.map(|text| Link::for_all_scripts(text.trim())) else {
        return Ok(None);
    };

    let problem = match link.environment() {
        "" if is_standalone => return Ok(None),
        // An empty name is refused for a cluster. Docker Compose turns an unset variable into an empty one, and the
        // application would then start with its defaults.
        "" => "is empty",
        name if name.contains(Token::PREFIX) => "has a token",
        _ if !link.options().all(is_option) => "has an unknown option",
        _ => return Ok(Some(link)),
    };

    Err(StartError::InvalidSetting {
        problem,
        options: &LINK_OPTIONS,
    }
    .into())
}

fn is_option(word: &str) -> bool {
    match word.strip_prefix(TOOL_PREFIX) {
        Some(name) => tools::check_name(name).is_ok() && !name.contains('/'),
        None => LINK_OPTIONS.contains(&word),
    }
}

/// Returns a warning if empty stored variables hide values in the dotenv `file`. That happens after an import of
/// `.env.example`, whose secrets are empty.
fn describe_hidden_dotenv_values(file: &Path, variables: &Variables) -> Option<String> {
    let is_hidden = |(name, value): &(String, String)| {
        !value.is_empty() && variables.get(name).is_some_and(String::is_empty)
    };
    let hidden = read_assignments(&SiteReader::default(), file)
        .into_iter()
        .filter(is_hidden);
    let names = cfgstore_common::join_abbreviated(hidden.map(|(name, _)| name));
    if names.is_empty() {
        return None;
    }
    Some(Notice::EmptyValueHidesDotenv { names, file }.to_string())
}

/// Describes where the image's dotenv files and the stored variables get in each other's way.
fn dotenv_problems(variables: &Variables, command: &[OsString]) -> Vec<String> {
    // The application is beside the command's script, or where images usually have it.
    let of_scripts = command.iter().map(Path::new).filter_map(application_of_console);
    let app_dirs = of_scripts.chain([".", "/var/www/html", "/var/www", "/app"].map(Path::new));
    let reader = SiteReader::default();
    let mut problems = Vec::new();

    // With a stored APP_ENV such as `staging`, Laravel loads `.env.staging` in place of `.env`. If the container sets
    // APP_ENV itself, Laravel has always done so, and no warning is needed.
    if let Some(app_env) = variables.get("APP_ENV")
        && env::var_os("APP_ENV").is_none()
    {
        let is_set = |name: &str| variables.contains_key(name) || env::var_os(name).is_some();
        problems.extend(
            app_dirs
                .clone()
                .find_map(|app_dir| warn_of_laravel_dotenv_switch(&reader, app_dir, app_env, is_set)),
        );
    }

    problems.extend(
        app_dirs
            .clone()
            .find_map(|app_dir| describe_hidden_dotenv_values(&app_dir.join(".env"), variables)),
    );

    // The application may load a file in a way that overwrites the stored values.
    let is_stored = |name: &String| variables.contains_key(name);
    let overwritten = app_dirs
        .clone()
        .find_map(|app_dir| find_overwriting_files(&reader, app_dir, is_stored).pop());
    problems.extend(overwritten.map(|problem| problem.sentence));
    problems
}

/// Returns the variables to add to the command's process environment, or `None` if the container has opted out of its
/// environment. `conflicts` are the stored variables for which the container was started with other values.
pub fn variables_for_command(
    link: &Link,
    mut variables: Variables,
    conflicts: &[String],
    command: &[OsString],
) -> Result<Option<Variables>, Failure> {
    if !gets_variables(link, &variables)? {
        return Ok(None);
    }

    // Problems with dotenv files are only warnings, because the image may work despite them.
    for problem in dotenv_problems(&variables, command) {
        stderr::say(&format!("warning: {problem}"));
    }

    // In a conflict, PHP's extension refuses a command, and lets a web server run. Without PHP, it is done here.
    if !conflicts.is_empty() && !may_run_php(command) {
        return Err(conflict_error(link.environment(), conflicts).into());
    }
    // A variable that the container has already must not be marked as a stored one. Its APP_ENV always stays.
    variables
        .retain(|name, value| env::var_os(name).is_none_or(|own| name != "APP_ENV" && own != value.as_str()));

    // Add a marker variable, by which PHP's extension can tell the stored variables from the container's own.
    mark::add_marker(&mut variables);
    // This option keeps the variables out of process environments. PHP still gets them through the link.
    if link.has_option(NO_CHILDREN) {
        variables.clear();
    }
    Ok(Some(variables))
}

/// Returns whether the container gets the stored variables, by the same rules that decide for a linked PHP process.
/// Fails if these rules would refuse to run the container's commands, because its APP_ENV conflicts with the stored
/// one.
fn gets_variables(link: &Link, variables: &Variables) -> Result<bool, Failure> {
    let decision = decide_link(&ProgramFacts {
        program: Program::Container,
        process: &ProcessEnv::current(),
        ancestors: &Vec::new,
        links: &Links::new(vec![link.clone()]),
        has_documents: false,
    });
    let stored_app_env = variables.get("APP_ENV").map(String::as_str);
    let decision = decision.check_stored_app_env(stored_app_env).unwrap_or(decision);

    let name = link.environment();
    let because = decision.explanation();
    match decision.outcome() {
        LinkOutcome::Variables => Ok(true),
        LinkOutcome::Withheld | LinkOutcome::Untouched => {
            Notice::OptedOut {
                name,
                because: &because,
            }
            .log();
            Ok(false)
        }
        LinkOutcome::Stopped => Err(StartError::AppEnvConflict {
            name,
            because: &because,
        }
        .into()),
    }
}

/// Returns whether the image has PHP, or the command names it.
fn may_run_php(command: &[OsString]) -> bool {
    let is_php = |file: &Path| {
        file.file_name()
            .is_some_and(|name| name.to_string_lossy().contains("php"))
    };
    let image_has_php = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .any(|directory| list_entries(&directory).any(|file| is_php(&file)));
    image_has_php || command.iter().map(Path::new).any(is_php)
}

/// Records that the command keeps the values of its start, so that `env status` can say when they are outdated.
///
/// Returns `None` for PHP and `cfgctl env run`, which keep their own records. In an image that has PHP, no command gets
/// a record, because the command may be a mere supervisor of PHP processes.
pub fn create_usage_record(
    link: &Link,
    fingerprint: Fingerprint,
    folder: &Path,
    command: &[OsString],
) -> Option<UsageRecord> {
    let runs_cfgctl = command.iter().any(|word| Path::new(word).ends_with("cfgctl"));
    if may_run_php(command) || runs_cfgctl {
        return None;
    }

    let values = ValuesId::of(&link.environment().parse().ok()?, fingerprint);
    UsageRecord::new(folder, values, Role::Command).ok()
}
