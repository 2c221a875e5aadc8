//! etcd's Auth service: logins, and the administration of users and roles.

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_host::grpc::unread::bounded;
use cfgstore_host::grpc::{Reply, Request, keys_text};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_proto::authpb::{self, permission::Type};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Access, AuthCommand, AuthError, Caller, KeyRange, Permission, PermissionKind, ROOT, RoleRevocation,
    Secret,
};
use tonic::{Code, Response, Status};

use crate::admission;
use crate::context::Context;
use crate::features::invitations::Invitations;
use crate::features::secrets::rotation::{CausedBy, record_role_revocations, rotate_lost_keys};
use crate::features::{change_sets, ready_roles, secrets, sign_on};

pub(super) struct Auth(
    pub Arc<Context>,
    pub Arc<crate::features::join::Join>,
    pub Mirror,
    pub Arc<Invitations>,
);

impl Auth {
    /// Applies `command` and returns the header of the response.
    async fn change<T>(
        &self,
        request: &Request<T>,
        command: AuthCommand,
    ) -> Result<Option<pb::ResponseHeader>, Status> {
        request.describe(|_| object(&command));
        if matches!(command, AuthCommand::UserAdd { .. }) {
            self.1.revoke_tokens_of_deleted_users().await?;
        }
        ready_roles::add_roles_before_grant(&self.0, request.caller(), &command).await?;
        self.3.revoke_before_deletion(&request.caller(), &command).await?;
        change_sets::void_approvals(&self.0, &request.caller(), &command).await?;
        let may_end_grant = matches!(
            command,
            AuthCommand::UserDelete { .. }
                | AuthCommand::UserRevokeRole { .. }
                | AuthCommand::RoleDelete { .. }
                | AuthCommand::RoleRevokePermission { .. }
        );
        let mut before = None;
        if may_end_grant {
            // The grant may have been given at another member a moment ago.
            self.0.linearizable().await?;
            before = Some(self.0.member.state().auth().clone());
        }

        let header = Box::pin(self.change_and_tell_hosts(request.caller(), command)).await?;
        // etcd's responses have no place for the outcome, so a failure shows only in the log and the status.
        if let Some(before) = before {
            rotate_lost_keys(&self.0, &before, CausedBy::Administrator).await;
        }
        Ok(Some(header))
    }

    /// Proposes `command`. In a restored store, it also records what that revokes from the roles of access rules. It does so
    /// even if the store finds nothing to revoke, because a host may have that right from before the restore.
    async fn change_and_tell_hosts(
        &self,
        caller: Caller,
        command: AuthCommand,
    ) -> Result<pb::ResponseHeader, Status> {
        let before = self.0.member.state();
        let revoked = RoleRevocation::of_command(before.auth(), &command);
        let done = change_sets::change_auth(&self.0, caller.clone(), command.clone()).await;
        if let Some(revoked) = revoked.filter(|_| !before.ancestors().is_empty()) {
            let is_absent = || {
                matches!(
                    before.auth().after(&command),
                    Err(AuthError::RoleNotFound
                        | AuthError::RoleNotGranted
                        | AuthError::PermissionNotGranted)
                )
            };
            if done.is_ok() || (self.0.read_as_root(&caller).await.is_ok() && is_absent()) {
                record_role_revocations(&self.0, &[revoked]).await;
            }
        }
        Ok(done?.header)
    }
}

/// Names the object of a command for the audit log.
fn object(command: &AuthCommand) -> String {
    use AuthCommand as C;
    match command {
        C::Enable | C::Disable | C::ResetTokenSecret | C::InitTokenSecret { .. } => String::new(),
        C::UserAdd { name, .. } | C::UserDelete { name } | C::UserChangePassword { name, .. } => {
            format!("user {name}")
        }
        C::UserGrantRole { name, role } | C::UserRevokeRole { name, role } => {
            format!("user {name}, role {role}")
        }
        C::RoleAdd { role } | C::RoleDelete { role } => format!("role {role}"),
        C::RoleGrantPermission { role, permission } => {
            let keys = keys_text(KeyRange::new(&permission.key, &permission.range_end));
            format!("role {role}, {:?} on {keys}", permission.kind)
        }
        C::RoleRevokePermission { role, key, range_end } => {
            format!("role {role}, {}", keys_text(KeyRange::new(key, range_end)))
        }
    }
}

fn from_wire(permission: Option<authpb::Permission>) -> Result<Permission, Status> {
    let not_given = || Status::invalid_argument("etcdserver: permission not given");
    let permission = permission.ok_or_else(not_given)?;
    Ok(Permission {
        kind: match Type::try_from(permission.perm_type).map_err(|_| not_given())? {
            Type::Read => PermissionKind::Read,
            Type::Write => PermissionKind::Write,
            Type::Readwrite => PermissionKind::ReadWrite,
        },
        key: permission.key,
        range_end: permission.range_end,
    })
}

