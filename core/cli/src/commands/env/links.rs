//! `cfgctl env link`, `unlink` and `links`.

#[path = "../../../../site/src/link/application.rs"]
mod application;
#[path = "../../../../site/src/link/config_cache.rs"]
mod config_cache;
#[path = "../../../../site/src/link/file.rs"]
mod file;
mod list;
#[path = "../../../../site/src/link/neighbours.rs"]
mod neighbours;
#[path = "../../../../site/src/link/saved.rs"]
mod saved;
#[path = "../../../../site/src/link/admissions.rs"]
mod users;

#[path = "../../../../site/src/link/comparison.rs"]
mod changes;
#[path = "../../../../site/src/link/lines.rs"]
mod lines;

use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_common::listed;
use cfgstore_join::{HOST_USER_PREFIX, pb};
use cfgstore_links::deployment::{Directory, is_same};
use cfgstore_links::file::readable_links;
use cfgstore_links::{Link, Links};
use cfgstore_local::environment::Resolved;
use serde_json::json;

use super::site::Site;
use crate::arguments::Connection;
use crate::arguments::env::{LinksCommand, NewLink};
use crate::clients;
use crate::failure::{Failure, is_outage};
use crate::joined::Joined;
use crate::output::Output;
use crate::time::seconds;
use crate::views::host_server::{HostServer, expected_place};
use crate::views::links::{Examiner, Verdict, read, running};
use crate::views::usage::{HostUsage, environment_of};
pub use file::LinksFile;
use lines::{NewLines, covered};
use users::Admissions;

pub async fn run(
    connection: &Connection,
    command: LinksCommand,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    match command {
        LinksCommand::Link(new) => link(connection, &new, examiner, output).await,
        LinksCommand::Unlink { directory, force } => {
            unlink(connection, &directory, force, examiner, output).await
        }
        LinksCommand::Links => list::run(connection, examiner, output),
    }
}

/// The last check of `env setup`, which runs once the link's users have access. That command compares the
/// files itself, and has its own advice for them.
pub type Proof<'a> = &'a dyn Fn(&Resolved) -> Result<(), Failure>;

pub struct Made {
    lines: NewLines,
    pub all: Links,
    pub warnings: Vec<String>,
    /// The warnings about users that can read the secrets of other sites, with their steps.
    pub exposures: Vec<String>,
}

