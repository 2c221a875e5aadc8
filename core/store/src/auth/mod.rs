//! Users, roles and permissions, with the semantics of etcd's Auth service.
//!
//! The store keeps password hashes but neither computes nor verifies them. The server authenticates a client
//! and describes it as a [`Caller`](crate::Caller), and [`Access`] decides what that caller may do.

mod access;
mod anonymous;
mod authorize;
mod command;
mod error;
mod grant;
mod key_set;
mod role;
mod site;
mod user;
mod variables;
mod web;

pub use access::Access;
pub use command::AuthCommand;
pub use error::AuthError;
pub use grant::Grant;
pub use key_set::KeySet;
pub use role::{Permission, PermissionKind, Role};
pub use site::SiteRole;
pub use user::{Secret, User};
pub use variables::READ_ONLY_VARIABLES;
pub use web::WebRole;

use std::fmt;
use std::sync::Arc;

use cfgstore_environment::Name;

use crate::map::Map;
use site::Sites;
use web::WebKeys;

/// The name of the role that has all rights, and of the user that must have it while authentication is
/// enabled. The role can be granted without being added first.
pub const ROOT: &str = "root";

/// Maximum length of the name of a user or a role, in bytes.
pub const MAX_NAME_BYTES: usize = 1_024;

/// Maximum number of roles of one user.
pub const MAX_USER_ROLES: usize = 1_024;

/// Maximum number of permissions of one role.
pub const MAX_ROLE_PERMISSIONS: usize = 4_096;

/// Maximum of [`Auth::size_bytes`].
pub const MAX_AUTH_BYTES: usize = 16 << 20;

/// The overhead of each user, role, granted role and permission in [`Auth::size_bytes`].
const ENTRY_COST_BYTES: usize = 64;

/// An immutable version of the users and roles.
#[derive(Clone)]
pub struct Auth {
    enabled: bool,
    revision: u64,
    token_secret: Option<Secret>,
    /// See [`Auth::anonymous_role`]. It is derived from the declared environments.
    anonymous: Option<Arc<Role>>,
    users: Map<Arc<str>, Arc<User>>,
    roles: Map<Arc<str>, Arc<Role>>,
    size_bytes: usize,
    /// A copy of whether the store has reached the level of releases.
    has_releases: bool,
    /// Derived from the declared environments.
    sites: Arc<Sites>,
    web: Arc<WebKeys>,
    /// The folders of the declared environments.
    variables: Arc<KeySet>,
    /// A copy of whether the store has reached the level of [`READ_ONLY_VARIABLES`].
    enforces_read_only_variables: bool,
}

/// A part of [`Auth`] in a snapshot, a checkpoint or a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthItem {
    /// Everything except the users and roles.
    Status {
        /// [`Auth::is_enabled`].
        enabled: bool,
        /// [`Auth::revision`].
        revision: u64,
        /// [`Auth::token_secret`].
        token_secret: Option<Secret>,
    },
    /// A user and its name.
    User(String, User),
    /// The name of a role and its permissions.
    Role(String, Vec<Permission>),
}

impl Default for Auth {
    fn default() -> Auth {
        Auth {
            enabled: false,
            revision: 1,
            token_secret: None,
            anonymous: None,
            users: Map::default(),
            roles: Map::default(),
            size_bytes: 0,
            has_releases: false,
            sites: Arc::default(),
            web: Arc::default(),
            variables: Arc::default(),
            enforces_read_only_variables: false,
        }
    }
}

impl Auth {
    /// Returns whether the store has reached [`FeatureLevel::Releases`](crate::FeatureLevel::Releases).
    pub fn has_releases(&self) -> bool {
        self.has_releases
    }

    pub(crate) fn with_releases(&self) -> Arc<Auth> {
        Arc::new(Auth {
            has_releases: true,
            ..self.clone()
        })
    }

