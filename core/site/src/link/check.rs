//! Checks whether this host's PHP would get the variables of some links. `doctor` does that for all links, and `cfgctl
//! env link`, `unlink` and `clean` do it before they change anything.
//!
//! For each link, the check chooses the pools of php-fpm and the users that may run the site. It examines their
//! settings, and tries the link in a *probe*: a process with the user and the settings of one of these programs. The
//! result is a [`LinkVerdict`] for each link.
//!
//! A *link* is a line in this host's file of links that gives an environment's variables to the PHP scripts in a
//! directory. It may name the site's unix users and pools. An [`Obstacle`] is a reason why a PHP ignores links, such as
//! a missing extension.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::Selection;
use cfgstore_client::host::Subject;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, document_roots, dotenv, file};
use cfgstore_os::{User, effective_user_id};
use cfgstore_write_warnings::is_recent;

use super::finding::{Finding, LinkVerdict, add_new, any_of};
use super::folders::{inner_applications, live, live_laravel, real_folders};
use super::trial::{ProbeRequest, ReceivedVariables, Trial, TrialOutcome, TriedLink};
use super::users::{named_users, owner};
use crate::access::{Account, Launcher, SiteReader};
use crate::host_server::expected_place;
use crate::php::{
    HostPhp, Obstacle, PhpScope, Pool, Server, StoreProgram, is_for_host, knows_new_options, probe,
};

/// Up to this many pools with equal settings are probed one by one. If there are more, only the first is probed, and
/// its result counts for all.
const MAX_EQUAL_POOLS: usize = 3;

/// How far a check goes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Depth {
    /// It only reads settings and files, because the link's users have no access to the store yet.
    Settings,
    /// It also tries the links in probes.
    Probes,
}

/// Tries some of `all` links as the host's PHP programs, or as the named pools, and returns a verdict for each.
pub(crate) fn try_as_programs(
    links: &[Link],
    all: &Links,
    pools: &[String],
    timeout: Duration,
) -> Vec<LinkVerdict> {
    check_links(links, all, pools, Depth::Probes, timeout)
}

/// Checks `links` before a command relies on them, and returns a verdict for each. `all` are all links of the host, and
/// `pools` are the values of `--pool`.
pub(super) fn check_links(
    links: &[Link],
    all: &Links,
    pools: &[String],
    depth: Depth,
    timeout: Duration,
) -> Vec<LinkVerdict> {
    let scope = PhpScope {
        command_line: true,
        servers: is_for_host() || !pools.is_empty(),
    };
    let php = HostPhp::examine(scope, &Launcher::new(timeout));
    let is_strict = true;
    let mut verdicts = LinkCheck::new(&php, pools, is_strict).try_links(links, all, depth, timeout);

    for verdict in &mut verdicts {
        let unknown = pools.iter().filter(|wanted| !php.has_pool(wanted));
        verdict.failing.extend(unknown.cloned().map(Finding::UnknownPool));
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
    /// For each of the host's programs, the position of the first one that would give the same answers.
    first_equal: Vec<usize>,
    /// The pools that `--pool` names.
    named_pools: &'a [String],
    /// Whether a command is about to rely on the link. It is false for `doctor`, which leaves out some findings and
    /// reports others as mere warnings.
    is_strict: bool,
}

/// A master of php-fpm or an Apache, with the facts about it that are the same for all links.
struct RunningServer<'a> {
    server: &'a Server,
    obstacle: Option<Obstacle>,
    /// Whether its extension is older than 0.5, and so too old for a link's unix users.
    lacks_new_options: bool,
    /// The users of its workers, if its pools are unknown.
    users: BTreeSet<u32>,
}

/// A pool that may serve a link.
struct ChosenPool<'a> {
    /// The index of its master in [`LinkCheck::servers`].
    server: usize,
    name: &'a String,
    pool: &'a Pool,
}

/// The servers that count for one link.
struct ChosenServers<'a> {
    /// The users that the link names.
    users: BTreeSet<u32>,
    pools: Vec<ChosenPool<'a>>,
    /// Whether servers without pools, such as Apache, count too. They do only if nobody has chosen pools.
    includes_poolless: bool,
}

impl ChosenServers<'_> {
    /// Returns whether a server without pools, such as Apache, counts if it runs as this user.
    fn admits_server_of(&self, user: u32) -> bool {
        self.includes_poolless && (self.users.is_empty() || self.users.contains(&user))
    }
}

