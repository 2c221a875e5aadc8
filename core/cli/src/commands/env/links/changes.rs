//! Compares what an application gets from its own files with an environment, before a link is made or removed.

use std::collections::BTreeMap;
use std::path::PathBuf;

use cfgstore_common::listed;
use cfgstore_local::environment::Resolved;
use cfgstore_local::links::{KEEP_CONFIG_CACHE, Link};

use super::application::copies;
use crate::commands::env::import::own_values;
use crate::views::links::Verdict;

/// Returns the newest release that has dotenv files, and their values.
fn newest(link: &Link, variables: &Resolved) -> Option<(PathBuf, BTreeMap<String, String>)> {
    let mut all = Vec::from_iter(copies(&link.directory));
    all.sort_by_key(|it| (it.as_os_str().len(), it.clone()));
    all.into_iter()
        .rev()
        .find_map(|it| own_values(&it, variables.values.get("APP_ENV")).map(|values| (it, values)))
}

fn is_set(value: Option<&String>) -> bool {
    value.is_some_and(|it| !matches!(it.as_str(), "" | "null"))
}

/// Adds a sentence about some variables, if there are any.
fn note<'a>(
    to: &mut Vec<String>,
    names: impl Iterator<Item = &'a String>,
    sentence: impl Fn(&str) -> String,
) {
    to.extend(
        Some(listed(names.cloned()))
            .filter(|it| !it.is_empty())
            .map(|it| sentence(&it)),
    );
}

pub fn of_link(link: &Link, variables: &Resolved, verdict: &mut Verdict) {
    let (name, stored) = (link.environment(), &variables.values);
    let own = newest(link, variables).unwrap_or_default().1;
    let emptied = variables
        .secrets
        .iter()
        .filter(|it| is_set(own.get(*it)) && stored.get(*it).is_some_and(String::is_empty));
    note(&mut verdict.failing, emptied, |it| {
        format!(
            "these secrets are empty in {name}, but not in the application's files: {it}; set or import them"
        )
    });
    let changed = stored
        .keys()
        .filter(|it| is_set(own.get(*it)) && own.get(*it) != stored.get(*it));
    note(&mut verdict.warnings, changed, |it| {
        format!("{name} has other values than the application's files for {it}")
    });
    let for_build = stored.keys().filter(|it| super::application::is_for_build(it));
    note(&mut verdict.warnings, for_build, |it| {
        format!(
            "the front end's build still reads {it} from .env; build with: cfgctl env run {name} -- npm run build"
        )
    });
}

pub fn of_unlink(link: &Link, variables: &Resolved) -> Verdict {
    let (mut verdict, stored) = (Verdict::default(), &variables.values);
    let found = newest(link, variables);
    // Without dotenv files, the application may get its values in another way.
    let about_secrets = if found.is_some() {
        &mut verdict.failing
    } else {
        &mut verdict.warnings
    };
    let (copy, own) = found.unwrap_or((link.directory.clone(), BTreeMap::new()));
    let lost = variables
        .secrets
        .iter()
        .filter(|it| is_set(stored.get(*it)) && !is_set(own.get(*it)));
    note(about_secrets, lost, |it| {
        format!(
            "the application's files lack {it}; write them with `cfgctl env export {}`",
            link.environment()
        )
    });
    let changed = stored.keys().filter(|it| own.get(*it) != stored.get(*it));
    note(&mut verdict.warnings, changed, |it| {
        format!("the application's files have another value or none for {it}")
    });
    let [cached, edited] = ["bootstrap/cache/config.php", ".env"]
        .map(|it| copy.join(it).metadata().and_then(|it| it.modified()).ok());
    if cached.is_some() && cached < edited && !link.has(KEEP_CONFIG_CACHE) {
        verdict.failing.push(format!(
            "Laravel would return to an old configuration cache; run `php artisan config:clear` in {}",
            copy.display()
        ));
    }
    verdict
}
