//! Gives the unix users that links name access to their environments, and takes it away again.
//!
//! A *link* is a line in this host's file of links that gives an environment's variables to the PHP scripts in a
//! directory. The host's server keeps a separate *mirror*, a copy of the store in shared memory, for each user that a
//! link names, with only that user's environments. It learns of these users from a [list](SiteUsers) in its data
//! directory. This file keeps that list in step with the links, and waits until the server has applied it.
//!
//! A link that names nobody stands for the [users of web servers](cfgstore_links::web_users), so they get entries too.
//!
//! A command calls [`UserAccess::grant`] before it writes new links, and [`UserAccess::revoke_unlinked`] after any
//! change.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Client, Result};
use cfgstore_join::pb::RotateDataKeyRequest;
use cfgstore_link_values::disk::SavedFolder;
use cfgstore_links::Link;
use cfgstore_links::site_users::{SiteUser, SiteUsers};
use cfgstore_links::web_users::WebUser;
use cfgstore_os::User;

use super::file::LinksFile;
use super::finding::LinkFinding;
use super::web_users::find_web_users;
use crate::access::host_files;
use crate::host_server::{HostServer, StoreAccess};

const STATUS_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The server reads the list once a second.
const LIST_RELOAD_ALLOWANCE: Duration = Duration::from_secs(2);

/// Changes the list's entries for the environments that one command links or unlinks. The lock of the links also guards
/// the list.
pub(super) struct UserAccess {
    /// The environments whose entries this command may change.
    environments: BTreeSet<Name>,
    web_users: Vec<WebUser>,
    paths: HostPaths,
    /// `None` while the server is stopped. It reads the list when it starts.
    server: Option<Client>,
    timeout: Duration,
}

/// Why the access of a link's users could not be changed. `wording/link.rs` turns it into an error with a hint.
pub(crate) enum UserAccessError {
    NoHostServer,
    /// The server does not show the list to this caller.
    ListHidden,
    ListUnreadable(PathBuf, io::Error),
    ListUnwritable(PathBuf, io::Error),
    /// The list would exceed the limit that this text describes.
    LimitExceeded(String),
    /// The server has not applied the list in time. `server_error` is empty if it has reported no error.
    NotApplied {
        server_error: String,
    },
    SavedCopyNotRemoved {
        user: SiteUser,
        error: io::Error,
    },
}

/// The server's current list, and the one that some links ask for.
struct UserLists {
    current: SiteUsers,
    wanted: SiteUsers,
}

impl UserAccess {
    /// Prepares to change the list for the environments of `links`. Returns `None` if none of these links has users.
    ///
    /// An interrupted `link` command can leave users in the list that no link names. With `removes_users`, an
    /// environment with such a leftover user is included too, so that the user can be removed.
    pub async fn prepare(
        store: &StoreAccess,
        links: &[Link],
        removes_users: bool,
    ) -> Result<Option<UserAccess>> {
        let listed_users = match store.host_paths() {
            Some(paths) if removes_users => SiteUsers::read(&paths.site_users()).unwrap_or_default(),
            _ => SiteUsers::default(),
        };
        let web_users = find_web_users(store).await;
        let has_users = |link: &&Link| {
            link.users().next().is_some()
                || !web_users.is_empty()
                || listed_users
                    .iter()
                    .any(|user| user.environment.as_str() == link.environment())
        };
        let names = links
            .iter()
            .filter(has_users)
            .filter_map(|link| link.environment().parse().ok());
        let environments = BTreeSet::from_iter(names);
        UserAccess::new(store, environments, web_users).await
    }

    /// Prepares to change the list for the environments that `links` give to a new web user.
    pub async fn prepare_for(
        store: &StoreAccess,
        links: &[Link],
        user: &WebUser,
    ) -> Result<Option<UserAccess>> {
        let web_users = find_web_users(store).await;
        if !web_users.contains(user) {
            return Ok(None);
        }
        UserAccess::new(store, user.own_environments(links), web_users).await
    }

