//! Admits the [unix users of sites](cfgstore_links::site_users) while the server runs.
//!
//! `cfgctl env link` lists the unix user of a site in a file, so that its PHP can read the environment. This module
//! follows that file. It gives each listed user a role for its environment, and opens the socket to it with access
//! control lists.
//!
//! Being listed only adds rights. A user that has an [access rule](super::rules) from `--local-access` gets its sites'
//! roles in addition to that rule's. Any other listed user gets a rule of its own, which applies unless the process is
//! admitted through the server's unix group. No failure here stops the server.
//!
//! The [users of web servers](cfgstore_links::web_users) are admitted in the same way. Each gets the role for ordinary
//! keys, and those of the environments whose links name it or nobody. They stand in for the server's group, so on a
//! host with access rules they too get only the socket, on which they may log in.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cfgstore_client::host::{HostPaths, Process, Subject};
use cfgstore_links::site_users::SiteUsers;
use cfgstore_links::web_users::{self, WebUser};
use cfgstore_links::{Link, file};
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_server_base::config::HostConfig;
use cfgstore_store::{SiteRole, WebRole};
use tokio::sync::watch;

use super::rule::Rule;
use super::state::HostState;
use super::sync::{Exclusive, Published};

/// The permissions that connecting to a unix socket needs.
const CONNECT_PERMISSIONS: u16 = acl::READ | acl::WRITE;

/// The roles and file permissions of the sites' users on this host.
#[derive(Debug)]
pub struct SiteAccess {
    paths: HostPaths,
    socket: PathBuf,
    links_file: PathBuf,
    /// Whether every unix user is admitted like the server's group, as in a container.
    admits_all_users: bool,
    /// The host's access rules from `--local-access`, which never change.
    access_rules: Arc<[Arc<Rule>]>,
    /// The state of the host, of which this module writes [`HostState::sites`].
    pub(super) host_state: Published<HostState>,
    /// Held while the access control lists are rewritten, because the mirror thread and the socket both do that.
    acl_turn: Exclusive<()>,
    /// Signals that the roles have changed.
    pub changes: watch::Sender<()>,
}

#[derive(Clone, Default)]
pub struct SiteState {
    admissions: Arc<Admissions>,
    /// The rules of the listed users that have no access rule, by user id. When a user is removed, its rule stays,
    /// without roles. Otherwise, a connection that still waits in the socket's queue would match no rule, and would get
    /// the rights of the server's group.
    rules: BTreeMap<u32, Arc<Rule>>,
    /// The users that the access control lists (ACLs) may name at present, including those still to be revoked.
    admitted: BTreeSet<u32>,
    socket_group: Option<u32>,
    /// Whether the main mirror admits the server's group.
    is_group_admitted: bool,
    read_error: Option<String>,
    acl_error: Option<String>,
    limit_error: Option<String>,
}

/// The content of the files that say who is admitted.
#[derive(Debug, Default, PartialEq)]
struct Admissions {
    list: SiteUsers,
    web_users: Vec<WebUser>,
    /// The host's links. They are read only for the web users.
    links: Vec<Link>,
}

impl Admissions {
    /// Returns the id and the name of each user.
    fn users(&self) -> impl Iterator<Item = (u32, &str)> {
        let of_sites = self.list.iter().map(|user| (user.uid, user.name.as_str()));
        of_sites.chain(self.web_users.iter().map(|user| (user.uid, user.name.as_str())))
    }

    /// Returns the list with the entries that the links give to a web user, and an error if one exceeds a limit.
    ///
    /// `cfgctl` lists a link's users before it writes the link. A link that was written by hand has no entries.
    fn list_with_links_of(&self, user: &WebUser) -> (SiteUsers, Option<String>) {
        let mut list = self.list.clone();
        let mut error = None;
        for entry in self.links.iter().filter_map(|link| user.entry_for(link)) {
            let environment = entry.environment.clone();
            if let Err(limit) = list.add(entry) {
                error = Some(format!(
                    "{} cannot read {environment}, because {limit}",
                    user.name
                ));
            }
        }
        (list, error)
    }

    /// Says which link does not reach a web user.
    fn exceeded_limit(&self) -> Option<String> {
        self.web_users
            .iter()
            .find_map(|user| self.list_with_links_of(user).1)
    }

    /// Returns the roles of a user on a host without access rules.
    fn roles_with_web_role(&self, uid: u32) -> Vec<String> {
        let Some(user) = self.web_users.iter().find(|user| user.uid == uid) else {
            return site_roles_of(uid, &self.list);
        };

        let (list, _) = self.list_with_links_of(user);
        let mut closed = user.closed_environments(&self.links);
        closed.extend(list.iter().map(|entry| entry.environment.clone()));
        for own in list.iter().filter(|entry| entry.uid == uid) {
            closed.remove(&own.environment);
        }

        let mut roles = site_roles_of(uid, &list);
        roles.push(WebRole::name_with_closed(&closed));
        roles
    }
}

