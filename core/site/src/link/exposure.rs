//! Finds the unix users that run PHP on this host and can read another site's secrets, and the steps that end this.
//!
//! A program reads the store from a *mirror*, which is a copy in shared memory. With each mirror, the server offers the
//! encryption keys of some environments. A user whom a link names has a mirror with only its own sites. But the user
//! may also reach a wider mirror, and can then decrypt every environment whose keys come with that mirror.
//! [`SiteOwnership::is_run_by`] says which sites are the user's own.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory, and may name the site's unix users. A
//! user reaches a wider mirror in one of three ways: it runs the server, it has the server's group, or one of the
//! server's access rules admits it. The own mirror of a web server's user also has the links that name nobody.
//!
//! On a host with sites of several users, the web server's user counts too, even if it runs no PHP. A site can make the
//! web server deliver any file that it may read, with a symlink in the site's public folder.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

use cfgstore_client::environment::Name;
use cfgstore_client::host;
use cfgstore_links::{Link, web_users};
use cfgstore_mirror::{acl, all_offered_keys};
use cfgstore_os::{User, group_id, group_members};

use super::users::{ValueFiles, directory_owner, linked_user_ids};
use crate::access::{Account, Process, resolve_path};
use crate::host_server::HostServer;
use crate::php::has_apache_module;

/// One user's access to other sites.
pub struct Exposure {
    pub user: String,
    /// The web server that the user runs, if it runs no PHP.
    pub web_server: Option<WebServer>,
    pub excess_access: ExcessAccess,
    pub route: AccessRoute,
}

/// The access that a user has beyond the needs of its own sites.
pub enum ExcessAccess {
    /// It can read the secrets of these environments.
    ReadsSecrets(BTreeSet<String>),
    /// It reads only its own site's, but its pages have more rights than that site needs.
    HasAllRights,
}

/// Why a user has that access.
pub enum AccessRoute {
    /// `cfgstored` runs as this user.
    RunsServer,
    /// An access rule in the file `rules` admits it.
    Rule { rules: PathBuf },
    /// It is a web server's user, and the links of those sites name nobody.
    UnnamedLinks,
    /// It has the group that may use the server's main mirror.
    Group {
        gid: u32,
        /// Whether the user database has it in that group. Otherwise only its running programs still have the group.
        is_member: bool,
        /// With these steps it leaves the group, and keeps its own sites.
        steps: Vec<RemedyStep>,
        own_environments: BTreeSet<String>,
    },
}

/// One step by which a user leaves the server's group without losing its own sites.
pub enum RemedyStep {
    /// Admit it as a web server's user, which includes all other steps.
    Admit,
    /// Name the user in this link.
    AddToLink(Link),
    LeaveGroup,
    /// End the user's workers, so that these masters of php-fpm start new ones without the group.
    EndWorkers {
        masters: BTreeSet<u32>,
    },
    /// Reload the user's web server, so that it starts new workers without the group.
    Reload(WebServer),
}

/// A program that serves the sites' files.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WebServer {
    Apache,
    Nginx,
}

impl WebServer {
    pub(super) fn with_process_name(name: &str) -> Option<WebServer> {
        match name {
            "apache2" | "httpd" => Some(WebServer::Apache),
            "nginx" => Some(WebServer::Nginx),
            _ => None,
        }
    }
}

/// The facts about one unix user, collected from its running PHP processes and web servers.
#[derive(Default)]
struct PhpUser {
    groups: BTreeSet<u32>,
    pools: BTreeSet<String>,
    /// The process ids of the masters of its pools.
    masters: BTreeSet<u32>,
    web_servers: BTreeSet<WebServer>,
    runs_php: bool,
    /// Whether it runs a pool or Apache's PHP, and not just commands.
    serves_pages: bool,
}

type PhpUsers = BTreeMap<u32, PhpUser>;

/// A link, with the facts that show which users run its site.
struct SiteOwnership<'a> {
    link: &'a Link,
    /// The users that the link names.
    named: BTreeSet<u32>,
    /// The owner of the linked directory.
    owner: Option<u32>,
    /// The site's dotenv files. `None` if the directory has no copy of an application.
    files: Option<ValueFiles>,
}

impl SiteOwnership<'_> {
    fn for_link(link: &Link) -> SiteOwnership<'_> {
        SiteOwnership {
            named: linked_user_ids(link),
            owner: directory_owner(link),
            files: ValueFiles::for_link(link),
            link,
        }
    }

    /// Returns whether the site is this user's own. That is so if the link names the user, or if the user owns the
    /// directory.
    ///
    /// A link without users does not say who runs the site. If the directory's owner serves pages, the site is that
    /// owner's alone. Otherwise the site belongs to every user who can read its dotenv files, because such a user has
    /// its secrets anyway.
    fn is_run_by(&self, uid: u32, users: &PhpUsers) -> bool {
        if self.named.contains(&uid) || self.owner == Some(uid) {
            return true;
        }
        let owner = self.owner.and_then(|owner| users.get(&owner));
        if !self.named.is_empty() || owner.is_some_and(|owner| owner.serves_pages) {
            return false;
        }

        let account = Account {
            extra_groups: users[&uid].groups.iter().copied().collect(),
            ..Account::with_id(uid)
        };
        self.files
            .as_ref()
            .is_none_or(|files| files.unreadable_by(&account).is_empty())
    }
}