    async fn new(
        store: &StoreAccess,
        environments: BTreeSet<Name>,
        web_users: Vec<WebUser>,
    ) -> Result<Option<UserAccess>> {
        if environments.is_empty() {
            return Ok(None);
        }

        let (Some(HostServer { paths, status }), Some(options)) = (store.host_server().await, &store.options)
        else {
            return Err(UserAccessError::NoHostServer.into());
        };
        if status
            .as_ref()
            .is_some_and(|status| status.site_users_digest.is_none())
        {
            return Err(UserAccessError::ListHidden.into());
        }

        Ok(Some(UserAccess {
            environments,
            web_users,
            paths,
            server: status.map(|_| Client::new(options.clone())).transpose()?,
            timeout: store.timeout.saturating_add(LIST_RELOAD_ALLOWANCE),
        }))
    }

    /// Gives the users of `links` their access. If that fails and the command `is_forced`, it writes the list without
    /// waiting for the server, and returns a warning.
    pub async fn grant(&self, links: &[Link], is_forced: bool) -> Result<Option<LinkFinding>> {
        let granting = async { self.write_list_and_wait(&self.read_lists(links)?).await };
        match granting.await {
            Err(error) if is_forced => {
                self.write_list(&self.read_lists(links)?)?;
                Ok(Some(LinkFinding::UsersMayLackAccess(error.message)))
            }
            result => result.map(|()| None),
        }
    }

    /// Revokes the access of the users that no link names now. It locks the file of links, so the caller must not hold
    /// that lock. A failure is returned as a finding.
    pub async fn revoke_unlinked(&self) -> Vec<LinkFinding> {
        let revoking = async {
            let file = LinksFile::lock()?;
            self.remove_unlinked_entries(&file.links()).await
        };
        revoking
            .await
            .unwrap_or_else(|error| vec![LinkFinding::UserMayKeepAccess(error.message)])
    }

    /// Rotates the encryption key of each environment to which a user has lost its access, and notes that in the finding.
    /// It fails if the server is stopped, or on an application host, whose root does not administer the store.
    pub async fn rotate_lost_keys(&self, findings: &mut [LinkFinding]) {
        let Some(server) = &self.server else { return };
        let mut outcomes = BTreeMap::<String, bool>::new();
        for finding in findings {
            let LinkFinding::LostAccess {
                environment,
                is_rotated,
                ..
            } = finding
            else {
                continue;
            };
            if let Some(has_succeeded) = outcomes.get(environment.as_str()) {
                *is_rotated = *has_succeeded;
                continue;
            }
            *is_rotated = rotate_data_key(server, environment).await;
            outcomes.insert(environment.clone(), *is_rotated);
        }
    }

    /// Removes the entries that `links` do not ask for, and the copies of their environments that were saved for those
    /// users.
    async fn remove_unlinked_entries(&self, links: &[Link]) -> Result<Vec<LinkFinding>> {
        let lists = self.read_lists(links)?;
        self.write_list_and_wait(&lists).await?;
        let UserLists { current, wanted } = lists;

        let is_still_wanted = |old: &SiteUser| {
            wanted
                .iter()
                .any(|new| new.uid == old.uid && new.environment == old.environment)
        };
        let mut findings = Vec::new();
        for user in current.iter().filter(|user| !is_still_wanted(user)) {
            let folder = SavedFolder::of_mirror(&self.paths.site_link(user.uid));
            let environment = user.environment.clone();
            if let Err(error) =
                host_files::run_as_server_user(&self.paths, move || folder.remove(&environment))
            {
                let user = user.clone();
                return Err(UserAccessError::SavedCopyNotRemoved { user, error }.into());
            }

            findings.push(LinkFinding::LostAccess {
                user: user.name.clone(),
                environment: user.environment.to_string(),
                is_immediate: self.server.is_some(),
                is_rotated: false,
            });
        }
        Ok(findings)
    }