impl SiteAccess {
    pub(crate) fn load(config: &HostConfig, access_rules: Arc<[Arc<Rule>]>) -> SiteAccess {
        let paths = config.paths();
        // Each admitted user has a symlink to its mirror. So the existing symlinks show which users the previous server
        // has admitted, and whose access may have to be revoked.
        let admitted = paths.site_links().into_iter().map(|(uid, _)| uid).collect();
        let state = SiteState {
            admitted,
            is_group_admitted: access_rules.is_empty() && acl::group_may_search(&paths.mirror_link()),
            ..SiteState::default()
        };
        let sites = SiteAccess {
            socket: config.socket_path(),
            links_file: file::path(),
            admits_all_users: config.admits_all_users,
            host_state: Published::default(),
            acl_turn: Exclusive::default(),
            changes: watch::Sender::default(),
            access_rules,
            paths,
        };
        sites.update(|empty| *empty = state.clone());
        sites.reload_users();
        sites
    }

    fn state(&self) -> Arc<SiteState> {
        self.host_state.get().sites.clone()
    }

    fn update(&self, change: impl Fn(&mut SiteState)) {
        self.host_state
            .update(|host| change(Arc::make_mut(&mut host.sites)));
    }

    /// Notes whether the main mirror admits the server's group.
    pub(crate) fn set_group_admitted(&self, is_admitted: bool) {
        if self.state().is_group_admitted != is_admitted {
            self.update(|state| state.is_group_admitted = is_admitted);
        }
    }

    /// Follows the files, and returns whether the roles have changed.
    pub fn refresh(&self) -> bool {
        let has_changed = self.reload_users();
        if has_changed || self.state().acl_error.is_some() {
            self.update_acls(&self.socket);
        }
        has_changed
    }

    /// Reads the files, gives their users their roles, and returns whether they have changed. What an unreadable file
    /// said before still holds. Only one thread may call this.
    fn reload_users(&self) -> bool {
        // The list comes first. `cfgctl` removes an entry after its link, so a list without it proves the links new.
        let list_file = self.paths.site_users();
        let list = SiteUsers::read(&list_file)
            .map_err(|error| format!("cannot read {}: {error}", list_file.display()));
        let web = self.read_web_users_and_links();

        let former = self.state();
        let error = list.as_ref().err().or(web.as_ref().err()).cloned();
        if error != former.read_error {
            log_new_error(&former.read_error, &error);
            self.update(|state| state.read_error.clone_from(&error));
        }
        let known = &former.admissions;
        let (web_users, links) = web.unwrap_or_else(|_| (known.web_users.clone(), known.links.clone()));
        let admissions = Arc::new(Admissions {
            list: list.unwrap_or_else(|_| known.list.clone()),
            web_users,
            links,
        });
        if admissions == *known {
            return false;
        }

        // A new rule has its roles before any process can get it.
        let mut rules = former.rules.clone();
        self.add_missing_rules(&admissions, &mut rules);
        for rule in self.access_rules.iter().chain(rules.values()) {
            rule.set_site_roles(match rule.grantee() {
                Grantee::User(uid) if self.access_rules.is_empty() => admissions.roles_with_web_role(uid),
                Grantee::User(uid) => site_roles_of(uid, &admissions.list),
                Grantee::Group(_) => Vec::new(),
            });
        }
        let limit_error = admissions.exceeded_limit();
        log_new_error(&former.limit_error, &limit_error);
        self.update(|state| {
            state.admissions = admissions.clone();
            state.rules.clone_from(&rules);
            state.limit_error.clone_from(&limit_error);
        });
        self.changes.send_replace(());
        true
    }

    fn read_web_users_and_links(&self) -> Result<(Vec<WebUser>, Vec<Link>), String> {
        let users = web_users::of_server(self.paths.data_dir())
            .map_err(|error| format!("cannot read the users in {}: {error}", web_users::PATH))?;
        if users.is_empty() {
            return Ok((users, Vec::new()));
        }
        let text = file::read(&self.links_file).map_err(|error| error.message)?;
        Ok((users, file::parse(&text)))
    }

