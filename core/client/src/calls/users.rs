//! Administration of users, roles and permissions.

use bytes::Bytes;
use cfgstore_proto::authpb::permission::Type;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_proto::{authpb, etcdserverpb as pb};

use crate::client::Client;
use crate::data::keyspace::end_of_prefix;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::credentials::Secret;
use crate::transport::call::{Call, send};

/// What a permission allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reading and watching.
    Read,
    /// Writing and deleting.
    Write,
    /// Both.
    ReadWrite,
}

/// A role's access to a range of keys. The client's prefix is not applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Permission {
    /// What the role may do.
    pub access: Access,
    /// The first key.
    pub key: Bytes,
    /// The key after the range. It is empty for a single key, and one zero byte for a range without an end.
    pub range_end: Bytes,
}

impl Permission {
    /// Creates a permission for the keys that start with `prefix`, which may be empty.
    pub fn prefix(access: Access, prefix: impl AsRef<[u8]>) -> Permission {
        let prefix = prefix.as_ref();
        Permission {
            access,
            key: Bytes::copy_from_slice(if prefix.is_empty() { b"\0" } else { prefix }),
            range_end: end_of_prefix(prefix),
        }
    }

    fn from_wire(permission: authpb::Permission) -> Permission {
        Permission {
            access: match permission.perm_type() {
                Type::Read => Access::Read,
                Type::Write => Access::Write,
                Type::Readwrite => Access::ReadWrite,
            },
            key: permission.key,
            range_end: permission.range_end,
        }
    }

    fn to_wire(&self) -> authpb::Permission {
        let kind = match self.access {
            Access::Read => Type::Read,
            Access::Write => Type::Write,
            Access::ReadWrite => Type::Readwrite,
        };
        authpb::Permission {
            perm_type: kind.into(),
            key: self.key.clone(),
            range_end: self.range_end.clone(),
        }
    }
}

/// The state of authentication in a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthStatus {
    /// Whether calls need a user.
    pub enabled: bool,
    /// A counter that each change to a user or a role increases.
    pub revision: u64,
}

/// While authentication is enabled, these calls need the role `root` unless they state otherwise.
impl Client {
    /// Makes the store require a user for calls. The user `root` must exist and have the role `root`.
    pub async fn enable_auth(&self) -> Result<()> {
        let request = pb::AuthEnableRequest {};
        let call = Call::write("auth enable", b"");
        send!(self, call, AuthClient, auth_enable, request)
            .await
            .map(drop)
    }

    /// Gives the user `root` the role `root`, which is created if necessary.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidArgument`] if that user does not exist.
    pub async fn grant_root_role(&self) -> Result<()> {
        const ROOT: &str = "root";
        let roles = self.user_roles(ROOT).await.map_err(|error| match error.kind {
            ErrorKind::NotFound => Error::invalid(
                cause!("the user root does not exist").hint("run `cfgctl user add root` first"),
            ),
            _ => error,
        })?;
        if roles.iter().any(|role| role == ROOT) {
            return Ok(());
        }
        match self.add_role(ROOT).await {
            Err(error) if error.kind != ErrorKind::Conflict => Err(error),
            _ => self.grant_role(ROOT, ROOT).await,
        }
    }

    /// Makes the store accept all calls without a user. Users and roles are kept.
    pub async fn disable_auth(&self) -> Result<()> {
        let request = pb::AuthDisableRequest {};
        let call = Call::write("auth disable", b"");
        send!(self, call, AuthClient, auth_disable, request)
            .await
            .map(drop)
    }

    /// Returns whether authentication is enabled. cfgstore allows this to every caller, and etcd 3.4 lacks it.
    pub async fn auth_status(&self) -> Result<AuthStatus> {
        let request = pb::AuthStatusRequest {};
        let call = Call::read("auth status", b"");
        let response = send!(self, call, AuthClient, auth_status, request).await?;
        Ok(AuthStatus {
            enabled: response.enabled,
            revision: response.auth_revision,
        })
    }

    /// Adds a user. A user without a password can be identified only by a client certificate.
    pub async fn add_user(&self, user: &str, password: Option<&Secret>) -> Result<()> {
        let request = pb::AuthUserAddRequest {
            name: user.to_owned(),
            password: password.map_or("", Secret::expose).to_owned(),
            options: Some(authpb::UserAddOptions {
                no_password: password.is_none(),
            }),
            ..Default::default()
        };
        let call = Call::write("user add", user.as_bytes());
        send!(self, call, AuthClient, user_add, request).await.map(drop)
    }

