//! `cfgctl env link`, `unlink`, `links` and `admit`.
//!
//! `cfgstore_site::link` checks and writes the links, and `print::env::links` prints the results. This file adds what
//! needs the command's connection.

use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, ErrorKind, Options};
use cfgstore_join::{HOST_USER_PREFIX, pb};
use cfgstore_links::Links;
use cfgstore_links::deployment::is_pattern;
use cfgstore_links::file::read_links_or_empty;
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_site::application::SiteRecord;
use cfgstore_site::clean::{FileRestorer, LinkedSite};
use cfgstore_site::link::{
    self, CacheAdvice, HostServers, HostUsage, LinkOptions, LinksFile, NewLinks, WrittenLinks,
};
use cfgstore_site::wording::describe_missing_extension;

use crate::arguments::Connection;
use crate::arguments::env::{LinksCommand, NewLink};
use crate::failure::Failure;
use crate::joined::JoinedHost;
use crate::output::Output;
use crate::print::env::links::{
    LinkRow, print_admission, print_linked, print_links, print_restored_files, print_unlinked, report_refusal,
};
use crate::print::warnings;
use crate::steps::siblings;
use crate::time::seconds;
use crate::{clients, question};

pub async fn run(connection: &Connection, command: LinksCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        LinksCommand::Link(arguments) => run_link(connection, arguments, output).await,
        LinksCommand::Unlink {
            directory,
            force,
            restore_files,
        } => {
            let mut restored = None;
            if restore_files {
                restored = Some(restore_dotenv_files(connection, &directory, force, output)?);
            }
            run_unlink(connection, &directory, force, restored, output).await
        }
        LinksCommand::Links => list_links(connection, output),
        LinksCommand::Admit { user } => {
            let admission = link::admit_web_user(&user, &clients::store_access(connection)).await?;
            print_admission(&admission, output)
        }
    }
}

async fn run_link(connection: &Connection, arguments: NewLink, output: &mut Output) -> Result<(), Failure> {
    // A site that `env setup` has moved may have several links. Its root directory stands for all of them.
    let existing_links = read_links_or_empty();
    let mut directories = Vec::new();
    for named in &arguments.directories {
        match SiteRecord::find_linked(named, &existing_links)? {
            Some(site) => directories.extend(site.directories),
            None => directories.push(named.clone()),
        }
    }

    // The output may list the folders that each link covers. It does so only if the user has named several directories
    // or a pattern. For one plain directory, scripts may rely on a single line of output.
    let lists_covered_folders =
        directories == arguments.directories && (directories.len() > 1 || is_pattern(&directories[0]));

    let options = LinkOptions {
        environment: arguments.environment,
        directories,
        users: arguments.users,
        writers: arguments.writers,
        removed_users: arguments.removed_users,
        tools: arguments.tools,
        removed_tools: arguments.removed_tools,
        pools: arguments.pools,
        cache_config: arguments.cache_config,
        no_cache_config: arguments.no_cache_config,
        keep_config_cache: arguments.keep_config_cache,
        cache_file: None,
        no_restart: arguments.no_restart,
        no_children: arguments.no_children,
        force: arguments.force,
    };

    if !options.force {
        check_shared_data(connection, &options, &Links::new(existing_links), arguments.yes).await?;
        let losses = link::find_lost_keys(&options, &clients::store_access(connection)).await?;
        if !losses.is_empty() {
            warnings(&losses);
            question::require_confirmation_unless(arguments.yes, "Link it?")?;
        }
    }

    let written_links = create_links(connection, &options, output).await?;

    let covered = Vec::from_iter(
        written_links
            .lines
            .new
            .iter()
            .map(|link| link::covered_copies(link, &written_links.all)),
    );
    print_linked(&written_links, &covered, lists_covered_folders, output)?;
    if !options.no_cache_config
        && !options.force
        && let Some(advice) = written_links.lines.new.iter().find_map(CacheAdvice::for_link)
    {
        output.warn(&advice.to_string());
    }
    Ok(())
}

/// Fails if a newly linked site would share a database or Redis with another environment, unless the user `is_agreed`.
async fn check_shared_data(
    connection: &Connection,
    options: &LinkOptions,
    existing: &Links,
    is_agreed: bool,
) -> Result<(), Failure> {
    let environment = &options.environment;
    let is_linked = |directory: &PathBuf| {
        let place = existing.find_covering(&directory.join("index.php"));
        place.is_some_and(|place| place.link.environment() == environment.as_str())
    };
    if options.directories.iter().all(is_linked) {
        return Ok(());
    }
    let Some(host) = clients::store_access(connection).options else {
        return Ok(());
    };

    let client = Client::new(host.clone())?;
    let shared_data = siblings::shared_data_of_site(&client, Some(&host), environment, None).await;
    warnings(&shared_data);
    Ok(siblings::refuse_shared_data(&shared_data, is_agreed)?)
}

