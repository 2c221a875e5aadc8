//! Compares the values that an application has today with those that a new link would give it. A link outranks the web
//! server's variables and all dotenv files, so each difference would change the running site.
//!
//! A *link* gives a stored environment's variables to the PHP scripts in a directory. In this file, `variables` are the
//! stored ones.

use std::collections::BTreeMap;

use cfgstore_import::{APP_ENV, DOTENV_DUMP, ResolvedVariable, Values};
use cfgstore_links::deployment::{copies_live_first, list_entries};
use cfgstore_links::frameworks::{laravel, symfony};
use cfgstore_links::{Link, Links, dotenv};
use cfgstore_local::environment::ResolvedEnvironment;

use super::finding::{LinkFinding, LinkVerdict, collect_non_empty};
use super::folders::{is_covered_by_link, live_copy, walk_folders};
use crate::access::SiteReader;
use crate::application::load_dotenv_values;

const MAX_REPORTED_FILES: usize = 10;

/// Adds a failure for each pool or file of the web server that sets a stored variable to another value.
pub(super) fn compare_with_servers(link: &Link, variables: &ResolvedEnvironment, verdict: &mut LinkVerdict) {
    for (place, values) in &verdict.overridden {
        let is_changed =
            |(name, value): &(&String, &String)| variables.values.get(*name).is_some_and(|new| new != *value);
        if let Some(names) = collect_non_empty(values.iter().filter(is_changed).map(|(name, _)| name.clone()))
        {
            verdict.failing.push(LinkFinding::OverridesServer {
                environment: link.environment().into(),
                place: place.clone(),
                names,
            });
        }
    }
}

/// Compares the stored variables with the dotenv files that the application loads. An empty secret that would replace a
/// real value is a failure, and other differences are warnings.
pub(super) fn compare_with_files(
    site_reader: &SiteReader,
    link: &Link,
    variables: &ResolvedEnvironment,
    verdict: &mut LinkVerdict,
) {
    let denied = copies_live_first(&link.directory).find_map(|copy| site_reader.find_denied_dotenv(&copy));
    verdict.warnings.extend(denied.map(LinkFinding::NotCompared));

    let stored = &variables.values;
    // APP_ENV chooses the files, and it is unknown where the site gets it today. So read them twice: once with their
    // own APP_ENV, and once as if the web server set the stored one. A variable changes if either reading gives it
    // another value, except for the placeholders "" and "null".
    let loaded_values =
        [None, stored.get(APP_ENV)].map(|app_env| load_newest_values(site_reader, link, app_env));
    let is_changed = |name: &&String| {
        let mut file_values = loaded_values
            .iter()
            .filter_map(|values| values.get(*name).map(ResolvedVariable::value));
        file_values.any(|file_values| {
            !["", "null"].contains(&file_values.as_str()) && Some(&file_values) != stored.get(*name)
        })
    };
    let environment = || link.environment().to_owned();

    let empty_secrets = variables
        .secrets
        .iter()
        .filter(|name| stored.get(*name).is_some_and(String::is_empty));
    if let Some(names) = collect_non_empty(empty_secrets.filter(is_changed).cloned()) {
        let environment = environment();
        verdict
            .failing
            .push(LinkFinding::EmptySecrets { environment, names });
    }
    if let Some(names) = collect_non_empty(stored.keys().filter(is_changed).cloned()) {
        let environment = environment();
        verdict
            .warnings
            .push(LinkFinding::OtherValues { environment, names });
    }
    if let Some(names) = collect_non_empty(
        stored
            .keys()
            .filter(|name| laravel::is_frontend_variable(name))
            .cloned(),
    ) {
        let environment = environment();
        verdict
            .warnings
            .push(LinkFinding::ReadByBuild { environment, names });
    }
}

/// Returns the values of the current or else the newest release with dotenv files, if the web server sets this
/// `APP_ENV`.
fn load_newest_values(site_reader: &SiteReader, link: &Link, app_env: Option<&String>) -> Values {
    let mut copies = copies_live_first(&link.directory);
    copies
        .find_map(|copy| load_dotenv_values(site_reader, &copy, app_env))
        .unwrap_or_default()
}

/// Compares the variables of a replaced link with those of the new one. The dotenv files cannot show that difference,
/// because they are often empty once a site has had a link.
pub(super) fn compare_with_replaced_link(
    old: &Link,
    old_variables: &ResolvedEnvironment,
    new: &Link,
    new_variables: &ResolvedEnvironment,
) -> Vec<LinkFinding> {
    let changed = old_variables
        .values
        .keys()
        .filter(|name| new_variables.values.get(*name) != old_variables.values.get(*name));
    let (lost, replaced): (Vec<_>, Vec<_>) = changed
        .cloned()
        .partition(|name| new_variables.values.get(name).is_none_or(String::is_empty));

    let lost = collect_non_empty(lost).map(|names| LinkFinding::LostValues {
        old: old.environment().into(),
        new: new.environment().into(),
        names,
    });
    let replaced = collect_non_empty(replaced).map(|names| LinkFinding::ReplacedValues {
        old: old.environment().into(),
        new: new.environment().into(),
        names,
    });
    lost.into_iter().chain(replaced).collect()
}

/// Compares the other dotenv files below the application. A script may load one itself, such as a tenant's, and the
/// link outranks that one too.
pub(super) fn compare_with_other_files(
    site_reader: &SiteReader,
    link: &Link,
    all_links: &Links,
    variables: &ResolvedEnvironment,
) -> Vec<LinkFinding> {
    let Some(application) = live_copy(&link.directory) else {
        return Vec::new();
    };
    let mut usual_files = dotenv::loaded_files(
        site_reader,
        &application,
        variables.values.get(APP_ENV).map(String::as_str),
    );
    // Skip the usual files, which `compare_with_files` compares. That function reads `.env.local` only for Symfony, so
    // another application's `.env.local`, such as Bedrock's, is compared here.
    usual_files.retain(|file| symfony::is_in_use(&application) || !file.ends_with(symfony::LOCAL_DOTENV));
    usual_files.extend([application.join(".env"), application.join(DOTENV_DUMP)]);

    // The closure returns whether to search below a folder. It stops where the link does not apply.
    let mut overridden = BTreeMap::new();
    walk_folders([application], |folder| {
        for file in list_entries(folder)
            .filter(|file| dotenv::is_non_test_dotenv(file) && !usual_files.contains(file))
        {
            if !is_covered_by_link(link, all_links, folder) {
                return false;
            }
            overridden.extend(dotenv::find_ignored_lines(
                site_reader,
                &[file],
                &variables.values,
                &variables.secrets,
            ));
        }
        true
    });

    let environment = link.environment().to_owned();
    let omitted = overridden.len().saturating_sub(MAX_REPORTED_FILES);
    let named = overridden.into_iter().take(MAX_REPORTED_FILES);
    let mut findings = Vec::from_iter(named.map(|(file, names)| LinkFinding::OutranksFile {
        environment: environment.clone(),
        file,
        names,
    }));
    if omitted > 0 {
        findings.push(LinkFinding::OutranksMoreFiles {
            environment,
            count: omitted,
        });
    }
    findings
}
