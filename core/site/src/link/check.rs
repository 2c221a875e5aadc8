//! Tries links as the users of PHP, for `doctor` and before a link is made or removed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cfgstore_check::is_recent;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, document_roots, dotenv, file};
use cfgstore_os::{User, effective_user_id};

use super::finding::{Finding, Verdict, add_new, any_of};
use super::folders::{inner_applications, live, live_laravel};
use super::trial::{Gets, Outcome, ProbeRequest, Trial, Tried};
use super::users::{named_users, owner};
use crate::access::{Account, Launcher, SiteReader};
use crate::php::{HostPhp, Obstacle, Pool, Program, Scope, Server, is_for_host, knows_new_options, probe};

/// Tries some of `all` links as the host's PHP programs, or as the named pools, and returns a verdict for each.
pub(crate) fn try_as_programs(
    links: &[Link],
    all: &Links,
    pools: &[String],
    timeout: Duration,
) -> Vec<Verdict> {
    let scope = Scope {
        command_line: true,
        servers: is_for_host() || !pools.is_empty(),
    };
    let php = HostPhp::examine(scope, &Launcher::new(timeout));
    let mut verdicts = LinkCheck::new(&php, pools, true).try_links(links, all, timeout);

    let is_unknown = |name: &&String| !php.servers.iter().any(|server| server.pools.contains_key(*name));
    for verdict in &mut verdicts {
        verdict
            .failing
            .extend(pools.iter().filter(is_unknown).cloned().map(Finding::UnknownPool));
        verdict.pool_users = php.pool_users();
    }
    verdicts
}

/// This host's PHP, examined once for all links.
pub(super) struct LinkCheck<'a> {
    php: &'a HostPhp,
    servers: Vec<RunningServer<'a>>,
    /// Why each FrankenPHP ignores links, with its user.
    frankenphp: Vec<(Obstacle, Option<u32>)>,
    /// Those of `--pool`.
    named_pools: &'a [String],
    /// Whether a command is about to rely on the link. `doctor` is more lenient.
    is_new: bool,
}

struct RunningServer<'a> {
    server: &'a Server,
    obstacle: Option<Obstacle>,
    lacks_new_options: bool,
    /// The users of its workers, if its pools are unknown.
    users: BTreeSet<u32>,
}

/// A program to try: one of [`HostPhp::programs`] by its index, or the command line as another user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Candidate {
    Program(usize),
    PhpAs(u32),
}

/// What a program makes of a link. It is `None` if its probe has failed.
type Answer = (Program, Option<Tried>);

