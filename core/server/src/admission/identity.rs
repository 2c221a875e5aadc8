//! Establishes the caller of a request from its token, certificate or unix user, and applies the RPC's [`Needs`].
//!
//! A token comes in the metadata `token` or `authorization`, with or without the prefix `Bearer`. An invalid one fails
//! the call. Agents add two metadata keys, which any client may use:
//!
//! - `cfgstore-roles` restricts the call, also while authentication is disabled. The user must have each of the roles,
//!   or the root role. A lease that such a call grants belongs to that set of roles: calls that are restricted to other
//!   roles cannot use it, and a restricted call can use no other lease. It cannot report a host either.
//! - `cfgstore-local-user` names the process behind the user, and makes the author `USER/NAME`.
//!
//! Between `auth disable` and an agent's learning of it, a call with a made-up token can bypass that agent's rules.

use std::sync::Arc;

use cfgstore_common::person::USER_PREFIX;
use cfgstore_host::grpc::Call;
use cfgstore_host::grpc::credentials::{LOCAL_USER, ROLES, token};
use cfgstore_host::host::role_keys::resolve_anonymous_role;
use cfgstore_host::host::rule::Rule;
use cfgstore_host::host::rules::{LocalAccess, NO_RULE};
use cfgstore_host::net::caller::{self, Peer};
use cfgstore_os::now_unix_ms;
use cfgstore_server_base::errors;
use cfgstore_store::{Auth, AuthError, Caller, WebRole};
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use crate::auth::TokenKind;
use crate::context::Context;
use crate::rpc::{Needs, Rpc};

/// Followed by an SSO user, it holds the display name. These keys belong to no namespace.
pub(crate) const NAME_PREFIX: &str = "/_cfgstore/name/";

/// Limits on the metadata above, which is written to the log with every command.
const MAX_ROLES: usize = 64;
const MAX_NAME_BYTES: usize = 256;

/// Admits a call without waiting, which is the usual case. Returns `None` if [`admit`] has to decide.
pub(crate) fn admit_at_once(
    ctx: &Context,
    rpc: &'static Rpc,
    headers: &HeaderMap,
    peer: &Peer,
) -> Option<Arc<Call>> {
    let state = ctx.member.state();
    let auth = state.auth();
    let call = decide(ctx, auth, rpc, headers, peer);
    let is_token_ahead = match auth.is_enabled() {
        true => call.caller.auth_revision > auth.revision(),
        false => {
            rpc.needs != Needs::Nothing
                && token(headers).is_some_and(|token| !ctx.auth.tokens.is_obsolete(token))
        }
    };
    let may_lag = needs_current_rights(rpc) && (!ctx.auth.startup.is_over() || ctx.member.is_outdated(auth));
    (call.refusal.is_none() && !is_token_ahead && !may_lag).then_some(call)
}

/// Decides about a call after verifying its token and, if necessary, catching up with the cluster. An error
/// means that no decision was possible.
pub(crate) async fn admit(
    ctx: &Context,
    rpc: &'static Rpc,
    headers: &HeaderMap,
    peer: &Peer,
) -> Result<Arc<Call>, Status> {
    let token = token(headers);
    if let Some(token) = token {
        ctx.auth.tokens.load(token).await?;
    }
    if needs_current_rights(rpc) {
        ctx.auth.startup.wait(&ctx.member).await;
        ctx.serializable().await?;
    }
    if let Some(call) = admit_at_once(ctx, rpc, headers, peer) {
        return Ok(call);
    }
    if ctx.member.has_leader() {
        // The login or the grant may have happened at another member a moment ago. If the cluster does not
        // respond, the local state decides.
        let _ = ctx.linearizable().await;
    }
    let state = ctx.member.state();
    if let Some(token) = token.filter(|_| !state.auth().is_enabled()) {
        ctx.auth.tokens.set_obsolete(token);
    }
    Ok(decide(ctx, state.auth(), rpc, headers, peer))
}

/// The other calls reveal no keys from the local state, and operators need them at a member that lags.
fn needs_current_rights(rpc: &Rpc) -> bool {
    matches!(rpc.needs, Needs::Keys | Needs::KeysPerWatch | Needs::Root)
}

fn decide(ctx: &Context, auth: &Auth, rpc: &'static Rpc, headers: &HeaderMap, peer: &Peer) -> Arc<Call> {
    let mut caller = caller::anonymous(headers, peer);
    if rpc.needs == Needs::Nothing {
        return Call::new(rpc, caller, None, peer.reads);
    }
    let identified = identify(ctx, auth, headers, peer, &mut caller);
    let sign_in_ends = identified.as_ref().ok().copied().flatten();
    // Authentication is off for a moment in `cluster create` or a restore, when a member token would yield the CA's key.
    let is_guarded = rpc.needs == Needs::Root && ctx.config.node.is_some() && !auth.is_enabled();
    let admitted = identified.and_then(|_| match peer.local {
        Some(LocalAccess::Group) if is_guarded => Err(errors::of_auth(AuthError::PermissionDenied)),
        _ => check_needs(ctx, auth, rpc.needs, &caller).map_err(errors::of_auth),
    });
    let call = Call::new(rpc, caller, admitted.err(), peer.reads);
    if let Some(end) = sign_in_ends {
        call.sign_in_ends.get_or_init(|| end);
    }
    call
}

