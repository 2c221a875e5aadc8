//! `cfgctl env admit`: makes a unix user a [web user](cfgstore_links::web_users), and ends its membership of the
//! administrators' group.
//!
//! No request may fail meanwhile. So the user leaves the group only after a trial without the group has shown that it
//! has its own mirror and saved copies, and that the members accept its calls.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::environment::{Name, Stored};
use cfgstore_client::host::{HostPaths, Subject};
use cfgstore_client::{Address, Client, Error, ErrorKind, Options};
use cfgstore_link_values::disk::SavedFolder;
use cfgstore_links::web_users::{self, GROUP, WebUser};
use cfgstore_links::{Link, file};
use cfgstore_mirror::{Reader, acl};
use cfgstore_os::{User, group_id};
use cfgstore_store::WebRole;

use super::admissions::{UserAccess, rotate_data_key};
use super::file::LinksFile;
use super::group::GroupUser;
use crate::access::{Account, LaunchError, Launcher, Process, host_files};
use crate::host_server::{SERVICES, StoreAccess, expected_paths_and_socket};
use crate::php::{HostPhp, PhpScope, StoreProgram};

const TRIAL_INTERVAL: Duration = Duration::from_millis(100);
/// The time in addition to --timeout, for the server to read the list and save the copies, or for requests to end.
const WAIT_ALLOWANCE: Duration = Duration::from_secs(10);
/// PHP's settings that name a file which its workers read.
const FILE_SETTINGS: [&str; 5] = ["keyring", "password_file", "ca_file", "cert_file", "key_file"];
const CLIENT_SETTINGS: &str = "/etc/cfgstore/client.conf";

/// The result of admitting a user.
pub struct Admission {
    pub user: String,
    /// The environments whose links give it their variables.
    pub own: BTreeSet<Name>,
    /// The environments whose links name only other users.
    pub closed: BTreeSet<Name>,
    pub has_left_group: bool,
    /// The environments whose data keys it has lost with the group, and whether each has a new one.
    pub rotations: BTreeMap<Name, bool>,
    /// Its processes that still have the group, such as queue workers.
    pub remaining: Vec<Process>,
}

/// Why a user was not admitted, or stays in the group. `wording/web_users.rs` turns it into an error with a hint.
pub(crate) enum AdmitError {
    NoGroup,
    NoLocalUser,
    /// It is root, or the group is its primary one.
    NeedsNoAdmission,
    TooManyUsers,
    ListFailed(io::Error),
    ServerDown,
    /// An access rule for the group gives it its rights.
    GroupRule {
        rules: PathBuf,
    },
    /// A pool's setting `cfgstore.environment` names an environment that no link gives to the user.
    UnlinkedPool {
        pool: String,
        environment: Name,
    },
    /// It can read this file only through the group.
    FileOfGroup(PathBuf),
    TrialFailed(TrialFailure),
    Program(LaunchError),
}

/// What a user lacks without the group.
pub(crate) enum TrialFailure {
    Call(String),
    /// The members do not know the role for ordinary keys.
    Role,
    Mirror,
    SavedCopy(Name),
}

/// A running server whose data directory is open to the group.
struct GroupServer {
    store: StoreAccess,
    paths: HostPaths,
    socket: PathBuf,
}

/// The admission of one user.
struct Admitter {
    user: WebUser,
    gid: u32,
    timeout: Duration,
}

/// Admits a user. It is safe to repeat.
pub async fn admit_web_user(name: &str, store: &StoreAccess) -> Result<Admission, Error> {
    // The lock of the links also guards the two lists of users.
    let links_file = LinksFile::lock()?;
    let links = links_file.links();
    let admitter = Admitter::new(name, store.timeout).map_err(|error| error.for_user(name))?;
    let in_group = GroupUser::find(admitter.user.uid);

    let servers = find_group_servers(store).await;
    if in_group.is_some() {
        let checked = admitter.check_needs(&servers, &links);
        checked.map_err(|error| error.for_user(name))?;
    }
    admitter.add_to_list().map_err(|error| error.for_user(name))?;
    for server in &servers {
        if let Some(user_access) = UserAccess::prepare_for(&server.store, &links, &admitter.user).await? {
            let is_forced = false;
            user_access.grant(&links, is_forced).await?;
        }
        let tried = admitter.wait_for_access(server, &links).await;
        tried.map_err(|failure| AdmitError::TrialFailed(failure).for_user(name))?;
    }

    if let Some(in_group) = &in_group {
        let left = admitter.leave_group(in_group);
        left.map_err(|error| AdmitError::Program(error).for_user(name))?;
    }
    let Admitter { user, .. } = admitter;
    let own = user.own_environments(&links);
    let mut rotations = BTreeMap::new();
    if in_group.is_some() {
        for server in servers.iter().filter(|server| server.shares_keys()) {
            rotations.extend(server.rotate_data_keys_except(&own, &links).await);
        }
    }
    Ok(Admission {
        own,
        rotations,
        closed: user.closed_environments(&links),
        has_left_group: in_group.is_some_and(|in_group| in_group.is_member),
        remaining: GroupUser::find(user.uid).map_or_else(Vec::new, |in_group| in_group.programs),
        user: user.name,
    })
}

