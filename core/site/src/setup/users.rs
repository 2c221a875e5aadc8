//! Finds the web servers and unix users that run a site, whom `cfgctl env setup` then proposes for its link.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory, and lets the users that it names read
//! them. These users get the site's secrets. So a user is proposed only if it can already read the site's dotenv files.
//!
//! `env setup` also runs the site's code in a check. It needs stronger evidence before it does that as a server's user,
//! because a site could otherwise get its code run as a neighbour.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use cfgstore_client::Error;
use cfgstore_links::deployment::list_entries;
use cfgstore_links::frameworks::{Framework, symfony};
use cfgstore_links::resolve::real_path;

use super::error::SetupError;
use crate::access::{Account, owner_of, resolve_path};
use crate::application::{SiteRecord, placeholder_links};
use crate::link::{ValueFiles, find_running_commands};
use crate::php::{PhpRuntime, jobs};

const MAX_EXAMINED_FILES: usize = 200;

/// A task that a user has in running the site.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum UserTask {
    Cron,
    Deployments,
    /// The administrator has named it.
    Named,
    /// It runs the pool or web server of this name.
    Server(String),
    RunningCommands,
    Workers,
}

/// The tasks of each user, by its id.
pub type TasksByUser = BTreeMap<u32, BTreeSet<UserTask>>;

/// The web servers and pools that can read a site's values today.
#[derive(Default)]
pub struct ServerSelection {
    /// The servers that run the site.
    pub serving: Vec<PhpRuntime>,
    /// Those of `serving` whose users may run the site's code in a check.
    pub(super) runners: Vec<PhpRuntime>,
    /// A file's group or access list admits these. They keep their access, but the site's code is not run as their
    /// user.
    pub admitted: Vec<PhpRuntime>,
    /// These can read the files too, but nothing shows that they run the site.
    pub left_out: Vec<PhpRuntime>,
}

/// The search for the servers and users of one site.
pub(super) struct UserSearch<'a> {
    site: &'a SiteRecord,
    files: ValueFiles,
    /// The path that was typed, which cron jobs may use too.
    user_path: PathBuf,
    /// The users that the command or the site's present link names.
    named: &'a BTreeSet<u32>,
}

