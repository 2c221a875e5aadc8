//! Removes the links of one site, for `cfgctl env unlink`.
//!
//! The site then returns to its dotenv files, so this first checks that they have the same values. Afterwards it takes
//! the access from the site's unix users, and deletes the caches and saved copies that hold its secrets.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A site's *record* is what `env setup`
//! has noted about it, including the directories of all its links.

use std::path::Path;

use cfgstore_client::{Client, Error, ErrorKind, Options, cause};
use cfgstore_links::{Link, Links};
use cfgstore_local::environment::ResolvedEnvironment;

use super::admissions::UserAccess;
use super::check::probe_links;
use super::file::LinksFile;
use super::finding::{LinkChangeError, LinkFinding, LinkVerdict};
use super::leaving::UnlinkCheck;
use super::stored::read_environment;
use super::usage::{HostUsage, environment_of};
use super::{config_cache, saved};
use crate::access::SiteReader;
use crate::application::{DirectoryArgument, SiteRecord};
use crate::host_server::{StoreAccess, expected_paths_and_socket, is_outage};

/// The result of removing a site's links.
pub struct Unlinked {
    /// The first of the removed links.
    pub link: Link,
    /// The environment of a link around it, which applies now.
    pub outer_environment: Option<String>,
    pub warnings: Vec<LinkFinding>,
}

/// Removes the links of the site in `directory`. Unless it `is_forced`, it first checks that the application's files
/// have the stored values.
///
/// `restored` has the values that `--restore-files` has just written into the files. The check then uses those, and
/// needs no server.
pub async fn unlink(
    store: &StoreAccess,
    directory: &Path,
    is_forced: bool,
    restored: Option<ResolvedEnvironment>,
) -> Result<Unlinked, LinkChangeError> {
    let file = LinksFile::lock()?;
    let old_links = Links::new(file.links());
    let named = DirectoryArgument::new(directory);
    let (record, removed) = find_site_links(directory, &old_links)?;
    let link = removed[0].clone();

    let is_restored = restored.is_some();
    let mut warnings = Vec::new();
    if !is_forced {
        let variables = match restored {
            Some(variables) => Some(variables),
            None => read_current_variables(store, &link).await?,
        };
        if let Some(variables) = &variables {
            warnings = check_files(
                store,
                variables,
                &named.absolute,
                &removed,
                record.as_ref(),
                &old_links,
            )?;
        }
    }

    // A failure to reach the server must not prevent the unlinking, so its error becomes a warning below.
    let removes_users = true;
    let user_access = UserAccess::prepare(store, std::slice::from_ref(&link), removes_users).await;
    let remaining = file.replace(&removed, &[])?;
    if let Some(record) = &record {
        // A failure does not matter, because the record of a site without links has no effect.
        let _ = LinksFile::lock().and_then(|_lock| record.remove());
    }
    match user_access {
        Ok(Some(user_access)) => {
            warnings.extend(user_access.revoke_unlinked().await);
            user_access.rotate_lost_keys(&mut warnings).await;
        }
        Ok(None) => {}
        Err(error) => warnings.push(LinkFinding::UsersKeepAccess(error.message)),
    }

    // The warning of lost access advises changing the secrets. That is pointless after a restore, which has put them
    // into the site's files.
    if is_restored {
        warnings.retain(|warning| !matches!(warning, LinkFinding::LostAccess { .. }));
    }

    config_cache::remove_unused_caches(&old_links, &remaining);
    warnings.extend(saved::remove_unused_copies(store, &old_links, &remaining));
    warnings.extend(find_processes_keeping_values(store, &link, &remaining).unwrap_or_default());
    Ok(Unlinked {
        outer_environment: remaining
            .find_covering(&named.absolute)
            .map(|place| place.link.environment().into()),
        link,
        warnings,
    })
}

