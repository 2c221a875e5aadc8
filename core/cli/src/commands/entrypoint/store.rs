//! Decides which store a container uses, and which `cfgstored` servers it must run for that.
//!
//! With a join token or endpoints, the container runs an agent that follows the cluster. Without either, it runs a
//! standalone store in its volume. If another container with that volume runs the store already, this one runs an agent
//! that follows it.
//!
//! An agent also keeps a copy of the store in the volume, for a start during an outage.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_client::join_token::{self, FILE_VARIABLE, VARIABLE};
use cfgstore_client::{Address, Options, RequireEndpoints, container};
use cfgstore_join::{IdentityFolder, Kind, Token};
use cfgstore_mirror::Snapshot;

use super::directory::ContainerDirectory;
use super::reader::VariableReader;
use super::server::{Server, Upstream};
use super::volume::Volume;
use super::wording::{Notice, StartError, missing_token_hint};
use crate::arguments::Connection;
use crate::failure::Failure;
use crate::steps::local::path_failure;
use crate::sys::init::erase_variable;
use crate::{clients, stderr};

/// The names of the connection variables, without the prefix `CFGSTORE_`. A program that inherited them would bypass
/// the container's agent, or start another.
const CONNECTION_VARIABLES: &str = "ENDPOINTS USER PASSWORD PASSWORD_FILE CACERT CERT KEY SERVER_NAME";

/// The store as the container's programs see it.
pub struct ContainerStore {
    /// Where the container's programs find the socket and the mirror.
    pub runtime_paths: HostPaths,
    pub socket: PathBuf,
    pub is_standalone: bool,
    /// The revision of the copy that the agent has kept in the volume, or 0 if it has none.
    pub revision_in_volume: i64,
    /// Whether the agent has no copy, but the volume has one for another token or user.
    pub has_other_copy: bool,
    /// The hint to print if the standalone store refuses this container. It is set only if another unix user runs that
    /// store.
    pub other_user_hint: Option<String>,
}

impl ContainerStore {
    fn at(socket: PathBuf, is_standalone: bool) -> ContainerStore {
        ContainerStore {
            runtime_paths: HostPaths::new(socket.with_file_name("")),
            socket,
            is_standalone,
            revision_in_volume: 0,
            has_other_copy: false,
            other_user_hint: None,
        }
    }

    /// Directs the container's programs to the store. Returns the servers, which have not been started, in the order in
    /// which they must stop.
    pub fn prepare(
        connection: Connection,
        group: Option<&str>,
        directory: &ContainerDirectory,
    ) -> Result<(ContainerStore, Vec<Server>), Failure> {
        let autostart = false;
        let options = clients::client_options(&clients::apply_host_settings(connection)?, autostart)?;
        let wanted_dir = std::path::absolute(options.data_dir.clone().unwrap_or_else(default_data_dir))?;
        let cluster = take_upstream(options)?;
        let is_standalone = cluster.is_none();
        let mut servers = Vec::new();
        let scratch_dir = directory.path.join("data");
        let mut volume = Volume::open(&wanted_dir, is_standalone, &scratch_dir)?;

        // Find what the agent follows. The first container of a standalone store needs no agent.
        let (upstream, mut agent) = if let Some((upstream, source_id)) = cluster {
            let agent = prepare_agent(&volume, &upstream, &source_id, &scratch_dir)?;
            (upstream, agent)
        } else {
            let mut server = standalone_server(&mut volume, group)?;
            let is_first = server.try_lock_data_dir()?;
            let socket = server.paths.socket();
            // A later container keeps this server too, and starts it when the first one has ended.
            servers.push(server);
            if is_first {
                directory.write_settings(
                    &format!("data_dir = \"{}\"\n", volume.path.display()),
                    &wanted_dir,
                )?;
                return Ok((ContainerStore::at(socket, is_standalone), servers));
            }

            // The other container's mirror is not visible here, so an agent publishes one.
            symlink(&socket, directory.path.join(container::SHARED_STORE))
                .map_err(path_failure(&directory.path))?;
            let options = Options {
                address: Address::Unix(socket),
                ..Options::default()
            };
            let agent = Server::new(Volume::at(scratch_dir)?.path, None);
            (Upstream::Members(options.into()), agent)
        };

        // Normally the agent is added to the servers, and programs use its socket. The exception is a container that
        // follows its machine's own agent while that one has lost its cluster. A new agent without a copy in the volume
        // would have nothing to serve, so the programs use the machine's agent directly.
        let revision_in_volume =
            Snapshot::open_file(&agent.paths.last_copy()).map_or(0, |copy| copy.revision());
        let socket = if revision_in_volume == 0
            && !is_standalone
            && let Some(socket) = disconnected_host_agent_socket(&upstream)
        {
            socket
        } else {
            let runtime_paths = HostPaths::new(directory.create_agent_dir(agent.owner, group)?);
            agent.agent = Some((upstream, runtime_paths.clone()));
            servers.insert(0, agent);
            runtime_paths.socket()
        };
        directory.write_settings(&format!("endpoints = unix://{}\n", socket.display()), &wanted_dir)?;

        let has_copy = |folder: &PathBuf| HostPaths::new(folder).last_copy().exists();
        let has_other_copy = revision_in_volume == 0 && volume.agent_folders().iter().any(has_copy);
        let other_user_hint = if is_standalone {
            same_user_hint(&volume)
        } else {
            None
        };
        let store = ContainerStore {
            revision_in_volume,
            has_other_copy,
            other_user_hint,
            ..ContainerStore::at(socket, is_standalone)
        };
        Ok((store, servers))
    }
}

