//! Serves the console's HTTP on one connection.
//!
//! Each request first passes the `guard` against other web pages. A GET then gets a file of the [`Page`]. A POST goes
//! to the [`ConsoleBackend`], which checks its token and calls [`route_authenticated_call`].

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::LiveKeyring;
use cfgstore_gateway::{Gateway, discard, refusal, response};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde_json::json;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::Status;
use tonic::body::Body;

use crate::calls::{handle_json, read_json, run_blocking};
use crate::guard::{self, Transport};
use crate::page::Page;
use crate::store::UserStore;
use crate::{check, compare, documents, flags, import, masking, services, table, variables};

/// The limit is generous, because a browser also sends the cookies of other servers on the same host.
const MAX_HEAD_BYTES: usize = 64 << 10;

/// How the console's page in the browser gets its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Login {
    /// It sends the one-time code in its address to `/console/session`.
    Code {
        /// Whether `/console/open` and `/console/seal` exist.
        has_keyring: bool,
    },
    /// It asks for a user and a password.
    Password {
        /// Whether it also offers single sign-on, through `/console/sso/start` and `/console/sso/finish`.
        has_sso: bool,
    },
}

/// The part of a console that checks tokens and reaches the store.
pub trait ConsoleBackend: Sync {
    /// Returns how the page gets its token.
    fn login(&self) -> Login;

    /// Handles a POST request whose `Host` and `Origin` have been checked.
    fn call<'a>(&'a self, head: Parts, body: &'a mut Body) -> BoxFuture<'a, Result<Response<Body>, Status>>;
}

/// Routes a call that every kind of console offers. The listed paths are answered here, and all others go to the
/// store's JSON gateway. The caller must have checked the token, because the calls are costly.
pub fn route_authenticated_call<'a>(
    gateway: &'a Gateway,
    head: &'a Parts,
    body: &'a mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> BoxFuture<'a, Result<Response<Body>, Status>> {
    let store = UserStore { gateway, head };
    match head.uri.path() {
        "/console/check" => Box::pin(check::handle_check(store, body, keyring)),
        "/console/differences" => Box::pin(compare::handle_differences(store, body, keyring)),
        "/console/documents" => Box::pin(handle_json(body, documents::handle_documents)),
        "/console/import" => Box::pin(import::handle_import(store, body)),
        "/console/services" => Box::pin(services::handle_services(store, body)),
        "/console/table" => Box::pin(table::handle_table(store, body)),
        "/console/variables" => Box::pin(handle_json(body, variables::handle_variables)),
        _ if head.headers.contains_key(masking::MASK_HEADER) => {
            Box::pin(masking::forward_and_mask(store, body))
        }
        _ => Box::pin(async move { Ok(gateway.respond(head, body).await) }),
    }
}

/// The bytes of a connection. The trait object keeps HTTP from being compiled for each kind of socket.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Everything that is needed to serve one connection.
pub struct Console<'a> {
    /// The files, which need no token.
    pub page: &'a Page,
    /// Handles the calls.
    pub entrance: &'a dyn ConsoleBackend,
    /// The kind of the listening port.
    pub transport: &'a Transport,
    /// The time for the head of a request to arrive. It also ends an idle connection.
    pub head_timeout: Duration,
}

impl<'a> Console<'a> {
    /// Serves HTTP/1 until the connection ends. After `stopped`, it only completes the current request.
    pub fn serve(self, stream: Box<dyn Stream>, stopped: BoxFuture<'a, ()>) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let serving = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(self.head_timeout)
                .max_buf_size(MAX_HEAD_BYTES)
                .serve_connection(TokioIo::new(stream), service_fn(|request| self.respond(request)));
            let mut serving = pin!(serving);
            // Browsers close connections at any time, so an error is not worth a report.
            tokio::select! {
                _ = &mut serving => return,
                () = stopped => serving.as_mut().graceful_shutdown(),
            }
            let _ = serving.await;
        })
    }

    async fn respond(&self, request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
        let (head, mut body) = request.map(Body::new).into_parts();
        let mut response = match guard::reject_foreign_request(&head, self.transport) {
            Some(refusal) => refusal,
            None => self.route(head, &mut body).await,
        };
        // Read the rest of the body, because a browser reads no response until it has sent its whole request. Otherwise
        // a page that sends a large value with an expired token would not see the refusal.
        discard(&mut body).await;
        guard::add_security_headers(response.headers_mut());
        Ok(response)
    }

    async fn route(&self, head: Parts, body: &mut Body) -> Response<Body> {
        match head.method {
            // This call reaches no store, so it needs no token.
            Method::POST if head.uri.path() == "/console/flags" => {
                let answers = async {
                    let request = read_json(body, flags::MAX_BODY_BYTES).await?;
                    run_blocking(|| flags::handle_flags(request)).await?
                };
                match answers.await {
                    Ok(answers) => response::json(StatusCode::OK, answers.to_string()),
                    Err(status) => refusal(&status),
                }
            }
            Method::POST => self
                .entrance
                .call(head, body)
                .await
                .unwrap_or_else(|status| refusal(&status)),
            Method::GET if head.uri.path() == "/console/info" => self.info_response(),
            Method::GET | Method::HEAD => self.page.respond(&head),
            _ => response::text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n"),
        }
    }

    /// Tells the page how to log in, and what this console offers.
    fn info_response(&self) -> Response<Body> {
        let (login, keyring, sso) = match self.entrance.login() {
            Login::Code { has_keyring } => ("code", has_keyring, false),
            Login::Password { has_sso } => ("password", false, has_sso),
        };
        let info =
            json!({ "login": login, "keyring": keyring, "sso": sso, "version": cfgstore_client::VERSION });
        response::json(StatusCode::OK, info.to_string())
    }
}