/// Returns the running servers that admit the group: the command's own, and those of the services, which PHP may use
/// instead.
async fn find_group_servers(store: &StoreAccess) -> Vec<GroupServer> {
    let own = store.options.as_ref().and_then(expected_paths_and_socket);
    let own_socket = own.map(|(_paths, socket)| socket);
    let sockets = own_socket
        .into_iter()
        .chain(SERVICES.map(|service| service.socket.into()));

    let mut servers: Vec<GroupServer> = Vec::new();
    for socket in sockets {
        let store = StoreAccess {
            options: Some(socket_options(&socket, store.timeout)),
            timeout: store.timeout,
        };
        if let Some(server) = store.host_server().await
            && server.status.is_some()
            && web_users::applies_to(server.paths.data_dir())
            && servers.iter().all(|known| known.paths != server.paths)
        {
            let paths = server.paths;
            servers.push(GroupServer { store, paths, socket });
        }
    }
    servers
}

fn socket_options(socket: &Path, timeout: Duration) -> Options {
    Options {
        address: Address::Unix(socket.to_owned()),
        autostart: false,
        call_timeout: timeout,
        ..Options::default()
    }
}

impl GroupServer {
    /// Returns whether the group has keys here. With access rules or authentication, it may have only the socket.
    fn shares_keys(&self) -> bool {
        acl::group_may_search(&self.paths.mirror_link())
    }

    /// Replaces the data keys that the group has here, and returns for each environment whether that has succeeded.
    /// It fails on an application host, whose root does not administer the store.
    async fn rotate_data_keys_except(&self, own: &BTreeSet<Name>, links: &[Link]) -> BTreeMap<Name, bool> {
        let mut rotations = BTreeMap::new();
        let Some((client, environments)) = self.list_environments().await else {
            // The host's own files still name the environments whose keys it has used.
            let linked = links.iter().filter_map(|link| link.environment().parse().ok());
            let saved = SavedFolder::of_mirror(&self.paths.mirror_link()).environments();
            let lost = linked.chain(saved).filter(|name| !own.contains(name));
            return BTreeMap::from_iter(lost.map(|name| (name, false)));
        };
        for name in environments.into_iter().filter(|name| !own.contains(name)) {
            let is_secret = |value: &Stored| matches!(value, Stored::Secret { .. });
            if let Ok(variables) = client.variables(&name, 0).await
                && !variables.values().any(is_secret)
            {
                continue;
            }
            let is_rotated = rotate_data_key(&client, name.as_str()).await;
            rotations.insert(name, is_rotated);
        }
        rotations
    }

    async fn list_environments(&self) -> Option<(Client, Vec<Name>)> {
        let client = Client::new(socket_options(&self.socket, self.store.timeout)).ok()?;
        let environments = match client.environments().await {
            // etcd has no environments.
            Err(error) if error.kind == ErrorKind::Unsupported => Vec::new(),
            listed => listed.ok()?,
        };
        let names = environments.iter().filter_map(|known| known.name.parse().ok());
        Some((client, Vec::from_iter(names)))
    }
}

impl Admitter {
    fn new(name: &str, timeout: Duration) -> Result<Admitter, AdmitError> {
        let gid = group_id(GROUP).ok_or(AdmitError::NoGroup)?;
        let found = web_users::find_local(&web_users::parse(name)).map_err(AdmitError::ListFailed)?;
        let user = found.into_iter().find(|user| user.name == name);
        let user = user.ok_or(AdmitError::NoLocalUser)?;
        if user.uid == 0 || User::with_id(user.uid).is_some_and(|entry| entry.gid == gid) {
            return Err(AdmitError::NeedsNoAdmission);
        }
        Ok(Admitter { user, gid, timeout })
    }

    /// Fails if the user needs the group for something that its admission does not replace.
    fn check_needs(&self, servers: &[GroupServer], links: &[Link]) -> Result<(), AdmitError> {
        let has_service = SERVICES
            .iter()
            .any(|service| web_users::applies_to(Path::new(service.data_dir)));
        if has_service && servers.is_empty() {
            return Err(AdmitError::ServerDown);
        }
        for GroupServer { paths, .. } in servers {
            let has_rule = |subject| paths.rule_link(&subject).is_symlink();
            if has_rule(Subject::Group(self.gid)) && !has_rule(Subject::User(self.user.uid)) {
                return Err(AdmitError::GroupRule { rules: paths.rules() });
            }
        }

        let scope = PhpScope {
            command_line: false,
            servers: true,
        };
        let mut pools = HostPhp::examine(scope, &Launcher::new(self.timeout)).programs;
        pools.retain(|pool| pool.uid() == Some(self.user.uid));
        if servers.iter().any(GroupServer::shares_keys) {
            self.check_pool_environments(&pools, links)?;
        }
        self.check_files(&pools)
    }

