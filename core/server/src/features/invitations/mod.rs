//! The `cfgstore.v1.Invitations` service. An invitation is a link to the web console with which a person creates their
//! own user. That user gets one of the [`ready_roles`] (viewer, editor or approver) for a *scope*: an application such
//! as `shop`, or one of its environments, such as `shop/prod`.
//!
//! Unlike the tokens with which hosts join a cluster, invitations need no certificate authority, so they work in every
//! store that has authentication. Accepting one is a single command that uses up the record and adds the user with its
//! roles. So no failure leaves half an account, or a link that works twice.

mod accept;
pub(super) mod records;
mod wording;

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_client::environment::Name;
use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_join::{now, pb};
use cfgstore_server_base::errors;
use cfgstore_store::{AuthCommand, AuthTxn, Caller, CheckLimits, Command, Outcome, State, Txn};
use tonic::{Response, Status};

use self::records::{InvitationRecord, InvitationStage};
use self::wording::InvitationError;
use super::change_sets::records::{put_or_delete, require_unwritten};
use super::join::Join;
use super::ready_roles::{self, ReadyRole};
use super::sign_on::names;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};

pub(crate) const MAX_MESSAGE_BYTES: usize = 2 << 10;
const DEFAULT_TTL_SECS: u64 = 7 * 86_400;
const MAX_TTL_SECS: u64 = 30 * 86_400;
/// With this many records, a further invitation replaces the oldest one that has ended.
const MAX_RECORDS: usize = 200;

pub(crate) struct Invitations {
    ctx: Arc<Context>,
    join: Arc<Join>,
    /// Serializes the updates of this member, which would conflict with each other.
    update_lock: tokio::sync::Mutex<()>,
}

/// Returns the address of the team's web console, if it is known. A member that does not serve the console itself takes
/// it from the newest invitation.
pub(super) fn console_url(ctx: &Context, newest_first: &[InvitationRecord]) -> Option<String> {
    // The supervisor is the program that runs this server, and perhaps the console.
    let supervisor = ctx.config.supervisor.as_ref();
    let served_here = supervisor.and_then(|supervisor| supervisor.console_url.borrow().clone());
    served_here.or_else(|| newest_first.first().map(|newest| newest.console_url.clone()))
}

pub(super) fn start(ctx: &Arc<Context>, join: &Arc<Join>) -> Invitations {
    Invitations {
        ctx: ctx.clone(),
        join: join.clone(),
        update_lock: Default::default(),
    }
}

/// Checks a request for an invitation, and returns its role with the scope to which that role applies.
fn check_request(
    state: &State,
    args: &pb::CreateInvitationRequest,
) -> Result<(ReadyRole, Name), InvitationError> {
    let role = ready_roles::ALL.into_iter().find(|role| role.name == args.role);
    let role = role.ok_or(InvitationError::UnknownRole)?;
    let scope = ready_roles::parse_existing_scope(state, &args.scope)
        .map_err(|message| InvitationError::UnknownScope { message })?;
    if !state.auth().is_enabled() {
        return Err(InvitationError::AuthDisabled);
    }

    // A name is valid if sanitizing leaves it unchanged. The colon is forbidden, so no name can collide with the users
    // of hosts or of single sign-on, whose names have one.
    let user = &args.user;
    if names::sanitize(user) != *user || user.contains(' ') {
        return Err(InvitationError::InvalidUserName);
    }
    if state.auth().user(user).is_some() {
        return Err(InvitationError::UserExists {
            user: user.clone(),
            role: role.name_for(&scope),
        });
    }

    if args.ttl_secs > MAX_TTL_SECS {
        return Err(InvitationError::TtlTooLong);
    }
    Ok((role, scope))
}

/// Makes room for a new invitation of `user`, and revokes those that are open for the same user.
fn replace_earlier(
    state: &State,
    newest_first: Vec<InvitationRecord>,
    user: &str,
    txn: &mut Txn,
) -> Result<(), Status> {
    if newest_first.len() >= MAX_RECORDS {
        let Some(oldest_ended) = newest_first
            .iter()
            .rfind(|record| record.stage != InvitationStage::Open)
        else {
            return Err(InvitationError::TooManyOpen { max: MAX_RECORDS }.into());
        };
        txn.success.push(put_or_delete(oldest_ended.key.clone(), None));
    }

    for mut record in newest_first {
        if record.stage == InvitationStage::Open && record.user == user {
            record.set_stage(InvitationStage::Revoked, txn);
        }
    }

    // The deletion and the revocations are only right if no invitation has been written since `state`.
    txn.compare.push(require_unwritten(INVITE_PREFIX, state));
    Ok(())
}

/// Returns the console's URL without a final slash. Fails unless it is just a scheme and a host, perhaps with a port.
fn parse_origin(url: &str) -> Result<&str, InvitationError> {
    let origin = url.trim_end_matches('/');
    let is_legal = |c: char| c.is_alphanumeric() || ".-_:[]".contains(c);
    match origin.split_once("://") {
        Some(("https" | "http", host)) if host.chars().all(is_legal) => Ok(origin),
        _ if url.is_empty() => Err(InvitationError::ConsoleUrlUnknown),
        _ => Err(InvitationError::InvalidConsoleUrl),
    }
}

