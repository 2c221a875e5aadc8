//! Gives the unix users that links name their environments, through the [list](SiteUsers) of this host's server.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, fchown};
use std::time::{Duration, Instant};

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Client, ErrorKind, cause};
use cfgstore_join::pb;
use cfgstore_links::Link;
use cfgstore_links::site_users::{SiteUser, SiteUsers, check_name};
use cfgstore_os::{StagedFile, User};
use cfgstore_saved::Folder;

use crate::arguments::Connection;
use crate::arguments::env::NewLink;
use crate::clients;
use crate::failure::Failure;
use crate::time::seconds;
use crate::views::host_server::{HostServer, expected_place};

const POLL_PAUSE: Duration = Duration::from_millis(50);
/// The server reads the list once a second.
const READ_TIME: Duration = Duration::from_secs(2);

/// Returns the users of a new line, and whether each may change the variables. `repeated` are the lines that it replaces.
pub fn of_arguments(arguments: &NewLink, repeated: &[&Link]) -> Result<BTreeMap<String, bool>, Failure> {
    let earlier = repeated.iter().flat_map(|it| it.users());
    let mut users = BTreeMap::from_iter(earlier.map(|(name, writes)| (name.to_owned(), writes)));
    users.retain(|name, _| !arguments.removed_users.iter().any(|it| is_same(it, name)));
    for (names, writes) in [(&arguments.users, false), (&arguments.writers, true)] {
        for name in names {
            if User::id_of(name).is_none_or(|it| it == u32::MAX) {
                return Err(Failure::invalid(
                    cause!("the unix user {name} does not exist")
                        .hint("name the user of the site's pool, cron jobs or deployments"),
                ));
            } else if arguments.removed_users.iter().any(|it| is_same(it, name)) {
                return Err(Failure::invalid(
                    cause!("the command both adds and removes the unix user {name}")
                        .hint("give only one of these options"),
                ));
            }
            users.retain(|known, _| !is_same(known, name));
            // The server takes another name for another user, and cuts off the first one's connections.
            let usual = User::id_of(name).and_then(|it| check_name(&User::name_of(it)).ok());
            users.insert(usual.unwrap_or_else(|| name.clone()), writes);
        }
    }
    Ok(users)
}

fn is_same(one: &str, other: &str) -> bool {
    one == other || User::id_of(one).is_some_and(|it| Some(it) == User::id_of(other))
}

/// Says where `--no-unix-user` has had no effect. `all` are the links after the change.
pub fn unremoved(arguments: &NewLink, replaced: &[Link], all: &[Link]) -> Vec<String> {
    let describe = |name: &String| {
        let has_user = |link: &Link| link.users().any(|(it, _)| is_same(it, name));
        match all
            .iter()
            .find(|it| it.environment() == arguments.environment.as_str() && has_user(it))
        {
            Some(other) => Some(format!(
                "the unix user {name} keeps its access through the link of {}",
                other.directory.display()
            )),
            None => (!replaced.iter().any(has_user)).then(|| format!("the link had no unix user {name}")),
        }
    };
    arguments.removed_users.iter().filter_map(describe).collect()
}

/// The entries of the environments that one command links or unlinks. The lock of the links also guards the list.
pub struct Admissions {
    environments: BTreeSet<Name>,
    paths: HostPaths,
    /// `None` while the server is stopped. It reads the list when it starts.
    server: Option<Client>,
    timeout: Duration,
}