/// Checks and writes a link.
pub async fn make(
    connection: &Connection,
    arguments: &NewLink,
    examiner: Examiner,
    proof: Option<Proof<'_>>,
    output: &mut Output,
) -> Result<Made, Failure> {
    let name = &arguments.environment;
    let file = LinksFile::lock()?;
    let lines = NewLines::plan(arguments, &file.links())?;
    let variables = match arguments.force {
        true => None,
        false => Some(read_with_grant(connection, name, output).await?),
    };
    let admissions = Admissions::of(
        connection,
        lines.new.iter().chain(&lines.replaced),
        !arguments.removed_users.is_empty(),
    )
    .await?;
    // The users of both links have access until running requests follow the new one.
    let both = [file.links(), lines.new.clone()].concat();
    let checking = async {
        let unconfirmed = match &admissions {
            Some(admissions) => admissions.admit(&both, arguments.force).await?,
            None => None,
        };
        let Some(variables) = &variables else {
            return Ok(Verdict {
                warnings: Vec::from_iter(unconfirmed),
                ..Verdict::default()
            });
        };
        let verdict = examine(
            connection,
            arguments,
            &lines,
            file.links(),
            variables,
            examiner,
            proof.is_some(),
        )?;
        let verdict = refuse_if_failing(verdict, proof.is_some(), output)?;
        proof.map_or(Ok(()), |it| it(variables)).map(|()| verdict)
    };
    let mut verdict = match checking.await {
        Ok(verdict) => verdict,
        Err(failure) => {
            drop(file);
            settle_users(admissions.as_ref(), output).await;
            return Err(failure);
        }
    };
    let earlier = Links::new(file.links());
    let replaced = file.replace(|it| lines.replaced.contains(it), &lines.new);
    verdict
        .warnings
        .extend(settle_users(admissions.as_ref(), output).await);
    let all = replaced?;
    verdict
        .warnings
        .extend(users::unremoved(arguments, &lines.replaced, all.lines()));
    config_cache::remove_unused(&earlier, &all);
    verdict
        .warnings
        .extend(saved::remove_unused(connection, earlier.lines(), &all));
    verdict.warnings.extend(lines.inner_without_tools(&all));
    let mut commands = running(&all);
    if let Some(usage) = clients::options(connection, false)
        .ok()
        .and_then(|it| HostUsage::find(&it, &commands))
        && let Ok(_lock) = LinksFile::lock()
        && let Err(error) = usage.list_unrecorded()
    {
        verdict.warnings.push(format!(
            "other hosts will not learn of the commands that began before the link: {error}"
        ));
    }
    commands.retain(|it| lines.new.contains(&it.link) && lines.predecessor(&it.link).is_none());
    if !commands.is_empty() && proof.is_none() {
        let commands = listed(commands.into_iter().map(|it| it.name));
        verdict.warnings.push(format!(
            "restart the commands that began before the link: {commands}"
        ));
    }
    let mut exposures = Vec::new();
    if !arguments.force
        && let Some(server) = HostServer::find(connection).await
    {
        exposures = match proof {
            Some(_) => server.warnings_after_move(all.lines(), &verdict.pool_users, &arguments.environment),
            None => server.warnings(all.lines(), &verdict.pool_users, None),
        };
        if let Some(admissions) = &admissions {
            verdict.warnings.extend(admissions.open_port().await);
        }
    }
    Ok(Made {
        lines,
        all,
        warnings: verdict.warnings,
        exposures,
    })
}

async fn link(
    connection: &Connection,
    arguments: &NewLink,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    let (name, present) = (&arguments.environment, readable_links());
    let mut whole = NewLink {
        directories: Vec::new(),
        ..arguments.clone()
    };
    for named in &arguments.directories {
        whole.directories.extend(
            Site::find_linked(named, &present)?.map_or_else(|| vec![named.clone()], |it| it.directories),
        );
    }
    let Made {
        mut lines,
        all,
        warnings,
        exposures,
    } = make(connection, &whole, examiner, None, output).await?;
    let warnings = [warnings, exposures].concat();
    lines.names_copies &= whole.directories == arguments.directories;
    output.print(
        lines.describe(&all),
        json!({
            "directory": lines.new[0].directory,
            "environment": name.as_str(),
            "warnings": warnings,
            "directories": Vec::from_iter(lines.new.iter().map(|it| &it.directory)),
            "covers": Vec::from_iter(lines.new.iter().flat_map(|it| covered(it, &all))),
            "tools": Vec::from_iter(lines.new[0].tools()),
            "unix_users": Vec::from_iter(lines.new[0].users().map(|(name, writes)| json!({"name": name, "writes": writes}))),
        }),
    )?;
    warnings
        .iter()
        .for_each(|it| output.warn(&format!("warning: {it}")));
    if !arguments.no_cache_config
        && !arguments.force
        && let Some(advice) = lines.new.iter().find_map(config_cache::advice)
    {
        output.warn(&advice);
    }
    Ok(())
}