    /// Reads the current list, and works out the wanted one: in it, the entries for this command's environments are
    /// replaced with those that `links` ask for.
    fn read_lists(&self, links: &[Link]) -> Result<UserLists> {
        let current = SiteUsers::read(&self.paths.site_users())
            .map_err(|error| UserAccessError::ListUnreadable(self.paths.site_users(), error))?;
        let entries = Vec::from_iter(links.iter().flat_map(|link| self.wanted_entries(link, &current)));

        // A new user often gets the id of a deleted one, and must not inherit its sites. So an old entry is dropped if
        // a new entry has its id under another name, and the old name no longer has that id.
        let is_of_deleted_user = |old: &SiteUser| {
            entries
                .iter()
                .any(|new| new.uid == old.uid && new.name != old.name)
                && User::id_of(&old.name) != Some(old.uid)
        };
        let mut wanted = current.clone();
        wanted.retain(|user| !self.environments.contains(&user.environment) && !is_of_deleted_user(user));

        for entry in entries {
            wanted
                .add(entry)
                .map_err(|limit| UserAccessError::LimitExceeded(limit.to_string()))?;
        }
        Ok(UserLists { current, wanted })
    }

    /// Returns the entries that a link asks for, if its environment is one of this command's. Root needs none.
    fn wanted_entries(&self, link: &Link, current: &SiteUsers) -> Vec<SiteUser> {
        let environment = link.environment().parse().ok();
        let Some(environment) = environment.filter(|name| self.environments.contains(name)) else {
            return Vec::new();
        };

        let entry = |(name, writes_variables): (&str, bool)| {
            // If neither the name nor its listed id can be looked up, keep that id. A directory service such as LDAP
            // may be down, which must not cost a user its access.
            let is_unresolvable = |user: &&SiteUser| user.name == name && User::with_id(user.uid).is_none();
            let uid = User::id_of(name).or_else(|| Some(current.iter().find(is_unresolvable)?.uid))?;
            (uid != 0).then(|| SiteUser {
                uid,
                name: name.to_owned(),
                environment: environment.clone(),
                writes_variables,
            })
        };
        if link.users().next().is_none() {
            return Vec::from_iter(self.web_users.iter().filter_map(|user| user.entry_for(link)));
        }
        link.users().filter_map(entry).collect()
    }

    /// Writes the wanted list if it differs from the current one, and returns its digest.
    fn write_list(&self, UserLists { current, wanted }: &UserLists) -> Result<u64> {
        if current == wanted {
            return Ok(wanted.digest());
        }

        // The owner of the server's lock file is the server's user, who must be able to read the list.
        let server = self.paths.lock().metadata();
        let written = server.and_then(|server| {
            host_files::write_for_server(&self.paths.site_users(), server.uid(), &wanted.to_text())
        });
        written.map_err(|error| UserAccessError::ListUnwritable(self.paths.site_users(), error))?;
        Ok(wanted.digest())
    }

    /// Like [`UserAccess::write_list`], and waits until a running server has applied the list. It also waits for an
    /// unchanged list, because the command that wrote it may have been interrupted or have timed out.
    async fn write_list_and_wait(&self, lists: &UserLists) -> Result<()> {
        let is_unchanged = lists.current == lists.wanted;
        let digest = self.write_list(lists)?;
        let Some(client) = &self.server else {
            return Ok(());
        };

        let started_at = Instant::now();
        loop {
            // The server reports the digest of the list that it has applied, and an error text that is empty if all is
            // well.
            let status = client.agent_status().await?.unwrap_or_default();
            let server_error = status.site_users_error;
            // An error about an unchanged list is older than this command, and `doctor` reports it.
            if status.site_users_digest == Some(digest) && (server_error.is_empty() || is_unchanged) {
                return Ok(());
            }
            if started_at.elapsed() > self.timeout {
                return Err(UserAccessError::NotApplied { server_error }.into());
            }
            tokio::time::sleep(STATUS_POLL_INTERVAL).await;
        }
    }
}

/// Gives an environment a new data key, because a user has lost its right to the old one. Returns whether it has.
pub(super) async fn rotate_data_key(server: &Client, environment: &str) -> bool {
    let request = RotateDataKeyRequest {
        environment: environment.to_owned(),
        recovery_key_lost: false,
    };
    server.rotate_data_key(&request).await.is_ok()
}
