//! Whether the links with `cache-config` have their caches.

use std::path::Path;

use cfgstore_common::listed;
use cfgstore_config_cache::{Reports, State};
use cfgstore_links::deployment::copies;
use cfgstore_links::frameworks::laravel;
use cfgstore_links::{Link, file};

use super::finding::{Check, Report};
use super::program::Program;
use super::{php, servers};
use crate::views::links::{ignores_cache_config, knows_new_options, live_laravel};

pub fn examine(programs: &[Program], report: &mut Report) {
    let mut links = Vec::new();
    for link in file::readable_links().into_iter().filter(Link::caches_config) {
        // A container's link names no directory, and its working directory is usually the application's.
        let directory = if link.is_of_everything() {
            Path::new(".")
        } else {
            &link.directory
        };
        let application = live_laravel(directory);
        links.push((format!("link of {}", link.directory.display()), link, application));
    }
    for pool in programs.iter().filter(|it| it.pool.is_some()) {
        let link = pool
            .setting("environment")
            .map(Link::of_everything)
            .filter(Link::caches_config);
        links.extend(link.map(|it| (pool.name.clone(), it, None)));
    }
    if links.is_empty() {
        return;
    }
    for name in too_old(report) {
        report.warning(Check::Php, ignores_cache_config(&name), "upgrade and restart it");
    }
    let reports = Reports::read();
    for (owner, link, application) in links {
        let on_disk = copies(&link.directory)
            .into_iter()
            .map(|it| it.join(laravel::CONFIG_CACHE));
        let on_disk = listed(
            on_disk
                .filter(|it| it.is_file())
                .map(|it| it.display().to_string()),
        );
        if !on_disk.is_empty() {
            let message = format!(
                "{owner}: Laravel's configuration from before the link is still in {on_disk}, with its secrets"
            );
            report.warning(
                Check::Php,
                message,
                "run `php artisan config:cache` in each of these releases",
            );
        }
        for found in reports.about(link.environment(), application.as_deref()) {
            let message = format!("{owner}: Laravel's configuration is {}", found.text);
            let hint = found.hint.unwrap_or_default();
            match found.state {
                State::Pending if !hint.is_empty() => report.unexamined(Check::Php, message, &hint),
                State::Cached | State::Pending => report.ok(Check::Php, message),
                State::Off | State::Failed => report.warning(Check::Php, message, &hint),
                State::Unknown => report.unexamined(Check::Php, message, &hint),
            }
        }
    }
}

/// Names the programs that ignore the option. Web servers use the cache, and the command line asks for it.
fn too_old(report: &Report) -> Vec<String> {
    let old_servers = report
        .servers
        .iter()
        .filter(|it| servers::lacks_new_options(&it.process));
    let mut names = Vec::from_iter(old_servers.map(|it| it.process.name.clone()));
    if report
        .versions
        .get(php::COMMAND_LINE)
        .is_some_and(|it| !knows_new_options(it))
    {
        names.push("php".into());
    }
    names
}