fn to_wire(permission: &Permission) -> authpb::Permission {
    let kind = match permission.kind {
        PermissionKind::Read => Type::Read,
        PermissionKind::Write => Type::Write,
        PermissionKind::ReadWrite => Type::Readwrite,
    };
    authpb::Permission {
        perm_type: kind.into(),
        key: permission.key.clone(),
        range_end: permission.range_end.clone(),
    }
}

/// The gRPC methods.
impl Auth {
    pub async fn auth_enable(
        &self,
        request: Request<pb::AuthEnableRequest>,
    ) -> Reply<pb::AuthEnableResponse> {
        if self.0.member.state().auth().after(&AuthCommand::Enable).is_ok() {
            secrets::grants::grant_existing_local_access(&self.0, &self.2, None).await?;
        }
        let header = self.change(&request, AuthCommand::Enable).await?;
        Ok(Response::new(pb::AuthEnableResponse { header }))
    }

    pub async fn auth_disable(
        &self,
        request: Request<pb::AuthDisableRequest>,
    ) -> Reply<pb::AuthDisableResponse> {
        let header = self.change(&request, AuthCommand::Disable).await?;
        Ok(Response::new(pb::AuthDisableResponse { header }))
    }

    pub async fn auth_status(&self, _: Request<pb::AuthStatusRequest>) -> Reply<pb::AuthStatusResponse> {
        self.0.linearizable().await?;
        let state = self.0.member.state();
        Ok(Response::new(pb::AuthStatusResponse {
            header: Some(self.0.header(state.revision())),
            enabled: state.auth().is_enabled(),
            auth_revision: state.auth().revision(),
        }))
    }

    pub async fn authenticate(
        &self,
        request: Request<pb::AuthenticateRequest>,
    ) -> Reply<pb::AuthenticateResponse> {
        let call = request.call();
        let pb::AuthenticateRequest { name, password } = request.into_inner();
        let token = admission::log_in(&self.0, &call, name, password).await?;
        let header = Some(self.0.current_header());
        Ok(Response::new(pb::AuthenticateResponse { header, token }))
    }

    pub async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> Reply<pb::AuthUserAddResponse> {
        let pb::AuthUserAddRequest {
            name,
            password,
            options,
            hashed_password,
        } = request.get_ref().clone();
        let password_hash = match options.is_some_and(|options| options.no_password) {
            true => None,
            false => Some(Secret::new(
                &self.0.auth.passwords.hash(password, &hashed_password).await?,
            )),
        };
        let header = self
            .change(&request, AuthCommand::UserAdd { name, password_hash })
            .await?;
        Ok(Response::new(pb::AuthUserAddResponse { header }))
    }

    pub async fn user_get(&self, request: Request<pb::AuthUserGetRequest>) -> Reply<pb::AuthUserGetResponse> {
        let (caller, name) = (request.caller(), &request.get_ref().name);
        let is_own = caller.roles.is_none() && caller.user.as_ref() == Some(name);
        let state = self
            .0
            .read(
                &caller,
                |access| if is_own { Ok(()) } else { access.check_root() },
            )
            .await?;
        let user = state
            .auth()
            .user(name)
            .ok_or_else(|| errors::of_auth(AuthError::UserNotFound))?;
        Ok(Response::new(pb::AuthUserGetResponse {
            header: Some(self.0.header(state.revision())),
            roles: user.roles.clone(),
        }))
    }

    pub async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Reply<pb::AuthUserListResponse> {
        let state = self.0.read_as_root(&request.caller()).await?;
        Ok(Response::new(pb::AuthUserListResponse {
            header: Some(self.0.header(state.revision())),
            users: state.auth().users().map(|(name, _)| name.to_owned()).collect(),
        }))
    }

    pub async fn user_delete(
        &self,
        request: Request<pb::AuthUserDeleteRequest>,
    ) -> Reply<pb::AuthUserDeleteResponse> {
        let name = request.get_ref().name.clone();
        let header = self.change(&request, AuthCommand::UserDelete { name }).await?;
        sign_on::names::store_display_name(&self.0, &request.get_ref().name, None).await;
        Ok(Response::new(pb::AuthUserDeleteResponse { header }))
    }