impl Admissions {
    /// Returns `None` if none of these links has users. An interrupted or older `link` can leave users in the list that
    /// no link names, so those count too if the command `removes` users.
    pub async fn of<'a>(
        connection: &Connection,
        links: impl IntoIterator<Item = &'a Link>,
        removes: bool,
    ) -> Result<Option<Admissions>, Failure> {
        let options = clients::options(connection, false).ok().filter(|_| removes);
        let listed = options
            .and_then(|it| SiteUsers::read(&expected_place(&it)?.0.site_users()).ok())
            .unwrap_or_default();
        let is_listed = |link: &Link| {
            listed
                .iter()
                .any(|it| it.environment.as_str() == link.environment())
        };
        let with_users = links
            .into_iter()
            .filter(|it| it.users().next().is_some() || is_listed(it));
        let environments = BTreeSet::from_iter(with_users.filter_map(|it| it.environment().parse().ok()));
        if environments.is_empty() {
            return Ok(None);
        }
        let Some(HostServer { paths, status }) = HostServer::find(connection).await else {
            return Err(Failure::invalid(
                cause!("a link's unix users need this host's own cfgstored")
                    .hint("start it, and run the command without a login or the endpoints of members"),
            ));
        };
        if status.as_ref().is_some_and(|it| it.site_users_digest.is_none()) {
            return Err(Failure::invalid(
                cause!("this host's cfgstored does not take unix users from this command")
                    .hint("use sudo; if the server is older than 0.5, upgrade and restart it"),
            ));
        }
        Ok(Some(Admissions {
            environments,
            paths,
            server: status.map(|_| clients::connect_running(connection)).transpose()?,
            timeout: seconds(connection.timeout).saturating_add(READ_TIME),
        }))
    }

    fn failure(&self, action: &str, error: &io::Error) -> Failure {
        Failure::invalid(cause!(
            "cannot {action} {}: {error}",
            self.paths.site_users().display()
        ))
    }

    /// Returns the present list, and the one that `links` ask for.
    fn plan(&self, links: &[Link]) -> Result<[SiteUsers; 2], Failure> {
        let present = SiteUsers::read(&self.paths.site_users()).map_err(|it| self.failure("read", &it))?;
        let mut entries = Vec::new();
        for link in links {
            let Some(environment) = link
                .environment()
                .parse()
                .ok()
                .filter(|it| self.environments.contains(it))
            else {
                continue;
            };
            for (name, writes_variables) in link.users() {
                // A directory service that is down must not cost a user its access.
                let known = || {
                    present
                        .iter()
                        .find(|it| it.name == name && User::with_id(it.uid).is_none())
                };
                let uid = User::id_of(name)
                    .or_else(|| Some(known()?.uid))
                    .filter(|it| *it != 0);
                entries.extend(uid.map(|uid| SiteUser {
                    uid,
                    name: name.to_owned(),
                    environment: environment.clone(),
                    writes_variables,
                }));
            }
        }
        // A new user often gets the id of a deleted one, and must not inherit its sites.
        let is_of_predecessor = |old: &SiteUser| {
            entries.iter().any(|it| it.uid == old.uid && it.name != old.name)
                && User::id_of(&old.name) != Some(old.uid)
        };
        let mut wanted = present.clone();
        wanted.retain(|it| !self.environments.contains(&it.environment) && !is_of_predecessor(it));
        for entry in entries {
            wanted.add(entry).map_err(|limit| {
                Failure::invalid(
                    cause!("nothing was changed, because {limit}")
                        .hint("remove one with --no-unix-user, or use another host"),
                )
            })?;
        }
        Ok([present, wanted])
    }

    /// Gives the users of `links` their access. A forced command goes on without the server's answer, and gets a warning.
    pub async fn admit(&self, links: &[Link], is_forced: bool) -> Result<Option<String>, Failure> {
        let admitting = async {
            self.prepare(links).await?;
            self.apply(links).await
        };
        match admitting.await {
            Err(failure) if is_forced => {
                self.write(links)?;
                Ok(Some(format!(
                    "the link's unix users may lack their access: {}",
                    failure.message()
                )))
            }
            result => result.map(|()| None),
        }
    }

    /// Takes their access from the users that no link names, and returns a warning for each.
    pub async fn settle(&self, links: &[Link]) -> Result<Vec<String>, Failure> {
        let [present, wanted] = self.plan(links)?;
        self.apply(links).await?;
        let verb = if self.server.is_some() {
            "has lost"
        } else {
            "loses, once cfgstored starts,"
        };
        let is_removed = |old: &&SiteUser| {
            wanted
                .iter()
                .all(|it| it.uid != old.uid || it.environment != old.environment)
        };
        let describe = |SiteUser {
                            name, environment, ..
                        }: &SiteUser| {
            format!(
                "the unix user {name} {verb} its access to {environment} through a link; if it may have kept the keys, run \
                 `cfgctl env rotate {environment}`, and change the passwords"
            )
        };
        for user in present.iter().filter(is_removed) {
            let folder = Folder::of_mirror(&self.paths.site_link(user.uid));
            folder.remove(&user.environment).map_err(|error| {
                Failure::invalid(cause!(
                    "cannot remove the copy of {} that was saved for {}: {error}",
                    user.environment,
                    user.name
                ))
            })?;
        }
        Ok(present.iter().filter(is_removed).map(describe).collect())
    }

    /// Fails if `links` exceed a limit, or add a user while a member would not know its role.
    async fn prepare(&self, links: &[Link]) -> Result<(), Failure> {
        let [present, wanted] = self.plan(links)?;
        let has_new = wanted.iter().any(|new| present.iter().all(|it| it != new));
        let Some(client) = self.server.as_ref().filter(|_| has_new) else {
            return Ok(());
        };
        match client.enable_sites(&pb::EnableSitesRequest {}).await {
            Err(error) if error.kind == ErrorKind::Unsupported => Err(error
                .with_hint("--unix-user needs version 0.5 on every member")
                .into()),
            result => Ok(result.map(drop)?),
        }
    }

    /// Makes the list agree with `links`, and returns its digest if that has changed it.
    fn write(&self, links: &[Link]) -> Result<Option<u64>, Failure> {
        let [present, wanted] = self.plan(links)?;
        if present == wanted {
            return Ok(None);
        }
        let write = || {
            let server = self.paths.lock().metadata()?;
            let mut staged = StagedFile::with_suffix(&self.paths.site_users(), ".tmp", 0o600)?;
            fchown(&staged.file, Some(server.uid()), None)?;
            staged.file.write_all(wanted.to_text().as_bytes())?;
            staged.commit()
        };
        write().map_err(|it| self.failure("write", &it))?;
        Ok(Some(wanted.digest()))
    }

    /// Like [`Admissions::write`], and waits until a running server obeys the list.
    async fn apply(&self, links: &[Link]) -> Result<(), Failure> {
        let (Some(digest), Some(client)) = (self.write(links)?, &self.server) else {
            return Ok(());
        };
        let began = Instant::now();
        loop {
            let status = client.agent_status().await?.unwrap_or_default();
            let reason = match status.site_users_error.as_str() {
                "" if status.site_users_digest == Some(digest) => return Ok(()),
                "" => "it has not read their list",
                reason => reason,
            };
            if began.elapsed() > self.timeout {
                return Err(Failure::unreachable(
                    cause!("cfgstored has not applied the link's unix users: {reason}")
                        .hint("see `cfgctl doctor` and the server's log"),
                ));
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
    }

    /// Without authentication, a port serves every local user.
    pub async fn open_port(&self) -> Option<String> {
        let client = self
            .server
            .as_ref()
            .filter(|_| self.paths.is_networked() && !self.paths.has_joined())?;
        let identity = client.identity().await.ok()?;
        (!identity.auth_enabled).then(|| {
            "the store has a port and no authentication, so every unix user can take it over; run `cfgctl auth init`".to_owned()
        })
    }
}
