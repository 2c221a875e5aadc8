//! Gives and revokes the rights to an environment's secrets, for `cfgctl env grant`.
//!
//! A [grant](crate::secrets::grants) is a permission on a reserved key, so each change is an ordinary change of users
//! and roles. A role gets that permission directly. A user gets the grant's own role, which is created on first use.
//!
//! An *environment*, such as `shop/prod`, is one application's set of variables. There are three grants for each:
//!
//! - *Decrypt* gives the environment's encryption keys to an *agent*, the server of an application host.
//! - *Offer* lets a host pass those keys on to the local processes whose `--local-access` rule names the role.
//! - *Reveal* lets a user have a member decrypt values.

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_common::person::USER_PREFIX;
use cfgstore_host::host::mirror::Mirror;
use cfgstore_join::{HOST_USER_PREFIX, Node};
use cfgstore_proto::cfgstore::v1::SecretGrants;
use cfgstore_store::{
    Auth, AuthCommand, Caller, Permission, PermissionKind, ROOT, RoleRevocation, prefix_range_end,
};
use tonic::{Code, Status};

use super::wording::GrantError;
use crate::context::Context;
use crate::features::change_sets::change_auth;
use crate::secrets::grants::{Grant, role_gets_data_keys};

/// Returns the users and roles that have a grant for an environment. The grants' own roles are left out.
pub(super) fn list_grants(auth: &Auth, environment: &Name) -> SecretGrants {
    let users_with = |grant: Grant| {
        auth.users()
            .filter(|(_, user)| grant.is_held(auth, &user.roles, environment))
            .map(|(name, _)| name.to_owned())
            .collect()
    };
    let roles_with = |grant: Grant| {
        auth.roles()
            .filter(|(name, _)| grant.is_held(auth, &[name], environment))
            .map(|(name, _)| name.to_owned())
            .filter(|name| *name != grant.role(environment))
            .collect()
    };
    SecretGrants {
        agents: users_with(Grant::Decrypt),
        rule_roles: roles_with(Grant::Offer),
        reveal_users: users_with(Grant::Reveal),
        reveal_roles: roles_with(Grant::Reveal),
    }
}

/// Fails unless each named user and role exists, and can keep a grant.
fn check_names(auth: &Auth, wanted: &SecretGrants) -> Result<(), Status> {
    for user in wanted.agents.iter().chain(&wanted.reveal_users) {
        // A user from single sign-on would lose the grant's role at the next login.
        if user.starts_with(USER_PREFIX) {
            return Err(GrantError::SsoUser { user }.into());
        }
        if auth.user(user).is_none() {
            let error = match user.strip_prefix(HOST_USER_PREFIX) {
                Some(host) => GrantError::UnknownHost { host },
                None => GrantError::UnknownUser { user },
            };
            return Err(error.into());
        }
    }

    for role in wanted.rule_roles.iter().chain(&wanted.reveal_roles) {
        if role != ROOT && auth.role(role).is_none() {
            return Err(GrantError::UnknownRole { role }.into());
        }
    }
    Ok(())
}

/// Gives or revokes grants. The call is safe to repeat, and it changes nothing if one of the names is wrong.
pub(super) async fn change_grants(
    ctx: &Context,
    caller: &Caller,
    environment: &Name,
    wanted: &SecretGrants,
    revokes: bool,
) -> Result<(), Status> {
    check_names(ctx.member.state().auth(), wanted)?;

    for (grant, roles) in [
        (Grant::Offer, &wanted.rule_roles),
        (Grant::Reveal, &wanted.reveal_roles),
    ] {
        for role in roles {
            let role = role.clone();
            let key = grant.key(environment);
            // An empty end limits the permission to this one key.
            let range_end = Bytes::new();
            if revokes {
                let command = AuthCommand::RoleRevokePermission { role, key, range_end };
                propose_idempotent(ctx, caller, command).await?;
            } else {
                grant_read_permission(ctx, caller, role, key, range_end).await?;
            }
        }
    }

    for (grant, users) in [
        (Grant::Decrypt, &wanted.agents),
        (Grant::Reveal, &wanted.reveal_users),
    ] {
        for user in users {
            let name = user.clone();
            let role = grant.role(environment);
            if revokes {
                propose_idempotent(ctx, caller, AuthCommand::UserRevokeRole { name, role }).await?;
            } else {
                ensure_grant_role(ctx, caller, grant, environment).await?;
                change_auth(ctx, caller.clone(), AuthCommand::UserGrantRole { name, role }).await?;
            }
        }
    }
    Ok(())
}

