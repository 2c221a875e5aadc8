//! Tries links as the users of PHP, for `doctor` and before `cfgctl env link` makes one.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use cfgstore_check::is_recent;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result};
use cfgstore_common::listed;
use cfgstore_links::app_env::APP_ENV;
use cfgstore_links::deployment::{children, copies, fixed_part, live_first};
use cfgstore_links::frameworks::laravel;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, dotenv, file};
use cfgstore_local::environment::Resolved;
use cfgstore_os::{User, effective_user_id};
use rustix::fs::{Access, access};

use super::external::Runner;
use super::finding::{Check, Level, Report, Server};
use super::program::{HIDDEN_PASSWORD, Program, Trial};
use super::servers::{self, is_for_host};
use super::{START_TIME, fpm, php, run_probe, service};
use crate::failure::is_outage;
use crate::sys::host::Account;
use crate::views::links::{Verdict, inner_applications, knows_new_options, not_following, read, running};

pub fn examine_new(link: &Link, all: &Links, pools: &[String], timeout: Duration) -> Verdict {
    let (runner, mut report) = (Runner::new(timeout.saturating_add(START_TIME)), Report::default());
    let mut programs = Vec::from_iter(php::command_line(&runner, &mut report));
    if is_for_host() || !pools.is_empty() {
        programs.extend(fpm::pools(&runner, &mut report));
        php::examine_apache(&mut report);
    }
    let mut verdict = try_link(link, all, &programs, pools, &report, true, timeout);
    let unknown = pools
        .iter()
        .filter(|pool| !report.servers.iter().any(|it| it.pools.contains_key(*pool)));
    verdict
        .failing
        .extend(unknown.map(|it| format!("no running php-fpm has a pool named {it}")));
    verdict
}

pub fn examine_all(programs: &[Program], timeout: Duration, report: &mut Report) {
    let all = match file::read(&file::path()) {
        Ok(text) => Links::new(file::parse(&text)),
        // A closed directory may hold only the keys of a member.
        Err(_) if !file::path().exists() => return,
        Err(error) => return report.problem(Check::Php, error.message, "until then, every PHP script fails"),
    };
    let commands = running(&all);
    for link in all.lines() {
        let mut verdict = try_link(link, &all, programs, &[], report, false, timeout);
        if !fixed_part(&link.directory).try_exists().unwrap_or(true) {
            verdict.warnings.push("the directory does not exist".into());
        }
        let commands = listed(not_following(&commands, link));
        verdict
            .warnings
            .extend((!commands.is_empty()).then(|| format!("a change does not restart {commands}")));
        let about = |text| format!("link of {}: {text}", link.directory.display());
        // While one program works, the others may serve other sites.
        let level = if verdict.working.is_empty() {
            Level::Problem
        } else {
            Level::Warning
        };
        verdict
            .working
            .into_iter()
            .for_each(|it| report.ok(Check::Php, about(it)));
        for text in std::collections::BTreeSet::from_iter(verdict.ignored) {
            report.warning(Check::Php, about(text), dotenv::IGNORED_ADVICE);
        }
        for (level, texts) in [(level, verdict.failing), (Level::Warning, verdict.warnings)] {
            for text in texts {
                report.add(
                    level,
                    Check::Php,
                    about(text),
                    "correct that if it concerns this application",
                );
            }
        }
    }
}