/// Prepares the volume for a standalone store, and returns its server, which is not started yet.
fn standalone_server(volume: &mut Volume, group: Option<&str>) -> Result<Server, Failure> {
    check_standalone(volume)?;
    if group.is_some() {
        return Err(StartError::GroupWithoutCluster.into());
    }

    let admits_all_users = volume.grant_access_to_pools();
    let mut server = Server::new(volume.path.clone(), volume.owner);
    server.admits_all_users = admits_all_users;
    Ok(server)
}

/// Returns the upstream's socket if that is the agent of the container's machine, such as a Kubernetes node, and has
/// lost its cluster. A second agent could copy nothing from it, but programs can still read its mirror.
fn disconnected_host_agent_socket(upstream: &Upstream) -> Option<PathBuf> {
    let Upstream::Members(options) = upstream else {
        return None;
    };
    let (Address::Unix(socket), None) = (&options.address, &options.credentials) else {
        return None;
    };
    let reader = VariableReader::new(socket.clone(), None).ok()?;
    let is_cut_off = !reader.status()?.last_error.is_empty();
    let is_connected = false;
    (is_cut_off && reader.read(is_connected).is_ok()).then(|| socket.clone())
}

/// Returns a hint if the standalone store's lock file belongs to a user other than root and this container's.
fn same_user_hint(volume: &Volume) -> Option<String> {
    let user = HostPaths::new(&volume.path).lock().metadata().ok()?.uid();
    if user == 0 || user == volume.owner.unwrap_or_else(cfgstore_os::effective_user_id) {
        return None;
    }
    Some(
        Notice::StoreOfOtherUser {
            user,
            volume: &volume.path,
        }
        .to_string(),
    )
}

/// Returns the agent, with a locked folder in the volume, or in a temporary directory if that fails, as on a full
/// volume. `source_id` is the name from [`take_upstream`].
fn prepare_agent(
    volume: &Volume,
    upstream: &Upstream,
    source_id: &str,
    scratch_dir: &Path,
) -> Result<Server, Failure> {
    let mut agent = Server::new(volume.path.clone(), volume.owner);
    // Reuse the top of the volume if an agent has already joined there with this token.
    if has_joined_with(volume, upstream) && agent.try_lock_data_dir()? {
        return Ok(agent);
    }

    let full_volume = None;
    let (folder, start_lock) = match volume.lock_agent_folder(source_id, full_volume) {
        Ok(locked) => locked,
        Err(error) => {
            Notice::VolumeUnusable {
                volume: &volume.path,
                error,
            }
            .log();
            let temporary = Volume::temporary(scratch_dir)?;
            agent.owner = temporary.owner;
            temporary
                .lock_agent_folder(source_id, Some(volume))
                .map_err(path_failure(&temporary.path))?
        }
    };
    agent.paths = HostPaths::new(folder);
    agent.start_lock = Some(start_lock);
    Ok(agent)
}

/// Returns the cluster that the container is to follow, or `None` for a standalone store. The string names that source
/// without revealing a secret: it is the token's id, or a hash of the endpoints, user and certificate.
///
/// The token, or the members and their credentials, are erased from the process environment, so that the application
/// does not get them.
fn take_upstream(options: Options) -> Result<Option<(Upstream, String)>, Failure> {
    let token_text = join_token::read().transpose()?;
    let urls = options.address.urls();
    erase_variable(VARIABLE);
    erase_variable(FILE_VARIABLE);

    let Some(token_text) = token_text else {
        if urls.is_empty() {
            return Ok(None);
        }
        for name in CONNECTION_VARIABLES.split(' ') {
            erase_variable(&format!("CFGSTORE_{name}"));
        }
        let user = options.credentials.as_ref().map(|credentials| &credentials.user);
        let hash = cfgstore_common::fnv1a(format!("{urls:?}{user:?}{:?}", options.tls.cert_file).as_bytes());
        return Ok(Some((Upstream::Members(options.into()), format!("{hash:016x}"))));
    };

    if !urls.is_empty() {
        return Err(StartError::TokenAndEndpoints.into());
    }
    let token = Token::parse(token_text.expose().as_bytes()).map_err(|error| error.explained(VARIABLE))?;
    if token.kind != Kind::Host {
        return Err(StartError::NotHostToken.into());
    }

    let id = token.id();
    Ok(Some((Upstream::Token(token_text, token.into()), id)))
}

/// Returns whether the top of the volume has the files of an agent that has joined with this container's token, so that
/// they can be used. PHP leaves them there if it starts the agent itself, in a container without an entrypoint.
fn has_joined_with(volume: &Volume, upstream: &Upstream) -> bool {
    let Upstream::Token(_, token) = upstream else {
        return false;
    };
    let folder = IdentityFolder::of_host(&volume.path);
    let Ok(node) = folder.node() else {
        return false;
    };

    // An agent of release 0.3.0 has not recorded its token.
    let has_same_token = node.environment_token.is_empty() || node.environment_token == token.id();
    node.is_ephemeral && folder.trusts(token) && has_same_token
}

/// Refuses or warns if a standalone store is probably not what was meant. A container that has lost its token must not
/// take an empty store for its cluster.
fn check_standalone(volume: &Volume) -> Result<(), Failure> {
    let no_endpoints = "";
    // `RequireEndpoints` is the policy for a missing cluster address. It may forbid a standalone store, or ask for a
    // warning.
    RequireEndpoints::Auto.check(no_endpoints, Some(&volume.path))?;
    if !RequireEndpoints::Warn.warns(&volume.path) {
        return Ok(());
    }

    // Only agents have folders in the volume.
    if !volume.agent_folders().is_empty() {
        return Err(StartError::TokenMissing.into());
    }
    stderr::say(&format!("warning: {}", RequireEndpoints::WARNING));
    stderr::hint(&missing_token_hint());
    Ok(())
}
