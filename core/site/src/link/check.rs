//! Tries links as the users of PHP, for `doctor` and before `cfgctl env link` makes one.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cfgstore_check::is_recent;
use cfgstore_client::Options;
use cfgstore_common::listed;
use cfgstore_links::deployment::{fixed_part, live_first};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, document_roots, dotenv, file};
use cfgstore_os::{User, effective_user_id};

use super::external::Runner;
use super::finding::{Check, Level, Report, Server};
use super::program::{Program, Trial};
use super::servers::{self, is_for_host};
use super::{START_TIME, fpm, php, run_probes, service};
use crate::sys::host::Account;
use crate::views::links::{
    Verdict, inner_applications, knows_new_options, live_laravel, named_users, not_following, owner, running,
};
use crate::views::usage::{HostUsage, environment_of};

pub fn examine_new(links: &[Link], all: &Links, pools: &[String], timeout: Duration) -> Vec<Verdict> {
    let (runner, mut report) = (Runner::new(timeout.saturating_add(START_TIME)), Report::default());
    let mut programs = Vec::from_iter(php::command_line(&runner, &mut report));
    if is_for_host() || !pools.is_empty() {
        programs.extend(fpm::pools(&runner, &mut report));
        php::examine_apache(&mut report);
    }
    let mut verdicts = Host::new(&programs, pools, &report, true).try_links(links, all, timeout);
    let unknown = pools
        .iter()
        .filter(|pool| !report.servers.iter().any(|it| it.pools.contains_key(*pool)));
    for verdict in &mut verdicts {
        verdict.failing.extend(
            unknown
                .clone()
                .map(|it| format!("no running php-fpm has a pool named {it}")),
        );
        verdict.pool_users = pool_users(&programs);
    }
    verdicts
}

pub fn pool_users(programs: &[Program]) -> BTreeSet<u32> {
    programs
        .iter()
        .filter(|it| it.pool.is_some())
        .filter_map(Program::uid)
        .collect()
}

pub fn examine_all(programs: &[Program], options: Option<&Options>, timeout: Duration, report: &mut Report) {
    let all = match file::read(&file::path()) {
        Ok(text) => Links::new(file::parse(&text)),
        // A closed directory may hold only the keys of a member.
        Err(_) if !file::path().exists() => return,
        Err(error) => return report.problem(Check::Php, error.message, "until then, every PHP script fails"),
    };
    if all.is_empty() {
        return;
    }
    let commands = running(&all);
    let verdicts = Host::new(programs, &[], report, false).try_links(all.lines(), &all, timeout);
    for (link, mut verdict) in all.lines().iter().zip(verdicts) {
        let (users, own) = (named_users(link), effective_user_id());
        // A site's user is meant to fail at its neighbours' links.
        if own != 0 && !users.is_empty() && !users.contains(&own) && verdict.working.is_empty() {
            let message = format!("the link of {} is for other users", link.directory.display());
            report.unexamined(Check::Php, message, php::AS_ROOT);
            continue;
        }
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
        for text in BTreeSet::from_iter(verdict.notes) {
            report.warning(Check::Php, about(text), "see docs/incident.md");
        }
        for text in BTreeSet::from_iter(verdict.ignored) {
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
    if let Some(usage) = options.and_then(|it| HostUsage::find(it, &commands)) {
        for name in BTreeSet::from_iter(all.lines().iter().filter_map(environment_of)) {
            for it in usage.findings(&name, all.lines()) {
                report.warning(Check::Php, format!("{name}: {}", it.message), &it.next_step);
            }
        }
    }
}

/// This host's PHP, examined once for all links.
struct Host<'a> {
    programs: &'a [Program],
    servers: Vec<RunningServer<'a>>,
    frankenphp: Vec<String>,
    /// The version of the command line's extension.
    version: Option<&'a String>,
    /// Those of `--pool`.
    named_pools: &'a [String],
    is_new: bool,
}

struct RunningServer<'a> {
    server: &'a Server,
    obstacle: Option<String>,
    lacks_new_options: bool,
    /// The users of its workers, if its pools are unknown.
    users: BTreeSet<u32>,
}

/// A program to try: one of [`Host::programs`] by its index, or the command line as another user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Runs {
    Program(usize),
    PhpAs(u32),
}

