//! The two identities of a connection: its ids, which ACLs name, and its user, whose roles apply.
//!
//! ZooKeeper's digest id is an unsalted SHA-1 of the password. It would reach the log with every write and other
//! clients through ACLs, so it is never kept for the password of a user. Such a login yields the id `NAME:*`,
//! which matches every digest entry for that name.

use std::net::IpAddr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_host::net::connection::Connection;
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors::{self, ClosedReason};
use cfgstore_store::tree::{Id, MAX_IDS};
use cfgstore_store::{Auth, AuthError, Caller, State};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use tonic::Code;

use crate::admission;
use crate::context::Context;

/// The client name in the history and the audit log.
const CLIENT: &str = "zookeeper";
const LOGIN_CALL: &str = "zookeeper/auth";
/// Replaces the hash in the digest id of a user.
const ANY_HASH: &str = "*";
/// Limits on credentials. The name is written to the log with every command.
const MAX_NAME_BYTES: usize = 256;
const MAX_CREDENTIALS_BYTES: usize = 4_096;

/// What the client of one connection has proved. Clones are cheap.
#[derive(Clone)]
pub struct Identity {
    caller: Arc<Caller>,
    ids: Arc<[Id]>,
    ip: Option<IpAddr>,
    closed_reason: Option<ClosedReason>,
}

/// The reason why credentials were not added. The connection must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthFailure {
    /// The credentials are wrong. Clients give up their session when they learn this.
    Refused,
    /// This member cannot check them now, so the client should reconnect.
    Undecided,
}

impl Identity {
    /// Returns the identity before any login. `subject` is that of a verified certificate.
    pub(super) fn new(ctx: &Context, connection: &Connection, subject: Option<String>) -> Identity {
        let (peer, ip) = (connection.peer(), connection.ip());
        // A certificate never falls back to the default user, or deleting its user could widen its rights.
        let user = peer
            .common_name
            .as_deref()
            .or(ctx.config.zookeeper.user.as_deref());
        let ids = [
            ip.map(|ip| Id::new("ip", &ip.to_string())),
            subject.map(|subject| Id::new("x509", &subject)),
        ];
        Identity {
            caller: Arc::new(Caller {
                user: user.map(str::to_owned),
                client: Some(CLIENT.to_owned()),
                address: peer.address.as_deref().map(str::to_owned),
                is_anonymous: peer.is_anonymous,
                ..Caller::default()
            }),
            ids: ids.into_iter().flatten().collect(),
            ip,
            closed_reason: peer.closed_reason(&ctx.config),
        }
    }

    /// Returns why the client is refused whenever authentication is off, for [`Context::check_open`].
    pub fn closed_reason(&self) -> Option<ClosedReason> {
        self.closed_reason
    }

    /// Returns the user and the address.
    pub fn caller(&self) -> &Caller {
        &self.caller
    }

    /// Returns the ids that ACLs name.
    pub fn ids(&self) -> &Arc<[Id]> {
        &self.ids
    }

    /// Returns the scheme and the name of each id, without hashes.
    pub fn who_am_i(&self) -> Vec<(&str, &str)> {
        let ids = self.ids.iter();
        ids.map(|id| {
            (
                id.scheme.as_str(),
                digest_parts(id).map_or(id.id.as_str(), |(name, _)| name),
            )
        })
        .collect()
    }

    /// Returns whether the client has a user or needs none.
    pub fn is_known(&self, state: &State) -> bool {
        let auth = state.auth();
        !auth.is_enabled()
            || self
                .caller
                .user
                .as_ref()
                .is_some_and(|name| auth.user(name).is_some())
    }

    /// Returns whether the client may open a session, and counts the session if the client is a stranger.
    pub fn may_open_session(&self, ctx: &Context) -> bool {
        let lifetime = ctx.config.zookeeper.max_session_timeout;
        let is_allowed = self.is_known(&ctx.member.state()) || ctx.auth.strangers.admit(self.ip, lifetime);
        if !is_allowed {
            let refusal = errors::too_many_requests();
            ctx.audit.record(
                Event::Refusal,
                &self.caller,
                "zookeeper/connect",
                "",
                Some(&refusal),
            );
        }
        is_allowed
    }

    /// Returns `false` if a digest must be checked again, because a user of its name was created, was deleted or
    /// has a new password. The connection must then end, and the client repeats its credentials on the next one.
    pub fn is_current(&self, ctx: &Context, state: &State) -> bool {
        let is_current =
            self.ids.iter().filter_map(digest_parts).all(|(name, hash)| {
                match password_revision(state.auth(), name) {
                    Some(revision) => hash == ANY_HASH && revision <= self.caller.auth_revision,
                    None => hash != ANY_HASH,
                }
            });
        if !is_current {
            let refusal = errors::of_auth(AuthError::OldRevision);
            ctx.audit
                .record(Event::Refusal, &self.caller, LOGIN_CALL, "", Some(&refusal));
        }
        is_current
    }

    /// Records that an ACL or a role forbade a request.
    pub fn audit_refusal(&self, ctx: &Context, request: &str, path: &str) {
        let (call, refusal) = (
            format!("{CLIENT}/{request}"),
            errors::of_auth(AuthError::PermissionDenied),
        );
        ctx.audit
            .record(Event::Refusal, &self.caller, &call, path, Some(&refusal));
    }

