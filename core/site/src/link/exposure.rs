//! Finds the unix users that run PHP on this host and can read another site's secrets, and the steps that end this.
//!
//! A user can read what the mirror that it would open has the keys for. [`Site::is_run_by`] says whose site it is.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::host::Process;
use cfgstore_common::listed;
use cfgstore_links::deployment::{children, live_first};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, NO_CHILDREN, NO_RESTART, dotenv};
use cfgstore_mirror::{acl, all_offered_keys};
use cfgstore_os::{User, group_members, group_name};

use super::host_server::HostServer;
use super::links::{named_users, owner};
use crate::value::quoted;

/// One user's access to other sites.
pub struct Exposure {
    environments: BTreeSet<String>,
    pub cause: String,
    pub steps: String,
    pub commands: Vec<String>,
}

impl Exposure {
    fn describe(&self) -> String {
        let commands = self.commands.iter().map(|command| format!("\n    {command}"));
        format!("{}; {}{}", self.cause, self.steps, String::from_iter(commands))
    }
}

/// What the running PHP processes of a user show.
#[derive(Default)]
struct PhpUser {
    groups: BTreeSet<u32>,
    pools: BTreeSet<String>,
    runs_apache: bool,
    serves_pages: bool,
}

struct Site<'a> {
    link: &'a Link,
    named: BTreeSet<u32>,
    owner: Option<u32>,
    files: Vec<PathBuf>,
}

impl Site<'_> {
    fn of(link: &Link) -> Site<'_> {
        let application = live_first(&link.directory).next();
        Site {
            named: named_users(link),
            owner: owner(link),
            files: application.map(|it| dotenv::files(&it, None)).unwrap_or_default(),
            link,
        }
    }

    /// A link without users does not say who runs the site. So every user counts that its files did not keep out, unless
    /// the directory's owner has a pool of its own.
    fn is_run_by(&self, uid: u32, users: &BTreeMap<u32, PhpUser>) -> bool {
        if self.named.contains(&uid) || self.owner == Some(uid) {
            return true;
        }
        let has_own_pool = self
            .owner
            .and_then(|it| users.get(&it))
            .is_some_and(|it| it.serves_pages);
        self.named.is_empty() && !has_own_pool && self.files.iter().all(|it| may_read(uid, &users[&uid], it))
    }

    /// Repeating a link removes these options unless the command has them.
    fn command_for(&self, user: &str) -> String {
        let link = self.link;
        let options = [KEEP_CONFIG_CACHE, NO_RESTART, NO_CHILDREN]
            .into_iter()
            .filter(|it| link.has(it));
        format!(
            "sudo cfgctl env link {} {}{} --unix-user {user}",
            quoted(link.environment()),
            quoted(link.directory.display().to_string()),
            String::from_iter(options.map(|it| format!(" --{it}"))),
        )
    }
}

impl HostServer {
    /// `pool_users` are known from php-fpm's settings. An idle pool may have no process.
    pub fn exposures(&self, links: &[Link], pool_users: &BTreeSet<u32>) -> Vec<Exposure> {
        self.find_exposures(links, pool_users, None)
    }

    /// Like [`HostServer::warnings`], but also names the users whose pages have more rights than the `moved` site needs.
    pub fn warnings_after_move(
        &self,
        links: &[Link],
        pool_users: &BTreeSet<u32>,
        moved: &Name,
    ) -> Vec<String> {
        let found = self.find_exposures(links, pool_users, Some(moved));
        found.iter().map(Exposure::describe).collect()
    }

    fn find_exposures(
        &self,
        links: &[Link],
        pool_users: &BTreeSet<u32>,
        moved: Option<&Name>,
    ) -> Vec<Exposure> {
        let sites = Vec::from_iter(links.iter().filter(|it| !it.is_of_everything()).map(Site::of));
        if sites.is_empty() {
            return Vec::new();
        }
        let mut users = running_php();
        for uid in pool_users {
            users.entry(*uid).or_default().serves_pages = true;
        }
        for uid in sites.iter().flat_map(|it| it.named.iter().chain(&it.owner)) {
            users.entry(*uid).or_default();
        }
        users.remove(&0);
        users
            .keys()
            .filter_map(|uid| self.exposure(*uid, &users, &sites, moved))
            .collect()
    }

