//! The web console of a member, at `--listen-console-urls`.
//!
//! A call has the rights of its token and no others. The listener has no unix socket, on which a process would
//! count as its user, and its TLS asks for no certificate.

use std::sync::Arc;

use cfgstore_console::{Console, Entrance, Login, Page, Transport};
use cfgstore_gateway::{Gateway, metadata_of};
use cfgstore_tls::ServerTls;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::Response;
use tonic::codegen::http::request::Parts;

use super::{Host, Listener, Socket};
use crate::config::{Config, ListenAddress};
use crate::context::Context;
use crate::net::caller::Peer;
use crate::net::port::Port;
use crate::role::Role;
use crate::start_error::StartError;
use crate::{admission, http, rpc};

pub(crate) const FLAG: &str = "--listen-console-urls";

const NO_USERS: &str = "a member serves the console only while authentication is enabled: add users and run \
     `cfgctl auth enable`, or use `cfgctl ui`";

pub(crate) struct ConsoleListener {
    urls: Vec<ListenAddress>,
    page: Arc<Page>,
    tls: Option<ServerTls>,
}

impl ConsoleListener {
    /// Fails if passwords would cross a network in plain text, or if the program has no page.
    pub fn new(urls: Vec<ListenAddress>) -> Result<ConsoleListener, StartError> {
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
            tls: None,
        })
    }
}

impl Listener for ConsoleListener {
    fn name(&self) -> &'static str {
        "console"
    }

    fn bind<'a>(&'a mut self, config: &'a mut Config) -> BoxFuture<'a, Result<Vec<Port>, StartError>> {
        Box::pin(async move {
            self.tls = config.start_browser_tls(FLAG, &self.urls)?;
            let ports = Port::bind_all(&mut self.urls).await;
            ports.map_err(|error| error.caused_by(FLAG))
        })
    }

    fn serve(self: Box<Self>, sockets: Vec<Socket>, Host { role, .. }: Host) -> BoxFuture<'static, ()> {
        let Role::Member(ctx) = &role else {
            unreachable!("an agent refuses {FLAG}");
        };
        if !ctx.member.state().auth().is_enabled() {
            tracing::warn!("{NO_USERS}");
        }
        let serve = |mut socket: Socket| {
            let entrance = &mut socket.entrance;
            entrance.tls = entrance.tls.take().and(self.tls.clone());
            let transport = match entrance.tls {
                Some(_) => Transport::Tls,
                None => Transport::Loopback {
                    other_hosts: ctx.config.host_whitelist.clone(),
                },
            };
            let site = Arc::new(Site {
                ctx: ctx.clone(),
                gateway: http::gateway::new(&role, entrance.endpoint.grpc.clone()),
                page: self.page.clone(),
                transport,
            });
            socket.serve(move |stream, channel| {
                Visitor {
                    site: site.clone(),
                    peer: channel.peer,
                }
                .serve(stream)
            })
        };
        join_all(sockets.into_iter().map(serve)).map(drop).boxed()
    }
}

/// What the connections of one port share.
struct Site {
    ctx: Arc<Context>,
    gateway: Gateway,
    page: Arc<Page>,
    transport: Transport,
}

/// One connection.
struct Visitor {
    site: Arc<Site>,
    peer: Arc<Peer>,
}

impl Visitor {
    async fn serve(self, stream: Box<dyn super::Stream>) {
        let Site {
            ctx, page, transport, ..
        } = &*self.site;
        let console = Console {
            page,
            entrance: &self,
            transport,
            head_timeout: ctx.config.header_timeout,
        };
        console.serve(Box::new(stream), ctx.stop.stopped().boxed()).await;
    }

    /// The gate alone would admit strangers to some calls, and would refuse a watch only inside its stream.
    async fn check_token(&self, head: &Parts) -> Result<(), Status> {
        let (ctx, metadata) = (&*self.site.ctx, metadata_of(&head.headers));
        if admission::token(&metadata).is_none() {
            return Err(Status::unauthenticated("the request has no token: log in"));
        }
        let of_any_user = rpc::properties("/cfgstore.v1.Access/Identity");
        let call = admission::admit(ctx, of_any_user, &metadata, &self.peer).await?;
        let Some(refusal) = &call.refusal else {
            return Ok(());
        };
        call.audit(&ctx.audit, Some(refusal));
        Err(Status::unauthenticated(refusal.message()))
    }
}

impl Entrance for Visitor {
    fn login(&self) -> Login {
        Login::Password
    }

    fn call<'a>(
        &'a self,
        mut head: Parts,
        body: &'a mut Body,
    ) -> BoxFuture<'a, Result<Response<Body>, Status>> {
        Box::pin(async move {
            if !self.site.ctx.member.state().auth().is_enabled() {
                return Err(Status::failed_precondition(NO_USERS));
            }
            if head.uri.path() != "/v3/auth/authenticate" {
                self.check_token(&head).await?;
            }
            head.extensions.insert(Peer::clone(&self.peer));
            Ok(self.site.gateway.respond(&head, body).await)
        })
    }
}