impl<'a> UserSearch<'a> {
    pub fn new(
        site: &'a SiteRecord,
        application: &Path,
        user_path: &Path,
        named: &'a BTreeSet<u32>,
    ) -> UserSearch<'a> {
        UserSearch {
            site,
            files: ValueFiles {
                application: application.into(),
                dotenv: site.real_files.clone(),
            },
            user_path: std::path::absolute(user_path).unwrap_or_else(|_| site.root.clone()),
            named,
        }
    }

    /// Returns whether a text, such as a cron job, has a path in the site.
    pub fn is_mentioned_in(&self, text: &str) -> bool {
        jobs::absolute_paths_in(text)
            .any(|path| path.starts_with(&self.site.root) || path.starts_with(&self.user_path))
    }

    /// Like [`UserSearch::is_mentioned_in`], but also through a symbolic link. Any user may have made that link, so
    /// this must not be used to trust a user.
    pub fn is_mentioned_via_symlink(&self, text: &str) -> bool {
        let leads_here = |path: &Path| real_path(path).is_ok_and(|real| real.starts_with(&self.site.root));
        self.is_mentioned_in(text) || jobs::absolute_paths_in(text).any(leads_here)
    }

    /// Returns whether the server's user can read the site's values today, or has been named.
    fn can_read_values(&self, server: &PhpRuntime) -> bool {
        let account = server.account();
        account
            .is_some_and(|account| self.named.contains(&account.uid) || self.files.are_readable_by(&account))
    }

    /// Takes the pools that the administrator has named. Any user can give a pool of its own such a name, so one counts
    /// only if root runs its master, or if it can read the site's values already.
    pub fn select_named_pools(&self, mut pools: Vec<PhpRuntime>) -> ServerSelection {
        let has_root_master =
            |php: &PhpRuntime| php.pool.as_ref().is_some_and(|pool| pool.pool.has_root_master);
        pools.retain(|php| has_root_master(php) || self.can_read_values(php));
        ServerSelection {
            runners: pools.clone(),
            serving: pools,
            ..ServerSelection::default()
        }
    }

    /// Guesses which of this host's web servers and pools run the site. Only those that can read its values today are
    /// considered. It fails if several users remain, and nothing speaks for one of them.
    pub fn guess_site_servers(&self, mut all: Vec<PhpRuntime>) -> Result<ServerSelection, Error> {
        let all_server_users = BTreeSet::from_iter(all.iter().filter_map(|server| server.user));
        all.retain(|server| self.can_read_values(server));
        let file_owners = self.owners_of_files();
        let is_confirmed_or_owner = |server: &PhpRuntime| {
            self.is_confirmed_by_admin(server) || server.user.is_some_and(|user| file_owners.contains(&user))
        };
        let is_admitted = |server: &PhpRuntime| self.is_admitted_by_files(server);

        // Use the strongest evidence that any server has:
        // - The administrator has confirmed it, or its user owns some of the site's files.
        // - A dotenv file admits it by its group or access list.
        // - All remaining servers have the same user.
        let mut servers = ServerSelection::default();
        if all.iter().any(is_confirmed_or_owner) {
            let others: Vec<PhpRuntime>;
            (servers.serving, others) = all.into_iter().partition(is_confirmed_or_owner);
            (servers.admitted, servers.left_out) = others.into_iter().partition(is_admitted);
        } else if all.iter().any(is_admitted) {
            (servers.serving, servers.left_out) = all.into_iter().partition(is_admitted);
        } else if all.iter().all(|server| server.user == all[0].user) {
            servers.serving = all;
        } else {
            let names = all.into_iter().map(|server| server.name);
            return Err(SetupError::AmbiguousServers(names.collect()).into());
        }

        // One user may have a pool for each of its domains. If one of them can reach the site, those that are confined
        // to other folders are dropped.
        let folders = [
            self.site.root.clone(),
            self.user_path.clone(),
            self.files.application.clone(),
        ];
        let can_reach = |server: &PhpRuntime| {
            server
                .pool
                .as_ref()
                .is_none_or(|pool| pool.pool.can_reach(&folders))
        };
        let users_within_reach = BTreeSet::from_iter(
            servers
                .serving
                .iter()
                .filter(|server| can_reach(server))
                .map(|server| server.user),
        );
        servers
            .serving
            .retain(|server| can_reach(server) || !users_within_reach.contains(&server.user));

        servers.runners = self.select_runners(&servers.serving, &all_server_users, &file_owners);
        Ok(servers)
    }

    /// Returns the servers whose users may run the site's code in a check.
    ///
    /// Access to the files is not enough for that. A site can open its files to a neighbour with an access list, or
    /// hold one of that neighbour's files, and must not get its code run as that user.
    fn select_runners(
        &self,
        own: &[PhpRuntime],
        all_server_users: &BTreeSet<u32>,
        file_owners: &BTreeSet<u32>,
    ) -> Vec<PhpRuntime> {
        // A server is certain if its user owns the application, or if the administrator has confirmed it. If the owner
        // runs any server on this host, no other user is accepted on weaker grounds.
        let owner = owner_of(&self.files.application);
        let is_certain = |server: &&PhpRuntime| server.user == owner || self.is_confirmed_by_admin(server);
        let certain = Vec::from_iter(own.iter().filter(is_certain).cloned());
        let owner_has_pool = owner.is_some_and(|owner| owner != 0 && all_server_users.contains(&owner));
        if !certain.is_empty() || owner_has_pool {
            return certain;
        }

        // The directory belongs to root, or to a user who deploys and runs no server. Such a user can give a file only
        // to a group that it is in, so a server is accepted if its user or group has some of the site's files. All
        // servers are accepted if the host's servers have only one user, or if root owns all files.
        let folders = [&self.site.root, &self.files.application];
        let paths = folders.into_iter().chain(&self.site.real_files);
        let groups = BTreeSet::from_iter(paths.filter_map(|path| Some(path.metadata().ok()?.gid())));
        let is_unambiguous = all_server_users.len() == 1 || file_owners.is_empty();
        let is_likely = |server: &&PhpRuntime| {
            let has_files =
                |account: Account| file_owners.contains(&account.uid) || groups.contains(&account.gid);
            is_unambiguous || server.account().is_some_and(has_files)
        };
        own.iter().filter(is_likely).cloned().collect()
    }

    /// Returns whether the administrator has named a server's user, or has written the site's path into its pool.
    fn is_confirmed_by_admin(&self, server: &PhpRuntime) -> bool {
        let pool = server
            .pool
            .as_ref()
            .map(|pool| &pool.pool)
            .filter(|pool| pool.has_root_master);
        server.user.is_some_and(|user| self.named.contains(&user))
            || pool.is_some_and(|pool| pool.directives.values().any(|value| self.is_mentioned_in(value)))
    }

    /// Returns the users other than root who own the site's directory, its dotenv files, or the files that its requests
    /// write, such as logs.
    fn owners_of_files(&self) -> BTreeSet<u32> {
        let application = &self.files.application;
        let mut paths = vec![application.clone()];
        paths.extend(self.site.real_files.clone());
        for folder in self
            .site
            .framework
            .writable_folders()
            .iter()
            .map(|name| application.join(name))
        {
            paths.extend(list_entries(&folder).take(MAX_EXAMINED_FILES));
            paths.push(folder);
        }

        // Only files inside the site count. With a symbolic link to a neighbour's file, a site could otherwise get its
        // code run as that neighbour.
        let own = paths
            .iter()
            .filter_map(|path| resolve_path(path))
            .filter(|real| real.starts_with(&self.site.root));
        let owners = own
            .filter_map(|real| real.symlink_metadata().ok())
            .map(|metadata| metadata.uid());
        owners.filter(|owner| *owner != 0).collect()
    }

    /// Returns whether a dotenv file has the group of a server, or lets it in although it is closed to others.
    fn is_admitted_by_files(&self, server: &PhpRuntime) -> bool {
        let Some(account) = server.account().filter(|account| account.uid != 0) else {
            return false;
        };
        self.site.real_files.iter().any(|file| {
            let Ok(metadata) = file.metadata() else {
                return false;
            };
            let is_private = metadata.mode() & 0o004 == 0;
            metadata.gid() == account.gid || (is_private && account.can_read(file) == Some(true))
        })
    }

    /// Returns the site's users, with what each does for it.
    pub fn users(&self, servers: &ServerSelection) -> TasksByUser {
        let mut users = TasksByUser::new();
        for server in servers.serving.iter().chain(&servers.admitted) {
            if let Some(user) = server.user {
                users
                    .entry(user)
                    .or_default()
                    .insert(UserTask::Server(server.name.clone()));
            }
        }
        for (user, task) in self.find_command_users() {
            if self.files.are_readable_by(&Account::with_id(user)) {
                users.entry(user).or_default().insert(task);
            }
        }
        for user in self.named {
            users.entry(*user).or_insert_with(|| [UserTask::Named].into());
        }
        users
    }

    /// Adds those of the `web_users` who can read the site's values today. It is for a site that no server runs yet,
    /// whose link would otherwise shut out the web server that is started later. A link that names nobody needs none.
    pub fn add_idle_web_users(&self, web_users: &[u32], users: &mut TasksByUser) {
        if users.keys().all(|user| *user == 0) {
            return;
        }
        for user in web_users {
            if self.files.are_readable_by(&Account::with_id(*user)) {
                let task = UserTask::Server("web server".to_owned());
                users.entry(*user).or_default().insert(task);
            }
        }
    }

    /// Returns the users that may run the site's commands: deployments, cron jobs and workers.
    fn find_command_users(&self) -> BTreeSet<(u32, UserTask)> {
        let mentions_site = |text: &str| self.is_mentioned_in(text);
        let mut found = BTreeSet::new();
        let mut add = |users: Vec<u32>, task: UserTask| {
            found.extend(users.into_iter().map(|user| (user, task.clone())))
        };

        let folders = [&self.files.application, &self.site.root];
        add(
            folders
                .into_iter()
                .filter_map(|folder| owner_of(folder))
                .collect(),
            UserTask::Deployments,
        );
        add(jobs::find_system_cron_users(mentions_site), UserTask::Cron);
        add(jobs::find_service_users(mentions_site), UserTask::Workers);

        // Any user can start a command or have a crontab. The only evidence for such a user is that it can read the
        // site's dotenv files. That proves nothing if these are just Symfony's committed defaults.
        let is_uncommitted =
            |file: &String| self.site.framework != Framework::Symfony || !symfony::is_committed(file);
        if self.site.files.iter().any(is_uncommitted) {
            add(jobs::find_crontab_owners(mentions_site), UserTask::Cron);
            let commands = find_running_commands(&placeholder_links(&self.site.directories));
            add(
                commands.iter().map(|command| command.user).collect(),
                UserTask::RunningCommands,
            );
        }
        found
    }
}
