//! Admits the [unix users of sites](cfgstore_links::site_users) while the server runs.
//!
//! They only gain rights. A user with a [rule](super::rules) has its site's roles beside that rule's. Any other gets a
//! rule of its own, which applies unless the server's group admits the process. No failure here stops the server.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};

use cfgstore_client::host::{HostPaths, Process, Subject};
use cfgstore_common::IgnorePoison;
use cfgstore_links::site_users::SiteUsers;
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_store::SiteRole;
use tokio::sync::watch;

use super::rule::Rule;
use crate::config::HostConfig;

const CONNECT: u16 = acl::READ | acl::WRITE;

#[derive(Debug)]
pub(crate) struct Sites {
    paths: HostPaths,
    socket: PathBuf,
    admits_all_users: bool,
    /// The host's access rules.
    fixed: Arc<[Arc<Rule>]>,
    state: Mutex<State>,
    /// Whether the main mirror admits the server's group.
    pub is_group_admitted: AtomicBool,
    /// Signals that the roles have changed.
    pub changes: watch::Sender<()>,
}

#[derive(Debug, Default)]
struct State {
    list: SiteUsers,
    /// A removed user's rule stays without roles, or a connection in the socket's queue would count as the group's.
    rules: BTreeMap<u32, Arc<Rule>>,
    /// The users that the access control lists may name.
    admitted: BTreeSet<u32>,
    socket_group: Option<u32>,
    read_error: Option<String>,
    acl_error: Option<String>,
}

impl Sites {
    pub fn load(config: &HostConfig, fixed: Arc<[Arc<Rule>]>) -> Sites {
        let paths = config.paths();
        let admitted = paths.site_links().into_iter().map(|(uid, _)| uid).collect();
        let sites = Sites {
            socket: config.socket_path(),
            admits_all_users: config.admits_all_users,
            state: Mutex::new(State {
                admitted,
                ..State::default()
            }),
            is_group_admitted: (fixed.is_empty() && acl::group_may_search(&paths.mirror_link())).into(),
            changes: watch::Sender::default(),
            fixed,
            paths,
        };
        sites.read_list();
        sites
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().ignore_poison()
    }

    /// Follows the file, and returns whether the roles have changed.
    pub fn refresh(&self) -> bool {
        let has_changed = self.read_list();
        if has_changed || self.state().acl_error.is_some() {
            self.open_paths(&self.socket);
        }
        has_changed
    }

    /// An unreadable file changes nothing.
    fn read_list(&self) -> bool {
        let file = self.paths.site_users();
        let read = SiteUsers::read(&file).map_err(|error| format!("cannot read {}: {error}", file.display()));
        let mut state = self.state();
        note(&mut state.read_error, read.as_ref().err().cloned());
        let Some(list) = read.ok().filter(|it| *it != state.list) else {
            return false;
        };
        for user in list.iter() {
            let subject = Subject::User(user.uid);
            if self.fixed.iter().all(|it| it.subject != subject) {
                let new = Arc::new(Rule::new(subject, user.name.clone(), Vec::new()));
                let known = state.rules.entry(user.uid).or_insert_with(|| new.clone());
                // A new user may have the id of a deleted one.
                if list.iter().all(|it| it.uid != user.uid || it.name != known.name) {
                    std::mem::replace(known, new).set_site_roles(Vec::new());
                }
            }
        }
        for rule in self.fixed.iter().chain(state.rules.values()) {
            let own = list.iter().filter(|it| rule.grantee() == Grantee::User(it.uid));
            let roles = own.map(|it| SiteRole {
                environment: it.environment.as_str(),
                writes_variables: it.writes_variables,
            });
            rule.set_site_roles(roles.map(|it| it.to_string()).collect());
        }
        state.list = list;
        self.changes.send_replace(());
        true
    }

    /// Lets the users reach their mirrors and the host's socket, which may still have a temporary name.
    pub fn open_paths(&self, socket: &Path) {
        let mut state = self.state();
        let wanted = state.list.user_ids();
        state.admitted.extend(&wanted);
        let mut former = Vec::from_iter(state.admitted.difference(&wanted).copied().map(Grantee::User));
        former.retain(|user| self.fixed.iter().all(|it| it.grantee() != *user));
        let update = |path: &Path, permissions| -> io::Result<()> {
            if !former.is_empty() {
                acl::revoke(path, &former, permissions)?;
            }
            if !wanted.is_empty() {
                acl::grant(path, wanted.iter().copied().map(Grantee::User), permissions)?;
            }
            Ok(())
        };
        let socket_dir = socket.with_file_name(".");
        let paths = [
            (self.paths.data_dir(), acl::SEARCH),
            (&socket_dir, acl::SEARCH),
            (socket, CONNECT),
        ];
        let result = paths.into_iter().try_for_each(|(path, permissions)| {
            update(path, permissions).map_err(|error| {
                format!(
                    "cannot set the access control list of {}: {error}",
                    path.display()
                )
            })
        });
        if result.is_ok() {
            state.admitted = wanted;
        }
        state.socket_group = socket.metadata().map(|it| it.gid()).ok().or(state.socket_group);
        note(&mut state.acl_error, result.err());
    }

    /// Returns the rules of the users that have no access rule.
    pub fn rules(&self) -> Vec<Arc<Rule>> {
        let state = self.state();
        state
            .rules
            .values()
            .filter(|it| !it.site_roles().is_empty())
            .cloned()
            .collect()
    }

    /// Returns the rule of a process to which no access rule applies.
    pub fn rule_of(&self, process: &Process) -> Option<Arc<Rule>> {
        let state = self.state();
        let rule = state.rules.get(&process.uid)?;
        let is_in_group =
            self.admits_all_users || state.socket_group.is_some_and(|it| process.groups.contains(&it));
        let has_rights_of_group = is_in_group && self.is_group_admitted.load(Relaxed);
        (!has_rights_of_group).then(|| rule.clone())
    }

    pub fn has_user(&self, uid: u32) -> bool {
        self.state().admitted.contains(&uid)
    }

    /// Returns the group of the host's socket, once that is bound.
    pub fn socket_group(&self) -> Option<u32> {
        self.state().socket_group
    }

    pub fn digest(&self) -> u64 {
        self.state().list.digest()
    }

    /// Says why the list is not in effect.
    pub fn error(&self) -> Option<String> {
        let state = self.state();
        state.read_error.clone().or_else(|| state.acl_error.clone())
    }
}

/// Logs each error once.
fn note(known: &mut Option<String>, new: Option<String>) {
    if let Some(reason) = new.as_ref().filter(|_| *known != new) {
        tracing::error!(
            reason,
            "the unix users of linked sites may lack their access; it will be retried"
        );
    }
    *known = new;
}