/// How a user reaches the mirrors beside those of its own sites.
enum MirrorAccess {
    Owner,
    Group(u32),
    Rule,
    /// It has only its own mirror.
    Own,
}

impl Exposure {
    /// Returns whether `cfgctl env admit` ends it.
    pub fn is_ended_by_admission(&self) -> bool {
        matches!(&self.route, AccessRoute::Group { steps, .. } if matches!(steps[..], [RemedyStep::Admit]))
    }
}

impl HostServer {
    /// Returns the exposures of all sites. `pool_users` come from php-fpm's settings, because an idle pool may have no
    /// process.
    pub fn find_all_exposures(&self, links: &[Link], pool_users: &BTreeSet<u32>) -> Vec<Exposure> {
        self.find_exposures(links, pool_users, None)
    }

    /// Returns the exposures of one environment's secrets.
    pub fn find_exposures_of(&self, name: &Name, links: &[Link]) -> Vec<Exposure> {
        let mut found = self.find_all_exposures(links, &BTreeSet::new());
        found.retain(|exposure| match &exposure.excess_access {
            ExcessAccess::ReadsSecrets(environments) => environments.contains(name.as_str()),
            ExcessAccess::HasAllRights => false,
        });
        found
    }

    /// Returns the exposures of all users but root. `new_environment` is the environment that `env setup` has just
    /// linked, if it is the caller. The result then also has the users who serve that site with more rights than it
    /// needs.
    pub(super) fn find_exposures(
        &self,
        links: &[Link],
        pool_users: &BTreeSet<u32>,
        new_environment: Option<&Name>,
    ) -> Vec<Exposure> {
        let sites = Vec::from_iter(
            links
                .iter()
                .filter(|link| !link.covers_all_scripts())
                .map(SiteOwnership::for_link),
        );
        if sites.is_empty() {
            return Vec::new();
        }

        // Examine the users of running PHP processes and of pools, the users that links name, and the sites' owners.
        let mut users = find_php_users();
        for uid in pool_users {
            users.entry(*uid).or_default().serves_pages = true;
        }
        for uid in sites.iter().flat_map(|site| site.named.iter().chain(&site.owner)) {
            users.entry(*uid).or_default();
        }
        users.remove(&0);

        // Without a second user's site, nobody could make a web server deliver a neighbour's files.
        let is_shared_host = users.values().filter(|user| user.serves_pages).count() > 1;
        if is_shared_host {
            add_web_servers(&mut users);
        }
        users
            .keys()
            .filter_map(|uid| self.find_exposure_of_user(*uid, &users, &sites, new_environment))
            .collect()
    }