/// Returns what the revocation of these grants takes from the roles of access rules.
pub(super) fn revoked_offers(environment: &Name, revoked: &SecretGrants) -> Vec<RoleRevocation> {
    let key = Grant::Offer.key(environment);
    let roles = revoked.rule_roles.iter();
    roles
        .map(|role| RoleRevocation::of_range(role, &key, &Bytes::new()))
        .collect()
}

/// After a revocation, fails if a user or an access rule still reaches the secrets in another way.
pub(super) fn check_revoked(auth: &Auth, environment: &Name, revoked: &SecretGrants) -> Result<(), Status> {
    // While authentication is off, a role that may read the variables gets the keys without any grant.
    let needs_grant = false;
    let still_gets_keys =
        |role: &&String| !auth.is_enabled() && role_gets_data_keys(auth, role, environment, needs_grant);
    if let Some(role) = revoked.rule_roles.iter().find(still_gets_keys) {
        return Err(GrantError::RoleKeepsAccess { role, environment }.into());
    }

    for (grant, users) in [
        (Grant::Decrypt, &revoked.agents),
        (Grant::Reveal, &revoked.reveal_users),
    ] {
        // The root role may reveal secrets without a grant, but does not give a host the keys.
        let gives_grant = |role: &&String| {
            grant.is_held(auth, &[role], environment) || (matches!(grant, Grant::Reveal) && *role == ROOT)
        };
        for user in users {
            let remaining = auth
                .user(user)
                .and_then(|user| user.roles.iter().find(gives_grant));
            let Some(role) = remaining else { continue };
            return Err(GrantError::UserKeepsAccess {
                user,
                role,
                environment,
            }
            .into());
        }
    }
    Ok(())
}

/// Returns the grant's own role, which also may read the variables. The role is created if necessary.
pub(crate) async fn ensure_grant_role(
    ctx: &Context,
    caller: &Caller,
    grant: Grant,
    environment: &Name,
) -> Result<String, Status> {
    let role = grant.role(environment);
    let folder = environment.folder();
    // The grant's permission is added last, so a role that has it is complete.
    if !grant.is_held(ctx.member.state().auth(), &[&role], environment) {
        let end = prefix_range_end(folder.as_bytes());
        grant_read_permission(ctx, caller, role.clone(), folder.into(), end).await?;
        grant_read_permission(ctx, caller, role.clone(), grant.key(environment), Bytes::new()).await?;
    }
    Ok(role)
}

/// Lets a role read some keys, and creates the role if necessary.
async fn grant_read_permission(
    ctx: &Context,
    caller: &Caller,
    role: String,
    key: Bytes,
    range_end: Bytes,
) -> Result<(), Status> {
    propose_idempotent(ctx, caller, AuthCommand::RoleAdd { role: role.clone() }).await?;
    let permission = Permission {
        kind: PermissionKind::Read,
        key,
        range_end,
    };
    let command = AuthCommand::RoleGrantPermission { role, permission };
    change_auth(ctx, caller.clone(), command).await.map(drop)
}

/// Proposes a command, and treats "already done" as success. For example, the store refuses to add a role that exists,
/// or to revoke a permission that is not granted.
async fn propose_idempotent(ctx: &Context, caller: &Caller, command: AuthCommand) -> Result<(), Status> {
    let is_refused = || ctx.member.state().auth().after(&command).is_err();
    match change_auth(ctx, caller.clone(), command.clone()).await {
        Err(error) if error.code() == Code::FailedPrecondition && is_refused() => Ok(()),
        result => result.map(drop),
    }
}

/// Turns the access to secrets that this member's own programs have while authentication is off into explicit grants,
/// so that they keep it once authentication is enabled. `node` is this host's identity, if it has one.
///
/// It does nothing in a cluster of several members with join tokens, which has had its grants from the start.
pub(crate) async fn grant_existing_local_access(
    ctx: &Context,
    mirror: &Mirror,
    node: Option<&Node>,
) -> Result<(), Status> {
    let state = ctx.member.state();
    if state.auth().is_enabled() || (ctx.config.node.is_some() && ctx.member.members().len() > 1) {
        return Ok(());
    }

    let needs_grant = false;
    let revokes = false;
    for environment in Vec::from_iter(state.environments()) {
        let mut rule_roles = mirror.rule_roles();
        rule_roles.retain(|role| role_gets_data_keys(state.auth(), role, environment, needs_grant));
        let wanted = SecretGrants {
            agents: Vec::from_iter(node.map(Node::host_user)),
            rule_roles,
            ..SecretGrants::default()
        };
        change_grants(ctx, &Caller::internal(), environment, &wanted, revokes).await?;
    }
    Ok(())
}
