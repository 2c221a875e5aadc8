//! Whether the sites of this host are private.

use std::collections::BTreeSet;

use cfgstore_links::file::readable_links;
use cfgstore_links::site_users::SiteUsers;
use cfgstore_os::User;

use super::finding::{Check, Level, Report};
use super::links::pool_users;
use super::program::Program;
use super::servers::is_for_host;
use crate::views::host_server::HostServer;
use crate::views::links::named_users;

/// Where links name their users, the other pools are meant to be kept out, unless their settings ask for the store.
pub fn mark_other_pools(programs: &mut [Program]) {
    let named = BTreeSet::from_iter(readable_links().iter().flat_map(named_users));
    for program in programs
        .iter_mut()
        .filter(|it| it.pool.is_some() && !named.is_empty())
    {
        let asks_for_store = ["env", "environment"]
            .iter()
            .any(|it| program.setting(it).is_some());
        program.needs_no_access = !asks_for_store && program.uid().is_some_and(|it| !named.contains(&it));
    }
}

pub fn examine(server: &HostServer, programs: &[Program], report: &mut Report) {
    let links = readable_links();
    for found in server.exposures(&links, &pool_users(programs)) {
        report.add_with_commands(
            Level::Warning,
            Check::Permissions,
            found.cause,
            &found.steps,
            found.commands,
        );
    }
    if let Some(status) = server
        .status
        .as_ref()
        .filter(|it| !it.site_users_error.is_empty())
    {
        let message = format!(
            "cfgstored has not applied the links' unix users: {}",
            status.site_users_error
        );
        report.warning(Check::Permissions, message, "see the server's log");
    }
    let file = server.paths.site_users();
    for user in SiteUsers::read(&file).unwrap_or_default().iter() {
        let (name, environment) = (&user.name, &user.environment);
        let mut own = links.iter().filter(|it| it.environment() == environment.as_str());
        let is_named = own.any(|link| link.users().any(|(it, _)| it == name));
        if !is_named && is_for_host() {
            let message = format!("the user {name} can read {environment}, although no link names it");
            report.warning(
                Check::Permissions,
                message,
                &format!("delete its line in {}", file.display()),
            );
        } else if User::id_of(name) != Some(user.uid) {
            let message = format!(
                "the id {} can read {environment}, but no longer belongs to the user {name}",
                user.uid
            );
            let hint = format!("repeat `cfgctl env link`, with --no-unix-user {name} if that user is gone");
            report.warning(Check::Permissions, message, &hint);
        }
    }
}
