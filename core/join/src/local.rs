//! The JSON calls with which `cfgctl` changes the role of its host's server, at `/v3/local/NAME` on the socket.
//!
//! A server is a single host, an application host of a cluster, or a member of one. This module has the messages of the
//! calls that create, join and leave a cluster, and the steps that `cfgctl` and the server share.

use std::path::Path;

use cfgstore_client::cause;
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use serde::{Deserialize, Serialize};

use crate::{Address, HOST_USER_PREFIX, Kind, Node, Token, internal, invalid};

/// Fails if a single host has users that would gain access once it becomes a cluster: those with a password, and those
/// named like a host. Each item is a user's name, and whether that user has a password.
pub fn check_users<'a>(users: impl Iterator<Item = (&'a str, bool)>) -> cfgstore_client::Result<()> {
    let gaining = users.filter(|(name, has_password)| *has_password || name.starts_with(HOST_USER_PREFIX));
    let names = Vec::from_iter(gaining.map(|(name, _)| name));
    if names.is_empty() {
        return Ok(());
    }
    Err(invalid(format!(
        "the users {names:?} would gain access to the cluster, and root would administer it. Any local program can add \
         users while authentication is off, so add --keep-users only if you know them all. `cfgctl user delete` removes one"
    )))
}

/// The request of `create`.
#[derive(Serialize, Deserialize)]
pub struct CreateClusterRequest {
    /// The machine's name in the cluster. The default is the host name.
    pub name: Option<String>,
    /// Where the others reach this member.
    pub address: Address,
    /// How long certificates last.
    pub certificate_secs: u64,
    /// Whether the administrator vouches for the store's users.
    pub keep_users: bool,
}

/// The request of `join`.
#[derive(Default, Serialize, Deserialize)]
pub struct JoinClusterRequest {
    /// The whole token.
    pub token: String,
    /// The machine's name in the cluster. The default is the host name.
    pub name: Option<String>,
    /// The address, if the machine is to be a member. An empty host stands for this host's address towards the cluster.
    pub address: Option<Address>,
    /// Whether to give up the host's own store, or its present cluster. The old data moves to the folder `set-aside`.
    pub set_aside: bool,
    /// Whether a machine that the cluster already knows keeps its rights, and takes only the addresses from the token.
    #[serde(default)]
    pub keep_rights: bool,
}

/// The request of `leave`.
#[derive(Serialize, Deserialize)]
pub struct LeaveClusterRequest {
    /// Whether to leave without telling the cluster.
    pub force: bool,
}

/// The request of `restore`, which switches to the store that `cfgctl` has staged.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RestoreRequest {
    /// The server's hash of its access and variables, from before `cfgctl` has merged them into that store.
    pub kept_hash: Option<u64>,
    /// Whether the other members are to join the restored cluster.
    pub takes_members_along: bool,
}

/// Disables the web console when a host changes its cluster, so that a console that was enabled for one cluster is not
/// open on the next.
pub fn disable_console(data_dir: &Path) {
    let _ = std::fs::remove_dir_all(data_dir.join(data_dir::CONSOLE));
}

/// Makes the next server start as a single host. The directory must be locked, and no server may run.
pub fn commit_leave(data_dir: &Path) -> cfgstore_client::Result<()> {
    // Replace the store with an empty one, which has only a file that says that the host has left.
    let staged = data_dir::create_staging_dir(data_dir, StagingPurpose::New)?;
    cfgstore_os::replace_file(&staged.join(data_dir::LEFT), b"", 0o600).map_err(internal)?;
    data_dir::commit_staged(&staged, ReplaceScope::Store)?;
    disable_console(data_dir);

    // Delete an agent's cached copies of the store, which would only keep the cluster's secrets on this disk. Errors
    // are ignored, because a member has no such files.
    for copy in [data_dir::LAST_COPY, data_dir::LAST_KEYS] {
        let _ = std::fs::remove_file(data_dir.join(copy));
    }
    for folder in [data_dir::SAVED, data_dir::PRIVATE_COPIES, data_dir::OVERRIDES] {
        let _ = std::fs::remove_dir_all(data_dir.join(folder));
    }
    Ok(())
}

/// The response of the calls that change the role.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RoleChangeResponse {
    /// The roles that the host's programs have gained.
    pub granted: Vec<String>,
    /// The roles that the host's programs have lost.
    pub revoked: Vec<String>,
    /// After `leave`: the environments for which the host had the keys to decrypt secrets.
    pub environments: Vec<String>,
    /// The environments that have a new encryption key, because the host has lost its right to the old one.
    pub rotated: Vec<String>,
    /// Why the key of another such environment was not rotated. It is empty if none has failed, and `None` if no member
    /// has tried.
    pub rotation_failure: Option<String>,
    /// Warnings about steps that the call could not complete.
    pub warnings: Vec<String>,
    /// After `restore`: whether nothing has happened, because access or variables have changed since the merge.
    pub is_outdated: bool,
    /// After `restore`: the members that will join the restored cluster by themselves.
    pub returning_members: Vec<String>,
}

impl RoleChangeResponse {
    /// Takes the outcome of a rotation from a member's response.
    pub fn set_rotation(&mut self, rotation: Option<crate::pb::KeyRotation>) {
        if let Some(rotation) = rotation {
            self.rotated = rotation.rotated;
            self.rotation_failure = Some(rotation.reason);
        }
    }
}

impl JoinClusterRequest {
    /// Fails unless the token is valid and suits the request. It contacts nobody.
    pub fn checked_token(&self) -> cfgstore_client::Result<Token> {
        let token = Token::parse(self.token.as_bytes())?;
        match token.kind {
            Kind::User => Err(invalid(
                cause!("this token is for a person or a CI job").hint("use it with `cfgctl login`"),
            )),
            Kind::Host if self.address.is_some() => Err(invalid(
                cause!("this token is for an application host, which takes no address or port")
                    .hint("get one for a member with `cfgctl token create member`"),
            )),
            _ => Ok(token),
        }
    }
}

/// The response of `role`. A call such as `join` responds first, and the server then restarts in its new role. So
/// `cfgctl` calls `role` afterwards to learn the outcome.
#[derive(Serialize, Deserialize)]
pub struct RoleResponse {
    /// The host's role in its cluster. It is `None` on a single host.
    pub node: Option<Node>,
    /// Whether the host's programs can read and write.
    pub is_ready: bool,
    /// Whether a program has started the server as its own user, and therefore has all rights.
    pub is_autostarted: bool,
    /// The reason why the last change of role has failed, if it failed after its call was answered.
    pub refusal: Option<String>,
    /// Always true. Without it, `cfgctl` of 0.6.0 warns that a host that has joined cannot use another token.
    #[serde(default)]
    pub can_rejoin: bool,
    /// A warning about environment variables that the server ignores, as its cause and its remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ignored_variables: Option<(String, String)>,
}