    /// Gives a rule of its own to each listed user that has no access rule.
    fn add_missing_rules(&self, admissions: &Admissions, rules: &mut BTreeMap<u32, Arc<Rule>>) {
        for (uid, name) in admissions.users() {
            // On a host with access rules, a web user without a site is refused like any process without a rule.
            if !self.access_rules.is_empty() && admissions.list.iter().all(|listed| listed.uid != uid) {
                continue;
            }
            let subject = Subject::User(uid);
            if self.access_rules.iter().any(|rule| rule.subject == subject) {
                continue;
            }
            let new_rule = Arc::new(Rule::new(subject, name.to_owned(), Vec::new()));
            let rule = rules.entry(uid).or_insert_with(|| new_rule.clone());

            // If the name for this user id has changed, a new account has reused the id of a deleted one. Replace the
            // rule, so that the deleted user's open connections lose their roles.
            let is_same_user = admissions
                .users()
                .any(|listed| listed == (uid, rule.name.as_str()));
            if !is_same_user {
                let deleted_users_rule = std::mem::replace(rule, new_rule);
                deleted_users_rule.set_site_roles(Vec::new());
            }
        }
    }

    /// Lets the listed users reach their mirrors and the host's socket, which may still have a temporary name. Users
    /// that have left the list lose that access, unless an access rule names them.
    pub(crate) fn update_acls(&self, socket: &Path) {
        self.acl_turn.with(|()| self.rewrite_acls(socket));
    }

    fn rewrite_acls(&self, socket: &Path) {
        let former = self.state();
        let listed = BTreeSet::from_iter(former.admissions.users().map(|(uid, _)| uid));
        // A user is noted before it can connect.
        self.update(|state| state.admitted.extend(&listed));
        let mut to_revoke = Vec::from_iter(former.admitted.difference(&listed).copied().map(Grantee::User));
        to_revoke.retain(|user| self.access_rules.iter().all(|rule| rule.grantee() != *user));

        let update = |path: &Path, permissions| -> io::Result<()> {
            if !to_revoke.is_empty() {
                acl::revoke(path, &to_revoke, permissions)?;
            }
            if !listed.is_empty() {
                acl::grant(path, listed.iter().copied().map(Grantee::User), permissions)?;
            }
            Ok(())
        };
        let socket_dir = socket.with_file_name(".");
        let paths = [
            (self.paths.data_dir(), acl::SEARCH),
            (&socket_dir, acl::SEARCH),
            (socket, CONNECT_PERMISSIONS),
        ];
        let result = paths.into_iter().try_for_each(|(path, permissions)| {
            update(path, permissions).map_err(|error| {
                format!(
                    "cannot set the access control list of {}: {error}",
                    path.display()
                )
            })
        });

        let error = result.err();
        log_new_error(&former.acl_error, &error);
        let socket_group = socket.metadata().ok().map(|metadata| metadata.gid());
        self.update(|state| {
            // After a failure, the former users stay noted, so that the next attempt revokes their access.
            if error.is_none() {
                state.admitted.clone_from(&listed);
            }
            state.socket_group = socket_group.or(state.socket_group);
            state.acl_error.clone_from(&error);
        });
    }

    /// Returns the rules of the listed users that have no access rule.
    pub fn rules(&self) -> Vec<Arc<Rule>> {
        let state = self.state();
        let in_use = state.rules.values().filter(|rule| !rule.site_roles().is_empty());
        in_use.cloned().collect()
    }

    /// Returns the site user's rule for a process to which no access rule applies. It returns `None` if the user was
    /// never listed, or if the process has the wider rights of the server's group.
    pub(crate) fn rule_for_process(&self, process: &Process) -> Option<Arc<Rule>> {
        let state = self.state();
        let rule = state.rules.get(&process.uid)?;
        let is_in_group = self.admits_all_users
            || state
                .socket_group
                .is_some_and(|gid| process.groups.contains(&gid));
        if is_in_group && state.is_group_admitted {
            return None;
        }
        Some(rule.clone())
    }

    pub(crate) fn has_user(&self, uid: u32) -> bool {
        self.state().admitted.contains(&uid)
    }

    /// Returns the group of the host's socket, once that is bound.
    pub(crate) fn socket_group(&self) -> Option<u32> {
        self.state().socket_group
    }

    /// Returns a hash of the list as last read.
    pub fn digest(&self) -> u64 {
        self.state().admissions.list.digest()
    }

    /// Says why the list is not in effect.
    pub fn error(&self) -> Option<String> {
        let state = self.state();
        let errors = [&state.read_error, &state.acl_error, &state.limit_error];
        errors.into_iter().flatten().next().cloned()
    }
}

/// Returns the roles for the sites of a user.
fn site_roles_of(uid: u32, list: &SiteUsers) -> Vec<String> {
    list.iter()
        .filter(|user| user.uid == uid)
        .map(|user| SiteRole {
            environment: user.environment.as_str(),
            writes_variables: user.writes_variables,
        })
        .map(|role| role.to_string())
        .collect()
}

/// Logs an error unless it is the known one.
fn log_new_error(known: &Option<String>, new: &Option<String>) {
    if let Some(reason) = new
        && known != new
    {
        tracing::error!(
            reason,
            "the unix users of linked sites may lack their access; it will be retried"
        );
    }
}
