//! Tries links as the users of PHP, for `doctor` and before `cfgctl env link` makes one.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use cfgstore_check::is_recent;
use cfgstore_client::{Address, Error, ErrorKind, Options, Result};
use cfgstore_common::listed;
use cfgstore_local::links::{self, DEFAULT_FILE, Link};
use cfgstore_os::{User, effective_user_id};
use rustix::fs::{Access, access};

use super::external::Runner;
use super::finding::{Check, Level, Report, Server};
use super::pools::{entries, has_chroot};
use super::program::{HIDDEN_PASSWORD, Program, Trial};
use super::{START_TIME, fpm, php, run_probe, service};
use crate::failure::is_outage;
use crate::server_process::Process;
use crate::sys::host::Account;
use crate::views::dotenv::overwriting;
use crate::views::links::{
    Verdict, children, copies, fixed_part, inner_applications, live_first, not_following, read,
};

impl Server {
    /// Says why it would ignore links. The file that it has loaded decides, not the one that php.ini names now.
    fn obstacle(&self) -> Option<String> {
        const SETTING: &[u8] = b"cfgstore.environment\0";
        let why = match php::loaded_file(&self.process)? {
            None => "has not loaded the extension; add it to php.ini, and",
            Some(file) if file.ends_with(" (deleted)") => "still runs an extension that was replaced;",
            Some(file)
                if fs::read(&file)
                    .ok()?
                    .windows(SETTING.len())
                    .any(|it| it == SETTING) =>
            {
                return None;
            }
            Some(_) => "runs an extension that is too old for links; upgrade it, and",
        };
        let Process { name, id, .. } = &self.process;
        Some(format!(
            "{name} (process {id}) {why} {}",
            service::restart(&self.process)
        ))
    }
}

/// php-fpm hides its environment, so nobody knows which servers read another file.
fn is_for_host() -> bool {
    links::file() == Path::new(DEFAULT_FILE)
}

pub fn examine_new(link: &Link, pools: &[String], timeout: Duration) -> Verdict {
    let (runner, mut report) = (Runner::new(timeout.saturating_add(START_TIME)), Report::default());
    let mut programs = Vec::from_iter(php::command_line(&runner, &mut report));
    if is_for_host() || !pools.is_empty() {
        programs.extend(fpm::pools(&runner, &mut report));
        php::examine_apache(&mut report);
    }
    let mut verdict = try_link(link, &programs, pools, &report, true, timeout);
    let unknown = pools
        .iter()
        .filter(|pool| !report.servers.iter().any(|it| it.pools.contains_key(*pool)));
    verdict
        .failing
        .extend(unknown.map(|it| format!("no running php-fpm has a pool named {it}")));
    verdict
}

pub fn examine_all(programs: &[Program], timeout: Duration, report: &mut Report) {
    let all = match links::read(&links::file()) {
        Ok(text) => links::parse(&text),
        // A closed directory may hold only the keys of a member.
        Err(_) if !links::file().exists() => return,
        Err(error) => return report.problem(Check::Php, error.message, "until then, every PHP script fails"),
    };
    for link in &all {
        let mut verdict = try_link(link, programs, &[], report, false, timeout);
        if !fixed_part(&link.directory).try_exists().unwrap_or(true) {
            verdict.warnings.push("the directory does not exist".into());
        }
        let commands = listed(not_following(&all, link));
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
            verdict.failing.extend(
                has_chroot(pool).then(|| format!("{place} runs in a chroot, where it sees no links")),
            );
            // php-fpm hides what `$NAME` takes from its master.
            let known = entries(pool, "env").filter(|it| !it.1.starts_with('$'));
            verdict.overridden.push((
                place,
                known.map(|(name, value)| (name.to_owned(), value)).collect(),
            ));
        }
        let is_known = |pool: &String| programs.iter().any(|it| it.pool.as_ref() == Some(pool));
        if let Some(obstacle) = server.obstacle() {
            verdict.failing.push(obstacle);
        } else if server.pools.is_empty() || !server.pools.keys().filter(is_chosen).all(is_known) {
            let name = &server.process.name;
            verdict.warnings.push(format!(
                "the settings of {name} could not be checked; request a page of the site"
            ));
        }
    }
    verdict.failing.extend(
        live_first(&link.directory)
            .take(1)
            .flat_map(|it| overwriting(&it, |_| true)),
    );
    let [inner, spared] = inner_applications(link).map(listed);
    verdict.warnings.extend(
        (!spared.is_empty())
            .then(|| format!("the link leaves out the applications in {spared}; each keeps its own .env")),
    );
    verdict.failing.extend((!inner.is_empty()).then(|| {
        format!("{} also overrides the .env of the applications in {inner}; import and link those first, or move them", link.environment())
    }));
    match found.versions.get(php::COMMAND_LINE) {
        Some(version) if is_recent(version) => {}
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
            file: links::file().display().to_string(),
            is_new,
        });
        match run_probe(&program, timeout).verdict {
            Some(own) => {
                verdict.working.extend(own.working);
                verdict.failing.extend(own.failing);
                verdict.warnings.extend(own.warnings);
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
            match options.and_then(|it| describe(program, it, link.environment(), self.is_new)) {
                Ok(text) => verdict.working.push(text),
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

/// Says what a program gets from an environment. It never starts an embedded store, which would be empty.
pub fn describe(
    program: &Program,
    mut options: Options,
    environment: &str,
    may_start: bool,
) -> Result<String> {
    options.autostart &= may_start && (options.address != Address::Embedded || options.credentials.is_some());
    let allowed = program.settings.get("env_allow").map_or("*", |it| &it.value);
    if let Some(refusal) = read(options, &environment.parse()?)?
        .keep_allowed(allowed)
        .into_iter()
        .next()
    {
        return Err(Error::new(ErrorKind::InvalidArgument, refusal));
    }
    Ok(format!("{} gets the variables of {environment}", program.name))
}