/// A program to try: one of [`HostPhp::programs`] by its index, or the command line as another user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Candidate {
    Program(usize),
    PhpAs(u32),
}

/// A program, and the result of trying one link as that program. The result is `None` if the probe has failed.
type ProbeAnswer = (StoreProgram, Option<TriedLink>);

impl<'a> LinkCheck<'a> {
    pub fn new(php: &'a HostPhp, named_pools: &'a [String], is_strict: bool) -> LinkCheck<'a> {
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
            first_equal: first_equal_of(&php.programs),
            named_pools,
            is_strict,
        }
    }

    /// Returns a verdict for each of `links`, in their order. `all` are all links of the host.
    pub fn try_links(
        &self,
        links: &[Link],
        all: &Links,
        depth: Depth,
        timeout: Duration,
    ) -> Vec<LinkVerdict> {
        let choices = Vec::from_iter(links.iter().map(|link| self.choose_servers(link)));
        let mut answers = Vec::from_iter(links.iter().map(|_| Vec::new()));
        if depth == Depth::Probes {
            self.ask_programs(links, &choices, timeout, &mut answers);
        }

        let judge = |((link, choice), answers): ((&Link, &ChosenServers<'_>), Vec<ProbeAnswer>)| {
            let mut verdict = LinkVerdict::default();
            self.examine_servers(link, choice, &mut verdict);
            examine_application(link, all, &mut verdict);
            self.examine_command_line(link, &mut verdict);
            self.add_answers(link, answers, &mut verdict);
            verdict
        };
        links.iter().zip(&choices).zip(answers).map(judge).collect()
    }

    /// Starts one probe for each program, which tries all its links. Adds the `answers` for each link.
    fn ask_programs(
        &self,
        links: &[Link],
        choices: &[ChosenServers<'_>],
        timeout: Duration,
        answers: &mut [Vec<ProbeAnswer>],
    ) {
        // Group the links by the program to probe. An entry has the link's index, and the number of equal pools that
        // are skipped because this program stands for them.
        let mut links_of = BTreeMap::<Candidate, Vec<(usize, usize)>>::new();
        for (position, (link, choice)) in links.iter().zip(choices).enumerate() {
            for (candidate, skipped_pools) in self.candidates_for(link, choice) {
                links_of
                    .entry(candidate)
                    .or_default()
                    .push((position, skipped_pools));
            }
        }

        // Build one request for each program, and remember which links it is about.
        let trial = |(position, _): &(usize, usize)| Trial {
            line: links[*position].line(),
            file: file::path().display().to_string(),
            is_new: self.is_strict,
        };
        let mut requests = Vec::new();
        let mut positions = Vec::new();
        for (candidate, own_links) in links_of {
            if let Some(program) = self.program(candidate) {
                let trials = own_links.iter().map(trial).collect();
                requests.push(ProbeRequest { program, trials });
                positions.push(own_links);
            }
        }

        // Hand each result back to its link. A probe that has failed has no results, so all its links get `None`.
        let replies = probe::ask_all::<_, Vec<Option<TriedLink>>>(&requests, timeout);
        for ((request, own_links), reply) in requests.iter().zip(positions).zip(replies) {
            let mut results = reply.unwrap_or_default().into_iter();
            for (position, skipped_pools) in own_links {
                let mut program = request.program.clone();
                if skipped_pools > 0 {
                    program.name += &format!(", like {skipped_pools} more with its settings,");
                }
                answers[position].push((program, results.next().flatten()));
            }
        }
    }

    /// Chooses the pools that may serve a link. The first of these rules that applies decides:
    ///
    /// - If `--pool` was given, the pools that it names count.
    /// - If the link records pools, and one of them runs as one of its users, those count.
    /// - Otherwise all pools of the link's users count, and so do servers without pools.
    ///
    /// Without `--pool`, no server counts unless the command uses the host's usual file of links ([`is_for_host`]).
    fn choose_servers(&self, link: &Link) -> ChosenServers<'a> {
        let users = named_users(link);
        let has_user = |pool: &Pool| users.is_empty() || pool.user().is_none_or(|user| users.contains(&user));
        let is_among = |words: &[&str], chosen: &ChosenPool<'_>| {
            words
                .iter()
                .any(|wanted| self.php.is_meant(wanted, chosen.name, chosen.pool))
        };

        let mut pools = Vec::new();
        for (position, running) in self.servers.iter().enumerate() {
            let server: &'a Server = running.server;
            pools.extend(server.pools.iter().map(|(name, pool)| ChosenPool {
                server: position,
                name,
                pool,
            }));
        }

        let named = Vec::from_iter(self.named_pools.iter().map(String::as_str));
        let recorded = Vec::from_iter(link.pools());
        let folders = real_folders(link);
        let mut includes_poolless = false;
        if !named.is_empty() {
            pools.retain(|chosen| is_among(&named, chosen));
        } else {
            pools.retain(|chosen| is_for_host() && has_user(chosen.pool));
            if pools.iter().any(|chosen| is_among(&recorded, chosen)) {
                pools.retain(|chosen| is_among(&recorded, chosen));
            } else {
                includes_poolless = is_for_host();
                // A pool that `open_basedir` or `chroot` confines to other folders serves another site. If that would
                // leave no pool, all of them stay.
                if pools.iter().any(|chosen| chosen.pool.can_reach(&folders)) {
                    pools.retain(|chosen| chosen.pool.can_reach(&folders));
                }
            }
        }
        ChosenServers {
            users,
            pools,
            includes_poolless,
        }
    }

    /// Returns the programs to try, each with the number of further pools for which it stands.
    fn candidates_for(&self, link: &Link, choice: &ChosenServers<'_>) -> BTreeMap<Candidate, usize> {
        let mut candidates = BTreeMap::new();
        candidates.extend(
            self.command_line()
                .map(|position| (Candidate::Program(position), 0)),
        );

        // Group the chosen pools by their settings, so that one pool can stand for a large group.
        let mut equal_pools = BTreeMap::<usize, Vec<usize>>::new();
        for chosen in &choice.pools {
            if let Some(position) = self.program_of_pool(self.servers[chosen.server].server, chosen.name) {
                equal_pools
                    .entry(self.first_equal[position])
                    .or_default()
                    .push(position);
            }
        }
        for positions in equal_pools.into_values() {
            if positions.len() > MAX_EQUAL_POOLS {
                candidates.insert(Candidate::Program(positions[0]), positions.len() - 1);
            } else {
                candidates.extend(
                    positions
                        .into_iter()
                        .map(|position| (Candidate::Program(position), 0)),
                );
            }
        }

        // The site's users also run commands, such as cron jobs and deployments.
        let mut other_users = choice.users.clone();
        other_users.extend(owner(link));
        let of_servers = self.servers.iter().flat_map(|running| &running.users);
        other_users.extend(of_servers.filter(|user| choice.admits_server_of(**user)));
        other_users.remove(&0);
        candidates.extend(other_users.into_iter().map(|user| (Candidate::PhpAs(user), 0)));
        candidates
    }

    /// Returns the index of the command-line PHP in [`HostPhp::programs`].
    fn command_line(&self) -> Option<usize> {
        self.php.programs.iter().position(|program| program.name == "php")
    }

    fn program_of_pool(&self, server: &Server, pool: &String) -> Option<usize> {
        let is_own = |program: &StoreProgram| {
            program.master == Some(server.process.id) && program.pool.as_ref() == Some(pool)
        };
        self.php.programs.iter().position(is_own)
    }

    /// Returns the program to imitate in a probe. Only root can try the command line as another user.
    fn program(&self, candidate: Candidate) -> Option<StoreProgram> {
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

    /// Adds the findings that follow from the settings of the chosen web servers, without a probe.
    fn examine_servers(&self, link: &Link, choice: &ChosenServers<'_>, verdict: &mut LinkVerdict) {
        let users = &choice.users;
        let mut is_served = false;
        for (position, running) in self.servers.iter().enumerate() {
            let own = choice.pools.iter().filter(|chosen| chosen.server == position);
            let pools = Vec::from_iter(own.map(|chosen| (chosen.name, chosen.pool)));
            if !pools.is_empty() || running.users.iter().any(|user| choice.admits_server_of(*user)) {
                is_served = true;
                self.examine_server(running, &pools, !users.is_empty(), verdict);
            }

            // If several pools may serve the site, a refusal lists them, so that the administrator can name one.
            if self.is_strict && choice.pools.len() > 1 && running.obstacle.is_none() {
                let describe = |(name, pool): &(&String, &Pool)| {
                    (running.server.title_of(name), self.php.word_for(name, pool))
                };
                verdict.pool_choices.extend(pools.iter().map(describe));
            }
        }

        // The link names users, but no web server runs as one of them. That is a failure if a command is about to rely
        // on the link and the site has an `index.php`. If only one of the two holds, it is a warning.
        let lacks_server_of_users = !is_served && !users.is_empty() && !self.servers.is_empty();
        if lacks_server_of_users && is_for_host() {
            let has_index =
                |application: &Path| document_roots(application).any(|root| root.join("index.php").is_file());
            let has_page = live(&link.directory).is_some_and(|application| has_index(&application));
            if self.is_strict && has_page {
                verdict.failing.push(Finding::NoPoolOfUsers);
            } else if self.is_strict || has_page {
                verdict.warnings.push(Finding::NoPoolOfUsers);
            }
        }

        for (obstacle, user) in &self.frankenphp {
            if users.is_empty() || user.is_none_or(|user| users.contains(&user)) {
                verdict.warnings.push(Finding::Obstacle(obstacle.clone()));
            }
        }
    }

    /// Adds the findings about one server and its chosen `pools`. `has_users` says whether the link names unix users.
    fn examine_server(
        &self,
        running: &RunningServer<'_>,
        pools: &[(&String, &Pool)],
        has_users: bool,
        verdict: &mut LinkVerdict,
    ) {
        let server = running.server;
        for (name, pool) in pools {
            verdict
                .failing
                .extend(server.obstacle_of(name, pool).map(Finding::Obstacle));
            verdict.overridden.push((server.title_of(name), pool.variables()));
        }

        let name = server.process.name.clone();
        let can_probe_all_pools = !server.pools.is_empty()
            && pools
                .iter()
                .all(|(name, _)| self.program_of_pool(server, name).is_some());
        if let Some(obstacle) = &running.obstacle {
            verdict.failing.push(Finding::Obstacle(obstacle.clone()));
        } else if running.lacks_new_options && has_users {
            verdict.failing.push(Finding::TooOldForUsers { program: name });
        } else if self.is_strict && !can_probe_all_pools {
            // `doctor` skips this warning, because it reports an unexamined server once, and not for each link.
            verdict.warnings.push(Finding::ServerNotChecked { server: name });
        }
    }

    /// Adds the findings about the version of the command line's extension.
    fn examine_command_line(&self, link: &Link, verdict: &mut LinkVerdict) {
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

    /// Turns the probes' answers into findings.
    ///
    /// One case is special: the store has denied access to a user whom the link does not name. That user may simply
    /// belong to another site, so the denial is not always a failure.
    fn add_answers(&self, link: &Link, answers: Vec<ProbeAnswer>, verdict: &mut LinkVerdict) {
        let users = named_users(link);
        let works = |tried: &TriedLink| matches!(tried.outcome, TrialOutcome::Works(_));
        let has_working_pool = answers
            .iter()
            .any(|(program, tried)| program.pool.is_some() && tried.as_ref().is_some_and(works));

        for (program, tried) in answers {
            let Some(tried) = tried else {
                // Doctor has already reported that it cannot examine the program.
                if self.is_strict {
                    verdict.failing.push(Finding::NotChecked {
                        program: program.name,
                    });
                }
                continue;
            };

            let is_denied = matches!(tried.outcome, TrialOutcome::Fails { is_denied: true, .. });
            let unnamed_user = match &program.account {
                Some(account) if is_denied && !users.contains(&account.uid) => account,
                _ => {
                    self.add_answer(link, program.name, tried, verdict);
                    continue;
                }
            };

            let is_owner = owner(link) == Some(unnamed_user.uid);
            if is_owner {
                verdict.unreadable.extend(
                    tried
                        .unreadable
                        .into_iter()
                        .map(|file| (program.name.clone(), file)),
                );
            }
            // `doctor` accepts the denial if another pool works and the user does not own the directory. The store is
            // then keeping out another site's pool, as it should.
            if self.is_strict || !has_working_pool || is_owner {
                verdict.is_denied = true;
                verdict.failing.push(Finding::NoAccess {
                    program: program.name.clone(),
                    environment: link.environment().into(),
                    user: unnamed_user.name.clone(),
                });
            }
        }
    }

    /// Turns the result of trying the link as one `program` into findings.
    fn add_answer(&self, link: &Link, program: String, tried: TriedLink, verdict: &mut LinkVerdict) {
        verdict.unreadable.extend(
            tried
                .unreadable
                .iter()
                .map(|file| (program.clone(), file.clone())),
        );
        match tried.outcome {
            TrialOutcome::KeptOut => {}
            TrialOutcome::OutrankedBySetting { source } => {
                verdict
                    .warnings
                    .push(Finding::OutrankedBySetting { program, source });
            }
            TrialOutcome::CannotReadLinks { file } => {
                verdict.failing.push(Finding::CannotReadLinks { program, file })
            }
            TrialOutcome::HiddenPassword => verdict.warnings.push(Finding::HiddenPassword { program }),
            TrialOutcome::NoCopy => verdict.warnings.push(Finding::NoCopy { program }),
            TrialOutcome::Fails { error, .. } => {
                verdict.failing.push(Finding::NoVariables { program, error })
            }
            TrialOutcome::Works(received) => {
                // An unreadable dotenv file is a failure only for a new link with `cache-config`. For any other link it
                // is a warning, because users' scripts may rely on `cfgctl env link` succeeding in this case.
                let closed = closed_dotenv(link, &program, &tried.unreadable, &received);
                if self.is_strict && link.caches_config() {
                    verdict.failing.extend(closed);
                } else {
                    verdict.warnings.extend(closed);
                }

                let environment = link.environment().into();
                verdict.working.push(Finding::Works { program, environment });
                add_new(
                    &mut verdict.ignored,
                    received.ignored.into_iter().map(Finding::IgnoredLines),
                );
                add_new(&mut verdict.notes, received.notes.into_iter().map(Finding::Note));
            }
        }
    }
}

/// Returns for each program the index of the first one with the same master, user, settings and variables, so that one
/// probe can stand for many pools. If every pool were tried with every link, the work would grow with the square of the
/// number of one user's sites.
fn first_equal_of(programs: &[StoreProgram]) -> Vec<usize> {
    let of_host = Selection::of_host();

    // Returns the properties by which pools are grouped, or `None` for a program that must be probed by itself. That
    // includes a pool with an access rule of its own, because the server then treats it unlike its user's other pools.
    let group_key = |program: &StoreProgram| {
        let name = program.pool.clone()?;
        let account = program.account.as_ref()?;
        let subject = Subject::Pool {
            name,
            uid: account.uid,
        };
        let (paths, _socket) = expected_place(&program.options(of_host.clone()).ok()?)?;
        if paths.rule_link(&subject).is_symlink() {
            return None;
        }
        let settings = Vec::from_iter(
            program
                .settings
                .iter()
                .map(|(name, setting)| (name.clone(), setting.value.clone())),
        );
        Some((
            program.master,
            account.uid,
            account.gid,
            settings,
            program.environment.clone(),
        ))
    };

    let mut first = BTreeMap::new();
    let position_of = |(position, program)| match group_key(program) {
        Some(group_key) => *first.entry(group_key).or_insert(position),
        None => position,
    };
    programs.iter().enumerate().map(position_of).collect()
}

/// Looks for code that overwrites the variables, for tools that the link does not name, and for other applications
/// below it.
fn examine_application(link: &Link, all: &Links, verdict: &mut LinkVerdict) {
    if let Some(application) = live(&link.directory) {
        // The stored names are not known here, so the closure counts every name as stored.
        for found in dotenv::overwriting(&SiteReader::of_link(link), &application, |_name| true) {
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

/// Finds the variables that a Laravel application would lose because the program cannot read its dotenv file. Laravel
/// ignores such a file silently.
///
/// A link can bring this to light. While the site ran on Laravel's own cache, only the user who deploys had to read the
/// file. A link replaces that cache.
fn closed_dotenv(
    link: &Link,
    program: &str,
    unreadable: &[String],
    received: &ReceivedVariables,
) -> Option<Finding> {
    if unreadable.is_empty() || link.has(KEEP_CONFIG_CACHE) {
        return None;
    }

    let site = SiteReader::of_link(link);
    let loaded = dotenv::files(
        &site,
        &live_laravel(&link.directory)?,
        received.app_env.as_deref(),
    );
    let file = unreadable
        .iter()
        .find(|file| loaded.iter().any(|loaded| loaded == Path::new(file)))?;
    let names = dotenv::assignments(&site, file.as_ref()).into_keys();
    Some(Finding::ClosedDotenv {
        program: program.into(),
        file: file.clone(),
        names: any_of(names.filter(|name| !received.names.contains(name)))?,
    })
}
