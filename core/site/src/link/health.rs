//! Examines this host's existing links for `cfgctl doctor`: whether each site's PHP gets its variables, and whether a
//! unix user has access that it should not have.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory, and may name the site's unix users. The
//! host's server admits those users by a list in its data directory.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use cfgstore_links::deployment::before_star;
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::site_users::{SiteUser, SiteUsers};
use cfgstore_links::{Link, Links};
use cfgstore_os::{User, effective_user_id};

use super::check::{CheckDepth, LinkChecker};
use super::finding::{LinkFinding, LinkVerdict, collect_non_empty};
use super::folders::find_uncovered_target;
use super::running::{RunningCommand, commands_without_restart};
use super::users::{ValueFiles, directory_owner, linked_user_ids};
use super::web_users::web_users_of;
use crate::access::Account;
use crate::host_server::HostServer;
use crate::php::{HostPhp, StoreProgram, uses_default_links_file};

/// The result of examining one link.
pub enum LinkHealth {
    /// The link names other users than the caller, and did not work for the caller. That is no fault, because a site's
    /// user must not read its neighbours' variables.
    ForOtherUsers,
    Examined(Box<LinkVerdict>),
}

/// Returns a result for each link, in their order.
pub fn examine_links(
    all_links: &Links,
    php: &HostPhp,
    commands: &[RunningCommand],
    timeout: Duration,
) -> Vec<LinkHealth> {
    // No command is about to rely on these links, and no `--pool` narrows the check.
    let is_strict = false;
    let verdicts = LinkChecker::new(php, &[], is_strict).check_all(
        all_links.lines(),
        all_links,
        CheckDepth::Probes,
        timeout,
    );
    let caller = effective_user_id();

    let to_health = |(link, mut verdict): (&Link, LinkVerdict)| {
        let users = linked_user_ids(link);
        let is_outsider = caller != 0 && !users.is_empty() && !users.contains(&caller);
        if is_outsider && verdict.working.is_empty() {
            return LinkHealth::ForOtherUsers;
        }

        // An outage prevents no change of the links, but a program without a copy fails all the same.
        let without_copy = verdict
            .warnings
            .extract_if(.., |finding| matches!(finding, LinkFinding::NoCopy { .. }));
        verdict.failing.extend(without_copy);
        verdict.fails_for_own_user = verdict
            .failing
            .iter()
            .any(|finding| is_failure_of_own_user(finding, link, php));

        if !before_star(&link.directory).try_exists().unwrap_or(true) {
            verdict.warnings.push(LinkFinding::MissingDirectory);
        }
        verdict
            .warnings
            .extend(find_uncovered_target(link, all_links).map(LinkFinding::LeavesSite));
        verdict.warnings.extend(
            collect_non_empty(commands_without_restart(commands, link))
                .map(LinkFinding::CommandsNotRestarting),
        );
        verdict
            .warnings
            .extend(check_users_without_file_access(link, php));
        LinkHealth::Examined(Box::new(verdict))
    };
    all_links.lines().iter().zip(verdicts).map(to_health).collect()
}

/// Returns whether a finding says that a program gets no variables, although the link names its user or that user owns
/// the site.
fn is_failure_of_own_user(finding: &LinkFinding, link: &Link, php: &HostPhp) -> bool {
    let (LinkFinding::NoCopy { program: name } | LinkFinding::ReadFailed { program: name, .. }) = finding
    else {
        return false;
    };
    let program = php.programs.iter().find(|program| program.name == *name);
    let uid = program.and_then(StoreProgram::uid);
    uid.is_some_and(|uid| linked_user_ids(link).contains(&uid) || directory_owner(link) == Some(uid))
}

/// Warns of each user who gets the site's secrets through the link, although it can read neither the site's dotenv
/// files nor a cache of them. Such a user may not belong to the site. The directory's owner is exempt.
fn check_users_without_file_access(link: &Link, php: &HostPhp) -> Vec<LinkFinding> {
    let Some(mut files) = ValueFiles::for_link(link) else {
        return Vec::new();
    };
    // A file for root alone says nothing about who runs the site.
    let is_root_only = |file: &Path| {
        file.metadata()
            .is_ok_and(|metadata| metadata.uid() == 0 && metadata.mode() & 0o077 == 0)
    };
    files.dotenv.retain(|file| !is_root_only(file));

    let check_user = |uid: u32| {
        // A pool may give its user another group, so try the user's account in each pool as well as its usual one.
        let pools = php.programs.iter().filter_map(|program| program.account.clone());
        let mut accounts = pools
            .filter(|account| account.uid == uid)
            .chain([Account::with_id(uid)]);
        if accounts
            .any(|account| files.unreadable_by(&account).is_empty() || files.has_cache_readable_by(&account))
        {
            return None;
        }
        Some(LinkFinding::UserCouldNotRead {
            user: User::name_of(uid),
            environment: link.environment().into(),
            directory: link.directory.clone(),
            files: files.unreadable_by(&Account::with_id(uid)),
        })
    };
    let users = linked_user_ids(link)
        .into_iter()
        .filter(|uid| directory_owner(link) != Some(*uid));
    users.filter_map(check_user).collect()
}

/// Sets `needs_no_access` on the pools that the store is meant to refuse, so that `doctor` does not report the refusal
/// as a fault. A pool is marked if no link names its user, and its own settings do not ask for the store. If no link
/// names any user, nothing is marked.
pub fn mark_pools_without_links(programs: &mut [StoreProgram]) {
    let named = BTreeSet::from_iter(read_links_or_empty().iter().flat_map(linked_user_ids));
    if named.is_empty() {
        return;
    }

    for pool in programs.iter_mut().filter(|program| program.pool.is_some()) {
        let asks_for_store = ["env", "environment"]
            .iter()
            .any(|name| pool.setting(name).is_some());
        pool.needs_no_access = !asks_for_store && pool.uid().is_some_and(|uid| !named.contains(&uid));
    }
}

/// An entry of the server's list of users that should not be there.
pub enum StaleUser {
    /// No link names it any more.
    WithoutLink(SiteUser),
    /// Its id belongs to another user now.
    Renumbered(SiteUser),
}

/// Compares the links with the list from which this host's server admits their users.
pub fn find_stale_users(server: &HostServer, links: &[Link]) -> Vec<StaleUser> {
    let web_users = web_users_of(&server.paths);
    let check_user = |user: &SiteUser| {
        let web_user = web_users.iter().find(|web_user| web_user.uid == user.uid);
        if web_user.is_some_and(|web_user| web_user.own_environments(links).contains(&user.environment)) {
            return None;
        }
        let mut environment_links = links
            .iter()
            .filter(|link| link.environment() == user.environment.as_str());
        let is_named = environment_links.any(|link| link.users().any(|(name, _)| name == user.name));
        // A missing link proves something only if this command reads the host's usual file of links.
        if !is_named && uses_default_links_file() {
            Some(StaleUser::WithoutLink(user.clone()))
        } else if User::id_of(&user.name) != Some(user.uid) {
            Some(StaleUser::Renumbered(user.clone()))
        } else {
            None
        }
    };
    let listed_users = SiteUsers::read(&server.paths.site_users()).unwrap_or_default();
    listed_users.iter().filter_map(check_user).collect()
}