    /// Deletes a user.
    pub async fn delete_user(&self, user: &str) -> Result<()> {
        let request = pb::AuthUserDeleteRequest {
            name: user.to_owned(),
        };
        let call = Call::write("user delete", user.as_bytes());
        send!(self, call, AuthClient, user_delete, request)
            .await
            .map(drop)
    }

    /// Changes a user's password, which invalidates the user's tokens.
    pub async fn change_password(&self, user: &str, password: &Secret) -> Result<()> {
        let request = pb::AuthUserChangePasswordRequest {
            name: user.to_owned(),
            password: password.expose().to_owned(),
            ..Default::default()
        };
        let call = Call::write("password change", user.as_bytes());
        send!(self, call, AuthClient, user_change_password, request)
            .await
            .map(drop)
    }

    /// Lists the names of all users.
    pub async fn users(&self) -> Result<Vec<String>> {
        let request = pb::AuthUserListRequest {};
        let call = Call::read("user list", b"");
        let response = send!(self, call, AuthClient, user_list, request).await?;
        Ok(response.users)
    }

    /// Lists the roles of a user. Users may list their own roles.
    pub async fn user_roles(&self, user: &str) -> Result<Vec<String>> {
        let request = pb::AuthUserGetRequest {
            name: user.to_owned(),
        };
        let call = Call::read("user get", user.as_bytes());
        let response = send!(self, call, AuthClient, user_get, request).await?;
        Ok(response.roles)
    }

    /// Gives a role to a user.
    pub async fn grant_role(&self, user: &str, role: &str) -> Result<()> {
        let request = pb::AuthUserGrantRoleRequest {
            user: user.to_owned(),
            role: role.to_owned(),
        };
        let call = Call::write("user grant-role", user.as_bytes());
        send!(self, call, AuthClient, user_grant_role, request)
            .await
            .map(drop)
    }

    /// Takes a role from a user.
    pub async fn revoke_role(&self, user: &str, role: &str) -> Result<()> {
        let request = pb::AuthUserRevokeRoleRequest {
            name: user.to_owned(),
            role: role.to_owned(),
        };
        let call = Call::write("user revoke-role", user.as_bytes());
        send!(self, call, AuthClient, user_revoke_role, request)
            .await
            .map(drop)
    }

    /// Adds a role without permissions.
    pub async fn add_role(&self, role: &str) -> Result<()> {
        let request = pb::AuthRoleAddRequest {
            name: role.to_owned(),
        };
        let call = Call::write("role add", role.as_bytes());
        send!(self, call, AuthClient, role_add, request).await.map(drop)
    }

    /// Deletes a role and takes it from its users.
    pub async fn delete_role(&self, role: &str) -> Result<()> {
        let request = pb::AuthRoleDeleteRequest {
            role: role.to_owned(),
        };
        let call = Call::write("role delete", role.as_bytes());
        send!(self, call, AuthClient, role_delete, request)
            .await
            .map(drop)
    }

    /// Lists the names of all roles.
    pub async fn roles(&self) -> Result<Vec<String>> {
        let request = pb::AuthRoleListRequest {};
        let call = Call::read("role list", b"");
        let response = send!(self, call, AuthClient, role_list, request).await?;
        Ok(response.roles)
    }

    /// Lists the permissions of a role. Users may list those of their own roles.
    pub async fn role_permissions(&self, role: &str) -> Result<Vec<Permission>> {
        let request = pb::AuthRoleGetRequest {
            role: role.to_owned(),
        };
        let call = Call::read("role get", role.as_bytes());
        let response = send!(self, call, AuthClient, role_get, request).await?;
        Ok(response.perm.into_iter().map(Permission::from_wire).collect())
    }

    /// Gives a permission to a role. It replaces an earlier permission for the same range.
    pub async fn grant_permission(&self, role: &str, permission: &Permission) -> Result<()> {
        let request = pb::AuthRoleGrantPermissionRequest {
            name: role.to_owned(),
            perm: Some(permission.to_wire()),
        };
        let call = Call::write("role grant-permission", role.as_bytes());
        send!(self, call, AuthClient, role_grant_permission, request)
            .await
            .map(drop)
    }

    /// Takes the permission for exactly this range from a role.
    pub async fn revoke_permission(
        &self,
        role: &str,
        key: impl AsRef<[u8]>,
        range_end: impl AsRef<[u8]>,
    ) -> Result<()> {
        let request = pb::AuthRoleRevokePermissionRequest {
            role: role.to_owned(),
            key: Bytes::copy_from_slice(key.as_ref()),
            range_end: Bytes::copy_from_slice(range_end.as_ref()),
        };
        let call = Call::write("role revoke-permission", role.as_bytes());
        send!(self, call, AuthClient, role_revoke_permission, request)
            .await
            .map(drop)
    }
}
