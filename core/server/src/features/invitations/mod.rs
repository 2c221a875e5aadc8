//! The `cfgstore.v1.Invitations` service. An invitation is a link to the web console with which a person creates their
//! own user. That user gets one of the [`ready_roles`] (viewer, editor or approver) for a *scope*: an application such
//! as `shop`, or one of its environments, such as `shop/prod`.
//!
//! Unlike the tokens with which hosts join a cluster, invitations need no certificate authority, so they work in every
//! store that has authentication. Accepting one is a single command that uses up the record and adds the user with its
//! roles. So no failure leaves half an account, or a link that works twice.

mod accept;
pub(super) mod records;

use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};
use cfgstore_common::namespace::INVITE_PREFIX;
use cfgstore_join::{now, pb};
use cfgstore_store::{
    AuthCommand, AuthTxn, Caller, CheckLimits, Command, Compare, CompareResult, Outcome, State, Txn,
    prefix_range_end,
};
use tonic::{Code, Response, Status};

use self::records::{InvitationRecord, InvitationStage};
use super::change_sets::records::{unchanged, write};
use super::join::Join;
use super::ready_roles::{self, ReadyRole};
use super::sign_on::names;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::errors;
use crate::grpc::{Reply, Request};

pub(crate) const MAX_MESSAGE_BYTES: usize = 2 << 10;
const DEFAULT_TTL_SECS: u64 = 7 * 86_400;
const MAX_TTL_SECS: u64 = 30 * 86_400;
/// With this many records, a further invitation replaces the oldest one that has ended.
const MAX_RECORDS: usize = 200;

pub(crate) struct Invitations {
    ctx: Arc<Context>,
    join: Arc<Join>,
    /// Serializes the updates of this member, which would conflict with each other.
    updating: tokio::sync::Mutex<()>,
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
        updating: Default::default(),
    }
}

fn invalid(message: Message) -> Status {
    errors::refusal(Code::InvalidArgument, message)
}

/// Checks a request for an invitation, and returns its role with the scope to which that role applies.
fn check_request(state: &State, asked: &pb::CreateInvitationRequest) -> Result<(ReadyRole, Name), Message> {
    let role = ready_roles::ALL.into_iter().find(|role| role.name == asked.role);
    let role = role.ok_or("the role is viewer, editor or approver")?;
    let scope = ready_roles::find_scope(state, &asked.scope)?;
    if !state.auth().is_enabled() {
        return Err(cause!("nobody can log in, because authentication is off")
            .hint("first set up the team's console with `cfgctl ui enable`"));
    }

    // A name is valid if `plain`, which removes the forbidden characters, leaves it unchanged. The colon is forbidden,
    // so no name can collide with the users of hosts or of single sign-on, whose names have one.
    let user = &asked.user;
    if names::plain(user) != *user || user.contains(' ') {
        return Err(cause!(
            "the user name must have 1 to 64 letters, digits or signs of an e-mail address, and no spaces"
        ));
    }
    if state.auth().user(user).is_some() {
        let hint = format!(
            "choose another name, or run `cfgctl user grant-role {user:?} {}`",
            role.of(&scope)
        );
        return Err(cause!("the user {user} already exists").hint(hint));
    }

    if asked.ttl_secs > MAX_TTL_SECS {
        return Err(cause!("an invitation lasts at most 30 days"));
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
            let message = cause!("{MAX_RECORDS} invitations are open").hint("revoke some");
            return Err(errors::refusal(Code::FailedPrecondition, message));
        };
        txn.success.push(write(oldest_ended.key.clone(), None));
    }

    for mut record in newest_first {
        if record.stage == InvitationStage::Open && record.user == user {
            record.set_stage(InvitationStage::Revoked, txn);
        }
    }

    // The deletion and the revocations are only right if no invitation has been written since `state`. So every key
    // below the prefix must have a revision of at most `state.revision()`.
    txn.compare.push(Compare {
        range_end: prefix_range_end(INVITE_PREFIX),
        result: CompareResult::Less,
        ..unchanged(INVITE_PREFIX.into(), state.revision() + 1)
    });
    Ok(())
}

