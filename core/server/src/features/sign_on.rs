//! Single sign-on: gives a person whom a provider has identified a user, roles and a token.
//!
//! The user is stored, instead of existing only in the token. A person may approve a proposed change, and the store
//! checks the approver's roles later, when the change is published. Such a user never has a password.

pub(crate) mod names;

use std::collections::BTreeSet;
use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_common::person::USER_PREFIX;
use cfgstore_host::grpc::Channel;
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors;
use cfgstore_store::{Auth, AuthCommand, Caller, Command, ROOT};
use tonic::{Code, Status};

use super::change_sets;
use crate::admission;
use crate::auth::LoginLimits;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};

/// The name of a login in the audit log.
const AUDIT_CALL_NAME: &str = "single sign-on";
/// At most this many logins from one network address run at the same time.
const MAX_CONCURRENT_LOGINS_PER_ADDRESS: usize = 8;

/// A person whom a provider has identified.
pub struct Person {
    /// The provider's permanent id of the person.
    pub subject: String,
    /// A name for display, which decides nothing.
    pub name: String,
    /// The roles for the person's groups.
    pub roles: BTreeSet<String>,
    /// The error message for the person if `roles` is empty.
    pub without_roles: String,
}

/// The result of a login.
pub struct Session {
    /// The token for the person's calls, which expires after eight hours.
    pub token: String,
    /// The person as the history names them.
    pub author: String,
}

/// The rate limiter for the single sign-ons at one member of the cluster. It is separate from that for passwords, so
/// that a provider that hangs does not delay those logins.
pub struct SignOn(LoginLimits);

impl Default for SignOn {
    fn default() -> SignOn {
        SignOn(LoginLimits::new(MAX_CONCURRENT_LOGINS_PER_ADDRESS))
    }
}

impl SignOn {
    /// Runs `identify`, which redeems the one-time `code`, within the limits on logins. Then it updates the person's
    /// user, and records the attempt in the audit log. A provider's outage must have the code `Unavailable`.
    pub async fn log_in(
        &self,
        ctx: &Context,
        channel: &Channel,
        code: &str,
        identify: impl Future<Output = Result<Person, Status>>,
    ) -> Result<Session, Status> {
        let address = channel.peer.address.as_deref();
        let mut caller = Caller {
            address: address.map(str::to_owned),
            ..Caller::default()
        };
        let login = async {
            // The limiter counts failures by user and by address. No user is known yet, so the code takes its place,
            // and in effect only the limit for an address applies.
            let attempt = self.0.attempt(code, address.unwrap_or_default(), ()).await?;
            // A code that has failed before from this address is not sent to the provider again.
            if attempt.is_known_to_fail() {
                return Err(errors::too_many_requests());
            }
            let person = identify.await;
            // An outage of the provider is not the client's failure.
            let was_refused = person
                .as_ref()
                .is_err_and(|error| error.code() != Code::Unavailable);
            attempt.finish(!was_refused);
            create_session(ctx, &mut caller, person?).await
        };
        let session = login.await;

        let error = session.as_ref().err();
        let event = match error.map(Status::code) {
            Some(Code::ResourceExhausted) => Event::Refusal,
            _ => Event::Login,
        };
        ctx.audit.record(
            event,
            &caller,
            AUDIT_CALL_NAME,
            error.map_or("", Status::message),
            error,
        );
        session
    }
}

/// Gives a person's user its roles, and issues a token. It also notes the person in `caller`, for the audit log.
async fn create_session(ctx: &Context, caller: &mut Caller, person: Person) -> Result<Session, Status> {
    let user = format!("{USER_PREFIX}{}", person.subject);
    let name = names::sanitize(&person.name);
    caller.user = Some(user.clone());
    caller.local_user = Some(name.clone());

    // The console has checked that authentication is on, but the provider may have taken seconds since.
    ctx.linearizable().await?;
    if !ctx.member.state().auth().is_enabled() {
        return Err(errors::auth_not_enabled());
    }
    admission::prepare_tokens(ctx).await?;

    // This also runs for a person without roles, so that those from an earlier login are revoked.
    let auth = set_user_roles(ctx, (caller, AUDIT_CALL_NAME), &user, &person.roles).await?;
    if auth.user(&user).is_none_or(|user| user.roles.is_empty()) {
        if person.roles.is_empty() {
            return Err(Status::permission_denied(person.without_roles));
        }
        return Err(cause!(
            "cfgstore: the roles for your groups do not exist: {}",
            Vec::from_iter(person.roles).join(", ")
        )
        .hint("ask an administrator to add them")
        .into_status(Code::PermissionDenied));
    }

    names::store_display_name(ctx, &user, Some(&name)).await;
    let author = format!("{user}/{name}");
    let token = ctx
        .auth
        .tokens
        .issue(auth.token_secret(), &user, Some(name), auth.revision())
        .await?;
    Ok(Session { token, author })
}

