//! Serves the web console on a member's port, which comes from `--listen-console-urls` or from `cfgctl ui enable`.
//!
//! A call has the rights of the person who has logged in, and no others. So the listener has no unix socket, on which a
//! process would count as its unix user, and its TLS asks for no client certificate.

use std::sync::Arc;

use cfgstore_console::{Console, ConsoleBackend, Login, Page, Transport};
use cfgstore_gateway::{Gateway, response};
use cfgstore_host::grpc::Channel;
use cfgstore_host::listeners::{Host, Listener, Socket, Stream};
use cfgstore_host::net::port::Port;
use cfgstore_server::Context;
use cfgstore_server_base::config::{HostConfig, ListenAddress};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::{KeyFiles, ServerTls};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{Response, StatusCode};

use super::sign_on::SingleSignOn;

pub(crate) const FLAG: &str = "--listen-console-urls";

const AUTH_DISABLED_MESSAGE: &str = "a member serves the console only while authentication is enabled: run `cfgctl auth init` \
     on its host, or `cfgctl auth enable` if the user root exists, or use `cfgctl ui`";

pub(crate) struct ConsoleListener {
    urls: Vec<ListenAddress>,
    page: Arc<Page>,
    /// The console's own certificate and key, if flags name them.
    identity: Option<KeyFiles>,
    /// The TLS of the https:// ports, which `bind` loads.
    tls: Option<ServerTls>,
    sso: Option<Arc<SingleSignOn>>,
}

impl ConsoleListener {
    /// Fails if passwords would cross a network in plain text, or if the console's web page cannot be loaded.
    pub fn new(
        urls: Vec<ListenAddress>,
        identity: Option<KeyFiles>,
        sso: Option<SingleSignOn>,
    ) -> Result<ConsoleListener, StartError> {
        for url in &urls {
            let problem = match url {
                ListenAddress::TcpTls(_) => continue,
                ListenAddress::Tcp(address) if address.ip().is_loopback() => continue,
                ListenAddress::Tcp(_) => "would receive passwords in plain text",
                ListenAddress::Unix(_) | ListenAddress::UnixTls(_) => "cannot be opened by a browser",
            };
            let reason = format!("{url} {problem}: use https://, or http:// with a loopback address");
            return Err(StartError::config(FLAG, reason));
        }
        let page = Arc::new(Page::load().map_err(|error| StartError::config(FLAG, error.to_string()))?);
        Ok(ConsoleListener {
            urls,
            page,
            identity,
            tls: None,
            sso: sso.map(Arc::new),
        })
    }
}

impl Listener for ConsoleListener {
    fn name(&self) -> &'static str {
        "console"
    }

    fn serves_anonymous_clients(&self) -> bool {
        false
    }

    fn own_tls(&self) -> Option<ServerTls> {
        self.tls.clone()
    }

    fn has_own_certificate(&self) -> bool {
        self.identity.is_some()
    }

    fn bind<'a>(&'a mut self, config: &'a mut HostConfig) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Box::pin(async move {
            self.tls = config.start_browser_tls(FLAG, &self.urls, self.identity.as_ref())?;
            let ports = Port::bind_all(&mut self.urls).await;
            ports.map_err(|error| error.caused_by(FLAG))
        })
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, host: Host) -> BoxFuture<'static, ()> {
        if !host.is_auth_enabled() {
            tracing::warn!(target: "cfgstore_server::listeners::console", "{AUTH_DISABLED_MESSAGE}");
        }
        let serve_port = |socket: Socket| {
            let transport = if socket.has_tls() {
                Transport::Tls
            } else {
                Transport::Loopback {
                    other_hosts: host.config().host_whitelist.clone(),
                    public_origin: None,
                }
            };
            serve(
                socket,
                host.clone(),
                self.page.clone(),
                transport,
                self.sso.clone(),
            )
        };
        join_all(sockets.into_iter().map(serve_port)).map(drop).boxed()
    }
}

/// Serves one port until the server stops.
pub(crate) async fn serve(
    socket: Socket,
    host: Host,
    page: Arc<Page>,
    transport: Transport,
    sso: Option<Arc<SingleSignOn>>,
) {
    let port = Arc::new(ConsolePort {
        host,
        gateway: socket.gateway(),
        page,
        transport,
        sso,
    });
    let serve_connection = move |stream, channel| {
        let port = port.clone();
        Connection { port, channel }.serve(stream)
    };
    socket.serve(serve_connection).await;
}

/// The state that the connections of one port share.
struct ConsolePort {
    host: Host,
    gateway: Gateway,
    page: Arc<Page>,
    transport: Transport,
    sso: Option<Arc<SingleSignOn>>,
}

/// One browser's connection. As the console's [`ConsoleBackend`], it authenticates and answers the calls of the page.
struct Connection {
    port: Arc<ConsolePort>,
    /// The server's state of this connection, by which it admits calls.
    channel: Channel,
}

impl Connection {
    async fn serve(self, stream: Box<dyn Stream>) {
        let ConsolePort {
            host,
            page,
            transport,
            ..
        } = &*self.port;
        let console = Console {
            page,
            entrance: &self,
            transport,
            head_timeout: host.config().header_timeout,
        };
        console.serve(Box::new(stream), host.stopped().boxed()).await;
    }
}

impl ConsoleBackend for Connection {
    fn login(&self) -> Login {
        let has_sso = self.port.sso.is_some();
        Login::Password { has_sso }
    }

    fn call<'a>(
        &'a self,
        mut head: Parts,
        body: &'a mut Body,
    ) -> BoxFuture<'a, Result<Response<Body>, Status>> {
        Box::pin(async move {
            if !self.port.host.is_auth_enabled() {
                return Err(Status::failed_precondition(AUTH_DISABLED_MESSAGE));
            }

            // The two calls of single sign-on are the login itself, so they need none. Every other call must first pass
            // `admit_user`, which checks the user's login.
            let ctx = Context::of(&self.port.host).expect("an agent refuses the flag");
            let answer = match (&self.port.sso, head.uri.path()) {
                (Some(sso), "/console/sso/start") => sso.start().boxed().await?,
                (Some(sso), "/console/sso/finish") => sso.finish(&ctx, &self.channel, body).boxed().await?,
                _ => {
                    ctx.admit_user(&self.channel, &mut head).await?;
                    return cfgstore_console::route_authenticated_call(&self.port.gateway, &head, body, None)
                        .await;
                }
            };
            Ok(response::json(StatusCode::OK, answer.to_string()))
        })
    }
}