    /// Returns `None` if the user can read no other site's secrets, and has no excess rights worth reporting.
    fn find_exposure_of_user(
        &self,
        uid: u32,
        users: &PhpUsers,
        sites: &[SiteOwnership<'_>],
        new_environment: Option<&Name>,
    ) -> Option<Exposure> {
        let user = &users[&uid];
        let (access, mirrors) = self.find_mirror_access(uid, user)?;
        let (own_sites, other_sites): (Vec<_>, Vec<_>) =
            sites.iter().partition(|site| site.is_run_by(uid, users));
        let environments_of = |sites: &[&SiteOwnership<'_>]| {
            BTreeSet::from_iter(sites.iter().map(|site| site.link.environment().to_owned()))
        };
        let own_environments = environments_of(&own_sites);

        // An environment is exposed if only other users' sites have it, and one of this user's mirrors offers its keys.
        let mut exposed = &environments_of(&other_sites) - &own_environments;
        let readable = readable_environments(&mirrors);
        exposed.retain(|environment| readable.contains(environment));
        let serves_new_site =
            user.serves_pages && new_environment.is_some_and(|name| own_environments.contains(name.as_str()));
        let excess_access = if !exposed.is_empty() {
            ExcessAccess::ReadsSecrets(exposed)
        } else if serves_new_site && matches!(access, MirrorAccess::Group(_)) {
            ExcessAccess::HasAllRights
        } else {
            return None;
        };

        let route = match access {
            MirrorAccess::Owner => AccessRoute::RunsServer,
            MirrorAccess::Own => AccessRoute::UnnamedLinks,
            MirrorAccess::Rule => AccessRoute::Rule {
                rules: self.paths.rules(),
            },
            MirrorAccess::Group(gid) => AccessRoute::Group {
                gid,
                is_member: is_group_member(uid, gid),
                steps: steps_to_leave_group(gid, uid, user, &own_sites),
                own_environments,
            },
        };
        let web_server = if user.runs_php || user.serves_pages {
            None
        } else {
            user.web_servers.first().copied()
        };
        Some(Exposure {
            user: User::name_of(uid),
            web_server,
            excess_access,
            route,
        })
    }

    /// Returns how a user is admitted to mirrors that may have more than its own sites, and the paths of those mirrors.
    fn find_mirror_access(&self, uid: u32, user: &PhpUser) -> Option<(MirrorAccess, Vec<PathBuf>)> {
        // The main mirror's owner and group are those of the server.
        let reported = self.status.as_ref().map(|status| status.mirror_dir.clone());
        let main_mirror = Some(self.paths.mirror_link())
            .filter(|link| link.exists())
            .or(reported)?;
        let main_folder = main_mirror.metadata().ok()?;
        if main_folder.uid() == uid {
            return Some((MirrorAccess::Owner, vec![main_mirror]));
        }
        let own_mirror = || {
            let is_web_user = web_users::of_server(self.paths.data_dir())
                .ok()?
                .iter()
                .any(|user| user.uid == uid);
            is_web_user.then(|| (MirrorAccess::Own, vec![self.paths.site_link(uid)]))
        };
        // If the main mirror is open to the server's group, membership in that group decides.
        if acl::group_may_search(&main_mirror) {
            let has_group =
                user.groups.contains(&main_folder.gid()) || is_group_member(uid, main_folder.gid());
            if !has_group {
                return own_mirror();
            }
            return Some((MirrorAccess::Group(main_folder.gid()), vec![main_mirror]));
        }

        // Each access rule has its own mirror. A rule may name the user, one of its groups, or one of its pools.
        let mirror_of = |pool: Option<String>| {
            let groups = user.groups.iter().copied().collect();
            self.paths.rule_link_of(&host::Process { uid, groups, pool })
        };
        let pools = user.pools.iter().cloned().map(Some).chain([None]);
        let mirrors = Vec::from_iter(pools.filter_map(mirror_of));
        if mirrors.is_empty() {
            return own_mirror();
        }
        Some((MirrorAccess::Rule, mirrors))
    }
}

/// Returns the environments whose encryption keys any of these mirrors offers.
fn readable_environments(mirrors: &[PathBuf]) -> BTreeSet<String> {
    let folders = mirrors.iter().filter_map(|link| resolve_path(link));
    let keys = folders.flat_map(|folder| all_offered_keys(&folder).unwrap_or_default());
    keys.map(|(environment, _)| environment).collect()
}

/// Returns the steps that take a user out of the group `gid`. The links of its `own_sites` must name it first, so that
/// it keeps those sites. Its workers are replaced last, because a running process keeps its groups.
fn steps_to_leave_group(
    gid: u32,
    uid: u32,
    user: &PhpUser,
    own_sites: &[&SiteOwnership<'_>],
) -> Vec<RemedyStep> {
    if group_id(web_users::GROUP) == Some(gid) && (user.serves_pages || !user.web_servers.is_empty()) {
        return vec![RemedyStep::Admit];
    }
    let unnamed = own_sites.iter().filter(|site| !site.named.contains(&uid));
    let mut steps = Vec::from_iter(unnamed.map(|site| RemedyStep::AddToLink(site.link.clone())));
    if is_group_member(uid, gid) {
        steps.push(RemedyStep::LeaveGroup);
    }
    if !user.masters.is_empty() {
        let masters = user.masters.clone();
        steps.push(RemedyStep::EndWorkers { masters });
    }
    steps.extend(user.web_servers.iter().copied().map(RemedyStep::Reload));
    steps
}

pub(super) fn is_group_member(uid: u32, gid: u32) -> bool {
    User::with_id(uid).is_some_and(|user| user.gid == gid || group_members(gid).contains(&user.name))
}

/// Returns the users of the PHP processes outside containers.
fn find_php_users() -> PhpUsers {
    let is_apache = |name: &str| WebServer::with_process_name(name) == Some(WebServer::Apache);
    let mut users = PhpUsers::new();

    for process in Process::find_by_name(|name| is_apache(name) || name.contains("php")) {
        let runs_apache = is_apache(&process.name);
        if (runs_apache && !has_apache_module(&process)) || process.is_in_container() {
            continue;
        }
        let Some(uid) = process.user() else { continue };

        let user = users.entry(uid).or_default();
        user.groups.extend(process.groups());
        if let Some(pool) = host::Process::pool_of(process.id) {
            user.pools.insert(pool);
            user.masters.extend(process.parent());
        }
        if runs_apache {
            user.web_servers.insert(WebServer::Apache);
        }
        user.runs_php = true;
        user.serves_pages |= runs_apache || !user.pools.is_empty();
    }
    users
}

/// Adds the workers of the web servers outside containers. Their masters run as root, and serve no files.
fn add_web_servers(users: &mut PhpUsers) {
    for process in Process::find_by_name(|name| WebServer::with_process_name(name).is_some()) {
        let Some(uid) = process.user() else { continue };
        if uid == 0 || process.is_in_container() {
            continue;
        }

        let user = users.entry(uid).or_default();
        user.groups.extend(process.groups());
        user.web_servers
            .extend(WebServer::with_process_name(&process.name));
    }
}