fn try_link(
    link: &Link,
    all: &Links,
    programs: &[Program],
    pools: &[String],
    found: &Report,
    is_new: bool,
    timeout: Duration,
) -> Verdict {
    let (mut verdict, takes_all) = (Verdict::default(), pools.is_empty() && is_for_host());
    let is_chosen = |pool: &&String| takes_all || pools.contains(pool);
    for server in found
        .servers
        .iter()
        .filter(|it| takes_all || it.pools.keys().any(|it| is_chosen(&it)))
    {
        for (name, pool) in server.pools.iter().filter(|it| is_chosen(&it.0)) {
            let place = format!("pool {name} of {}", server.process.name);
            verdict.failing.extend(servers::obstacle_of_pool(&place, pool));
            verdict.overridden.push((place, servers::variables_of_pool(pool)));
        }
        let is_known = |pool: &String| programs.iter().any(|it| it.pool.as_ref() == Some(pool));
        if let Some(obstacle) = servers::obstacle(&server.process) {
            verdict.failing.push(obstacle);
        } else if server.pools.is_empty() || !server.pools.keys().filter(is_chosen).all(is_known) {
            let name = &server.process.name;
            verdict.warnings.push(format!(
                "the settings of {name} could not be checked; request a page of the site"
            ));
        }
    }
    verdict
        .warnings
        .extend(servers::frankenphp().iter().filter_map(servers::obstacle));
    if let Some(application) = live_first(&link.directory).next() {
        for found in dotenv::overwriting(&application, |_| true) {
            let list = if found.prevents_link {
                &mut verdict.failing
            } else {
                &mut verdict.warnings
            };
            list.push(found.sentence);
        }
        verdict
            .warnings
            .extend(describe_unlisted_tools(&application, link));
    }
    let applications = inner_applications(link, all);
    let inner = listed(applications.covered);
    let spared = listed(applications.spared);
    verdict.warnings.extend(
        (!spared.is_empty())
            .then(|| format!("the link leaves out the applications in {spared}; each keeps its own .env")),
    );
    verdict.failing.extend((!inner.is_empty()).then(|| {
        format!("{} also overrides the .env of the applications in {inner}; import and link those first, or move them", link.environment())
    }));
    match found.versions.get(php::COMMAND_LINE) {
        Some(version) if is_recent(version) => {
            if link.tools().next().is_some() && !knows_new_options(version) {
                verdict.warnings.push(format!(
                    "php has the extension {version}, which ignores the link's tools; upgrade it"
                ));
            }
        }
        Some(version) => verdict.failing.push(format!(
            "php has the extension {version}, which is too old for links; upgrade it"
        )),
        None => verdict.warnings.push(format!(
            "found no `php` that loads the extension, which commands and workers need; {}",
            php::ENABLE
        )),
    }
    let chosen = programs
        .iter()
        .filter(|it| it.pool.as_ref().map_or(it.name == "php", |it| is_chosen(&it)));
    let mut chosen = Vec::from_iter(chosen.cloned());
    chosen.extend(other_users(
        link,
        &chosen,
        found.servers.iter().filter(|_| takes_all),
    ));
    for mut program in chosen {
        program.trial = Some(Trial {
            line: link.line(),
            file: file::path().display().to_string(),
            is_new,
        });
        match run_probe(&program, timeout).verdict {
            Some(own) => {
                // Without the option, `link` has always succeeded here.
                let list = if is_new && link.caches_config() {
                    &mut verdict.failing
                } else {
                    &mut verdict.warnings
                };
                list.extend(describe_closed_dotenv(link, &own));
                verdict.working.extend(own.working);
                verdict.failing.extend(own.failing);
                verdict.warnings.extend(own.warnings);
                verdict.ignored.extend(own.ignored);
                verdict.unreadable.extend(own.unreadable);
            }
            // Doctor has already reported that it cannot examine the program.
            None if !is_new => {}
            None => verdict
                .failing
                .push(format!("{} could not be checked; {}", program.name, php::AS_ROOT)),
        }
    }
    verdict
}

/// With Laravel's own cache, only the user of the deployments has had to read `.env`. Laravel ignores a closed one.
fn describe_closed_dotenv(link: &Link, tried: &Verdict) -> Option<String> {
    let (stored, app_env) = tried.stored.as_ref()?;
    if tried.unreadable.is_empty() || link.has(KEEP_CONFIG_CACHE) {
        return None;
    }
    let application = live_first(&link.directory)
        .next()
        .filter(|it| laravel::is_in_use(it))?;
    let loaded = dotenv::files(&application, app_env.as_deref());
    let (program, file) = tried
        .unreadable
        .iter()
        .find(|it| loaded.iter().any(|file| file == Path::new(&it.1)))?;
    let lost = listed(
        dotenv::assignments(file.as_ref())
            .into_keys()
            .filter(|it| !stored.contains(it)),
    );
    (!lost.is_empty())
        .then(|| format!("{program} cannot read {file}, and so lacks {lost}; let its user read that file"))
}