impl<'a> LinkCheck<'a> {
    pub fn new(php: &'a HostPhp, named_pools: &'a [String], is_new: bool) -> LinkCheck<'a> {
        let examine = |server: &'a Server| RunningServer {
            server,
            obstacle: server.obstacle(),
            lacks_new_options: server.lacks_new_options(),
            users: if server.pools.is_empty() {
                server.running_users()
            } else {
                BTreeSet::new()
            },
        };
        let of_frankenphp = |server: &Server| Some((server.obstacle()?, server.user_of_workers()));

        LinkCheck {
            php,
            servers: php.servers.iter().map(examine).collect(),
            frankenphp: HostPhp::frankenphp().iter().filter_map(of_frankenphp).collect(),
            named_pools,
            is_new,
        }
    }

    pub fn try_links(&self, links: &[Link], all: &Links, timeout: Duration) -> Vec<Verdict> {
        let judge = |(link, answers): (&Link, Vec<Answer>)| {
            let mut verdict = Verdict::default();
            self.examine_servers(link, &mut verdict);
            examine_application(link, all, &mut verdict);
            self.examine_command_line(link, &mut verdict);
            self.add_answers(link, answers, &mut verdict);
            verdict
        };
        links
            .iter()
            .zip(self.ask_programs(links, timeout))
            .map(judge)
            .collect()
    }

    /// Starts one probe for each program, which tries all its links. Returns the answers for each link.
    fn ask_programs(&self, links: &[Link], timeout: Duration) -> Vec<Vec<Answer>> {
        let mut links_of = BTreeMap::<Candidate, Vec<usize>>::new();
        for (position, link) in links.iter().enumerate() {
            for candidate in self.candidates_for(link) {
                links_of.entry(candidate).or_default().push(position);
            }
        }

        let trial = |position: &usize| Trial {
            line: links[*position].line(),
            file: file::path().display().to_string(),
            is_new: self.is_new,
        };
        let mut requests = Vec::new();
        let mut positions = Vec::new();
        for (candidate, own) in links_of {
            if let Some(program) = self.program(candidate) {
                let trials = own.iter().map(trial).collect();
                requests.push(ProbeRequest { program, trials });
                positions.push(own);
            }
        }

        let replies = probe::ask_all::<_, Vec<Option<Tried>>>(&requests, timeout);
        let mut answers = Vec::from_iter(links.iter().map(|_| Vec::new()));
        for ((request, own), reply) in requests.iter().zip(positions).zip(replies) {
            let mut results = reply.unwrap_or_default().into_iter();
            for position in own {
                answers[position].push((request.program.clone(), results.next().flatten()));
            }
        }
        answers
    }

    /// Returns whether a server whose workers have this user may serve a link with these `users`.
    fn may_serve(&self, user: Option<u32>, users: &BTreeSet<u32>) -> bool {
        self.named_pools.is_empty()
            && is_for_host()
            && (users.is_empty() || user.is_none_or(|user| users.contains(&user)))
    }

    fn pools_for(&self, server: &'a Server, users: &BTreeSet<u32>) -> Vec<(&'a String, &'a Pool)> {
        let is_named = |name: &String| self.named_pools.contains(name) && self.php.is_meant(name, server);
        let pools = server.pools.iter();
        pools
            .filter(|(name, pool)| is_named(name) || self.may_serve(pool.user(), users))
            .collect()
    }

    fn candidates_for(&self, link: &Link) -> BTreeSet<Candidate> {
        let users = named_users(link);
        let mut candidates = BTreeSet::new();
        candidates.extend(self.command_line().map(Candidate::Program));

        let mut other_users = users.clone();
        other_users.extend(owner(link));
        for running in &self.servers {
            for (name, _) in self.pools_for(running.server, &users) {
                candidates.extend(self.program_of_pool(running.server, name).map(Candidate::Program));
            }
            other_users.extend(
                running
                    .users
                    .iter()
                    .filter(|user| self.may_serve(Some(**user), &users)),
            );
        }

        other_users.remove(&0);
        candidates.extend(other_users.into_iter().map(Candidate::PhpAs));
        candidates
    }

    fn command_line(&self) -> Option<usize> {
        self.php.programs.iter().position(|program| program.name == "php")
    }

    fn program_of_pool(&self, server: &Server, pool: &String) -> Option<usize> {
        let is_own = |program: &Program| {
            program.master == Some(server.process.id) && program.pool.as_ref() == Some(pool)
        };
        self.php.programs.iter().position(is_own)
    }

    fn program(&self, candidate: Candidate) -> Option<Program> {
        let user = match candidate {
            Candidate::Program(index) => return Some(self.php.programs[index].clone()),
            Candidate::PhpAs(_) if effective_user_id() != 0 => return None,
            Candidate::PhpAs(uid) => User::with_id(uid)?,
        };

        let mut program = self.php.programs[self.command_line()?].clone();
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
            let pools = self.pools_for(running.server, &users);
            if !pools.is_empty()
                || running
                    .users
                    .iter()
                    .any(|user| self.may_serve(Some(*user), &users))
            {
                is_served = true;
                self.examine_server(running, &pools, !users.is_empty(), verdict);
            }
        }

        if !is_served && !users.is_empty() && !self.servers.is_empty() && is_for_host() {
            let has_index =
                |application: &Path| document_roots(application).any(|root| root.join("index.php").is_file());
            let has_page = live(&link.directory).is_some_and(|application| has_index(&application));
            if self.is_new && has_page {
                verdict.failing.push(Finding::NoPoolOfUsers);
            } else if self.is_new || has_page {
                verdict.warnings.push(Finding::NoPoolOfUsers);
            }
        }

        for (obstacle, user) in &self.frankenphp {
            if users.is_empty() || user.is_none_or(|user| users.contains(&user)) {
                verdict.warnings.push(Finding::Obstacle(obstacle.clone()));
            }
        }
    }

    fn examine_server(
        &self,
        running: &RunningServer<'_>,
        pools: &[(&String, &Pool)],
        has_users: bool,
        verdict: &mut Verdict,
    ) {
        let server = running.server;
        for (name, pool) in pools {
            verdict
                .failing
                .extend(server.obstacle_of(name, pool).map(Finding::Obstacle));
            verdict.overridden.push((server.title_of(name), pool.variables()));
        }

        let name = server.process.name.clone();
        let is_known = !server.pools.is_empty()
            && pools
                .iter()
                .all(|(name, _)| self.program_of_pool(server, name).is_some());
        if let Some(obstacle) = &running.obstacle {
            verdict.failing.push(Finding::Obstacle(obstacle.clone()));
        } else if running.lacks_new_options && has_users {
            verdict.failing.push(Finding::TooOldForUsers { program: name });
        } else if self.is_new && !is_known {
            // Doctor says that once, as something that it has not examined.
            verdict.warnings.push(Finding::ServerNotChecked { server: name });
        }
    }

    fn examine_command_line(&self, link: &Link, verdict: &mut Verdict) {
        let program = "php".to_owned();
        let Some(version) = self.php.version.clone() else {
            return verdict.warnings.push(Finding::NoCommandLine);
        };
        if !is_recent(&version) {
            return verdict
                .failing
                .push(Finding::Obstacle(Obstacle::OldCommandLine { program, version }));
        }

        if !knows_new_options(&version) {
            if link.users().next().is_some() {
                verdict.failing.push(Finding::TooOldForUsers { program });
            }
            if link.tools().next().is_some() {
                verdict.warnings.push(Finding::IgnoresTools { version });
            }
        }
    }

    fn add_answers(&self, link: &Link, answers: Vec<Answer>, verdict: &mut Verdict) {
        let users = named_users(link);
        let works = |tried: &Tried| matches!(tried.outcome, Outcome::Works(_));
        let has_working_pool = answers
            .iter()
            .any(|(program, tried)| program.pool.is_some() && tried.as_ref().is_some_and(works));

        for (program, tried) in answers {
            let Some(tried) = tried else {
                // Doctor has already reported that it cannot examine the program.
                if self.is_new {
                    verdict.failing.push(Finding::NotChecked {
                        program: program.name,
                    });
                }
                continue;
            };

            let is_denied = matches!(tried.outcome, Outcome::Fails { is_denied: true, .. });
            let stranger =
                (program.account.as_ref()).filter(|account| is_denied && !users.contains(&account.uid));
            let Some(stranger) = stranger else {
                self.add_answer(link, program.name, tried, verdict);
                continue;
            };

            let is_owner = owner(link) == Some(stranger.uid);
            if is_owner {
                verdict.unreadable.extend(
                    tried
                        .unreadable
                        .into_iter()
                        .map(|file| (program.name.clone(), file)),
                );
            }
            // The store keeps the pools of other sites out, as it should.
            if self.is_new || !has_working_pool || is_owner {
                verdict.is_denied = true;
                verdict.failing.push(Finding::NoAccess {
                    program: program.name.clone(),
                    environment: link.environment().into(),
                    user: stranger.name.clone(),
                });
            }
        }
    }

    fn add_answer(&self, link: &Link, program: String, tried: Tried, verdict: &mut Verdict) {
        verdict.unreadable.extend(
            tried
                .unreadable
                .iter()
                .map(|file| (program.clone(), file.clone())),
        );
        match tried.outcome {
            Outcome::KeptOut => {}
            Outcome::OutrankedBySetting { source } => {
                verdict
                    .warnings
                    .push(Finding::OutrankedBySetting { program, source });
            }
            Outcome::CannotReadLinks { file } => {
                verdict.failing.push(Finding::CannotReadLinks { program, file })
            }
            Outcome::HiddenPassword => verdict.warnings.push(Finding::HiddenPassword { program }),
            Outcome::NoCopy => verdict.warnings.push(Finding::NoCopy { program }),
            Outcome::Fails { error, .. } => verdict.failing.push(Finding::NoVariables { program, error }),
            Outcome::Works(gets) => {
                // Without the option, `link` has always succeeded here.
                let closed = closed_dotenv(link, &program, &tried.unreadable, &gets);
                if self.is_new && link.caches_config() {
                    verdict.failing.extend(closed);
                } else {
                    verdict.warnings.extend(closed);
                }

                let environment = link.environment().into();
                verdict.working.push(Finding::Works { program, environment });
                add_new(
                    &mut verdict.ignored,
                    gets.ignored.into_iter().map(Finding::IgnoredLines),
                );
                add_new(&mut verdict.notes, gets.notes.into_iter().map(Finding::Note));
            }
        }
    }
}