/// `present` are the links before the change.
fn examine(
    connection: &Connection,
    arguments: &NewLink,
    lines: &NewLines,
    mut present: Vec<Link>,
    variables: &Resolved,
    examiner: Examiner,
    is_setup: bool,
) -> Result<Verdict, Failure> {
    present.retain(|it| !lines.replaced.contains(it));
    let all = Links::new([lines.new.clone(), present].concat());
    let mut verdict = Verdict::default();
    if lines.new.len() > 1 {
        neighbours::examine_together(lines, variables, &mut verdict);
    }
    let tried = (examiner.links)(&lines.new, &all, &arguments.pools, seconds(connection.timeout));
    for (link, mut own) in lines.new.iter().zip(tried) {
        let of_programs = own.warnings.len();
        application::examine(link, variables, &mut own);
        if is_setup {
            own.warnings.truncate(of_programs);
        }
        neighbours::examine(link, &all, variables, &mut own);
        changes::of_servers(link, variables, &mut own);
        if !is_setup {
            changes::of_link(link, variables, &mut own);
        }
        changes::of_other_files(link, &all, variables, &mut own);
        if let Some(old) = lines.predecessor(link).filter(|it| !it.has_environment_of(link))
            && let Ok(name) = old.environment().parse()
            && let Ok(had) = read(clients::options(connection, false)?, &name)
        {
            changes::of_replacement(old, &had, link, variables, &mut own);
        }
        add_new(&mut verdict.failing, own.failing);
        add_new(&mut verdict.warnings, own.warnings);
        verdict.is_denied |= own.is_denied;
        verdict.pool_users = own.pool_users;
    }
    Ok(verdict)
}

fn refuse_if_failing(verdict: Verdict, is_setup: bool, output: &mut Output) -> Result<Verdict, Failure> {
    if verdict.failing.is_empty() {
        return Ok(verdict);
    }
    verdict.failing.iter().for_each(|it| output.warn(it));
    let hint = match verdict.is_denied {
        true => {
            "name only this site's own users with --unix-user, or its pool with --pool. The other pools are then left out"
        }
        false if is_setup => {
            "correct that, and repeat this command; if it concerns other sites, name this one's pool with --pool"
        }
        false => "correct that; if it concerns other sites, name this one's pool with --pool, or add --force",
    };
    Err(Failure::invalid(
        cause!("nothing was linked, because the application could fail").hint(hint),
    ))
}

async fn settle_users(admissions: Option<&Admissions>, output: &mut Output) -> Vec<String> {
    let Some(admissions) = admissions else {
        return Vec::new();
    };
    let settling = async {
        let file = LinksFile::lock()?;
        admissions.settle(&file.links()).await
    };
    settling.await.unwrap_or_else(|failure| {
        output.warn(&format!(
            "warning: a unix user may have kept its access: {}",
            failure.message()
        ));
        Vec::new()
    })
}

/// Several directories of one application have many findings in common.
fn add_new(all: &mut Vec<String>, mut found: Vec<String>) {
    found.retain(|it| !all.contains(it));
    all.append(&mut found);
}

/// Grants the environment to a joined host that lacks it, if the caller may do that.
async fn read_with_grant(
    connection: &Connection,
    name: &Name,
    output: &mut Output,
) -> Result<Resolved, Failure> {
    let options = clients::options(connection, !connection.no_start)?;
    let denied = match read(options.clone(), name) {
        Err(error) if error.kind == ErrorKind::Denied => error,
        other => return Ok(other?),
    };
    let client = clients::connect(connection)?;
    let Some(user) = Joined::of(&client)
        .await
        .and_then(|it| Some(it.folder.node().ok()?.host_user()))
    else {
        return Err(denied.into());
    };
    let host = user.strip_prefix(HOST_USER_PREFIX).unwrap_or(&user).to_owned();
    let request = pb::GrantSecretsRequest {
        environment: name.to_string(),
        grants: Some(pb::SecretGrants {
            agents: vec![user],
            ..Default::default()
        }),
        revoke: false,
    };
    match client.grant_secrets(&request).await {
        Err(error) if error.kind == ErrorKind::Denied => {
            return Err(denied
                .with_hint(&format!(
                    "on a member, run `sudo cfgctl env grant {name} --host {host}`"
                ))
                .into());
        }
        other => other?,
    };
    output.warn(&format!("granted {name} to this host, {host}"));
    Ok(read(options, name)?)
}