    /// Adds the credentials of an `auth` request.
    pub async fn authenticate(
        &mut self,
        ctx: &Context,
        scheme: &str,
        credentials: &[u8],
    ) -> Result<(), AuthFailure> {
        match scheme {
            "digest" if credentials.len() <= MAX_CREDENTIALS_BYTES => self.add_digest(ctx, credentials).await,
            // The connection itself has proved these.
            "ip" | "x509" if self.ids.iter().any(|id| id.scheme == scheme) => Ok(()),
            _ => Err(self.refuse(ctx)),
        }
    }

    async fn add_digest(&mut self, ctx: &Context, credentials: &[u8]) -> Result<(), AuthFailure> {
        let credentials = String::from_utf8_lossy(credentials);
        let (name, password) = credentials.split_once(':').unwrap_or((&credentials, ""));
        if name.len() > MAX_NAME_BYTES {
            return Err(self.refuse(ctx));
        }
        // A lagging member would miss a new user, or accept a password that was replaced.
        ctx.linearizable().await.map_err(|_| AuthFailure::Undecided)?;
        let hash = BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, credentials.as_bytes()));
        let id = format!("{name}:{hash}");
        if password_revision(ctx.member.state().auth(), name).is_some() {
            self.log_in(ctx, name, password).await?;
            self.add(ctx, Id::new("digest", &format!("{name}:{ANY_HASH}")))?;
        } else {
            self.limit_super_guesses(ctx, name, &id).await?;
            self.add(ctx, Id::new("digest", &id))?;
        }
        if is_super(ctx, &id) {
            self.add(ctx, Id::new("super", ""))?;
            ctx.audit
                .record(Event::Login, &self.caller, LOGIN_CALL, "super", None);
        }
        Ok(())
    }

    /// Counts a wrong digest with the name of the super digest as a failed login. It remains an ordinary id.
    async fn limit_super_guesses(&self, ctx: &Context, name: &str, id: &str) -> Result<(), AuthFailure> {
        let configured = ctx.config.zookeeper.super_digest.as_ref();
        if !configured.is_some_and(|own| own.expose().starts_with(format!("{name}:").as_bytes())) {
            return Ok(());
        }
        let (address, matches) = (
            self.caller.address.as_deref().unwrap_or_default(),
            is_super(ctx, id),
        );
        let audit = |event, error| {
            ctx.audit
                .record(event, &self.caller, LOGIN_CALL, "super", Some(&error))
        };
        if let Err(refusal) = ctx.auth.passwords.count_guess(name, address, id, matches).await {
            audit(Event::Refusal, refusal);
            return Err(AuthFailure::Undecided);
        }
        if !matches {
            audit(Event::Login, errors::login_failed());
        }
        Ok(())
    }

    async fn log_in(&mut self, ctx: &Context, name: &str, password: &str) -> Result<(), AuthFailure> {
        // Clients repeat their credentials in any order, so a second user would make the rights unpredictable.
        if self.caller.auth_revision != 0 && self.caller.user.as_deref() != Some(name) {
            return Err(self.refuse(ctx));
        }
        let login = admission::log_in_without_token(ctx, &self.caller, LOGIN_CALL, name, password.to_owned());
        let auth_revision = login.await.map_err(|status| match status.code() {
            Code::InvalidArgument => AuthFailure::Refused,
            _ => AuthFailure::Undecided,
        })?;
        if !self.is_known(&ctx.member.state()) {
            ctx.auth.strangers.logged_in(self.ip);
        }
        let caller = Arc::make_mut(&mut self.caller);
        (caller.user, caller.auth_revision) = (Some(name.to_owned()), auth_revision);
        Ok(())
    }

    fn add(&mut self, ctx: &Context, id: Id) -> Result<(), AuthFailure> {
        if self.ids.contains(&id) {
            return Ok(());
        }
        if self.ids.len() >= MAX_IDS {
            return Err(self.refuse(ctx));
        }
        self.ids = self.ids.iter().cloned().chain([id]).collect();
        Ok(())
    }

    fn refuse(&self, ctx: &Context) -> AuthFailure {
        self.audit_refusal(ctx, "auth", "");
        AuthFailure::Refused
    }
}

/// Returns the name and the hash of a digest id.
fn digest_parts(id: &Id) -> Option<(&str, &str)> {
    (id.scheme == "digest").then(|| id.id.split_once(':'))?
}

/// Returns when the password of a user was set, or `None` if no user of that name has a password.
fn password_revision(auth: &Auth, name: &str) -> Option<u64> {
    let user = auth.user(name).filter(|user| user.password_hash.is_some())?;
    Some(user.password_revision)
}

fn is_super(ctx: &Context, id: &str) -> bool {
    // The duration of a comparison of hashes reveals nothing about the configured id.
    let configured = ctx.config.zookeeper.super_digest.as_ref();
    configured
        .is_some_and(|own| digest(&SHA256, own.expose()).as_ref() == digest(&SHA256, id.as_bytes()).as_ref())
}