    pub async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> Reply<pb::AuthUserChangePasswordResponse> {
        let pb::AuthUserChangePasswordRequest {
            name,
            password,
            hashed_password,
        } = request.get_ref().clone();
        // As in etcd, changing to an empty password prevents logins.
        let is_empty = password.is_empty() && hashed_password.is_empty();
        let password_hash = match is_empty {
            true => Secret::new(b""),
            false => Secret::new(&self.0.auth.passwords.hash(password, &hashed_password).await?),
        };
        let state = self.0.read_as_root(&request.caller()).await?;
        let has_no_password = state
            .auth()
            .user(&name)
            .is_some_and(|user| user.password_hash.is_none());
        let command = AuthCommand::UserChangePassword { name, password_hash };
        // The store would drop the password, as etcd does.
        if has_no_password && !is_empty {
            request.describe(|_| object(&command));
            return Err(
                cause!("this user was created without a password and cannot get one")
                    .hint("add another user with a password, and grant it the same roles")
                    .into_status(Code::InvalidArgument),
            );
        }
        let header = self.change(&request, command).await?;
        Ok(Response::new(pb::AuthUserChangePasswordResponse { header }))
    }

    pub async fn user_grant_role(
        &self,
        request: Request<pb::AuthUserGrantRoleRequest>,
    ) -> Reply<pb::AuthUserGrantRoleResponse> {
        let pb::AuthUserGrantRoleRequest { user: name, role } = request.get_ref().clone();
        let header = self
            .change(&request, AuthCommand::UserGrantRole { name, role })
            .await?;
        Ok(Response::new(pb::AuthUserGrantRoleResponse { header }))
    }

    pub async fn user_revoke_role(
        &self,
        request: Request<pb::AuthUserRevokeRoleRequest>,
    ) -> Reply<pb::AuthUserRevokeRoleResponse> {
        let pb::AuthUserRevokeRoleRequest { name, role } = request.get_ref().clone();
        let header = self
            .change(&request, AuthCommand::UserRevokeRole { name, role })
            .await?;
        Ok(Response::new(pb::AuthUserRevokeRoleResponse { header }))
    }

    pub async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> Reply<pb::AuthRoleAddResponse> {
        let role = request.get_ref().name.clone();
        let header = self.change(&request, AuthCommand::RoleAdd { role }).await?;
        Ok(Response::new(pb::AuthRoleAddResponse { header }))
    }

    pub async fn role_get(&self, request: Request<pb::AuthRoleGetRequest>) -> Reply<pb::AuthRoleGetResponse> {
        let (caller, name) = (request.caller(), &request.get_ref().role);
        let check = |access: &Access<'_>| {
            if access.has_role(name) {
                Ok(())
            } else {
                access.check_root()
            }
        };
        let state = self.0.read(&caller, check).await?;
        let role = state
            .auth()
            .role(name)
            .ok_or_else(|| errors::of_auth(AuthError::RoleNotFound))?;
        let perm = match name.as_str() {
            ROOT => vec![authpb::Permission {
                perm_type: Type::Readwrite.into(),
                key: "".into(),
                range_end: "\0".into(),
            }],
            _ => role.permissions().iter().map(to_wire).collect(),
        };
        let header = Some(self.0.header(state.revision()));
        bounded(pb::AuthRoleGetResponse { header, perm }, true)
    }

    pub async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Reply<pb::AuthRoleListResponse> {
        let state = self.0.read_as_root(&request.caller()).await?;
        Ok(Response::new(pb::AuthRoleListResponse {
            header: Some(self.0.header(state.revision())),
            roles: state.auth().roles().map(|(name, _)| name.to_owned()).collect(),
        }))
    }

    pub async fn role_delete(
        &self,
        request: Request<pb::AuthRoleDeleteRequest>,
    ) -> Reply<pb::AuthRoleDeleteResponse> {
        let role = request.get_ref().role.clone();
        let header = self.change(&request, AuthCommand::RoleDelete { role }).await?;
        Ok(Response::new(pb::AuthRoleDeleteResponse { header }))
    }

    pub async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> Reply<pb::AuthRoleGrantPermissionResponse> {
        let pb::AuthRoleGrantPermissionRequest { name: role, perm } = request.get_ref().clone();
        let permission = from_wire(perm)?;
        let header = self
            .change(&request, AuthCommand::RoleGrantPermission { role, permission })
            .await?;
        Ok(Response::new(pb::AuthRoleGrantPermissionResponse { header }))
    }

    pub async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> Reply<pb::AuthRoleRevokePermissionResponse> {
        let pb::AuthRoleRevokePermissionRequest { role, key, range_end } = request.get_ref().clone();
        let header = self
            .change(
                &request,
                AuthCommand::RoleRevokePermission { role, key, range_end },
            )
            .await?;
        Ok(Response::new(pb::AuthRoleRevokePermissionResponse { header }))
    }
}
