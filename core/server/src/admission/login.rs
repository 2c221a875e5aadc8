//! Checks a password, and exchanges it for a token.
//!
//! The limits on logins treat a unix user on a socket like an IP address. Hashing uses at most half of the cores (1 to
//! 8 threads), and addresses take turns. Requests without credentials have a memory budget of their own, which never
//! refuses a request of up to 2 KiB, such as a login.

use cfgstore_host::grpc::Call;
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors;
use cfgstore_store::{AuthCommand, AuthTxn, Caller, Command, Secret};
use cfgstore_vocabulary::etcd::EtcdError;
use tonic::{Code, Status};

use crate::auth::{TokenKind, Verdict};
use crate::context::Context;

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
    let mut audited = AuditedLogin {
        ctx,
        caller: &call.caller,
        call: call.rpc.path,
        name: &name,
        is_repeated: false,
        error: Some(Status::cancelled("")),
    };
    let token = token_for(&mut audited, password).await;
    audited.set_result(&token);
    token
}

/// Like [`log_in`], for a connection that keeps its identity. Returns its [`Caller::auth_revision`]. This member
/// must have passed a read barrier.
pub(crate) async fn log_in_without_token(
    ctx: &Context,
    caller: &Caller,
    call: &str,
    name: &str,
    password: String,
) -> Result<u64, Status> {
    let mut audited = AuditedLogin {
        ctx,
        caller,
        call,
        name,
        is_repeated: false,
        error: Some(Status::cancelled("")),
    };
    let verified = verify(&mut audited, password).await;
    audited.set_result(&verified);
    verified
}

/// Replaces the caller's own password.
pub(crate) async fn change_password(ctx: &Context, call: &Call, old: &str, new: &str) -> Result<(), Status> {
    ctx.linearizable().await?;
    let name = call.caller.user.clone().unwrap_or_default();
    let stored = || ctx.member.state().auth().user(&name)?.password_hash.clone();
    let before = stored().ok_or_else(|| {
        Status::failed_precondition("cfgstore: you are not logged in as a user who has a password")
    })?;
    let wrong = || Status::invalid_argument("cfgstore: the current password is wrong");
    let auth_revision =
        match log_in_without_token(ctx, &call.caller, call.rpc.path, &name, old.to_owned()).await {
            Err(error) if error.code() == Code::InvalidArgument => return Err(wrong()),
            verified => verified?,
        };
    let password_hash = ctx.auth.passwords.hash_chosen(&name, new).await?;
    // An administrator may have reset the password during the hashing.
    ctx.linearizable().await?;
    if stored() != Some(before) {
        return Err(wrong());
    }
    call.object.get_or_init(|| format!("user {name}"));
    let caller = Caller {
        user: Some(name.clone()),
        auth_revision,
        ..Caller::internal()
    };
    let change = AuthCommand::UserChangePassword { name, password_hash };
    // Only in a transaction does the store itself notice a reset.
    let command = Command::AuthTxn(AuthTxn {
        changes: vec![change],
        ..AuthTxn::default()
    });
    ctx.propose(caller, command).await.map(drop)
}

/// Audits a login when it is dropped. A client that cancels its guesses still learns from the login limits
/// whether one was right.
struct AuditedLogin<'a> {
    ctx: &'a Context,
    caller: &'a Caller,
    call: &'a str,
    name: &'a str,
    /// Repetitions of a wrong password have no limit, and must not crowd the logins out of the log.
    is_repeated: bool,
    error: Option<Status>,
}

impl AuditedLogin<'_> {
    fn set_result<T>(&mut self, result: &Result<T, Status>) {
        self.error = result.as_ref().err().cloned();
    }
}

impl Drop for AuditedLogin<'_> {
    fn drop(&mut self) {
        let event = match &self.error {
            Some(status) if self.is_repeated || status.code() == Code::ResourceExhausted => Event::Refusal,
            _ => Event::Login,
        };
        let caller = Caller {
            user: Some(self.name.to_owned()),
            ..self.caller.clone()
        };
        self.ctx
            .audit
            .record(event, &caller, self.call, "", self.error.as_ref());
    }
}

/// Returns the revision of the users at which the password was right.
async fn verify(login: &mut AuditedLogin<'_>, password: String) -> Result<u64, Status> {
    let (ctx, name) = (login.ctx, login.name);
    let address = login.caller.address.as_deref().unwrap_or_default();
    let before = ctx.member.state().auth().clone();
    let user = before.user(name);
    let hash = user.and_then(|user| user.password_hash.as_ref());
    let bytes = hash.map(|hash| hash.expose().to_vec()).unwrap_or_default();
    let verdict = ctx.auth.passwords.verify(name, address, password, bytes).await?;
    login.is_repeated = verdict == Verdict::WrongAgain;
    if verdict != Verdict::Right {
        return Err(match (user, hash) {
            (Some(_), None) => Status::unknown(EtcdError::PasswordNotAllowed.text()),
            _ => errors::login_failed(),
        });
    }
    Ok(before.revision())
}

async fn token_for(login: &mut AuditedLogin<'_>, password: String) -> Result<String, Status> {
    let (ctx, name) = (login.ctx, login.name);
    let verified_at = verify(login, password).await?;
    prepare_tokens(ctx).await?;
    // The token carries the current revision, so the password must not have changed during the check.
    let auth = ctx.member.state().auth().clone();
    if auth
        .user(name)
        .is_none_or(|user| user.password_revision > verified_at)
    {
        return Err(errors::login_failed());
    }
    ctx.auth
        .tokens
        .issue(auth.token_secret(), name, None, auth.revision())
        .await
}

/// Creates the secret of simple tokens at the first login.
pub(crate) async fn prepare_tokens(ctx: &Context) -> Result<(), Status> {
    if matches!(ctx.auth.tokens.kind, TokenKind::Simple) && ctx.member.state().auth().token_secret().is_none()
    {
        let secret = Secret::new(&rand::random::<[u8; 32]>());
        ctx.propose(
            Caller::internal(),
            Command::Auth(AuthCommand::InitTokenSecret { secret }),
        )
        .await?;
    }
    Ok(())
}