/// Returns the console's URL without a final slash. Fails unless it is just a scheme and a host, perhaps with a port.
fn origin_of(url: &str) -> Result<&str, Message> {
    let origin = url.trim_end_matches('/');
    let is_legal = |c: char| c.is_alphanumeric() || ".-_:[]".contains(c);
    match origin.split_once("://") {
        Some(("https" | "http", host)) if host.chars().all(is_legal) => Ok(origin),
        _ if url.is_empty() => Err(
            cause!("this member does not know the address of the team's console")
                .hint("name it with --url, or first run `cfgctl ui enable`"),
        ),
        _ => Err(cause!(
            "the console's address must be a URL without a path, such as https://config.example.com"
        )),
    }
}

impl Invitations {
    /// Creates an invitation, and returns its link. The store keeps only a hash of the link's secret.
    pub async fn create(
        &self,
        request: Request<pb::CreateInvitationRequest>,
    ) -> Reply<pb::CreatedInvitation> {
        let asked = request.get_ref();
        let caller = request.caller();
        let secret = format!("{:032x}", rand::random::<u128>());
        let ttl_secs = if asked.ttl_secs == 0 {
            DEFAULT_TTL_SECS
        } else {
            asked.ttl_secs
        };

        let create = |state: &State, AuthTxn { txn, changes }: &mut AuthTxn| {
            let (role, scope) = check_request(state, asked).map_err(invalid)?;
            request.describe(|_| format!("user {}, {} of {scope}", asked.user, role.name));

            let earlier = records::newest_first(state, self.ctx.cluster_id());
            let url = if asked.console_url.is_empty() {
                console_url(&self.ctx, &earlier).unwrap_or_default()
            } else {
                asked.console_url.clone()
            };
            replace_earlier(state, earlier, &asked.user, txn)?;

            let mut record = InvitationRecord {
                key: records::key_of(&secret),
                user: asked.user.clone(),
                role: role.name.to_owned(),
                scope: scope.to_string(),
                roles: role.granted(&scope),
                invited_by: cfgstore_common::person::readable(&caller.author().unwrap_or_default()).into(),
                console_url: origin_of(&url).map_err(invalid)?.to_owned(),
                expires: now() + ttl_secs,
                cluster_id: self.ctx.cluster_id(),
                ..InvitationRecord::default()
            };
            record.set_stage(InvitationStage::Open, txn);
            // The same command adds the scope's roles if they do not exist yet.
            *changes = ready_roles::missing(state.auth(), &scope);
            Ok((record, role, scope))
        };
        let (record, role, scope) = self.update(&caller, create).await?;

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
                let message = cause!("no invitation is for this user").hint("see `cfgctl invite list`");
                return Err(errors::refusal(Code::NotFound, message));
            };
            if record.stage == InvitationStage::Accepted {
                let message = cause!("the invitation has already been used").hint("delete the user instead");
                return Err(errors::refusal(Code::NotFound, message));
            }

            // Even an expired invitation is revoked, because the clock of another member may be behind.
            record.set_stage(InvitationStage::Revoked, &mut command.txn);
            Ok(record)
        };
        let record = self.update(&request.caller(), revoke).await?;
        request.describe(|_| format!("user {}", record.user));
        Ok(Response::new(record.into_wire()))
    }

    /// Revokes the open invitations of a user or role that `command` is about to delete.
    ///
    /// Such a link could otherwise come back to life. A link for `ann` is refused while that user exists, but would
    /// work once `ann` is deleted. A link for a deleted role would work once a role of that name is added again.
    pub async fn revoke_before(&self, caller: &Caller, command: &AuthCommand) -> Result<(), Status> {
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
        self.update(caller, revoke).await
    }

    /// Proposes the command that `plan` fills in, and plans again if its comparisons fail. The caller must be root.
    async fn update<T>(
        &self,
        caller: &Caller,
        plan: impl Fn(&State, &mut AuthTxn) -> Result<T, Status>,
    ) -> Result<T, Status> {
        let _updating = self.updating.lock().await;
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
            "other invitations changed meanwhile; try again",
        ))
    }
}