impl Invitations {
    /// Creates an invitation, and returns its link. The store keeps only a hash of the link's secret.
    pub async fn create(
        &self,
        request: Request<pb::CreateInvitationRequest>,
    ) -> Reply<pb::CreatedInvitation> {
        let args = request.get_ref();
        let caller = request.caller();
        let secret = format!("{:032x}", rand::random::<u128>());
        let ttl_secs = if args.ttl_secs == 0 {
            DEFAULT_TTL_SECS
        } else {
            args.ttl_secs
        };

        let create = |state: &State, AuthTxn { txn, changes }: &mut AuthTxn| {
            let (role, scope) = check_request(state, args)?;
            request.describe(|_| format!("user {}, {} of {scope}", args.user, role.name));

            let earlier = records::newest_first(state, self.ctx.cluster_id());
            let url = if args.console_url.is_empty() {
                console_url(&self.ctx, &earlier).unwrap_or_default()
            } else {
                args.console_url.clone()
            };
            replace_earlier(state, earlier, &args.user, txn)?;

            let mut record = InvitationRecord {
                key: records::key_for_secret(&secret),
                user: args.user.clone(),
                role: role.name.to_owned(),
                scope: scope.to_string(),
                roles: role.granted_roles(&scope),
                invited_by: cfgstore_common::person::display_name(&caller.author().unwrap_or_default())
                    .into(),
                console_url: parse_origin(&url)?.to_owned(),
                expires: now() + ttl_secs,
                cluster_id: self.ctx.cluster_id(),
                ..InvitationRecord::default()
            };
            record.set_stage(InvitationStage::Open, txn);
            // The same command adds the scope's roles if they do not exist yet.
            *changes = ready_roles::add_missing_roles_commands(state.auth(), &scope);
            Ok((record, role, scope))
        };
        let (record, role, scope) = self.update_records(&caller, create).await?;

        Ok(Response::new(pb::CreatedInvitation {
            // A browser sends the fragment neither to the server nor in a referrer.
            link: format!("{}/#invite={secret}", record.console_url),
            warnings: role.warnings(&self.ctx.member.state(), &scope),
            invitation: Some(record.into_wire()),
        }))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListInvitationsRequest>,
    ) -> Reply<pb::ListInvitationsResponse> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let all = records::newest_first(&state, self.ctx.cluster_id());
        let roles = ready_roles::ALL.map(|role| pb::ReadyRole {
            name: role.name.to_owned(),
            description: role.description.to_owned(),
        });
        Ok(Response::new(pb::ListInvitationsResponse {
            console_url: console_url(&self.ctx, &all).unwrap_or_default(),
            invitations: all.into_iter().map(InvitationRecord::into_wire).collect(),
            roles: roles.into(),
        }))
    }

    /// Revokes the newest invitation of a user.
    pub async fn revoke(&self, request: Request<pb::RevokeInvitationRequest>) -> Reply<pb::Invitation> {
        let revoke = |state: &State, command: &mut AuthTxn| {
            let all = records::newest_first(state, self.ctx.cluster_id());
            let Some(mut record) = all
                .into_iter()
                .find(|record| record.user == request.get_ref().user)
            else {
                // The message does not repeat the name, because the caller may have passed the secret link by mistake.
                return Err(InvitationError::NoneForUser.into());
            };
            if record.stage == InvitationStage::Accepted {
                return Err(InvitationError::AlreadyAccepted.into());
            }

            // Even an expired invitation is revoked, because the clock of another member may be behind.
            record.set_stage(InvitationStage::Revoked, &mut command.txn);
            Ok(record)
        };
        let record = self.update_records(&request.caller(), revoke).await?;
        request.describe(|_| format!("user {}", record.user));
        Ok(Response::new(record.into_wire()))
    }

    /// Revokes the open invitations of a user or role that `command` is about to delete.
    ///
    /// Such a link could otherwise come back to life. A link for `ann` is refused while that user exists, but would
    /// work once `ann` is deleted. A link for a deleted role would work once a role of that name is added again.
    pub async fn revoke_before_deletion(&self, caller: &Caller, command: &AuthCommand) -> Result<(), Status> {
        if !matches!(
            command,
            AuthCommand::UserDelete { .. } | AuthCommand::RoleDelete { .. }
        ) {
            return Ok(());
        }
        let is_affected = |record: &InvitationRecord| match command {
            AuthCommand::UserDelete { name } => record.user == *name,
            AuthCommand::RoleDelete { role } => record.roles.contains(role),
            _ => false,
        };
        let affected = |state: &State| {
            let mut all = records::newest_first(state, self.ctx.cluster_id());
            all.retain(|record| record.stage == InvitationStage::Open && is_affected(record));
            all
        };

        // A command that the store will refuse deletes nothing, and so revokes nothing.
        let state = self.ctx.read_as_root(caller).await?;
        if affected(&state).is_empty() || state.auth().after(command).is_err() {
            return Ok(());
        }

        let revoke = |state: &State, AuthTxn { txn, .. }: &mut AuthTxn| {
            for mut record in affected(state) {
                record.set_stage(InvitationStage::Revoked, txn);
            }
            Ok(())
        };
        self.update_records(caller, revoke).await
    }

    /// Proposes the command that `plan` fills in, and plans again if its comparisons fail. The caller must be root.
    async fn update_records<T>(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &mut AuthTxn) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let _guard = self.update_lock.lock().await;
        for _ in 0..=MAX_PROPOSAL_ATTEMPTS {
            let mut command = AuthTxn::default();
            let result = plan(&*self.ctx.read_as_root(caller).await?, &mut command)?;
            let command = Command::AuthTxn(command);
            let done = self
                .ctx
                .propose_authorized(CheckLimits::NONE, caller, &command)
                .await?;
            if matches!(done.outcome, Outcome::Txn(txn) if txn.succeeded) {
                return Ok(result);
            }
        }
        Err(errors::contention(
            cause!("other invitations changed meanwhile").hint("try again"),
        ))
    }
}
