//! The commands that change users and roles.

use std::sync::Arc;

use bytes::Bytes;

use super::error::require;
use super::{
    Auth, AuthError, MAX_AUTH_BYTES, MAX_NAME_BYTES, MAX_ROLE_PERMISSIONS, MAX_USER_ROLES, Permission, ROOT,
    Role, Secret, User,
};
use crate::key::KeyRange;

/// A change of users or roles. It contains password hashes, but never a password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AuthCommand {
    /// Enables authentication. The root user must have the root role.
    Enable,
    /// Disables authentication and discards the token secret.
    Disable,
    /// Sets the key with which the members sign tokens, unless there is one. Authentication must be enabled.
    InitTokenSecret {
        /// Random bytes.
        secret: Secret,
    },
    /// Discards the token secret, so that everybody must log in again.
    ResetTokenSecret,
    /// Adds a user without roles.
    UserAdd {
        /// The user.
        name: String,
        /// See [`User::password_hash`].
        password_hash: Option<Secret>,
    },
    /// Removes a user.
    UserDelete {
        /// The user.
        name: String,
    },
    /// Replaces a password. As in etcd, a user that was added without a password does not get one.
    UserChangePassword {
        /// The user.
        name: String,
        /// The hash of the new password.
        password_hash: Secret,
    },
    /// Grants a role to a user.
    UserGrantRole {
        /// The user.
        name: String,
        /// The role.
        role: String,
    },
    /// Revokes a role from a user.
    UserRevokeRole {
        /// The user.
        name: String,
        /// The role.
        role: String,
    },
    /// Adds a role without permissions.
    RoleAdd {
        /// The role.
        role: String,
    },
    /// Removes a role and revokes it from all users.
    RoleDelete {
        /// The role.
        role: String,
    },
    /// Adds a permission to a role, replacing one for the same range.
    RoleGrantPermission {
        /// The role.
        role: String,
        /// The permission.
        permission: Permission,
    },
    /// Removes the permission for exactly this range from a role.
    RoleRevokePermission {
        /// The role.
        role: String,
        /// The key or the start of the range.
        key: Bytes,
        /// The end of the range.
        range_end: Bytes,
    },
}

impl Auth {
    /// Returns the version that results from a command, which is the same `Arc` if nothing changes.
    ///
    /// # Errors
    /// The error with which the command would be refused.
    pub fn after(self: &Arc<Auth>, command: &AuthCommand) -> Result<Arc<Auth>, AuthError> {
        if self.is_in_effect(command) {
            return Ok(self.clone());
        }
        let mut next = Auth::clone(self);
        if !matches!(command, AuthCommand::Enable | AuthCommand::InitTokenSecret { .. }) {
            next.revision = next.revision.saturating_add(1);
        }
        next.apply(command)?;
        // A restored store may exceed the limit, and rights must remain revocable in it.
        if next.size_bytes > self.size_bytes {
            check_limit(next.size_bytes, MAX_AUTH_BYTES, "bytes of users and roles")?;
        }
        Ok(Arc::new(next))
    }

    fn is_in_effect(&self, command: &AuthCommand) -> bool {
        match command {
            AuthCommand::Enable => self.enabled,
            AuthCommand::Disable => !self.enabled,
            AuthCommand::InitTokenSecret { .. } => self.token_secret.is_some(),
            AuthCommand::UserGrantRole { name, role } => {
                self.user(name).is_some_and(|user| user.has_role(role))
            }
            _ => false,
        }
    }