impl<'a> Host<'a> {
    fn new(programs: &'a [Program], named_pools: &'a [String], found: &'a Report, is_new: bool) -> Host<'a> {
        let examine = |server: &'a Server| {
            let workers = server
                .pools
                .is_empty()
                .then(|| php::processes(|name| name == server.process.name));
            RunningServer {
                server,
                obstacle: servers::obstacle(&server.process),
                lacks_new_options: servers::lacks_new_options(&server.process),
                users: workers
                    .iter()
                    .flatten()
                    .filter_map(|it| service::status_number(it, "Uid:"))
                    .collect(),
            }
        };
        Host {
            programs,
            servers: found.servers.iter().map(examine).collect(),
            frankenphp: servers::frankenphp()
                .iter()
                .filter_map(servers::obstacle)
                .collect(),
            version: found.versions.get(php::COMMAND_LINE),
            named_pools,
            is_new,
        }
    }

    /// Returns whether a pool, or a server without known pools, may serve a link with these users.
    fn may_serve(&self, pool: Option<&String>, uid: Option<u32>, users: &BTreeSet<u32>) -> bool {
        match self.named_pools {
            [] => is_for_host() && (users.is_empty() || uid.is_none_or(|it| users.contains(&it))),
            named => pool.is_some_and(|it| named.contains(it)),
        }
    }

    /// Starts one probe for each program, which tries all its links.
    fn try_links(&self, links: &[Link], all: &Links, timeout: Duration) -> Vec<Verdict> {
        let mut positions = BTreeMap::<Runs, Vec<usize>>::new();
        for (position, link) in links.iter().enumerate() {
            for runs in self.programs_of(link) {
                positions.entry(runs).or_default().push(position);
            }
        }
        let trial = |position: &usize| Trial {
            line: links[*position].line(),
            file: file::path().display().to_string(),
            is_new: self.is_new,
        };
        let (probes, positions): (Vec<_>, Vec<_>) = positions
            .into_iter()
            .filter_map(|(runs, own)| {
                Some((
                    Program {
                        trials: own.iter().map(trial).collect(),
                        ..self.program(runs)?
                    },
                    own,
                ))
            })
            .unzip();
        let mut answers = Vec::from_iter(links.iter().map(|_| Vec::new()));
        for ((program, own), report) in probes.iter().zip(positions).zip(run_probes(&probes, timeout)) {
            let mut verdicts = report.verdicts.into_iter();
            own.into_iter()
                .for_each(|it| answers[it].push((program, verdicts.next().flatten())));
        }
        let judge = |(link, answers)| {
            let mut verdict = Verdict::default();
            self.examine_servers(link, &mut verdict);
            examine_application(link, all, &mut verdict);
            self.examine_command_line(link, &mut verdict);
            self.add_answers(link, answers, &mut verdict);
            verdict
        };
        links.iter().zip(answers).map(judge).collect()
    }

    fn programs_of(&self, link: &Link) -> BTreeSet<Runs> {
        let users = named_users(link);
        let is_chosen = |it: &Program| match &it.pool {
            Some(pool) => self.may_serve(Some(pool), it.uid(), &users),
            None => it.name == "php",
        };
        let chosen = (0..self.programs.len()).filter(|it| is_chosen(&self.programs[*it]));
        let workers = self
            .servers
            .iter()
            .flat_map(|it| &it.users)
            .filter(|it| self.may_serve(None, Some(**it), &users));
        let others = workers
            .chain(&users)
            .copied()
            .chain(owner(link))
            .filter(|it| *it != 0);
        chosen.map(Runs::Program).chain(others.map(Runs::PhpAs)).collect()
    }

    fn program(&self, runs: Runs) -> Option<Program> {
        let user = match runs {
            Runs::Program(index) => return Some(self.programs[index].clone()),
            Runs::PhpAs(uid) => User::with_id(uid).filter(|_| effective_user_id() == 0)?,
        };
        let mut program = self.programs.iter().find(|it| it.name == "php")?.clone();
        program.name = format!("php (user {})", user.name);
        program.account = Some(Account::with_id(user.uid));
        program
            .environment
            .get_or_insert_default()
            .insert("HOME".into(), user.home);
        Some(program)
    }