    /// Returns a text for each exposure, or for each one of an environment.
    pub fn warnings(&self, links: &[Link], pool_users: &BTreeSet<u32>, of: Option<&Name>) -> Vec<String> {
        let mut found = self.exposures(links, pool_users);
        found.retain(|it| of.is_none_or(|name| it.environments.contains(name.as_str())));
        found.iter().map(Exposure::describe).collect()
    }

    fn exposure(
        &self,
        uid: u32,
        users: &BTreeMap<u32, PhpUser>,
        sites: &[Site<'_>],
        moved: Option<&Name>,
    ) -> Option<Exposure> {
        let (route, mirrors) = self.route(uid, &users[&uid])?;
        let keys = mirrors
            .iter()
            .flat_map(|it| all_offered_keys(&it.canonicalize().unwrap_or_default()).unwrap_or_default());
        let mut environments = BTreeSet::from_iter(keys.map(|(environment, _)| environment));
        let (own, others): (Vec<_>, Vec<_>) = sites.iter().partition(|it| it.is_run_by(uid, users));
        let has = |sites: &[&Site<'_>], name: &str| sites.iter().any(|it| it.link.environment() == name);
        environments.retain(|it| has(&others, it) && !has(&own, it));
        let serves_moved = users[&uid].serves_pages && moved.is_some_and(|it| has(&own, it.as_str()));
        let ability = match route {
            _ if !environments.is_empty() => {
                format!("can read the secrets of {}", listed(environments.clone()))
            }
            Route::Group(_) if serves_moved => "has all of this host's rights in the store".to_owned(),
            _ => return None,
        };
        let mut commands = Vec::new();
        let (reason, steps) = match route {
            Route::Owner => (
                "it runs cfgstored".to_owned(),
                "run the store as a service with its own user, as in docs/local-access.md".to_owned(),
            ),
            Route::Rule => (
                "its access rule admits it".to_owned(),
                format!(
                    "give it a narrower role in {}, or add --unix-user to the link of each site that it serves",
                    self.paths.rules().display()
                ),
            ),
            Route::Group(gid) => {
                commands = leaving(gid, uid, &users[&uid], &own);
                let who = if is_member(uid, gid) {
                    "it is"
                } else {
                    "its running programs are"
                };
                (
                    format!("{who} in the group {}", group_name(gid)),
                    describe_leaving(&commands, uid, &own),
                )
            }
        };
        let cause = format!(
            "the user {} runs PHP and {ability}, because {reason}",
            User::name_of(uid)
        );
        Some(Exposure {
            environments,
            cause,
            steps,
            commands,
        })
    }

    /// Returns the mirrors that a user can open beside that of its own sites.
    fn route(&self, uid: u32, user: &PhpUser) -> Option<(Route, Vec<PathBuf>)> {
        let reported = self.status.as_ref().map(|it| it.mirror_dir.clone());
        let main = Some(self.paths.mirror_link())
            .filter(|it| it.exists())
            .or(reported)?;
        let server = main.metadata().ok()?;
        if server.uid() == uid {
            return Some((Route::Owner, vec![main]));
        } else if acl::group_may_search(&main) {
            return has_group(uid, user, server.gid()).then(|| (Route::Group(server.gid()), vec![main]));
        }
        let groups = Vec::from_iter(user.groups.iter().copied());
        let pools = user.pools.iter().cloned().map(Some).chain([None]);
        let links = pools.filter_map(|pool| {
            self.paths.rule_link_of(&Process {
                uid,
                groups: groups.clone(),
                pool,
            })
        });
        Some((Route::Rule, links.collect()))
    }
}

enum Route {
    Owner,
    Group(u32),
    Rule,
}

/// Returns the commands with which a user leaves the server's group, and keeps its `own` sites.
fn leaving(gid: u32, uid: u32, user: &PhpUser, own: &[&Site<'_>]) -> Vec<String> {
    let name = quoted(User::name_of(uid));
    let mut commands = Vec::from_iter(
        own.iter()
            .filter(|it| !it.named.contains(&uid))
            .map(|it| it.command_for(&name)),
    );
    if is_member(uid, gid) {
        commands.push(format!("sudo gpasswd -d {name} {}", quoted(group_name(gid))));
    }
    if !user.pools.is_empty() {
        // These workers finish their requests. By default, a reload of php-fpm ends those of every site at once.
        commands.push(format!("sudo pkill -QUIT -u {name} -f '^php-fpm: pool'"));
    }
    if user.runs_apache {
        commands.push("sudo apachectl graceful".to_owned());
    }
    commands
}

fn describe_leaving(commands: &[String], uid: u32, own: &[&Site<'_>]) -> String {
    let name = quoted(User::name_of(uid));
    if commands.is_empty() {
        return "restart them".to_owned();
    }
    let kept = match listed(BTreeSet::from_iter(
        own.iter().map(|it| it.link.environment().to_owned()),
    )) {
        none if none.is_empty() => "no access to the store".to_owned(),
        names => format!("access only to {names}"),
    };
    format!(
        "after these commands it has {kept}, so first link any other site that it serves with --unix-user {name}. Skip them if its code reads other keys with Cfgstore\\Client. Restart its queue workers last:"
    )
}

fn is_member(uid: u32, gid: u32) -> bool {
    User::with_id(uid).is_some_and(|it| it.gid == gid || group_members(gid).contains(&it.name))
}

fn has_group(uid: u32, user: &PhpUser, gid: u32) -> bool {
    user.groups.contains(&gid) || is_member(uid, gid)
}

/// Returns whether a new process of a user may be able to read a file.
pub fn is_open_to(uid: u32, file: &Path) -> bool {
    uid == 0 || may_read(uid, &PhpUser::default(), file)
}

/// Returns `true` unless the modes keep the user out. A path with an access control list may admit anybody.
fn may_read(uid: u32, user: &PhpUser, file: &Path) -> bool {
    let allows = |path: &Path, bit: u32| {
        let Ok(found) = path.metadata() else { return true };
        let has_list = || rustix::fs::getxattr(path, "system.posix_acl_access", &mut [0_u8; 0][..]).is_ok();
        found.uid() == uid
            || found.mode() & bit != 0
            || found.mode() & bit << 3 != 0 && (has_group(uid, user, found.gid()) || has_list())
    };
    let real = file.canonicalize().unwrap_or_else(|_| file.to_owned());
    allows(&real, 0o4) && real.ancestors().skip(1).all(|it| allows(it, 0o1))
}

/// Returns the users of the PHP processes outside containers.
fn running_php() -> BTreeMap<u32, PhpUser> {
    let root_of = |process: &Path| {
        process
            .join("root")
            .metadata()
            .ok()
            .map(|it| (it.dev(), it.ino()))
    };
    let own_root = root_of(Path::new("/proc/self"));
    let mut users = BTreeMap::<u32, PhpUser>::new();
    for process in children(Path::new("/proc")) {
        let read = |file| fs::read_to_string(process.join(file)).unwrap_or_default();
        let name = read("comm");
        let is_apache = matches!(name.trim_end(), "apache2" | "httpd") && read("maps").contains("/libphp");
        if !(is_apache || name.contains("php")) || root_of(&process).is_some_and(|it| Some(it) != own_root) {
            continue;
        }
        let status = read("status");
        let numbers = |field| {
            let line = status
                .lines()
                .find_map(|it| it.strip_prefix(field))
                .unwrap_or_default();
            line.split_whitespace().filter_map(|it| it.parse::<u32>().ok())
        };
        let Some(uid) = numbers("Uid:").next() else {
            continue;
        };
        let user = users.entry(uid).or_default();
        user.groups.extend(numbers("Gid:").chain(numbers("Groups:")));
        user.pools.extend(Process::pool_of(
            process.file_name().unwrap_or_default().display(),
        ));
        user.runs_apache |= is_apache;
        user.serves_pages |= is_apache || !user.pools.is_empty();
    }
    users
}