    fn apply(&mut self, command: &AuthCommand) -> Result<(), AuthError> {
        match command {
            AuthCommand::Enable => {
                let root = self.user(ROOT).ok_or(AuthError::RootUserMissing)?;
                require(root.has_role(ROOT), AuthError::RootRoleMissing)?;
                self.enabled = true;
            }
            AuthCommand::Disable => {
                self.enabled = false;
                self.token_secret = None;
            }
            AuthCommand::InitTokenSecret { secret } => {
                require(self.enabled, AuthError::NotEnabled)?;
                self.token_secret = Some(secret.clone());
            }
            AuthCommand::ResetTokenSecret => self.token_secret = None,
            AuthCommand::UserAdd { name, password_hash } => self.add_user(name, password_hash.clone())?,
            AuthCommand::UserDelete { name } => {
                self.protect_root(name == ROOT)?;
                self.existing_user(name)?;
                self.set_user(name, None);
            }
            AuthCommand::UserChangePassword { name, password_hash } => {
                let mut user = self.existing_user(name)?.clone();
                user.password_hash = user.password_hash.and(Some(password_hash.clone()));
                user.password_revision = self.revision;
                self.set_user(name, Some(user));
            }
            AuthCommand::UserGrantRole { name, role } => self.grant_role(name, role)?,
            AuthCommand::UserRevokeRole { name, role } => {
                self.protect_root(name == ROOT && role == ROOT)?;
                let user = self.existing_user(name)?.without_role(role);
                self.set_user(name, Some(user.ok_or(AuthError::RoleNotGranted)?));
            }
            AuthCommand::RoleAdd { role } => {
                check_name(role, AuthError::RoleEmpty)?;
                require(self.role(role).is_none(), AuthError::RoleExists)?;
                self.set_role(role, Some(Role::default()));
            }
            AuthCommand::RoleDelete { role } => self.delete_role(role)?,
            AuthCommand::RoleGrantPermission { role, permission } => {
                self.grant_permission(role, permission)?
            }
            AuthCommand::RoleRevokePermission { role, key, range_end } => {
                let before = self.existing_role(role)?;
                let rest = before.permissions_except(KeyRange::new(key, range_end));
                require(
                    rest.len() < before.permissions().len(),
                    AuthError::PermissionNotGranted,
                )?;
                self.set_role(role, Some(Role::new(rest)));
            }
        }
        Ok(())
    }

    fn add_user(&mut self, name: &str, password_hash: Option<Secret>) -> Result<(), AuthError> {
        check_name(name, AuthError::UserEmpty)?;
        require(self.user(name).is_none(), AuthError::UserExists)?;
        let user = User {
            password_hash,
            password_revision: self.revision,
            roles: Vec::new(),
        };
        self.set_user(name, Some(user));
        Ok(())
    }

    fn grant_role(&mut self, name: &str, role: &str) -> Result<(), AuthError> {
        let mut user = self.existing_user(name)?.clone();
        require(self.can_be_granted(role), AuthError::RoleNotFound)?;
        if let Err(index) = user.find_role(role) {
            user.roles.insert(index, role.to_owned());
        }
        check_limit(user.roles.len(), MAX_USER_ROLES, "roles of a user")?;
        self.set_user(name, Some(user));
        Ok(())
    }

    fn delete_role(&mut self, role: &str) -> Result<(), AuthError> {
        self.protect_root(role == ROOT)?;
        self.existing_role(role)?;
        self.set_role(role, None);
        let users = self.users.clone();
        for (name, user) in users.iter() {
            if let Some(user) = user.without_role(role) {
                self.set_user(name, Some(user));
            }
        }
        Ok(())
    }

    fn grant_permission(&mut self, role: &str, permission: &Permission) -> Result<(), AuthError> {
        let keys = permission.keys();
        require(
            !permission.key.is_empty() && !keys.is_empty(),
            AuthError::InvalidRange,
        )?;
        let mut permissions = self.existing_role(role)?.permissions_except(keys);
        // Copy the keys, because slices would keep the whole log entry alive.
        permissions.push(Permission {
            kind: permission.kind,
            key: Bytes::copy_from_slice(&permission.key),
            range_end: Bytes::copy_from_slice(&permission.range_end),
        });
        check_limit(permissions.len(), MAX_ROLE_PERMISSIONS, "permissions of a role")?;
        self.set_role(role, Some(Role::new(permissions)));
        Ok(())
    }

    fn existing_user(&self, name: &str) -> Result<&User, AuthError> {
        self.user(name).ok_or(AuthError::UserNotFound)
    }

    fn existing_role(&self, name: &str) -> Result<&Role, AuthError> {
        self.role(name).ok_or(AuthError::RoleNotFound)
    }

    fn protect_root(&self, removes_root: bool) -> Result<(), AuthError> {
        require(!(self.enabled && removes_root), AuthError::RootRequired)
    }
}

fn check_name(name: &str, if_empty: AuthError) -> Result<(), AuthError> {
    require(!name.is_empty(), if_empty)?;
    check_limit(name.len(), MAX_NAME_BYTES, "bytes of a name")
}

fn check_limit(amount: usize, limit: usize, kind: &'static str) -> Result<(), AuthError> {
    require(amount <= limit, AuthError::Limit { kind, limit })
}