    fn examine_servers(&self, link: &Link, verdict: &mut Verdict) {
        let users = named_users(link);
        let mut is_served = false;
        for running in &self.servers {
            let Server { process, pools } = running.server;
            let chosen = pools.iter().filter(|(name, pool)| {
                self.may_serve(
                    Some(name),
                    pool.get("user").and_then(|it| User::id_of(it)),
                    &users,
                )
            });
            let chosen = Vec::from_iter(chosen);
            if chosen.is_empty()
                && !running
                    .users
                    .iter()
                    .any(|it| self.may_serve(None, Some(*it), &users))
            {
                continue;
            }
            is_served = true;
            for (name, pool) in &chosen {
                let place = format!("pool {name} of {}", process.name);
                verdict.failing.extend(servers::obstacle_of_pool(&place, pool));
                verdict.overridden.push((place, servers::variables_of_pool(pool)));
            }
            let is_known = |pool: &String| self.programs.iter().any(|it| it.pool.as_ref() == Some(pool));
            if let Some(obstacle) = &running.obstacle {
                verdict.failing.push(obstacle.clone());
            } else if running.lacks_new_options && !users.is_empty() {
                verdict.failing.push(too_old_for_users(&process.name));
            } else if self.is_new && (pools.is_empty() || !chosen.iter().all(|it| is_known(it.0))) {
                // Doctor says that once, as something that it has not examined.
                verdict.warnings.push(format!(
                    "the settings of {} could not be checked; request a page of the site",
                    process.name
                ));
            }
        }
        if !is_served && !users.is_empty() && !self.servers.is_empty() && is_for_host() {
            let application = live_first(&link.directory).next();
            let has_page = application
                .is_some_and(|it| document_roots(&it).any(|root| root.join("index.php").is_file()));
            let text = "no running pool has one of the link's users; if this host serves the site's pages, add the user of its pool with --unix-user";
            if self.is_new && has_page {
                verdict.failing.push(text.into());
            } else if self.is_new || has_page {
                verdict.warnings.push(text.into());
            }
        }
        verdict.warnings.extend(self.frankenphp.clone());
    }

    fn examine_command_line(&self, link: &Link, verdict: &mut Verdict) {
        match self.version {
            Some(version) if is_recent(version) => {
                if link.users().next().is_some() && !knows_new_options(version) {
                    verdict.failing.push(too_old_for_users("php"));
                }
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
    }

    fn add_answers(&self, link: &Link, answers: Vec<(&Program, Option<Verdict>)>, verdict: &mut Verdict) {
        let users = named_users(link);
        let works = |answer: &Option<Verdict>| answer.as_ref().is_some_and(|it| !it.working.is_empty());
        let has_working_pool = answers
            .iter()
            .any(|(program, answer)| program.pool.is_some() && works(answer));
        for (program, answer) in answers {
            let Some(own) = answer else {
                // Doctor has already reported that it cannot examine the program.
                verdict.failing.extend(
                    self.is_new
                        .then(|| format!("{} could not be checked; {}", program.name, php::AS_ROOT)),
                );
                continue;
            };
            let stranger = program
                .account
                .as_ref()
                .filter(|it| own.is_denied && !users.contains(&it.uid));
            if let Some(Account { uid, name, .. }) = stranger {
                if owner(link) == Some(*uid) {
                    verdict.unreadable.extend(own.unreadable);
                }
                // The store keeps the pools of other sites out, as it should.
                if self.is_new || !has_working_pool || owner(link) == Some(*uid) {
                    verdict.is_denied = true;
                    verdict.failing.push(format!(
                        "{} cannot get the variables, because it has no access to {}; if it serves this site, link it with --unix-user {name}",
                        program.name,
                        link.environment()
                    ));
                }
                continue;
            }
            // Without the option, `link` has always succeeded here.
            let list = if self.is_new && link.caches_config() {
                &mut verdict.failing
            } else {
                &mut verdict.warnings
            };
            list.extend(describe_closed_dotenv(link, &own));
            verdict.working.extend(own.working);
            verdict.failing.extend(own.failing);
            verdict.warnings.extend(own.warnings);
            verdict.ignored.extend(own.ignored);
            verdict.notes.extend(own.notes);
            verdict.unreadable.extend(own.unreadable);
        }
    }
}

fn too_old_for_users(program: &str) -> String {
    format!("{program} has an extension that is too old for the link's unix users; upgrade and restart it")
}

fn examine_application(link: &Link, all: &Links, verdict: &mut Verdict) {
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
}

/// With Laravel's own cache, only the user of the deployments has had to read `.env`. Laravel ignores a closed one.
fn describe_closed_dotenv(link: &Link, tried: &Verdict) -> Option<String> {
    let (stored, app_env) = tried.stored.as_ref()?;
    if tried.unreadable.is_empty() || link.has(KEEP_CONFIG_CACHE) {
        return None;
    }
    let application = live_laravel(&link.directory)?;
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