/// Fills in the identity of `caller`. As in etcd, a token takes precedence over a certificate, and is ignored
/// while authentication is disabled. Returns the end of an SSO session.
fn identify(
    ctx: &Context,
    auth: &Auth,
    headers: &HeaderMap,
    peer: &Peer,
    caller: &mut Caller,
) -> Result<Option<u64>, Status> {
    caller.roles = roles(headers)?;
    caller.local_user = headers
        .get(LOCAL_USER)
        .and_then(|name| caller::text(name.as_bytes(), MAX_NAME_BYTES));
    let Some(token) = auth.is_enabled().then(|| token(headers)).flatten() else {
        caller.user = peer.common_name.as_deref().map(str::to_owned);
        if let Some(user) = caller.user.as_ref().filter(|it| it.starts_with(USER_PREFIX))
            && ctx.config.node.is_some()
        {
            let (state, key) = (ctx.member.state(), format!("{NAME_PREFIX}{user}"));
            let name = state.get(key.as_bytes());
            caller.local_user = name.and_then(|name| caller::text(name.value(), MAX_NAME_BYTES));
        }
        match &peer.local {
            // An owner that sends a token wants that user's permissions once authentication is enabled.
            Some(LocalAccess::Owner) => caller.internal = token(headers).is_none(),
            Some(LocalAccess::Rule(rule)) => narrow_to_rule(ctx, auth, rule, caller),
            Some(LocalAccess::Refused) => return Err(Status::permission_denied(NO_RULE)),
            Some(LocalAccess::Group) if peer.is_unix => {
                caller.user = ctx.config.node.as_ref().map(cfgstore_join::Node::host_user)
            }
            Some(LocalAccess::Group) | None => {}
        }
        resolve_anonymous_role(auth, caller);
        return Ok(None);
    };
    let claims = ctx.auth.tokens.claims(auth.token_secret(), token, now_unix_ms());
    let claims = claims.ok_or_else(errors::invalid_token)?;
    let is_current = auth
        .user(&claims.user)
        .is_some_and(|user| user.password_revision <= claims.auth_revision);
    (caller.user, caller.auth_revision) = (Some(claims.user), claims.auth_revision);
    match ctx.auth.tokens.kind {
        // The store would exempt the revision 0 from its checks.
        _ if claims.auth_revision == 0 => Err(errors::of_auth(AuthError::UserEmpty)),
        TokenKind::Simple if !is_current => Err(errors::invalid_token()),
        _ if claims.person.is_some() && !is_current => Err(errors::invalid_token()),
        _ if claims.person.is_some() => {
            caller.local_user = claims.person;
            // Otherwise each first login of a colleague would outdate a JWT.
            caller.auth_revision = caller.auth_revision.max(auth.revision());
            Ok(Some(claims.expires_unix_ms))
        }
        _ => Ok(None),
    }
}

/// Gives a local process the roles of its rule, within the member's own rights.
///
/// A web server's user stands in for the server's group, so the group's rights bound its own: those of the host's user,
/// or of an anonymous client. Where the group has none, it keeps only its sites.
fn narrow_to_rule(ctx: &Context, auth: &Auth, rule: &Rule, caller: &mut Caller) {
    let mut roles = rule.all_roles();
    let group_has_rights = ctx.config.node.is_some() || !auth.is_enabled();
    if WebRole::find(&roles).is_some() && group_has_rights && ctx.all_know_web_role() {
        caller.user = ctx.config.node.as_ref().map(cfgstore_join::Node::host_user);
    } else {
        roles.retain(|role| WebRole::parse(role).is_none());
        caller.internal = true;
    }
    caller.roles = Some(roles);
    caller.local_user = Some(rule.name.clone());
}

fn check_needs(ctx: &Context, auth: &Auth, needs: Needs, caller: &Caller) -> Result<(), AuthError> {
    // As in etcd, any change of users or roles ends the access of a JWT to keys.
    let is_outdated = matches!(ctx.auth.tokens.kind, TokenKind::Jwt(_))
        && (1..auth.revision()).contains(&caller.auth_revision);
    match needs {
        Needs::Nothing | Needs::ValidTokenIfAny => Ok(()),
        Needs::Keys | Needs::KeysPerWatch if is_outdated => Err(AuthError::OldRevision),
        Needs::User | Needs::Keys | Needs::KeysPerWatch => auth.access(caller).map(drop),
        Needs::Root => auth.access(caller)?.check_root(),
    }
}

/// Returns the roles to which a request is restricted. Ignoring a malformed list would widen its rights.
fn roles(headers: &HeaderMap) -> Result<Option<Vec<String>>, Status> {
    let mut lists = headers.get_all(ROLES).iter();
    let Some(list) = lists.next() else { return Ok(None) };
    let names = list.as_bytes().split(|byte| *byte == b',').take(MAX_ROLES + 1);
    // The name of a web server's role lists environments, so one name may be as long as the store allows.
    let is_within_limits = |roles: &[String]| {
        roles.len() <= MAX_ROLES && roles.iter().filter(|role| role.len() > MAX_NAME_BYTES).count() <= 1
    };
    match names
        .map(|name| caller::text(name, cfgstore_store::MAX_NAME_BYTES))
        .collect::<Option<Vec<_>>>()
    {
        Some(mut roles) if is_within_limits(&roles) && lists.next().is_none() => {
            // A repeated role would multiply the work that every member does for each operation.
            roles.sort_unstable();
            roles.dedup();
            Ok(Some(roles))
        }
        _ => Err(errors::of_auth(AuthError::PermissionDenied)),
    }
}
