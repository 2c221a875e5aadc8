//! Decides which store a container uses, and which servers that takes.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use cfgstore_client::host::{HostPaths, default_data_dir};
use cfgstore_client::join_token::{self, FILE_VARIABLE, VARIABLE};
use cfgstore_client::{Address, Options, RequireEndpoints, cause, container};
use cfgstore_join::{Folder, Kind, Token};
use cfgstore_mirror::Snapshot;

use super::directory::Directory;
use super::reader::Reader;
use super::server::{Server, Upstream};
use super::volume::Volume;
use crate::arguments::Connection;
use crate::failure::Failure;
use crate::steps::local::failed;
use crate::sys::init::erase_variable;
use crate::{clients, stderr};

/// With these variables, a program would bypass the agent or start another.
const OF_MEMBERS: &str = "ENDPOINTS USER PASSWORD PASSWORD_FILE CACERT CERT KEY SERVER_NAME";

pub struct Store {
    /// Where the container's programs find the socket and the mirror.
    pub place: HostPaths,
    pub socket: PathBuf,
    pub is_standalone: bool,
    /// That of the agent's own copy, or 0.
    pub revision_in_volume: i64,
    /// Whether the volume has a copy for another token or user.
    pub has_other_copy: bool,
    /// What to do if the standalone store that another user runs refuses this one.
    pub other_user: Option<String>,
}

impl Store {
    fn at(socket: PathBuf, is_standalone: bool) -> Store {
        Store {
            place: HostPaths::new(socket.with_file_name("")),
            socket,
            is_standalone,
            revision_in_volume: 0,
            has_other_copy: false,
            other_user: None,
        }
    }

    /// Directs the container's programs to the store. The servers are in the order in which they must stop.
    pub fn prepare(
        connection: Connection,
        group: Option<&str>,
        directory: &Directory,
    ) -> Result<(Store, Vec<Server>), Failure> {
        let options = clients::options(&clients::with_host_settings(connection)?, false)?;
        let wanted = std::path::absolute(options.data_dir.clone().unwrap_or_else(default_data_dir))?;
        let upstream = take_upstream(options)?;
        let (is_standalone, mut servers) = (upstream.is_none(), Vec::new());
        let scratch = directory.path.join("data");
        let mut volume = Volume::open(&wanted, is_standalone, &scratch)?;
        let (upstream, mut agent) = if let Some((upstream, source)) = upstream {
            let agent = claim_agent(&volume, &upstream, &source, &scratch)?;
            (upstream, agent)
        } else {
            check_standalone(&volume)?;
            if group.is_some() {
                return Err(Failure::invalid(
                    cause!("--group needs a cluster")
                        .hint("give a standalone store's volume to the user that may use it"),
                ));
            }
            let is_open = volume.admit_pools();
            let mut server = Server::new(volume.path.clone(), volume.owner);
            server.is_open = is_open;
            let (is_first, place) = (server.try_claim()?, server.paths.clone());
            servers.push(server);
            if is_first {
                directory.write_settings(&format!("data_dir = \"{}\"\n", volume.path.display()), &wanted)?;
                return Ok((Store::at(place.socket(), is_standalone), servers));
            }
            symlink(place.socket(), directory.path.join(container::SHARED_STORE))
                .map_err(failed(&directory.path))?;
            // The other container's mirror is not visible here. When that container ends, this one runs the store too.
            let options = Options {
                address: Address::Unix(place.socket()),
                ..Options::default()
            };
            (
                Upstream::Members(options.into()),
                Server::new(Volume::at(scratch)?.path, None),
            )
        };
        let revision_in_volume = Snapshot::open_file(&agent.paths.last_copy()).map_or(0, |it| it.revision());
        let of_node = if revision_in_volume == 0 && !is_standalone {
            cut_off_agent(&upstream)
        } else {
            None
        };
        let socket = match of_node {
            Some(socket) => socket,
            None => {
                let place = HostPaths::new(directory.for_agent(agent.owner, group)?);
                agent.agent = Some((upstream, place.clone()));
                servers.insert(0, agent);
                place.socket()
            }
        };
        directory.write_settings(&format!("endpoints = unix://{}\n", socket.display()), &wanted)?;
        let store = Store {
            revision_in_volume,
            has_other_copy: revision_in_volume == 0
                && volume
                    .folders()
                    .iter()
                    .any(|it| HostPaths::new(it).last_copy().exists()),
            other_user: advise_same_user(&volume).filter(|_| is_standalone),
            ..Store::at(socket, is_standalone)
        };
        Ok((store, servers))
    }
}

