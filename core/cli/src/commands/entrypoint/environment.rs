//! Checks the name of a container's environment, and prepares the variables of its command.

use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::path::Path;

use cfgstore_client::cause;
use cfgstore_client::container::ENVIRONMENT_VARIABLE;
use cfgstore_join::Token;
use cfgstore_link_usage::{Fingerprint, Record, Tag, Values};
use cfgstore_links::deployment::children;
use cfgstore_links::dotenv::{assignments, displaced_by_laravel, overwriting};
use cfgstore_links::frameworks::application_of_console;
use cfgstore_links::{
    CACHE_CONFIG, Facts, KEEP_CONFIG_CACHE, Link, Links, NO_CHILDREN, NO_RESTART, Outcome, Process, Program,
    Role, TOOL_PREFIX, decide, mark, tools,
};
use cfgstore_site::access::SiteReader;

use crate::failure::Failure;
use crate::stderr;

const OPTIONS: [&str; 4] = [CACHE_CONFIG, KEEP_CONFIG_CACHE, NO_CHILDREN, NO_RESTART];

pub type Variables = BTreeMap<String, String>;

pub fn link(text: Option<&str>, is_standalone: bool) -> Result<Option<Link>, Failure> {
    let Some(link) = text.map(|it| Link::of_everything(it.trim())) else {
        return Ok(None);
    };
    let problem = match link.environment() {
        "" if is_standalone => return Ok(None),
        // Compose turns a missing value into an empty one, and the application would start with its defaults.
        "" => "is empty",
        name if name.contains(Token::PREFIX) => "has a token",
        _ if !link.options().all(is_option) => "has an unknown option",
        _ => return Ok(Some(link)),
    };
    let hint = format!(
        "set it to a name such as shop/prod, which these may follow: {} {TOOL_PREFIX}NAME",
        OPTIONS.join(" ")
    );
    Err(Failure::invalid(
        cause!("{ENVIRONMENT_VARIABLE} {problem}").hint(hint),
    ))
}

fn is_option(word: &str) -> bool {
    match word.strip_prefix(TOOL_PREFIX) {
        Some(name) => tools::check_name(name).is_ok() && !name.contains('/'),
        None => OPTIONS.contains(&word),
    }
}

/// An import of `.env.example` stores its empty secrets.
fn describe_blanked(file: &Path, variables: &Variables) -> Option<String> {
    let is_blanked = |(name, value): &(String, String)| {
        !value.is_empty() && variables.get(name).is_some_and(String::is_empty)
    };
    let names = cfgstore_common::listed(
        assignments(&SiteReader::default(), file)
            .into_iter()
            .filter(is_blanked)
            .map(|it| it.0),
    );
    (!names.is_empty()).then(|| format!("the stored {names} is empty, and hides the value in {}; if that is the right one, store it with `cfgctl env set`", file.display()))
}

/// Looks for the application beside the command's script, and where images usually have it.
fn dotenv_problems(variables: &Variables, command: &[OsString]) -> impl Iterator<Item = String> {
    let of_scripts = command.iter().map(Path::new).filter_map(application_of_console);
    let mut places = of_scripts.chain([".", "/var/www/html", "/var/www", "/app"].map(Path::new));
    // With the container's own APP_ENV, Laravel has always loaded the other file.
    let app_env = variables
        .get("APP_ENV")
        .filter(|_| env::var_os("APP_ENV").is_none());
    let is_set = |name: &str| variables.contains_key(name) || env::var_os(name).is_some();
    let reader = SiteReader::default();
    let displaced = places
        .clone()
        .find_map(|it| displaced_by_laravel(&reader, it, app_env?, is_set));
    let blanked = places
        .clone()
        .find_map(|it| describe_blanked(&it.join(".env"), variables));
    displaced.into_iter().chain(blanked).chain(
        places
            .find_map(|it| overwriting(&reader, it, |name| variables.contains_key(name)).pop())
            .map(|it| it.sentence),
    )
}

/// Returns `None` if the container has opted out of the environment.
pub fn for_application(
    link: &Link,
    mut variables: Variables,
    command: &[OsString],
) -> Result<Option<Variables>, Failure> {
    let name = link.environment();
    let decision = decide(&Facts {
        program: Program::Container,
        process: &Process::current(),
        ancestors: &Vec::new,
        links: &Links::new(vec![link.clone()]),
        has_documents: false,
    });
    let decision = decision
        .overruled_by(variables.get("APP_ENV").map(String::as_str))
        .unwrap_or(decision);
    let because = decision.because();
    match decision.outcome() {
        Outcome::Variables => {}
        Outcome::Withheld | Outcome::Untouched => {
            stderr::say(&format!(
                "the container does not get the variables of {name}, because {because} (see `cfgctl env explain`)"
            ));
            return Ok(None);
        }
        Outcome::Stopped => {
            let message =
                cause!("the container's commands would get no variables from {name}, because {because}");
            return Err(Failure::invalid(message.hint(
                "give both the same APP_ENV, or remove it from the image and the container",
            )));
        }
    }
    // An image may work despite these, so they must not keep it from starting.
    for problem in dotenv_problems(&variables, command) {
        stderr::say(&format!("warning: {problem}"));
    }
    let mut own = Vec::from_iter(variables.keys().filter(|it| env::var_os(it).is_some()).cloned());
    variables.retain(|it, _| !own.contains(it));
    own.retain(|it| it != "APP_ENV");
    if !own.is_empty() {
        stderr::say(&format!(
            "warning: the container also sets {}; commands get its values, but web requests and cron the stored ones (see `cfgctl env explain`)",
            cfgstore_common::listed(own)
        ));
    }
    mark::add(&mut variables);
    variables.retain(|_, _| !link.has(NO_CHILDREN));
    Ok(Some(variables))
}

/// Records a command that keeps the values of its start. PHP and `cfgctl env run` keep their own records. In an image
/// with PHP, any other command may be only their supervisor.
pub fn record(link: &Link, fingerprint: Fingerprint, folder: &Path, command: &[OsString]) -> Option<Record> {
    let is_php = |file: &Path| {
        file.file_name()
            .is_some_and(|it| it.to_string_lossy().contains("php"))
    };
    let has_php = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .any(|it| children(&it).any(|file| is_php(&file)));
    if has_php
        || command
            .iter()
            .map(Path::new)
            .any(|it| is_php(it) || it.ends_with("cfgctl"))
    {
        return None;
    }
    let tag = Tag::of(&link.environment().parse().ok()?);
    Record::new(folder, Values { tag, fingerprint }, Role::Command).ok()
}