    pub(crate) fn with_environments<'a>(&self, environments: impl Iterator<Item = &'a Name>) -> Arc<Auth> {
        let environments = Vec::from_iter(environments);
        let folders = environments.iter().map(|environment| environment.folder());
        Arc::new(Auth {
            anonymous: anonymous::role_outside(&environments).map(Arc::new),
            variables: Arc::new(KeySet::of_prefixes(folders)),
            web: Arc::new(WebKeys::new(environments.iter().copied())),
            sites: Arc::new(Sites::new(environments.into_iter())),
            ..self.clone()
        })
    }

    /// Returns whether clients must authenticate.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Returns a counter of changes that starts at 1. As in etcd, enabling authentication does not count.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns the key with which the members sign tokens; see [`AuthCommand::InitTokenSecret`].
    pub fn token_secret(&self) -> Option<&Secret> {
        self.token_secret.as_ref()
    }

    /// Returns a user, if it exists.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(Arc::as_ref)
    }

    /// Returns all users, by name.
    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, &**user))
    }

    /// Returns a role, if it was added.
    pub fn role(&self, name: &str) -> Option<&Role> {
        self.roles.get(name).map(Arc::as_ref)
    }

    /// Returns all roles that were added, by name.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &Role)> {
        self.roles.iter().map(|(name, role)| (&**name, &**role))
    }

    /// Returns the size of all users and roles, which is more than they need in a snapshot.
    pub fn size_bytes(&self) -> usize {
        self.size_bytes
    }

    pub(crate) fn without_users_and_roles(&self) -> Auth {
        Auth {
            users: Map::default(),
            roles: Map::default(),
            size_bytes: 0,
            ..self.clone()
        }
    }

    /// Adds a stored item. The limits do not apply, so that every backup of etcd can be restored.
    pub(crate) fn load(&mut self, item: AuthItem) {
        match item {
            AuthItem::Status {
                enabled,
                revision,
                token_secret,
            } => {
                self.enabled = enabled;
                self.revision = revision;
                self.token_secret = token_secret;
            }
            AuthItem::User(name, mut user) => {
                user.roles.sort_unstable();
                user.roles.dedup();
                self.set_user(&name, Some(user));
            }
            AuthItem::Role(name, permissions) => self.set_role(&name, Some(Role::new(permissions))),
        }
    }

    fn can_be_granted(&self, role: &str) -> bool {
        role == ROOT || self.roles.contains_key(role)
    }

    fn set_user(&mut self, name: &str, user: Option<User>) {
        replace(
            &mut self.users,
            &mut self.size_bytes,
            name,
            user,
            User::size_bytes,
        );
    }

    fn set_role(&mut self, name: &str, role: Option<Role>) {
        replace(
            &mut self.roles,
            &mut self.size_bytes,
            name,
            role,
            Role::size_bytes,
        );
    }
}

/// Returns whether a name is that of a [`SiteRole`] or a [`WebRole`]. Everybody may name one, so it proves nothing.
pub fn is_built_in_role(role: &str) -> bool {
    SiteRole::parse(role).is_some() || WebRole::parse(role).is_some()
}

/// Inserts, replaces or removes an entry, and keeps `total_bytes` current.
fn replace<T>(
    map: &mut Map<Arc<str>, Arc<T>>,
    total_bytes: &mut usize,
    name: &str,
    entry: Option<T>,
    size_bytes: fn(&T) -> usize,
) {
    let cost = |entry: &T| ENTRY_COST_BYTES + name.len() + size_bytes(entry);
    *total_bytes += entry.as_ref().map_or(0, cost);
    let before = match entry {
        Some(entry) => map.insert(name.into(), Arc::new(entry)),
        None => map.remove(name),
    };
    *total_bytes -= before.as_deref().map_or(0, cost);
}

/// Returns the amount that a list of role names adds to a size.
pub(crate) fn names_cost_bytes(names: &[String]) -> usize {
    names.iter().map(|name| ENTRY_COST_BYTES + name.len()).sum()
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth")
            .field("enabled", &self.enabled)
            .field("revision", &self.revision)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