/// Gives `user` those of the `roles` that exist, and no others, and adds the user if necessary. Returns a version of
/// the users in which that holds. The audit log names `caller` and `call` for each change.
pub(super) async fn set_user_roles(
    ctx: &Context,
    (caller, call): (&Caller, &str),
    user: &str,
    roles: &BTreeSet<String>,
) -> Result<Arc<Auth>, Status> {
    // Each round applies the missing commands, and the next one checks that none is left.
    for _ in 0..=MAX_PROPOSAL_ATTEMPTS {
        let auth = ctx.member.state().auth().clone();
        let commands = plan_role_changes(&auth, user, roles)?;
        if commands.is_empty() {
            for role in roles.iter().filter(|role| !role_exists(&auth, role)) {
                tracing::warn!(
                    role,
                    "a token or --oidc-role names a role that does not exist; add it with `cfgctl role add`"
                );
            }
            return Ok(auth);
        }

        for command in commands {
            // A new user must not inherit the approvals of a deleted one with the same name.
            change_sets::void_approvals(ctx, &Caller::internal(), &command).await?;
            let object = describe_for_audit(&command);
            match ctx.propose(Caller::internal(), Command::Auth(command)).await {
                Ok(_) => ctx.audit.record(Event::Admin, caller, call, &object, None),
                // Another login or an administrator was faster, which the next plan takes into account.
                Err(error) if error.code() == Code::FailedPrecondition => break,
                Err(error) => return Err(error),
            }
        }
    }
    Err(errors::contention(
        cause!("your user was changed during the login").hint("try again"),
    ))
}

/// Returns the commands that give a user its roles. They cover only the differences, because each command outdates the
/// tokens of all logins with a password. Revocations come first, so that a login which fails halfway leaves no mixture
/// of old and new rights.
fn plan_role_changes(auth: &Auth, user: &str, roles: &BTreeSet<String>) -> Result<Vec<AuthCommand>, Status> {
    let stored = auth.user(user);
    if stored.is_some_and(|stored| stored.password_hash.is_some()) {
        return Err(
            cause!("cfgstore: the user {user} has a password, so single sign-on does not use it")
                .hint("ask an administrator to delete it")
                .into_status(Code::PermissionDenied),
        );
    }

    let held = BTreeSet::from_iter(stored.iter().flat_map(|stored| &stored.roles));
    let wanted = BTreeSet::from_iter(roles.iter().filter(|role| role_exists(auth, role)));
    let mut commands = Vec::new();
    if stored.is_none() && !wanted.is_empty() {
        commands.push(AuthCommand::UserAdd {
            name: user.to_owned(),
            password_hash: None,
        });
    }
    for &role in held.difference(&wanted) {
        commands.push(AuthCommand::UserRevokeRole {
            name: user.to_owned(),
            role: role.clone(),
        });
    }
    for &role in wanted.difference(&held) {
        commands.push(AuthCommand::UserGrantRole {
            name: user.to_owned(),
            role: role.clone(),
        });
    }
    Ok(commands)
}

fn role_exists(auth: &Auth, role: &str) -> bool {
    role == ROOT || auth.role(role).is_some()
}

fn describe_for_audit(command: &AuthCommand) -> String {
    match command {
        AuthCommand::UserRevokeRole { role, .. } => format!("revoke role {role}"),
        AuthCommand::UserGrantRole { role, .. } => format!("grant role {role}"),
        _ => "add user".to_owned(),
    }
}
