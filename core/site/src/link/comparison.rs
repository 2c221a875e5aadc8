//! Compares the values that an application has today with those that a new link would give it. A link outranks the web
//! server's variables and all dotenv files, so each difference would change the running site.
//!
//! A *link* gives a stored environment's variables to the PHP scripts in a directory. In this file, `variables` are the
//! stored ones, and each function is named for what it compares them with.

use std::collections::BTreeMap;

use cfgstore_import::{APP_ENV, DUMP, SeenVariable, Values};
use cfgstore_links::deployment::{children, live_first};
use cfgstore_links::frameworks::{laravel, symfony};
use cfgstore_links::{Link, Links, dotenv};
use cfgstore_local::environment::Resolved;

use super::finding::{Finding, LinkVerdict, any_of};
use super::folders::{covers, live, search};
use crate::access::SiteReader;
use crate::application::own_values;

const MAX_NAMED_FILES: usize = 10;

/// Adds a failure for each pool or file of the web server that sets a stored variable to another value.
pub(super) fn with_servers(link: &Link, variables: &Resolved, verdict: &mut LinkVerdict) {
    for (place, values) in &verdict.overridden {
        let is_changed =
            |(name, value): &(&String, &String)| variables.values.get(*name).is_some_and(|new| new != *value);
        if let Some(names) = any_of(values.iter().filter(is_changed).map(|(name, _)| name.clone())) {
            verdict.failing.push(Finding::OverridesServer {
                environment: link.environment().into(),
                place: place.clone(),
                names,
            });
        }
    }
}

/// Compares the stored variables with the dotenv files that the application loads. An empty secret that would replace a
/// real value is a failure, and other differences are warnings.
pub(super) fn with_files(site: &SiteReader, link: &Link, variables: &Resolved, verdict: &mut LinkVerdict) {
    let refused = live_first(&link.directory).find_map(|copy| site.refused_dotenv(&copy));
    verdict.warnings.extend(refused.map(Finding::NotCompared));

    let stored = &variables.values;
    // APP_ENV chooses the files, and it is unknown where the site gets it today. So read them twice: once with their
    // own APP_ENV, and once as if the web server set the stored one. A variable changes if either reading gives it
    // another value, except for the placeholders "" and "null".
    let readings = [None, stored.get(APP_ENV)].map(|app_env| newest_values(site, link, app_env));
    let is_changed = |name: &&String| {
        let mut own = readings
            .iter()
            .filter_map(|values| values.get(*name).map(SeenVariable::value));
        own.any(|own| !["", "null"].contains(&own.as_str()) && Some(&own) != stored.get(*name))
    };
    let environment = || link.environment().to_owned();

    let empty_secrets = variables
        .secrets
        .iter()
        .filter(|name| stored.get(*name).is_some_and(String::is_empty));
    if let Some(names) = any_of(empty_secrets.filter(is_changed).cloned()) {
        let environment = environment();
        verdict.failing.push(Finding::EmptySecrets { environment, names });
    }
    if let Some(names) = any_of(stored.keys().filter(is_changed).cloned()) {
        let environment = environment();
        verdict.warnings.push(Finding::OtherValues { environment, names });
    }
    if let Some(names) = any_of(stored.keys().filter(|name| laravel::is_for_build(name)).cloned()) {
        let environment = environment();
        verdict.warnings.push(Finding::ReadByBuild { environment, names });
    }
}

/// Returns the values of the current or else the newest release with dotenv files, if the web server sets this
/// `APP_ENV`.
fn newest_values(site: &SiteReader, link: &Link, app_env: Option<&String>) -> Values {
    let mut copies = live_first(&link.directory);
    copies
        .find_map(|copy| own_values(site, &copy, app_env))
        .unwrap_or_default()
}

/// Compares the variables of a replaced link with those of the new one. The dotenv files cannot show that difference,
/// because they are often empty once a site has had a link.
pub(super) fn with_earlier_link(
    old: &Link,
    old_variables: &Resolved,
    new: &Link,
    new_variables: &Resolved,
) -> Vec<Finding> {
    let changed = old_variables
        .values
        .keys()
        .filter(|name| new_variables.values.get(*name) != old_variables.values.get(*name));
    let (lost, replaced): (Vec<_>, Vec<_>) = changed
        .cloned()
        .partition(|name| new_variables.values.get(name).is_none_or(String::is_empty));

    let lost = any_of(lost).map(|names| Finding::LostValues {
        old: old.environment().into(),
        new: new.environment().into(),
        names,
    });
    let replaced = any_of(replaced).map(|names| Finding::ReplacedValues {
        old: old.environment().into(),
        new: new.environment().into(),
        names,
    });
    lost.into_iter().chain(replaced).collect()
}

/// Compares the other dotenv files below the application. A script may load one itself, such as a tenant's, and the
/// link outranks that one too.
pub(super) fn with_other_files(
    site: &SiteReader,
    link: &Link,
    all: &Links,
    variables: &Resolved,
) -> Vec<Finding> {
    let Some(application) = live(&link.directory) else {
        return Vec::new();
    };
    let mut usual = dotenv::files(
        site,
        &application,
        variables.values.get(APP_ENV).map(String::as_str),
    );
    // Skip the usual files, which `with_files` compares. That function reads `.env.local` only for Symfony, so another
    // application's `.env.local`, such as Bedrock's, is compared here.
    usual.retain(|file| symfony::is_in_use(&application) || !file.ends_with(symfony::LOCAL));
    usual.extend([application.join(".env"), application.join(DUMP)]);

    // The closure returns whether to search below a folder. It stops where the link does not apply.
    let mut outranked = BTreeMap::new();
    search([application], |folder| {
        for file in children(folder).filter(|file| dotenv::is_for_servers(file) && !usual.contains(file)) {
            if !covers(link, all, folder) {
                return false;
            }
            outranked.extend(dotenv::ignored(
                site,
                &[file],
                &variables.values,
                &variables.secrets,
            ));
        }
        true
    });

    let environment = link.environment().to_owned();
    let omitted = outranked.len().saturating_sub(MAX_NAMED_FILES);
    let named = outranked.into_iter().take(MAX_NAMED_FILES);
    let mut findings = Vec::from_iter(named.map(|(file, names)| Finding::OutranksFile {
        environment: environment.clone(),
        file,
        names,
    }));
    if omitted > 0 {
        findings.push(Finding::OutranksMoreFiles {
            environment,
            count: omitted,
        });
    }
    findings
}
