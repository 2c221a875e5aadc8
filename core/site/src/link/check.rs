//! Checks whether this host's PHP would get the variables of some links. `doctor` does that for all links, and `cfgctl
//! env link`, `unlink` and `clean` do it before they change anything.
//!
//! For each link, the check chooses the pools of php-fpm and the users that may run the site. It examines their
//! settings, and tries the link in a *probe*: a process with the user and the settings of one of these programs. The
//! result is a [`LinkVerdict`] for each link.
//!
//! A *link* is a line in this host's file of links that gives an environment's variables to the PHP scripts in a
//! directory. It may name the site's unix users and pools. A [`LinkObstacle`] is a reason why a PHP ignores links, such
//! as a missing extension.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cfgstore_client::Selection;
use cfgstore_client::host::Subject;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, describe_unlisted_tools, document_roots, dotenv, file};
use cfgstore_os::{User, effective_user_id};

use super::finding::{LinkFinding, LinkVerdict, collect_non_empty, extend_unique};
use super::folders::{find_nested_applications, live_copy, live_laravel_copy, script_folders};
use super::trial::{ProbeRequest, ReceivedVariables, Trial, TrialOutcome, TrialResult};
use super::users::{directory_owner, linked_user_ids};
use crate::access::{Account, Launcher, SiteReader};
use crate::host_server::expected_paths_and_socket;
use crate::php::{
    HostPhp, LinkObstacle, PhpScope, Pool, Server, StoreProgram, probe, uses_default_links_file,
    version_obstacle,
};

/// Up to this many pools with equal settings are probed one by one. If there are more, only the first is probed, and
/// its result counts for all.
const MAX_EQUAL_POOLS_TO_PROBE: usize = 3;

/// How far a check goes.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum CheckDepth {
    /// It only reads settings and files, because the link's users have no access to the store yet.
    Settings,
    /// It also tries the links in probes.
    Probes,
}

/// Tries `links`, which are among `all_links`, as the host's PHP programs, or as the named pools, and returns a verdict
/// for each.
pub(crate) fn probe_links(
    links: &[Link],
    all_links: &Links,
    pools: &[String],
    timeout: Duration,
) -> Vec<LinkVerdict> {
    check_links(links, all_links, pools, CheckDepth::Probes, timeout)
}

/// Checks `links` before a command relies on them, and returns a verdict for each. `all_links` are all links of the
/// host, and `pools` are the values of `--pool`.
pub(super) fn check_links(
    links: &[Link],
    all_links: &Links,
    pools: &[String],
    depth: CheckDepth,
    timeout: Duration,
) -> Vec<LinkVerdict> {
    let scope = PhpScope {
        command_line: true,
        servers: uses_default_links_file() || !pools.is_empty(),
    };
    let php = HostPhp::examine(scope, &Launcher::new(timeout));
    let is_strict = true;
    let mut verdicts = LinkChecker::new(&php, pools, is_strict).check_all(links, all_links, depth, timeout);

    for verdict in &mut verdicts {
        let unknown = pools.iter().filter(|wanted| !php.has_pool(wanted));
        verdict
            .failing
            .extend(unknown.cloned().map(LinkFinding::UnknownPool));
        verdict.pool_users = php.pool_users();
    }
    verdicts
}

/// This host's PHP, examined once for all links.
pub(super) struct LinkChecker<'a> {
    php: &'a HostPhp,
    servers: Vec<RunningServer<'a>>,
    /// Why each FrankenPHP ignores links, with its user.
    frankenphp: Vec<(LinkObstacle, Option<u32>)>,
    /// For each of the host's programs, the position of the first one that would give the same answers.
    group_leaders: Vec<usize>,
    /// The pools that `--pool` names.
    named_pools: &'a [String],
    /// Whether a command is about to rely on the link. It is false for `doctor`, which leaves out some findings and
    /// reports others as mere warnings.
    is_strict: bool,
}

/// A master of php-fpm or an Apache, with the facts about it that are the same for all links.
struct RunningServer<'a> {
    server: &'a Server,
    obstacle: Option<LinkObstacle>,
    /// The users of its workers, if its pools are unknown.
    users: BTreeSet<u32>,
}

/// A pool that may serve a link.
struct ChosenPool<'a> {
    /// The index of its master in [`LinkChecker::servers`].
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
    fn includes_server_of(&self, user: u32) -> bool {
        self.includes_poolless && (self.users.is_empty() || self.users.contains(&user))
    }
}

/// A program to try: one of [`HostPhp::programs`] by its index, or the command line as another user.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum ProbeTarget {
    Program(usize),
    PhpAs(u32),
}