/// Checks and writes the links. With --force, the variables are not read.
async fn create_links(
    connection: &Connection,
    options: &LinkOptions,
    output: &mut Output,
) -> Result<WrittenLinks, Failure> {
    let links = NewLinks::plan(options, clients::store_access(connection))?;

    let mut variables = None;
    if !options.force {
        variables = Some(read_with_grant(connection, &options.environment, output).await?);
    }
    let checked = links.check(variables.as_ref()).await;
    let checked = checked.map_err(|refused| report_refusal(refused, output))?;
    checked
        .write()
        .await
        .map_err(|refused| report_refusal(refused, output))
}

/// Reads the environment as this host's sites would. A host in a cluster needs a *grant* to decrypt the secrets. If it
/// lacks one, this creates the grant, provided that the caller may, and reads again.
pub async fn read_with_grant(
    connection: &Connection,
    name: &Name,
    output: &mut Output,
) -> Result<ResolvedEnvironment, Failure> {
    let options: Options = clients::client_options(connection, !connection.no_start)?;
    let denied = match link::read_environment(options.clone(), name) {
        Err(error) if error.kind == ErrorKind::Denied => error,
        other => return Ok(other?),
    };

    let client = clients::connect(connection)?;
    let node = JoinedHost::of(&client)
        .await
        .and_then(|joined| joined.folder.node().ok());
    let Some(user) = node.map(|node| node.host_user()) else {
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
            let hint = format!("on a member, run `sudo cfgctl env grant {name} --host {host}`");
            return Err(denied.with_hint(&hint).into());
        }
        other => other?,
    };
    output.warn(&format!("granted {name} to this host, {host}"));
    Ok(link::read_environment(options, name)?)
}

/// `--restore-files`: writes the stored variables back into the site's dotenv files, and returns them.
fn restore_dotenv_files(
    connection: &Connection,
    directory: &Path,
    is_forced: bool,
    output: &mut Output,
) -> Result<ResolvedEnvironment, Failure> {
    // The lock is released at once. Taking it only tests the permission, because a user who cannot remove the link must
    // not change the files.
    LinksFile::lock()?;
    let site = LinkedSite::find_or_infer(directory)?;
    let autostart = false;
    let mut restoring = FileRestorer::new(
        &site,
        &clients::client_options(connection, autostart)?,
        seconds(connection.timeout),
    )?;

    // Print the files that were written, even if a later one has failed.
    let written = restoring.restore_files();
    print_restored_files(&restoring.restored, output)?;
    written?;
    if !is_forced {
        // PHP's opcache may still have Symfony's `.env.local.php` from before the variables were written back.
        restoring.wait_for_opcache()?;
    }
    Ok(restoring.variables)
}

/// Removes a link. `restored` has the variables that --restore-files has just written into the site's files.
async fn run_unlink(
    connection: &Connection,
    directory: &Path,
    is_forced: bool,
    restored: Option<ResolvedEnvironment>,
    output: &mut Output,
) -> Result<(), Failure> {
    // Invalid settings of the client are an error, unless the command is forced.
    if !is_forced {
        let autostart = false;
        clients::client_options(connection, autostart)?;
    }
    match link::unlink(&clients::store_access(connection), directory, is_forced, restored).await {
        Ok(unlinked) => print_unlinked(&unlinked, output),
        Err(refused) => Err(report_refusal(refused, output)),
    }
}

/// Prints each link with two kinds of problems: running processes that keep old values after a change, and reasons why
/// PHP may not get the variables at all.
fn list_links(connection: &Connection, output: &mut Output) -> Result<(), Failure> {
    let all_links = LinksFile::read()?;
    if all_links.is_empty() {
        return print_links(&[], output);
    }

    let store = clients::store_access(connection);
    let commands = link::find_running_commands(&all_links);
    let servers = HostServers::find(store.options.as_ref(), store.timeout);
    let usage = store
        .options
        .and_then(|options| HostUsage::find(&options, &commands));

    let mut rows = Vec::new();
    for link in all_links.lines() {
        let obstacles = servers.servers_for_link(link).obstacles.into_iter();
        let mut findings =
            Vec::from_iter(obstacles.map(|obstacle| describe_missing_extension(&link.directory, obstacle)));
        if let Some((usage, name)) = usage.as_ref().zip(link::environment_of(link)) {
            findings.extend(usage.findings(&name, all_links.lines()));
        }
        rows.push(LinkRow {
            link,
            not_following: link::commands_without_restart(&commands, link),
            findings,
        });
    }
    print_links(&rows, output)
}