/// Returns `php` as the directory's owner, who runs deployments and cron jobs, and as the users of servers whose
/// settings are unknown.
fn other_users<'a>(
    link: &Link,
    programs: &[Program],
    servers: impl Iterator<Item = &'a Server>,
) -> Vec<Program> {
    let Some(php) = programs
        .iter()
        .find(|it| it.pool.is_none() && effective_user_id() == 0)
    else {
        return Vec::new();
    };
    let workers = servers
        .filter(|it| it.pools.is_empty())
        .flat_map(|it| php::processes(|name| name == it.process.name));
    let mut ids =
        std::collections::BTreeSet::from_iter(workers.filter_map(|it| service::status_number(&it, "Uid:")));
    ids.extend(fixed_part(&link.directory).metadata().map(|it| it.uid()));
    let as_user = |user: User| {
        let mut program = php.clone();
        program.name = format!("php (user {})", user.name);
        program.account = Some(Account::with_id(user.uid));
        program
            .environment
            .get_or_insert_default()
            .insert("HOME".into(), user.home);
        program
    };
    ids.into_iter()
        .filter(|it| *it != 0)
        .filter_map(User::with_id)
        .map(as_user)
        .collect()
}

impl Trial {
    /// Runs in the probe.
    pub fn run(&self, program: &Program, options: Result<Options>) -> Option<Verdict> {
        let (name, link, mut verdict) = (&program.name, Link::parse(&self.line)?, Verdict::default());
        let is_closed = |path: &Path, mode| access(path, mode) == Err(rustix::io::Errno::ACCESS);
        if is_closed(&fixed_part(&link.directory), Access::EXEC_OK) {
            return Some(verdict);
        }
        for file in copies(&link.directory).iter().flat_map(|it| children(it)) {
            let is_dotenv = file
                .file_name()
                .is_some_and(|it| it.as_encoded_bytes().starts_with(b".env"));
            if is_dotenv && is_closed(&file, Access::READ_OK) {
                verdict
                    .unreadable
                    .push((name.clone(), file.display().to_string()));
            }
        }
        if let Some(setting) = ["env", "environment"]
            .into_iter()
            .find(|it| program.setting(it).is_some())
        {
            let source = &program.settings[setting].source;
            verdict
                .warnings
                .push(format!("{name} ignores the link until you remove {source}"));
        } else if is_closed(self.file.as_ref(), Access::READ_OK) {
            verdict.failing.push(format!(
                "{name} cannot read {}; open it and its directory to all users",
                self.file
            ));
        } else if program.setting("password") == Some(HIDDEN_PASSWORD) {
            verdict.warnings.push(format!(
                "{name} could not be checked, because php.ini hides its password"
            ));
        } else {
            match options.and_then(|it| variables_of(program, it, link.environment(), self.is_new)) {
                Ok(Resolved { values, secrets, .. }) => {
                    let environment = link.environment();
                    verdict.stored = Some((values.keys().cloned().collect(), values.get(APP_ENV).cloned()));
                    verdict
                        .working
                        .push(format!("{name} gets the variables of {environment}"));
                    // A container's link names no directory, and its working directory is usually the application's.
                    let directory = if link.is_of_everything() {
                        Path::new(".")
                    } else {
                        &link.directory
                    };
                    if let Some(application) = live_first(directory).next() {
                        verdict.ignored =
                            dotenv::describe_ignored(&application, environment, &values, &secrets);
                    }
                }
                Err(error) if !self.is_new && is_outage(&error) => {
                    verdict.warnings.push(format!(
                        "{name} could not be checked, because its store does not answer"
                    ));
                }
                Err(error) => verdict
                    .failing
                    .push(format!("{name} cannot get the variables: {}", error.message)),
            }
        }
        Some(verdict)
    }
}

/// Reads what a program gets from an environment. It never starts an embedded store, which would be empty.
pub fn variables_of(
    program: &Program,
    mut options: Options,
    environment: &str,
    may_start: bool,
) -> Result<Resolved> {
    options.autostart &= may_start && (options.address != Address::Embedded || options.credentials.is_some());
    let allowed = program.settings.get("env_allow").map_or("*", |it| &it.value);
    let mut variables = read(options, &environment.parse()?)?;
    if let Some(refusal) = variables.keep_allowed(allowed).into_iter().next() {
        return Err(Error::new(ErrorKind::InvalidArgument, refusal));
    }
    Ok(variables)
}