/// A program, and the result of trying one link as that program. The result is `None` if the probe has failed.
type ProbeResult = (StoreProgram, Option<TrialResult>);

impl<'a> LinkChecker<'a> {
    pub fn new(php: &'a HostPhp, named_pools: &'a [String], is_strict: bool) -> LinkChecker<'a> {
        let inspect_server = |server: &'a Server| RunningServer {
            server,
            obstacle: server.obstacle(),
            users: if server.pools.is_empty() {
                server.running_users()
            } else {
                BTreeSet::new()
            },
        };
        let frankenphp_obstacle = |server: &Server| Some((server.obstacle()?, server.user_of_workers()));

        LinkChecker {
            php,
            servers: php.servers.iter().map(inspect_server).collect(),
            frankenphp: HostPhp::find_frankenphp_servers()
                .iter()
                .filter_map(frankenphp_obstacle)
                .collect(),
            group_leaders: find_group_leaders(&php.programs),
            named_pools,
            is_strict,
        }
    }

    /// Returns a verdict for each of `links`, in their order. `all_links` are all links of the host.
    pub fn check_all(
        &self,
        links: &[Link],
        all_links: &Links,
        depth: CheckDepth,
        timeout: Duration,
    ) -> Vec<LinkVerdict> {
        let choices = Vec::from_iter(links.iter().map(|link| self.choose_servers(link)));
        let mut probe_results = Vec::from_iter(links.iter().map(|_| Vec::new()));
        if depth == CheckDepth::Probes {
            self.run_probes(links, &choices, timeout, &mut probe_results);
        }

        let build_verdict =
            |((link, choice), probe_results): ((&Link, &ChosenServers<'_>), Vec<ProbeResult>)| {
                let mut verdict = LinkVerdict::default();
                self.check_servers(link, choice, &mut verdict);
                check_application_code(link, all_links, &mut verdict);
                self.check_command_line(&mut verdict);
                self.add_probe_results(link, probe_results, &mut verdict);
                verdict
            };
        links
            .iter()
            .zip(&choices)
            .zip(probe_results)
            .map(build_verdict)
            .collect()
    }

    /// Starts one probe for each program, which tries all its links. Adds the `probe_results` for each link.
    fn run_probes(
        &self,
        links: &[Link],
        choices: &[ChosenServers<'_>],
        timeout: Duration,
        probe_results: &mut [Vec<ProbeResult>],
    ) {
        // Group the links by the program to probe. An entry has the link's index, and the number of equal pools that
        // are skipped because this program stands for them.
        let mut links_by_target = BTreeMap::<ProbeTarget, Vec<(usize, usize)>>::new();
        for (position, (link, choice)) in links.iter().zip(choices).enumerate() {
            for (target, skipped_pools) in self.probe_targets_for(link, choice) {
                links_by_target
                    .entry(target)
                    .or_default()
                    .push((position, skipped_pools));
            }
        }

        // Build one request for each program, and remember which links it is about.
        let trial = |(position, _): &(usize, usize)| Trial {
            line: links[*position].to_line(),
            file: file::path().display().to_string(),
            is_new: self.is_strict,
        };
        let mut requests = Vec::new();
        let mut positions = Vec::new();
        for (target, link_indexes) in links_by_target {
            if let Some(program) = self.program_for(target) {
                let trials = link_indexes.iter().map(trial).collect();
                requests.push(ProbeRequest { program, trials });
                positions.push(link_indexes);
            }
        }

        // Hand each result back to its link. A probe that has failed has no results, so all its links get `None`.
        let replies = probe::probe_programs::<_, Vec<Option<TrialResult>>>(&requests, timeout);
        for ((request, link_indexes), reply) in requests.iter().zip(positions).zip(replies) {
            let mut results = reply.unwrap_or_default().into_iter();
            for (position, skipped_pools) in link_indexes {
                let mut program = request.program.clone();
                if skipped_pools > 0 {
                    program.name += &format!(", like {skipped_pools} more with its settings,");
                }
                probe_results[position].push((program, results.next().flatten()));
            }
        }
    }

    /// Chooses the pools that may serve a link. The first of these rules that applies decides:
    ///
    /// - If `--pool` was given, the pools that it names count.
    /// - If the link records pools, and one of them runs as one of its users, those count.
    /// - Otherwise all pools of the link's users count, and so do servers without pools.
    ///
    /// Without `--pool`, no server counts unless the command uses the host's usual file of links
    /// ([`uses_default_links_file`]).
    fn choose_servers(&self, link: &Link) -> ChosenServers<'a> {
        let users = linked_user_ids(link);
        let has_user = |pool: &Pool| users.is_empty() || pool.user().is_none_or(|user| users.contains(&user));
        let is_among = |selectors: &[&str], chosen: &ChosenPool<'_>| {
            selectors
                .iter()
                .any(|wanted| self.php.selects_pool(wanted, chosen.name, chosen.pool))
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
        let folders = script_folders(link);
        let mut includes_poolless = false;
        if !named.is_empty() {
            pools.retain(|chosen| is_among(&named, chosen));
        } else {
            pools.retain(|chosen| uses_default_links_file() && has_user(chosen.pool));
            if pools.iter().any(|chosen| is_among(&recorded, chosen)) {
                pools.retain(|chosen| is_among(&recorded, chosen));
            } else {
                includes_poolless = uses_default_links_file();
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
    fn probe_targets_for(&self, link: &Link, choice: &ChosenServers<'_>) -> BTreeMap<ProbeTarget, usize> {
        let mut targets = BTreeMap::new();
        targets.extend(
            self.command_line_index()
                .map(|position| (ProbeTarget::Program(position), 0)),
        );

        // Group the chosen pools by their settings, so that one pool can stand for a large group.
        let mut equal_pools = BTreeMap::<usize, Vec<usize>>::new();
        for chosen in &choice.pools {
            if let Some(position) = self.pool_program_index(self.servers[chosen.server].server, chosen.name) {
                equal_pools
                    .entry(self.group_leaders[position])
                    .or_default()
                    .push(position);
            }
        }
        for positions in equal_pools.into_values() {
            if positions.len() > MAX_EQUAL_POOLS_TO_PROBE {
                targets.insert(ProbeTarget::Program(positions[0]), positions.len() - 1);
            } else {
                targets.extend(
                    positions
                        .into_iter()
                        .map(|position| (ProbeTarget::Program(position), 0)),
                );
            }
        }

        // The site's users also run commands, such as cron jobs and deployments.
        let mut other_users = choice.users.clone();
        other_users.extend(directory_owner(link));
        let server_users = self.servers.iter().flat_map(|running| &running.users);
        other_users.extend(server_users.filter(|user| choice.includes_server_of(**user)));
        other_users.remove(&0);
        targets.extend(other_users.into_iter().map(|user| (ProbeTarget::PhpAs(user), 0)));
        targets
    }

    /// Returns the index of the command-line PHP in [`HostPhp::programs`].
    fn command_line_index(&self) -> Option<usize> {
        self.php.programs.iter().position(|program| program.name == "php")
    }

    fn pool_program_index(&self, server: &Server, pool: &String) -> Option<usize> {
        let is_this_pool = |program: &StoreProgram| {
            program.master == Some(server.process.id) && program.pool.as_ref() == Some(pool)
        };
        self.php.programs.iter().position(is_this_pool)
    }

    /// Returns the program to imitate in a probe. Only root can try the command line as another user.
    fn program_for(&self, target: ProbeTarget) -> Option<StoreProgram> {
        let user = match target {
            ProbeTarget::Program(index) => return Some(self.php.programs[index].clone()),
            ProbeTarget::PhpAs(_) if effective_user_id() != 0 => return None,
            ProbeTarget::PhpAs(uid) => User::with_id(uid)?,
        };

        let mut program = self.php.programs[self.command_line_index()?].clone();
        program.name = format!("php (user {})", user.name);
        program.account = Some(Account::with_id(user.uid));
        program
            .environment
            .get_or_insert_default()
            .insert("HOME".into(), user.home);
        Some(program)
    }

    /// Adds the findings that follow from the settings of the chosen web servers, without a probe.
    fn check_servers(&self, link: &Link, choice: &ChosenServers<'_>, verdict: &mut LinkVerdict) {
        let users = &choice.users;
        let mut is_served = false;
        for (position, running) in self.servers.iter().enumerate() {
            let server_pools = choice.pools.iter().filter(|chosen| chosen.server == position);
            let pools = Vec::from_iter(server_pools.map(|chosen| (chosen.name, chosen.pool)));
            if !pools.is_empty() || running.users.iter().any(|user| choice.includes_server_of(*user)) {
                is_served = true;
                self.check_server(running, &pools, verdict);
            }

            // If several pools may serve the site, a refusal lists them, so that the administrator can name one.
            if self.is_strict && choice.pools.len() > 1 && running.obstacle.is_none() {
                let describe = |(name, pool): &(&String, &Pool)| {
                    (
                        running.server.pool_display_name(name),
                        self.php.pool_selector(name, pool),
                    )
                };
                verdict.pool_choices.extend(pools.iter().map(describe));
            }
        }

        // The link names users, but no web server runs as one of them. That is a failure if a command is about to rely
        // on the link and the site has an `index.php`. If only one of the two holds, it is a warning.
        let lacks_server_of_users = !is_served && !users.is_empty() && !self.servers.is_empty();
        if lacks_server_of_users && uses_default_links_file() {
            let has_index =
                |application: &Path| document_roots(application).any(|root| root.join("index.php").is_file());
            let has_page = live_copy(&link.directory).is_some_and(|application| has_index(&application));
            if self.is_strict && has_page {
                verdict.failing.push(LinkFinding::NoPoolOfUsers);
            } else if self.is_strict || has_page {
                verdict.warnings.push(LinkFinding::NoPoolOfUsers);
            }
        }

        for (obstacle, user) in &self.frankenphp {
            if users.is_empty() || user.is_none_or(|user| users.contains(&user)) {
                verdict.warnings.push(LinkFinding::LinkObstacle(obstacle.clone()));
            }
        }
    }

    /// Adds the findings about one server and its chosen `pools`.
    fn check_server(
        &self,
        running: &RunningServer<'_>,
        pools: &[(&String, &Pool)],
        verdict: &mut LinkVerdict,
    ) {
        let server = running.server;
        for (name, pool) in pools {
            verdict
                .failing
                .extend(server.pool_obstacle(name, pool).map(LinkFinding::LinkObstacle));
            verdict
                .overridden
                .push((server.pool_display_name(name), pool.variables()));
        }

        let name = server.process.name.clone();
        let can_probe_all_pools = !server.pools.is_empty()
            && pools
                .iter()
                .all(|(name, _)| self.pool_program_index(server, name).is_some());
        if let Some(obstacle) = &running.obstacle {
            verdict.failing.push(LinkFinding::LinkObstacle(obstacle.clone()));
        } else if self.is_strict && !can_probe_all_pools {
            // `doctor` skips this warning, because it reports an unexamined server once, and not for each link.
            verdict
                .warnings
                .push(LinkFinding::ServerNotChecked { server: name });
        }
    }

    /// Adds the findings about the version of the command line's extension.
    fn check_command_line(&self, verdict: &mut LinkVerdict) {
        let Some(version) = &self.php.version else {
            return verdict.warnings.push(LinkFinding::NoCommandLine);
        };
        verdict
            .failing
            .extend(version_obstacle("php", version).map(LinkFinding::LinkObstacle));
    }

    /// Turns the probes' answers into findings.
    ///
    /// One case is special: the store has denied access to a user whom the link does not name. That user may simply
    /// belong to another site, so the denial is not always a failure.
    fn add_probe_results(&self, link: &Link, probe_results: Vec<ProbeResult>, verdict: &mut LinkVerdict) {
        let users = linked_user_ids(link);
        let works = |result: &TrialResult| matches!(result.outcome, TrialOutcome::Works(_));
        let has_working_pool = probe_results
            .iter()
            .any(|(program, result)| program.pool.is_some() && result.as_ref().is_some_and(works));

        for (program, result) in probe_results {
            let Some(result) = result else {
                // Doctor has already reported that it cannot examine the program.
                if self.is_strict {
                    verdict.failing.push(LinkFinding::NotChecked {
                        program: program.name,
                    });
                }
                continue;
            };

            let is_denied = matches!(result.outcome, TrialOutcome::Fails { is_denied: true, .. });
            let unnamed_user = match &program.account {
                Some(account) if is_denied && !users.contains(&account.uid) => account,
                _ => {
                    self.add_probe_result(link, program.name, result, verdict);
                    continue;
                }
            };

            let is_owner = directory_owner(link) == Some(unnamed_user.uid);
            if is_owner {
                verdict.unreadable.extend(
                    result
                        .unreadable
                        .into_iter()
                        .map(|file| (program.name.clone(), file)),
                );
            }
            // `doctor` accepts the denial if another pool works and the user does not own the directory. The store is
            // then keeping out another site's pool, as it should.
            if self.is_strict || !has_working_pool || is_owner {
                verdict.is_denied = true;
                verdict.failing.push(LinkFinding::NoAccess {
                    program: program.name.clone(),
                    environment: link.environment().into(),
                    user: unnamed_user.name.clone(),
                });
            }
        }
    }

    /// Turns the result of trying the link as one `program` into findings.
    fn add_probe_result(&self, link: &Link, program: String, result: TrialResult, verdict: &mut LinkVerdict) {
        verdict.unreadable.extend(
            result
                .unreadable
                .iter()
                .map(|file| (program.clone(), file.clone())),
        );
        match result.outcome {
            TrialOutcome::KeptOut => {}
            TrialOutcome::OutrankedBySetting { source } => {
                verdict
                    .warnings
                    .push(LinkFinding::OutrankedBySetting { program, source });
            }
            TrialOutcome::CannotReadLinks { file } => verdict
                .failing
                .push(LinkFinding::CannotReadLinks { program, file }),
            TrialOutcome::HiddenPassword => verdict.warnings.push(LinkFinding::HiddenPassword { program }),
            TrialOutcome::NoCopy => verdict.warnings.push(LinkFinding::NoCopy { program }),
            TrialOutcome::Fails { error, .. } => {
                verdict.failing.push(LinkFinding::ReadFailed { program, error })
            }
            TrialOutcome::Works(received) => {
                // An unreadable dotenv file is a failure only for a new link with `cache-config`. For any other link it
                // is a warning, because users' scripts may rely on `cfgctl env link` succeeding in this case.
                let unreadable_finding =
                    check_unreadable_dotenv(link, &program, &result.unreadable, &received);
                if self.is_strict && link.caches_config() {
                    verdict.failing.extend(unreadable_finding);
                } else {
                    verdict.warnings.extend(unreadable_finding);
                }

                let environment = link.environment().into();
                verdict.working.push(LinkFinding::Works { program, environment });
                extend_unique(
                    &mut verdict.ignored,
                    received.ignored.into_iter().map(LinkFinding::IgnoredLines),
                );
                extend_unique(
                    &mut verdict.notes,
                    received.notes.into_iter().map(LinkFinding::Note),
                );
            }
        }
    }
}

/// Returns for each program the index of the first one with the same master, user, settings and variables, so that one
/// probe can stand for many pools. If every pool were tried with every link, the work would grow with the square of the
/// number of one user's sites.
fn find_group_leaders(programs: &[StoreProgram]) -> Vec<usize> {
    let host_selection = Selection::of_host();

    // Returns the properties by which pools are grouped, or `None` for a program that must be probed by itself. That
    // includes a pool with an access rule of its own, because the server then treats it unlike its user's other pools.
    let group_key = |program: &StoreProgram| {
        let name = program.pool.clone()?;
        let account = program.account.as_ref()?;
        let subject = Subject::Pool {
            name,
            uid: account.uid,
        };
        let (paths, _socket) =
            expected_paths_and_socket(&program.client_options(host_selection.clone()).ok()?)?;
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
fn check_application_code(link: &Link, all_links: &Links, verdict: &mut LinkVerdict) {
    if let Some(application) = live_copy(&link.directory) {
        // The stored names are not known here, so the closure counts every name as stored.
        for found in dotenv::find_overwriting_files(&SiteReader::for_link(link), &application, |_name| true) {
            if found.prevents_link {
                verdict.failing.push(LinkFinding::Overwriting(found.sentence));
            } else {
                verdict.warnings.push(LinkFinding::Overwriting(found.sentence));
            }
        }
        verdict
            .warnings
            .extend(describe_unlisted_tools(&application, link).map(LinkFinding::UnlistedTools));
    }

    let inner = find_nested_applications(link, all_links);
    verdict
        .warnings
        .extend(collect_non_empty(inner.skipped).map(LinkFinding::SkipsNestedApplications));
    if let Some(folders) = collect_non_empty(inner.covered) {
        let environment = link.environment().into();
        verdict
            .failing
            .push(LinkFinding::CoversNestedApplications { environment, folders });
    }
}

/// Finds the variables that a Laravel application would lose because the program cannot read its dotenv file. Laravel
/// ignores such a file silently.
///
/// A link can bring this to light. While the site ran on Laravel's own cache, only the user who deploys had to read the
/// file. A link replaces that cache.
fn check_unreadable_dotenv(
    link: &Link,
    program: &str,
    unreadable: &[String],
    received: &ReceivedVariables,
) -> Option<LinkFinding> {
    if unreadable.is_empty() || link.has_option(KEEP_CONFIG_CACHE) {
        return None;
    }

    let site_reader = SiteReader::for_link(link);
    let loaded = dotenv::loaded_files(
        &site_reader,
        &live_laravel_copy(&link.directory)?,
        received.app_env.as_deref(),
    );
    let file = unreadable
        .iter()
        .find(|file| loaded.iter().any(|loaded| loaded == Path::new(file)))?;
    let names = dotenv::read_assignments(&site_reader, file.as_ref()).into_keys();
    Some(LinkFinding::UnreadableDotenv {
        program: program.into(),
        file: file.clone(),
        names: collect_non_empty(names.filter(|name| !received.names.contains(name)))?,
    })
}
