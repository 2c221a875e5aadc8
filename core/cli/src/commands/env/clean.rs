//! `cfgctl env clean`.

#[path = "../../../../site/src/clean/known.rs"]
mod known;

#[path = "../../../../site/src/clean/files.rs"]
mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, Error, cause};
use cfgstore_common::listed;
use cfgstore_import::Reader;
use cfgstore_links::deployment::{children, live_first};
use cfgstore_links::file::readable_links;
use cfgstore_links::frameworks::laravel::CONFIG_CACHE;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, dotenv};
use serde_json::json;

use super::site::Site;
use super::{compose, jobs};
use crate::arguments::Connection;
use crate::arguments::env::Clean;
use crate::failure::Failure;
use crate::output::Output;
use crate::sys::pinned;
use crate::time::seconds;
use crate::value::quoted;
use crate::views::check;
use crate::views::host_server::HostServer;
use crate::views::links::{Examiner, Php, running};
use crate::views::recoverable::{self, Recoverable};
use crate::views::usage::{HostUsage, php_of_host, without_extension};
use crate::{clients, question};
use files::Dotenv;
use known::Known;

const OTHER_READERS: &str = "Tests, tools that the link does not name, programs other than PHP, and unlinked applications or hosts that share these files lose these lines, so give tests their own values, such as Laravel's APP_KEY. The application's own backups keep the old files.";

pub async fn run(
    connection: &Connection,
    arguments: &Clean,
    examiner: Examiner,
    output: &mut Output,
) -> Result<(), Failure> {
    let all = Links::new(readable_links());
    let site = Site::find(&arguments.directory)?;
    let is_own = |it: &&Link| {
        site.as_ref()
            .is_some_and(|site| site.has(it) && it.environment() == site.environment)
    };
    let links = Vec::from_iter(all.lines().iter().filter(is_own).cloned());
    let (Some(site), Some(link)) = (&site, links.first()) else {
        let hint = format!(
            "run `sudo cfgctl env setup ENV {}`, which also takes over an existing link",
            quoted(&arguments.directory)
        );
        return Err(Failure::invalid(
            cause!("{} has no link from `env setup`", arguments.directory.display()).hint(hint),
        ));
    };
    let (client, name): (_, Name) = (
        &clients::connect(connection)?,
        site.environment.parse().map_err(Error::from)?,
    );
    let programs = php_of_host(examiner, seconds(connection.timeout));
    let allowed = Vec::from_iter(
        programs
            .iter()
            .filter(|it| it.may_run(link))
            .filter_map(|it| it.settings.get("env_allow").cloned()),
    );
    let known = Known::read(client, &name, &allowed).await?;
    let mut copies = Vec::from_iter(links.iter().flat_map(|it| live_first(&it.directory)));
    copies.retain(|copy| {
        all.covering(&copy.join("index.php"))
            .is_some_and(|it| links.contains(&it.link))
    });
    let files = files::examine(site, &copies, &known);
    let cached = copies.iter().filter(|_| !link.has(KEEP_CONFIG_CACHE));
    let caches = BTreeMap::from_iter(cached.filter_map(|it| {
        Some((
            site.real(it, CONFIG_CACHE)
                .ok()
                .filter(|real| real.ends_with(CONFIG_CACHE))?,
            it,
        ))
    }));
    let comment = format!("The other values are in cfgstore. See them with: cfgctl env list {name}");
    let defaults = files
        .iter()
        .filter(|it| it.spared.is_some())
        .flat_map(|it| it.names.keys().map(String::as_str))
        .collect();
    let mut changes = Vec::new();
    for file in files.iter().filter(|it| !it.removed().is_empty()) {
        changes.push((
            file,
            file.cleaned(&comment, &defaults)
                .map_err(|it| unchanged(&file.real, &it))?,
        ));
    }
    show(&files, &Vec::from_iter(caches.keys()), output)?;
    check::print(&leftovers(&files, &copies, &known));
    if changes.is_empty() && caches.is_empty() {
        return output.print("Nothing is left to remove.".into(), json!({"cleaned": true}));
    }

    let mut obstacles = dependants(client, &name, link, &all, &programs);
    obstacles.extend(
        (examiner.links)(&links, &all, &[], seconds(connection.timeout))
            .into_iter()
            .filter(|it| it.working.is_empty())
            .flat_map(|it| it.failing),
    );
    let env_files = Vec::from_iter(copies.iter().flat_map(|it| compose::env_files(it)));
    for (file, _) in &changes {
        if env_files.iter().any(|it| it.path == file.real) {
            let cause = format!(
                "Compose gives {} to containers, which the link does not reach; replace that env_file as in docs/compose.md",
                file.real.display()
            );
            // With another reader, the Compose file may serve only developers.
            match site.reader() {
                Some(Reader::Compose) => obstacles.push(format!(
                    "{cause}. If Compose does not run here, repeat `env setup` with --reader and your framework's reader"
                )),
                _ => check::print(&[cause]),
            }
        }
        for job in jobs::naming(&file.real) {
            let (job, file) = (job.display(), file.real.display());
            check::print(&[format!(
                "{job} reads {file} itself; start a program other than PHP with `cfgctl env run {name} -- COMMAND`"
            )]);
        }
    }
    match recoverable::check(connection, &name).await? {
        Recoverable::Yes => {}
        Recoverable::No(message) => obstacles.push(message.to_string()),
        Recoverable::OnMemberOnly(advice) => check::print(&[advice]),
    }
    if !obstacles.is_empty() {
        obstacles.iter().for_each(|it| output.warn(it));
        return Err(Failure::invalid(
            cause!("nothing was removed, because the files are still needed")
                .hint("correct that, and repeat this command"),
        ));
    }
    check::print(
        copies
            .first()
            .and_then(|it| describe_unlisted_tools(it, link))
            .as_slice(),
    );
    if let Some(server) = HostServer::find(connection).await {
        for warning in server.warnings(all.lines(), &BTreeSet::new(), Some(&name)) {
            output.warn(&format!("warning: {warning}"));
        }
    }
    if !output.is_json() {
        output.line(OTHER_READERS)?;
    }
    if arguments.dry_run {
        return Ok(());
    }
    question::confirm_unless(arguments.yes, "Remove them?")?;
    for (file, content) in changes {
        file.replace(&content).map_err(|it| unchanged(&file.real, &it))?;
    }
    for (cache, copy) in caches {
        // The old cache has counted as the wish for a new one, which a rollback to this release needs too.
        let stamped = if link.caches_config() {
            site.stamp(copy)
        } else {
            Ok(())
        };
        stamped
            .and_then(|()| pinned::change(&cache, |it| fs::remove_file(it)))
            .map_err(|it| unchanged(&cache, &it))?;
    }
    output.print(
        format!("Cleaned {}.", site.root.display()),
        json!({"cleaned": true}),
    )
}

