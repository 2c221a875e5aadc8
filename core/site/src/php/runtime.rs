//! Whether this host's PHP programs obey links, and with which settings.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use cfgstore_check::is_recent;
use cfgstore_client::Selection;
use cfgstore_links::file;
use cfgstore_links::process::RUN_VARIABLES;

use super::external::{Runner, find_program};
use super::finding::Report;
use super::php::{self, Extension};
use super::pools::{Directives, entries, has_chroot};
use super::program::Program;
use super::{START_TIME, fpm, service};
use crate::server_process::Process;
use crate::views::links::{Php, Pool};

const FRANKENPHP: &str = "frankenphp";

/// Says why a running server would ignore links. The file that it has loaded decides, not the one that php.ini names now.
pub fn obstacle(server: &Process) -> Option<String> {
    // A running server cannot be asked for its version. The first that obeys links there also introduced this name.
    let (needed, extension) = match server.name.as_str() {
        FRANKENPHP => (RUN_VARIABLES, "a thread-safe build of the extension"),
        _ => ("cfgstore.environment\0", "the extension"),
    };
    let why = match php::loaded_file(server)? {
        None => &format!("has not loaded {extension}; add it to php.ini, and"),
        Some(file) if file.ends_with(" (deleted)") => "still runs an extension that was replaced;",
        Some(file) if contains(&file, needed)? => return None,
        Some(_) => "runs an extension that is too old for links; upgrade it, and",
    };
    let Process { name, id, .. } = server;
    Some(format!(
        "{name} (process {id}) {why} {}",
        service::restart(server)
    ))
}

/// Returns whether a running server has an extension from before 0.5, which introduced this name.
pub fn lacks_new_options(server: &Process) -> bool {
    php::loaded_file(server)
        .flatten()
        .is_some_and(|it| contains(&it, RUN_VARIABLES) == Some(false))
}

fn contains(file: &str, text: &str) -> Option<bool> {
    let content = fs::read(file).ok()?;
    Some(memchr::memmem::find(&content, text.as_bytes()).is_some())
}

/// Says why a pool would ignore links.
pub fn obstacle_of_pool(name: &str, pool: &Directives) -> Option<String> {
    has_chroot(pool).then(|| format!("{name} runs in a chroot, where it sees no links"))
}

/// Returns what a pool sets with `env[NAME]`. php-fpm hides what `$NAME` takes from its master.
pub fn variables_of_pool(pool: &Directives) -> BTreeMap<String, String> {
    let known = entries(pool, "env").filter(|(_, value)| !value.starts_with('$'));
    known.map(|(name, value)| (name.to_owned(), value)).collect()
}

/// php-fpm hides its environment, so nobody knows which servers read another file.
pub fn is_for_host() -> bool {
    file::path() == Path::new(file::DEFAULT_PATH)
}

/// Returns the running servers of FrankenPHP that read the same links as this command. They show their environment.
pub fn frankenphp() -> Vec<Process> {
    let file_of = |id| {
        let mut variables = cfgstore_links::Process::with_id(id)?.own;
        let root = fs::metadata(format!("/proc/{id}/root")).ok()?;
        Some((
            root.dev(),
            root.ino(),
            variables.remove(OsStr::new(file::VARIABLE)),
        ))
    };
    let mut servers = php::processes(|name| name == FRANKENPHP);
    servers.retain(|it| file_of(it.id) == file_of(std::process::id()));
    servers
}

pub fn command_line(program: &Path, options: &[&str], timeout: Duration) -> Result<Php, String> {
    let name = program.display().to_string();
    // Root runs a program only by its whole path.
    let found = find_program(&name).filter(|_| !name.contains('/'));
    let program = found.as_deref().unwrap_or(program);
    let runner = Runner::new(timeout.saturating_add(START_TIME));
    let Some(Extension { version, settings }) = Extension::with_options(program, options, &runner)? else {
        return Ok(Php {
            obstacle: Some(format!("{name} does not load the extension; {}", php::ENABLE)),
            name,
            ..Php::default()
        });
    };
    let too_old = || format!("{name} has the extension {version}, which is too old for links; upgrade it");
    Ok(Php {
        obstacle: (!is_recent(&version)).then(too_old),
        version: Some(version),
        ..with_settings(&Program {
            settings,
            ..Program::in_this_shell(&name)
        })
    })
}

pub fn running(wanted_pool: Option<&str>, timeout: Duration) -> Vec<Php> {
    let mut report = Report::default();
    let mut programs = Vec::new();
    if is_for_host() || wanted_pool.is_some() {
        programs = fpm::pools(&Runner::new(timeout.saturating_add(START_TIME)), &mut report);
        php::examine_apache(&mut report);
    }
    let mut all = Vec::new();
    let mut without_pools = frankenphp();
    for server in report.servers {
        let lacks_new_options = lacks_new_options(&server.process);
        for (pool, directives) in &server.pools {
            if wanted_pool.is_some_and(|it| it != pool) {
                continue;
            }
            let name = format!("pool {pool} of {}", server.process.name);
            let program = programs.iter().find(|it| it.name.starts_with(&name));
            all.push(Php {
                obstacle: obstacle(&server.process).or_else(|| obstacle_of_pool(&name, directives)),
                lacks_new_options,
                user: directives.get("user").and_then(|it| cfgstore_os::User::id_of(it)),
                pool: Some(Pool {
                    master: server.process.id,
                    directives: directives.clone(),
                }),
                variables: variables_of_pool(directives),
                name,
                ..program.map(with_settings).unwrap_or_default()
            });
        }
        if server.pools.is_empty() {
            without_pools.push(server.process);
        }
    }
    if wanted_pool.is_none() {
        all.extend(without_pools.iter().map(|server| Php {
            name: server.name.clone(),
            user: user_of_workers(server),
            obstacle: obstacle(server),
            lacks_new_options: lacks_new_options(server),
            ..Php::default()
        }));
    }
    all
}

/// Returns `None` if they have several, as under Apache's ITK.
fn user_of_workers(server: &Process) -> Option<u32> {
    let workers = php::processes(|it| it == server.name);
    let mut users = workers
        .iter()
        .filter_map(|it| service::status_number(it, "Uid:"))
        .filter(|it| *it != 0);
    users.next().filter(|first| users.all(|it| it == *first))
}

fn with_settings(program: &Program) -> Php {
    let chooses_store = program
        .setting("endpoints")
        .or(program.setting("data_dir"))
        .is_some();
    // Another user may control a pool's settings, and must not make root send a file as a password.
    let is_callers = program.pool.is_none();
    Php {
        name: program.name.clone(),
        settings: program
            .settings
            .iter()
            .map(|(name, it)| (name.clone(), it.value.clone()))
            .collect(),
        store: if chooses_store && is_callers {
            program.options(Selection::of_host()).ok()
        } else {
            None
        },
        ..Php::default()
    }
}
