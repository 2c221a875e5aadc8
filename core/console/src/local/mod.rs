//! The console that `cfgctl ui` serves on the user's own machine.
//!
//! It prints an address with a one-time code, which the page exchanges for the token of a session (`sessions`). Whoever
//! has such a token acts with the rights and the keyring of the user who runs the command (`relay` and `sealing`).

mod relay;
mod sealing;
mod sessions;

use std::convert::Infallible;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_client::{Client, ErrorKind, LiveKeyring, Options};
use cfgstore_common::IgnorePoison;
use cfgstore_gateway::{Gateway, response};
use futures_util::future::{BoxFuture, pending};
use hyper::header::AUTHORIZATION;
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::Status;
use tonic::body::Body;

use crate::calls::{READ_TIMEOUT, read_json};
use crate::{Console, ConsoleBackend, Login, Page, Transport, route_authenticated_call};
use sessions::Sessions;

/// Further connections wait until one ends.
const MAX_CONNECTIONS: usize = 128;
const MAX_BODY_BYTES: usize = 16 << 20;
const MAX_LOGIN_BYTES: usize = 1 << 10;
/// The pause after `accept` has failed, for example for lack of descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

const NEW_ADDRESS_HINT: &str =
    "press Enter in the terminal of `cfgctl ui` for a new address, or start it again";

/// A console that browsers reach through a loopback port, which may be forwarded.
pub struct LocalConsole {
    listener: TcpListener,
    page: Page,
    gateway: Gateway,
    options: Options,
    sessions: Mutex<Sessions>,
}

impl LocalConsole {
    /// Binds `address`, where port 0 means a free one. The page uses the store, the credentials and the keyring of
    /// `options`.
    pub async fn bind(address: SocketAddr, page: Page, options: &Options) -> io::Result<Arc<LocalConsole>> {
        Ok(Arc::new(LocalConsole {
            listener: TcpListener::bind(address).await?,
            page,
            gateway: relay::new_gateway(options),
            options: options.clone(),
            sessions: Mutex::default(),
        }))
    }

    /// Returns a secret address that starts one session within an hour.
    pub fn new_login_url(&self) -> io::Result<String> {
        let code = self.sessions.lock().ignore_poison().issue_code()?;
        let mut address = self.listener.local_addr()?;
        if !address.ip().is_loopback() {
            // The port may be bound to all interfaces, but the console refuses a `Host` header with any other address.
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        Ok(format!("http://{address}/#code={code}"))
    }

    /// Serves browsers until the future is dropped.
    pub async fn serve(self: Arc<LocalConsole>) -> Infallible {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if connections.len() < MAX_CONNECTIONS => match accepted {
                    Ok((stream, _)) => drop(connections.spawn(self.clone().serve_connection(stream))),
                    Err(_) => sleep(ACCEPT_RETRY_DELAY).await,
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    async fn serve_connection(self: Arc<LocalConsole>, stream: TcpStream) {
        // A failure is harmless: without this option, the events of a watch only arrive later.
        let _ = stream.set_nodelay(true);
        let console = Console {
            page: &self.page,
            entrance: &*self,
            transport: &Transport::Loopback {
                other_hosts: Vec::new(),
                public_origin: None,
            },
            head_timeout: READ_TIMEOUT,
        };
        // No graceful stop is ever requested, so the signal for it is a future that stays pending.
        console.serve(Box::new(stream), Box::pin(pending())).await;
    }

    /// Exchanges the one-time code in a request for the token of a new session.
    fn start_session(&self, request: &Value) -> Result<Value, Status> {
        let code = request["code"].as_str().unwrap_or_default();
        match self
            .sessions
            .lock()
            .ignore_poison()
            .redeem_code(code.as_bytes())?
        {
            Some(token) => Ok(json!({ "token": token })),
            None => Err(Status::unauthenticated(format!(
                "this address was used before, or has expired: {NEW_ADDRESS_HINT}"
            ))),
        }
    }

    /// Turns on the store's authentication. The console that a server of the cluster serves has no such call, because
    /// it is available only once authentication is on.
    async fn enable_auth(&self) -> Result<Value, Status> {
        let steps = async {
            let client = Client::new(self.options.clone())?;
            client.grant_root_role().await?;
            client.enable_auth().await
        };
        steps.await.map(|()| json!({})).map_err(|error| match error.kind {
            ErrorKind::InvalidArgument => Status::failed_precondition(
                "Add a user named root first, so that somebody can manage the store.",
            ),
            _ => Status::unknown(error.to_string()),
        })
    }

    /// Fails unless the header `Authorization` has the token of a session.
    fn check_session(&self, head: &Parts) -> Result<(), Status> {
        let token = head
            .headers
            .get(AUTHORIZATION)
            .map(|token| token.as_bytes())
            .unwrap_or_default();
        let token = token.strip_prefix(b"Bearer ").unwrap_or(token);
        if !self.sessions.lock().ignore_poison().has_token(token) {
            return Err(Status::unauthenticated(format!(
                "the request belongs to no session: {NEW_ADDRESS_HINT}"
            )));
        }
        Ok(())
    }
}

impl ConsoleBackend for LocalConsole {
    fn login(&self) -> Login {
        Login::Code {
            has_keyring: self.options.keyring.is_some(),
        }
    }

    fn call<'a>(&'a self, head: Parts, body: &'a mut Body) -> BoxFuture<'a, Result<Response<Body>, Status>> {
        let json_response = |value: Value| response::json(StatusCode::OK, value.to_string());
        Box::pin(async move {
            // This is the only call without a token, because it is the one that issues them.
            if head.uri.path() == "/console/session" {
                let request = read_json(body, MAX_LOGIN_BYTES).await?;
                return self.start_session(&request).map(json_response);
            }
            self.check_session(&head)?;

            // `open` decrypts values with the user's keyring, and `seal` encrypts them.
            match (head.uri.path(), &self.options.keyring) {
                ("/console/open", Some(keyring)) => {
                    sealing::handle_operation(LiveKeyring::open, keyring.clone(), body)
                        .await
                        .map(json_response)
                }
                ("/console/seal", Some(keyring)) => {
                    sealing::handle_operation(LiveKeyring::seal, keyring.clone(), body)
                        .await
                        .map(json_response)
                }
                ("/console/enable-auth", _) => self.enable_auth().await.map(json_response),
                (_, keyring) => route_authenticated_call(&self.gateway, &head, body, keyring.clone()).await,
            }
        })
    }
}