    fn check_pool_environments(&self, pools: &[StoreProgram], links: &[Link]) -> Result<(), AdmitError> {
        let own = self.user.own_environments(links);
        for pool in pools {
            if let Some(setting) = pool.setting("environment")
                && let Ok(environment) = Link::for_all_scripts(setting).environment().parse()
                && !own.contains(&environment)
            {
                let pool = pool.name.clone();
                return Err(AdmitError::UnlinkedPool { pool, environment });
            }
        }
        Ok(())
    }

    fn check_files(&self, pools: &[StoreProgram]) -> Result<(), AdmitError> {
        let of_pools = pools
            .iter()
            .flat_map(|pool| FILE_SETTINGS.map(|name| pool.setting(name)));
        let files = of_pools.flatten().chain([file::DEFAULT_PATH, CLIENT_SETTINGS]);

        let (now, later) = (Account::with_id(self.user.uid), self.account_without_group());
        for file in files.map(Path::new) {
            if now.can_read(file) == Some(true) && later.can_read(file) == Some(false) {
                return Err(AdmitError::FileOfGroup(file.to_owned()));
            }
        }
        Ok(())
    }

    fn account_without_group(&self) -> Account {
        Account {
            dropped_group: Some(self.gid),
            ..Account::with_id(self.user.uid)
        }
    }

    fn add_to_list(&self) -> Result<(), AdmitError> {
        let text = web_users::read_text().map_err(AdmitError::ListFailed)?;
        let names = web_users::parse(&text);
        if names.contains(&self.user.name.as_str()) {
            return Ok(());
        }
        if names.len() == web_users::MAX_USERS {
            return Err(AdmitError::TooManyUsers);
        }
        let lines = text.lines().chain([self.user.name.as_str()]);
        let text = String::from_iter(lines.map(|line| format!("{line}\n")));
        host_files::write_world_readable(Path::new(web_users::PATH), &text).map_err(AdmitError::ListFailed)
    }

    /// Repeats the trial until it succeeds, or the time is up.
    async fn wait_for_access(&self, server: &GroupServer, links: &[Link]) -> Result<(), TrialFailure> {
        let started_at = Instant::now();
        loop {
            let tried = self.try_without_group(server, links);
            if tried.is_ok() || started_at.elapsed() > self.timeout.saturating_add(WAIT_ALLOWANCE) {
                return tried;
            }
            tokio::time::sleep(TRIAL_INTERVAL).await;
        }
    }

    /// Tries, as the user without the group, what the group has at this server.
    fn try_without_group(&self, server: &GroupServer, links: &[Link]) -> Result<(), TrialFailure> {
        let account = self.account_without_group();
        let failed_call = |error: &dyn std::fmt::Display| TrialFailure::Call(error.to_string());
        if !server.shares_keys() {
            let socket = server.socket.clone();
            let connect = move || std::os::unix::net::UnixStream::connect(socket).map(drop);
            let connected = account.run_as_user(connect).and_then(|connected| connected);
            return connected.map_err(|error| failed_call(&error));
        }

        let options = socket_options(&server.socket, self.timeout);
        let ask = move || {
            blocking::Client::new(options, Mode::NoThread)?.run(async |client| client.identity().await)
        };
        let identity = account.run_as_user(ask).map_err(|error| failed_call(&error))?;
        match identity {
            Ok(identity) if WebRole::find(&identity.roles).is_none() => return Err(TrialFailure::Role),
            // The agent has passed the call on to etcd, which needs no role.
            Err(error) if error.kind != ErrorKind::Unsupported => return Err(failed_call(&error)),
            _ => {}
        }

        // The key `/` is an ordinary one, so it shows whether a mirror reflects that role.
        let (main, own) = (server.paths.mirror_link(), server.paths.site_link(self.user.uid));
        let covers_ordinary_key = |link: &Path| Some(Reader::open(link).ok()?.snapshot().ok()?.covers(b"/"));
        if covers_ordinary_key(&own) < covers_ordinary_key(&main) || account.can_enter(&own) != Some(true) {
            return Err(TrialFailure::Mirror);
        }

        let [of_group, of_user] = [main, own].map(|link| SavedFolder::of_mirror(&link).environments());
        let lacks_copy = |name: &Name| of_group.contains(name) && !of_user.contains(name);
        match self.user.own_environments(links).into_iter().find(lacks_copy) {
            Some(environment) => Err(TrialFailure::SavedCopy(environment)),
            None => Ok(()),
        }
    }

    fn leave_group(&self, in_group: &GroupUser) -> Result<(), LaunchError> {
        let launcher = Launcher::new(self.timeout);
        in_group.end_membership(&launcher)?;
        // Workers may have started since the first look.
        match GroupUser::find(self.user.uid) {
            Some(running) => running.replace_workers(&launcher, self.timeout.saturating_add(WAIT_ALLOWANCE)),
            None => Ok(()),
        }
    }
}