/// Nothing reports these processes once their environment has lost its last link, and Swoole keeps its values through a reload.
fn describe_holders(connection: &Connection, removed: &Link, remaining: &Links) -> Vec<String> {
    let find = || {
        let options = clients::options(connection, false).ok()?;
        Some(HostUsage::find(&options, &[])?.lasting_holders(&environment_of(removed)?))
    };
    if remaining.lines().iter().any(|it| it.has_environment_of(removed)) {
        return Vec::new();
    }
    let holders = find().unwrap_or_default().into_iter();
    holders
        .map(|it| format!("{} from {}; {}", it.message, removed.environment(), it.next_step))
        .collect()
}

async fn unlink(
    connection: &Connection,
    directory: &Path,
    is_forced: bool,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    let (file, typed) = (LinksFile::lock()?, std::path::absolute(directory)?);
    let place = Directory::named(directory).map_or_else(|_| typed.clone(), |it| it.path);
    let site = Site::find_linked(directory, &file.links())?;
    let is_meant = |it: &Link| {
        it.directory == typed
            || is_same(&it.directory, &place)
            || site.as_ref().is_some_and(|site| site.has(it))
    };
    let link = file.links().into_iter().find(is_meant).ok_or_else(|| {
        Failure::invalid(
            cause!("{} has no link", typed.display()).hint("name a directory from `cfgctl env links`"),
        )
    })?;
    let mut verdict = Verdict::default();
    if let Some(name) = link.environment().parse().ok().filter(|_| !is_forced) {
        let others = Links::new(file.links().into_iter().filter(|it| !is_meant(it)).collect());
        // Without the server, this host's copy may be old.
        let options = clients::options(connection, false)?;
        let outage = match expected_place(&options) {
            Some(_) => Client::new(options.clone())?
                .agent_status()
                .await
                .err()
                .filter(is_outage),
            None => None,
        };
        match outage.map_or_else(|| read(options, &name), Err) {
            Ok(variables) => {
                let tried = (examiner.links)(
                    std::slice::from_ref(&link),
                    &Links::new(file.links()),
                    &[],
                    seconds(connection.timeout),
                );
                for own in file.links().iter().filter(|it| is_meant(it)) {
                    let found = changes::of_unlink(own, site.as_ref(), &others, &variables, &tried[0]);
                    add_new(&mut verdict.failing, found.failing);
                    add_new(&mut verdict.warnings, found.warnings);
                }
            }
            // The application outlasts an outage, on the host's copy.
            Err(error) if is_outage(&error) => {
                return Err(error
                    .with_hint("--force unlinks without comparing the application's files")
                    .into());
            }
            // Its requests fail already.
            Err(_) => {}
        }
    }
    if !verdict.failing.is_empty() {
        verdict.failing.iter().for_each(|it| output.warn(it));
        return Err(Failure::invalid(
            cause!("nothing was unlinked, because the application could fail")
                .hint("correct that, or add --force"),
        ));
    }
    let earlier = Links::new(file.links());
    let admissions = Admissions::of(connection, [&link], true).await;
    let all = file.replace(is_meant, &[])?;
    if let Some(site) = &site {
        // The record of a site without links has no effect.
        let _ = LinksFile::lock().and_then(|_lock| site.forget());
    }
    match admissions {
        Ok(admissions) => verdict
            .warnings
            .extend(settle_users(admissions.as_ref(), output).await),
        Err(failure) => output.warn(&format!(
            "warning: its unix users keep their access, because {}",
            failure.message()
        )),
    }
    config_cache::remove_unused(&earlier, &all);
    verdict
        .warnings
        .extend(saved::remove_unused(connection, earlier.lines(), &all));
    verdict.warnings.extend(describe_holders(connection, &link, &all));
    verdict
        .warnings
        .iter()
        .for_each(|it| output.warn(&format!("warning: {it}")));
    let outer = all.covering(&typed);
    if link.caches_config() && outer.is_none() {
        output.warn("run `php artisan config:cache`, so that Laravel has its own cache again");
    }
    let source = outer.as_ref().map_or("its own files", |it| it.link.environment());
    output.print(
        format!(
            "Unlinked {} from {}. Its variables now come from {source}.",
            link.directory.display(),
            link.environment()
        ),
        json!({"directory": link.directory, "environment": link.environment()}),
    )
}