/// Returns the socket of a node's agent that has lost its members. A second agent could copy nothing from it, but
/// programs can read its mirror.
fn cut_off_agent(upstream: &Upstream) -> Option<PathBuf> {
    let Upstream::Members(options) = upstream else {
        return None;
    };
    let (Address::Unix(socket), None) = (&options.address, &options.credentials) else {
        return None;
    };
    let reader = Reader::new(socket.clone(), None).ok()?;
    (!reader.status()?.last_error.is_empty() && reader.read(false).is_ok()).then(|| socket.clone())
}

fn advise_same_user(volume: &Volume) -> Option<String> {
    let user = HostPaths::new(&volume.path).lock().metadata().ok()?.uid();
    (user != 0 && user != volume.owner.unwrap_or_else(cfgstore_os::effective_user_id)).then(|| {
        format!("another container runs this store as user {user}; run both as the same user, or give the volume to that one with `chown {user} {}`", volume.path.display())
    })
}

/// Gives an agent its folder in the volume, or a temporary one if that is full.
fn claim_agent(
    volume: &Volume,
    upstream: &Upstream,
    source: &str,
    scratch: &Path,
) -> Result<Server, Failure> {
    let mut agent = Server::new(volume.path.clone(), volume.owner);
    if !(has_joined_with(volume, upstream) && agent.try_claim()?) {
        let (folder, claim) = volume.claim_folder(source, None).or_else(|error| {
            let path = volume.path.display();
            stderr::say(&format!(
                "warning: no copy is kept for an outage in {path}: {error}"
            ));
            let other = Volume::temporary(scratch)?;
            agent.owner = other.owner;
            other
                .claim_folder(source, Some(volume))
                .map_err(failed(&other.path))
        })?;
        (agent.paths, agent.claim) = (HostPaths::new(folder), Some(claim));
    }
    Ok(agent)
}

/// Removes the token or the members from the environment, and returns them with a name that is no secret.
fn take_upstream(options: Options) -> Result<Option<(Upstream, String)>, Failure> {
    let (text, urls) = (join_token::read().transpose()?, options.address.urls());
    [VARIABLE, FILE_VARIABLE].into_iter().for_each(erase_variable);
    let refuse = |problem: &str, hint| Err(Failure::invalid(cause!("{VARIABLE} {problem}").hint(hint)));
    match text {
        None if urls.is_empty() => Ok(None),
        None => {
            OF_MEMBERS
                .split(' ')
                .for_each(|it| erase_variable(&format!("CFGSTORE_{it}")));
            let user = options.credentials.as_ref().map(|it| &it.user);
            let hash =
                cfgstore_common::fnv1a(format!("{urls:?}{user:?}{:?}", options.tls.cert_file).as_bytes());
            Ok(Some((Upstream::Members(options.into()), format!("{hash:016x}"))))
        }
        Some(_) if !urls.is_empty() => refuse("and endpoints are both set", "remove one of them"),
        Some(text) => match Token::parse(text.expose().as_bytes()).map_err(|it| it.explained(VARIABLE))? {
            token if token.kind == Kind::Host => {
                let id = token.id();
                Ok(Some((Upstream::Token(text, token.into()), id)))
            }
            _ => refuse(
                "is not a token for hosts",
                "get one with `cfgctl token create host`",
            ),
        },
    }
}

/// Returns whether an agent that PHP had started has left its identity and its copy at the top of the volume.
fn has_joined_with(volume: &Volume, upstream: &Upstream) -> bool {
    let (folder, Upstream::Token(_, token)) = (Folder::of_host(&volume.path), upstream) else {
        return false;
    };
    // Release 0.3.0 did not record the token.
    folder.node().is_ok_and(|node| {
        node.is_ephemeral && folder.trusts(token) && ["", &token.id()].contains(&&*node.environment_token)
    })
}

/// A container that has lost its token must not take an empty store for its cluster.
fn check_standalone(volume: &Volume) -> Result<(), Failure> {
    RequireEndpoints::Auto.check("", Some(&volume.path))?;
    if !RequireEndpoints::Warn.warns(&volume.path) {
        return Ok(());
    }
    let hint = format!("set {VARIABLE}, or CFGSTORE_REQUIRE_ENDPOINTS=0 for a standalone store");
    if !volume.folders().is_empty() {
        let message = cause!("{VARIABLE} is not set, but containers with this volume have used a cluster");
        return Err(Failure::invalid(message.hint(hint)));
    }
    stderr::say(&format!("warning: {}", RequireEndpoints::WARNING));
    stderr::hint(&hint);
    Ok(())
}