/// Returns the record of the site in a directory if it has one, and its links, of which there is at least one.
pub(crate) fn find_site_links(
    directory: &Path,
    all_links: &Links,
) -> Result<(Option<SiteRecord>, Vec<Link>), Error> {
    let named = DirectoryArgument::new(directory);
    let record = SiteRecord::find_linked(directory, all_links.lines())?;

    let links = match_links(&named, record.as_ref(), all_links.lines());
    if links.is_empty() {
        let message = cause!("{} has no link", named.absolute.display())
            .hint("name a directory from `cfgctl env links`");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    Ok((record, links))
}

/// Returns the links that the user means by a directory. An exact match of the name comes first. Symbolic links are
/// followed only if there is none, because a site can point its `current` at a neighbour.
fn match_links(named: &DirectoryArgument, record: Option<&SiteRecord>, all_links: &[Link]) -> Vec<Link> {
    let has_exact_link = record.is_some() || all_links.iter().any(|link| named.is_exactly(&link.directory));
    let is_match = |link: &&Link| {
        if has_exact_link {
            named.is_exactly(&link.directory) || record.is_some_and(|record| record.has_link(link))
        } else {
            named.leads_to(&link.directory)
        }
    };
    all_links.iter().filter(is_match).cloned().collect()
}

/// Checks that the application would get the same `variables` from its dotenv files. Returns warnings, or fails if it
/// would get other values.
fn check_files(
    store: &StoreAccess,
    variables: &ResolvedEnvironment,
    named: &Path,
    removed: &[Link],
    record: Option<&SiteRecord>,
    all_links: &Links,
) -> Result<Vec<LinkFinding>, LinkChangeError> {
    let remaining_links = Links::new(
        all_links
            .lines()
            .iter()
            .filter(|link| !removed.contains(link))
            .cloned()
            .collect(),
    );
    // Trying one link as each PHP program shows which dotenv files those programs cannot read.
    let verdicts = probe_links(&removed[..1], all_links, &[], store.timeout);

    let mut verdict = LinkVerdict::default();
    for link in removed {
        let check = UnlinkCheck {
            link,
            named,
            record,
            site_reader: SiteReader::for_link(link),
            stored: &variables.values,
        };
        verdict.merge(check.run(&remaining_links, &verdicts[0].unreadable));
    }
    if verdict.failing.is_empty() {
        return Ok(verdict.warnings);
    }

    let message = cause!("nothing was unlinked, because the application could fail")
        .hint("correct that, or add --force");
    Err(LinkChangeError {
        failing: verdict.failing,
        ..Error::new(ErrorKind::InvalidArgument, message).into()
    })
}

/// Reads the variables that the link gives now. Returns `Ok(None)` if they cannot be read: the application's requests
/// then fail already, so unlinking can do no harm.
async fn read_current_variables(
    store: &StoreAccess,
    link: &Link,
) -> Result<Option<ResolvedEnvironment>, Error> {
    let Some((options, name)) = store.options.clone().zip(environment_of(link)) else {
        return Ok(None);
    };
    let variables = match detect_server_outage(&options).await? {
        Some(outage) => Err(outage),
        None => read_environment(options, &name),
    };

    match variables {
        // An outage is different: the application still runs on the host's copy, so unlinking could break it.
        Err(error) if is_outage(&error) => {
            Err(error.with_hint("--force unlinks without comparing the application's files, and --restore-files takes this host's last values"))
        }
        variables => Ok(variables.ok()),
    }
}

/// Returns `Ok(Some(error))` if this host's server does not answer. The host's copy may then be old.
async fn detect_server_outage(options: &Options) -> Result<Option<Error>, Error> {
    if expected_paths_and_socket(options).is_none() {
        return Ok(None);
    }
    Ok(Client::new(options.clone())?
        .agent_status()
        .await
        .err()
        .filter(is_outage))
}

/// Finds the processes that keep the values of an environment which has lost its last link. This is the last chance to
/// report them, and some, such as Swoole's server, keep their values even through a reload. Returns `None` if the
/// environment still has a link, or if the host keeps no records of processes.
fn find_processes_keeping_values(
    store: &StoreAccess,
    removed: &Link,
    remaining: &Links,
) -> Option<Vec<LinkFinding>> {
    if remaining
        .lines()
        .iter()
        .any(|link| link.has_same_environment(removed))
    {
        return None;
    }

    let usage = HostUsage::find(store.options.as_ref()?, &[])?;
    let holders = usage
        .processes_keeping_values(&environment_of(removed)?)
        .into_iter();
    let findings = holders.map(|holder| LinkFinding::KeepsValues {
        message: holder.message,
        environment: removed.environment().into(),
        next_step: holder.next_step,
    });
    Some(findings.collect())
}
