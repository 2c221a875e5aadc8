//! Exchanges a password for a token.

use cfgstore_store::{AuthCommand, Caller, Command, Secret};
use tonic::{Code, Status};

use super::{Call, TokenKind};
use crate::audit::Event;
use crate::context::Context;
use crate::errors;

/// Returns a token for `name`, and records the attempt in the audit log.
pub(crate) async fn log_in(
    ctx: &Context,
    call: &Call,
    name: String,
    password: String,
) -> Result<String, Status> {
    // A lagging member would accept a password that was replaced.
    ctx.linearizable().await?;
    if !ctx.member.state().auth().is_enabled() {
        return Err(errors::auth_not_enabled());
    }
    let address = call.caller.address.as_deref().unwrap_or_default();
    let mut audited = AuditedLogin {
        ctx,
        call,
        name: &name,
        error: Some(Status::cancelled("")),
    };
    let token = token_for(ctx, &name, address, password).await;
    audited.set_result(&token);
    token
}

/// Audits a login when it is dropped. A client that cancels its guesses still learns from the login limits
/// whether one was right.
struct AuditedLogin<'a> {
    ctx: &'a Context,
    call: &'a Call,
    name: &'a str,
    error: Option<Status>,
}

impl AuditedLogin<'_> {
    fn set_result(&mut self, token: &Result<String, Status>) {
        self.error = token.as_ref().err().cloned();
    }
}

impl Drop for AuditedLogin<'_> {
    fn drop(&mut self) {
        let event = match &self.error {
            Some(status) if status.code() == Code::ResourceExhausted => Event::Refusal,
            _ => Event::Login,
        };
        let caller = Caller {
            user: Some(self.name.to_owned()),
            ..self.call.caller.clone()
        };
        self.ctx
            .audit
            .record(event, &caller, self.call.rpc.path, "", self.error.as_ref());
    }
}

async fn token_for(ctx: &Context, name: &str, address: &str, password: String) -> Result<String, Status> {
    let before = ctx.member.state().auth().clone();
    let user = before.user(name);
    let hash = user.and_then(|user| user.password_hash.as_ref());
    let bytes = hash.map(|hash| hash.expose().to_vec()).unwrap_or_default();
    if !ctx.auth.passwords.verify(name, address, password, bytes).await? {
        return Err(match (user, hash) {
            (Some(_), None) => {
                Status::unknown("auth: authentication failed, password was given for no password user")
            }
            _ => errors::login_failed(),
        });
    }
    if matches!(ctx.auth.tokens.kind, TokenKind::Simple) && ctx.member.state().auth().token_secret().is_none()
    {
        let secret = Secret::new(&rand::random::<[u8; 32]>());
        ctx.propose(
            Caller::internal(),
            Command::Auth(AuthCommand::InitTokenSecret { secret }),
        )
        .await?;
    }
    // The token carries the current revision, so the password must not have changed during the check.
    let auth = ctx.member.state().auth().clone();
    if auth
        .user(name)
        .is_none_or(|user| user.password_revision > before.revision())
    {
        return Err(errors::login_failed());
    }
    ctx.auth
        .tokens
        .issue(auth.token_secret(), name, auth.revision())
        .await
}