fn unchanged(file: &Path, error: &io::Error) -> Failure {
    Failure::invalid(
        cause!("cannot clean {}: {error}", file.display())
            .hint("the site keeps running; correct that, and repeat this command"),
    )
}

/// Names the PHP that would miss the lines.
fn dependants(client: &Client, name: &Name, link: &Link, all: &Links, programs: &[Php]) -> Vec<String> {
    let mut findings = HostUsage::find(client.options(), &running(all))
        .map(|it| it.findings(name, all.lines()))
        .unwrap_or_default();
    findings.retain(|it| it.cause == "unrecorded");
    findings.extend(without_extension(programs, link));
    findings
        .iter()
        .map(|it| format!("{}; {}", it.message, it.next_step))
        .collect()
}

/// Names the files that keep a present secret, such as an editor's backup.
fn leftovers(files: &[Dotenv], copies: &[PathBuf], known: &Known) -> Vec<String> {
    let folders = copies
        .iter()
        .map(PathBuf::as_path)
        .chain(files.iter().filter_map(|it| it.real.parent()));
    let mut others = BTreeSet::from_iter(
        folders
            .flat_map(children)
            .filter(|it| dotenv::is_dotenv(it) && !it.is_symlink()),
    );
    others.retain(|other| files.iter().all(|it| it.real != *other || it.spared.is_some()));
    let describe = |file: PathBuf| {
        let is_secret = |(name, value): &(String, String)| {
            known.secrets.contains(name)
                && known.present.get(name) == Some(value)
                && !["", "null"].contains(&&**value)
        };
        let names = listed(
            dotenv::assignments(&file)
                .into_iter()
                .filter(is_secret)
                .map(|it| it.0),
        );
        (!names.is_empty())
            .then(|| format!("{} stays as it is, and holds the present {names}", file.display()))
    };
    others.into_iter().filter_map(describe).collect()
}

fn show(files: &[Dotenv], caches: &[&PathBuf], output: &mut Output) -> Result<(), Failure> {
    let (mut lines, mut objects) = (Vec::new(), Vec::new());
    for file in files {
        let mut kept = BTreeMap::<_, Vec<&str>>::new();
        for (name, reason) in file.names.iter().filter_map(|(name, it)| Some((name, (*it)?))) {
            kept.entry(reason).or_default().push(name);
        }
        let names = Vec::from_iter(kept.values().flatten());
        objects.push(json!({"file": file.real.to_string_lossy(), "removed": file.removed(), "kept": names, "spared": file.spared}));
        if let Some(reason) = &file.spared {
            lines.push(format!("{} stays, because {reason}", file.real.display()));
            continue;
        }
        lines.push(file.real.display().to_string());
        lines.extend(
            file.removed()
                .chunks(5)
                .map(|it| format!("  remove  {}", it.join(" "))),
        );
        lines.extend(
            kept.iter()
                .map(|(reason, names)| format!("  keep    {}, because {reason}", names.join(" "))),
        );
    }
    let caches = Vec::from_iter(caches.iter().map(|it| it.display().to_string()));
    lines.extend(
        caches
            .iter()
            .map(|it| format!("{it}\n  remove  this unused cache, which has the secrets")),
    );
    output.print(lines.join("\n"), json!({"files": objects, "caches": caches}))
}