fn examine_application(link: &Link, all: &Links, verdict: &mut Verdict) {
    if let Some(application) = live(&link.directory) {
        for found in dotenv::overwriting(&SiteReader::of_link(link), &application, |_| true) {
            if found.prevents_link {
                verdict.failing.push(Finding::Overwriting(found.sentence));
            } else {
                verdict.warnings.push(Finding::Overwriting(found.sentence));
            }
        }
        verdict
            .warnings
            .extend(describe_unlisted_tools(&application, link).map(Finding::UnlistedTools));
    }

    let inner = inner_applications(link, all);
    verdict
        .warnings
        .extend(any_of(inner.spared).map(Finding::SparesInner));
    if let Some(folders) = any_of(inner.covered) {
        let environment = link.environment().into();
        verdict
            .failing
            .push(Finding::CoversInner { environment, folders });
    }
}

/// With Laravel's own cache, only the user of the deployments has had to read `.env`. Laravel ignores a closed one.
fn closed_dotenv(link: &Link, program: &str, unreadable: &[String], gets: &Gets) -> Option<Finding> {
    if unreadable.is_empty() || link.has(KEEP_CONFIG_CACHE) {
        return None;
    }

    let site = SiteReader::of_link(link);
    let loaded = dotenv::files(&site, &live_laravel(&link.directory)?, gets.app_env.as_deref());
    let file = unreadable
        .iter()
        .find(|file| loaded.iter().any(|loaded| loaded == Path::new(file)))?;
    let names = dotenv::assignments(&site, file.as_ref()).into_keys();
    Some(Finding::ClosedDotenv {
        program: program.into(),
        file: file.clone(),
        names: any_of(names.filter(|name| !gets.names.contains(name)))?,
    })
}
