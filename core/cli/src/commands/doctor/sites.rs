//! The part of `cfgctl doctor` that reports on this host's links.
//!
//! A link gives an environment's variables to the PHP scripts in a site's directory, such as `/var/www/shop`. Each link
//! must work, and keep its variables from the unix users of other sites.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_config_cache::CacheState;
use cfgstore_links::dotenv::IGNORED_ADVICE;
use cfgstore_links::{Link, file, web_users};
use cfgstore_os::User;
use cfgstore_site::access::owner_of;
use cfgstore_site::host_server::{HostServer, SERVICES, expected_paths_and_socket};
use cfgstore_site::link::{self, HostUsage, LinkHealth, LinkVerdict, LinksFile, environment_of};
use cfgstore_site::php::HostPhp;
use cfgstore_site::wording::RUN_AS_ROOT_HINT;
use cfgstore_vocabulary::{Level, Topic};

use super::report::Report;
use super::wording::sites::SiteFinding;

const CONDITIONAL_REMEDY: &str = "correct that if it concerns this application";

/// Reports whether each link works, and whether the running processes have its current values. The latter needs
/// cfgctl's `options`, and is skipped without them.
pub fn examine_links(php: &HostPhp, options: Option<&Options>, timeout: Duration, report: &mut Report) {
    let links = match LinksFile::read() {
        Ok(links) if links.is_empty() => return,
        Ok(links) => links,
        // This user cannot even see whether the links file exists. That is no problem, because its directory may be
        // closed only to protect a member's keys.
        Err(_) if !file::path().exists() => return,
        Err(error) => {
            return report.add(Topic::Php.problem(
                "links_unreadable",
                error.message,
                "until then, every PHP script fails",
            ));
        }
    };

    let commands = link::find_running_commands(&links);
    for (link, health) in links
        .lines()
        .iter()
        .zip(link::examine_links(&links, php, &commands, timeout))
    {
        match health {
            LinkHealth::Examined(verdict) => add_verdict(link, &verdict, report),
            LinkHealth::ForOtherUsers => {
                let message = format!("the link of {} is for other users", link.directory.display());
                report.add(Topic::Php.unexamined("link_of_other_users", message, RUN_AS_ROOT_HINT));
            }
        }
    }

    let Some(usage) = options.and_then(|options| HostUsage::find(options, &commands)) else {
        return;
    };
    for name in BTreeSet::from_iter(links.lines().iter().filter_map(environment_of)) {
        for finding in usage.findings(&name, links.lines()) {
            report.add(Topic::Php.warning(
                &finding.cause,
                format!("{name}: {}", finding.message),
                &finding.next_step,
            ));
        }
    }
}

/// Adds the findings about one link to the report.
fn add_verdict(link: &Link, verdict: &LinkVerdict, report: &mut Report) {
    let with_link_prefix = |finding| format!("link of {}: {finding}", link.directory.display());
    // If the link works in one PHP program, a failure in another is only a warning. The failing program may serve only
    // other sites, unless it runs as this site's user.
    let level_of_failure = if verdict.working.is_empty() || verdict.fails_for_own_user {
        Level::Problem
    } else {
        Level::Warning
    };

    for finding in &verdict.working {
        report.add(Topic::Php.ok("link_works", with_link_prefix(finding)));
    }
    for (findings, level, code, remedy) in [
        (
            &verdict.notes,
            Level::Warning,
            "link_note",
            "see docs/operate/incident.md",
        ),
        (&verdict.ignored, Level::Warning, "link_ignored", IGNORED_ADVICE),
        (
            &verdict.failing,
            level_of_failure,
            "link_fails",
            CONDITIONAL_REMEDY,
        ),
        (
            &verdict.warnings,
            Level::Warning,
            "link_warning",
            CONDITIONAL_REMEDY,
        ),
    ] {
        for finding in findings {
            report.add(Topic::Php.finding(level, code, with_link_prefix(finding), remedy));
        }
    }
}

/// Reports the users of web servers who administer the store, as its owner or through its group. `options` are cfgctl's.
pub fn examine_web_users(php: &HostPhp, options: Option<&Options>, report: &mut Report) {
    let pool_users = php.pool_users();
    if let Some((paths, _socket)) = options.and_then(expected_paths_and_socket) {
        let data_dir = paths.data_dir();
        let is_web_user = |uid: &u32| {
            pool_users.contains(uid) || web_users::USUAL_NAMES.contains(&User::name_of(*uid).as_str())
        };
        if let Some(owner) = owner_of(data_dir).filter(|owner| *owner != 0 && is_web_user(owner))
            && !paths.belongs_to_service()
        {
            let user = User::name_of(owner);
            SiteFinding::WebUserOwnsStore { user, data_dir }.add_to(report);
        }

        // The group has nothing to do with a store that somebody runs in another directory.
        let is_of_host = SERVICES
            .iter()
            .any(|service| data_dir == Path::new(service.data_dir));
        if !is_of_host && !web_users::applies_to(data_dir) {
            return;
        }
    }

    for user in link::find_web_users_in_group(&pool_users) {
        let commands = vec![user.command()];
        report.add(
            Topic::Rights
                .problem("web_user_in_group", user.cause(), user.remedy())
                .with_commands(commands),
        );
    }
}

/// Warns of unix users who can read an environment that is not meant for them.
pub fn examine_secret_exposure(server: &HostServer, php: &HostPhp, report: &mut Report) {
    let links = file::read_links_or_empty();
    for exposure in server.find_all_exposures(&links, &php.pool_users()) {
        // `examine_web_users` reports that as a problem.
        if exposure.is_ended_by_admission() {
            continue;
        }
        let remedy = exposure.remedy();
        report.add(
            Topic::Rights
                .warning("secrets_exposed", exposure.cause(), &remedy)
                .with_commands(exposure.commands()),
        );
    }

    if let Some(status) = &server.status
        && !status.site_users_error.is_empty()
    {
        SiteFinding::UsersNotApplied {
            error: &status.site_users_error,
        }
        .add_to(report);
    }

    // The server has a list of the unix users who may read each environment. Find entries that the links no longer
    // justify.
    for entry in link::find_stale_users(server, &links) {
        SiteFinding::StaleUser { entry, server }.add_to(report);
    }
}

/// Reports on the cached configuration of linked Laravel sites. It belongs in memory, because a file would hold the secrets.
pub fn examine_config_caches(php: &HostPhp, report: &mut Report) {
    for cache in link::inspect_config_caches(&php.programs) {
        let owner = cache
            .pool
            .unwrap_or_else(|| format!("link of {}", cache.link.directory.display()));
        if !cache.on_disk.is_empty() {
            SiteFinding::CacheOnDisk {
                owner: &owner,
                files: &cache.on_disk,
            }
            .add_to(report);
        }

        for cache_report in cache.reports {
            let message = format!("{owner}: Laravel's configuration is {}", cache_report.text);
            let hint = cache_report.hint.unwrap_or_default();
            match cache_report.state {
                CacheState::Pending if !hint.is_empty() => {
                    report.add(Topic::Php.unexamined("cache_pending", message, &hint))
                }
                CacheState::Cached | CacheState::Pending => report.add(Topic::Php.ok("cache_works", message)),
                CacheState::Off | CacheState::Failed => {
                    report.add(Topic::Php.warning("cache_unused", message, &hint))
                }
                CacheState::Unknown => report.add(Topic::Php.unexamined("cache_unknown", message, &hint)),
            }
        }
    }
}
