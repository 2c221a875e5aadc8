//! Obtains the token that identifies a user's calls, and replaces it when a server rejects it.
//!
//! A server rejects a token before it executes the call, so the call can always be repeated. Tokens are valid
//! on all members, and a login costs the server a password hash, so all connections of a client share one.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_vocabulary::etcd::EtcdError;
use futures_util::future::BoxFuture;
use tonic::codegen::http::HeaderValue;

use crate::error::{Error, ErrorKind, Result};
use crate::settings::credentials::Credentials;
use crate::transport::call::{Call, on};
use crate::transport::connection::Connection;
use crate::transport::refusal::Failure;
use crate::transport::token::LoginToken;

/// Sent in place of a token while authentication is off. Servers reject it once authentication is on, which
/// causes a login. Without it, the client would then act as its certificate or its unix user instead.
const PLACEHOLDER: HeaderValue = HeaderValue::from_static("none");

/// Maximum wait for another call's login. It is bounded because that call's owner may have stopped polling.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

impl LoginToken {
    /// Returns whether the server accepts the token. An empty transaction needs no permission.
    async fn verify(self: &Arc<LoginToken>, connection: &Connection) -> Result<bool> {
        if self.header.is_none() {
            // Only a login shows whether authentication is still off.
            self.reject();
            return Ok(false);
        }
        let connection = connection.clone().with_token(self.clone());
        let mut service = on!(KvClient, connection.clone());
        let Err(status) = service.txn(pb::TxnRequest::default()).await else {
            return Ok(true);
        };
        let failure = connection.failure(&status);
        if failure.broken {
            return Err(Call::read("login", b"").error(&connection, &failure));
        }
        Ok(!failure.needs_login())
    }
}

/// A client's credentials and its latest token.
pub(crate) struct Login {
    credentials: Credentials,
    token: Mutex<Option<Arc<LoginToken>>>,
    /// Held during a login, so that concurrent calls share it. A client without a thread has none, because
    /// the holder could not run while another call waits.
    turn: Option<tokio::sync::Mutex<()>>,
}

impl Login {
    pub fn new(credentials: Credentials, always_driven: bool) -> Login {
        Login {
            credentials,
            token: Mutex::default(),
            turn: always_driven.then(tokio::sync::Mutex::default),
        }
    }

    /// Returns the latest token unless a server has rejected it.
    pub fn current(&self) -> Option<Arc<LoginToken>> {
        let token = self.token.lock().ignore_poison().clone();
        token.filter(|token| !token.rejected.load(Ordering::Relaxed))
    }

    /// Returns a token that the server has just issued or accepted. Streams need this: their requests cannot
    /// always be repeated, and etcd 3.4 reports the expired token of a watch as a missing permission.
    pub fn verified<'a>(&'a self, connection: &'a Connection) -> BoxFuture<'a, Result<Arc<LoginToken>>> {
        // The box keeps the login from being compiled again in each crate that makes calls.
        Box::pin(self.verify_or_log_in(connection))
    }

    async fn verify_or_log_in(&self, connection: &Connection) -> Result<Arc<LoginToken>> {
        if let Some(token) = self.current()
            && token.verify(connection).await?
        {
            return Ok(token);
        }
        let _turn = match &self.turn {
            Some(turn) => tokio::time::timeout(TURN_TIMEOUT, turn.lock()).await.ok(),
            None => None,
        };
        if let Some(token) = self.current() {
            return Ok(token);
        }
        let token = self.log_in(connection).await?;
        *self.token.lock().ignore_poison() = Some(token.clone());
        Ok(token)
    }

    async fn log_in(&self, connection: &Connection) -> Result<Arc<LoginToken>> {
        if let Some(header) = self.authenticate(connection).await? {
            return Ok(LoginToken::new(Some(header)));
        }
        let placeholder = LoginToken::new(Some(PLACEHOLDER));
        if placeholder.verify(connection).await? {
            return Ok(placeholder);
        }
        // Either authentication has just been enabled, or the server is etcd 3.4.
        Ok(LoginToken::new(self.authenticate(connection).await?))
    }

    /// Returns a new token, or `None` if authentication is off.
    async fn authenticate(&self, connection: &Connection) -> Result<Option<HeaderValue>> {
        let request = pb::AuthenticateRequest {
            name: self.credentials.user.clone(),
            password: self.credentials.password.read()?.expose().to_owned(),
        };
        let mut service = on!(AuthClient, connection.clone());
        let token = match service.authenticate(request).await {
            Ok(response) => response.into_inner().token,
            Err(status) if EtcdError::of(status.message()) == Some(EtcdError::AuthNotEnabled) => {
                return Ok(None);
            }
            Err(status) => {
                let call = Call::read("login", self.credentials.user.as_bytes());
                return Err(call.error(connection, &Failure::of(&status)));
            }
        };
        let mut header = HeaderValue::try_from(token).map_err(|_| {
            let message = format!(
                "{} issued a token that is not a valid header",
                connection.endpoint()
            );
            Error::new(ErrorKind::Internal, message)
        })?;
        header.set_sensitive(true);
        Ok(Some(header))
    }
}
