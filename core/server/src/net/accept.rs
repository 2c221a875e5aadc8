//! Serves the connections of one listening socket: whoever speaks HTTP/2 is given to gRPC's server, whoever speaks
//! HTTP/1 to a server of its own.
//!
//! The first bytes of a connection tell them apart. So gRPC's path is what it would be on a port of its own.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::transport::server::Connected;

use crate::context::Context;
use crate::http::{self, HttpService};
use crate::net::authority::Protocol;
use crate::net::connection::Connection;
use crate::net::listen::Acceptor;
use crate::net::slots::ConnectionSlots;

/// How long a client may take to show what it speaks, and then for the head of each request. A connection that is kept
/// open between requests ends after that time too.
const HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// The same where clients have taken every place: there are few for those who come then.
const HEAD_TIMEOUT_IN_RESERVE: Duration = Duration::from_secs(3);
/// What a client over HTTP/2 is told that gets no place: empty settings, and GOAWAY with the reason REFUSED_STREAM and 0 as the last
/// stream that was looked at.
const REFUSAL: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x07";
/// How long it may take to read that.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Bytes of a request's head, beyond which it is refused.
const MAX_HEAD_BYTES: usize = 64 * 1024;
/// HTTP/2 connections between their first bytes and gRPC's server: it takes them at once.
pub(crate) const ARRIVALS: usize = 64;

/// What is done with the connections of one listening socket.
#[derive(Clone)]
pub(crate) struct ListenerServices {
    /// Who takes HTTP/2; such connections are closed when `None`.
    pub http2: Option<mpsc::Sender<Result<Connection, Infallible>>>,
    /// Who answers HTTP/1; such connections are closed when `None`.
    pub http1: Option<HttpService>,
    /// Bounds how many connections are open at once, on all sockets that share it.
    pub slots: Arc<ConnectionSlots>,
    pub ctx: Arc<Context>,
}

/// Serves until the server stops, and then until the last request over HTTP/1 is answered.
pub(crate) async fn serve(acceptor: Acceptor, services: ListenerServices) {
    let mut open = JoinSet::new();
    let mut stopped = pin!(services.ctx.stop.stopped());
    loop {
        tokio::select! {
            () = &mut stopped => break,
            connection = acceptor.accept(&services.slots) => {
                open.spawn(dispatch(connection, services.clone()));
            }
            Some(_) = open.join_next(), if !open.is_empty() => {}
        }
    }
    drop((acceptor, services));
    while open.join_next().await.is_some() {}
}

async fn dispatch(mut connection: Connection, services: ListenerServices) {
    let slot = connection.slot().clone();
    let head_timeout = if slot.is_reserve() {
        HEAD_TIMEOUT_IN_RESERVE
    } else {
        HEAD_TIMEOUT
    };
    let detected = async {
        let protocol = tokio::time::timeout(head_timeout, connection.protocol()).await;
        // Too late, broken or closed: there is nobody to tell.
        let protocol = protocol.ok()?.ok()??;
        // Over HTTP/1, each request says whether it needs a place.
        if protocol == Protocol::Http2 && !slot.wait_for_client_slot().await {
            refuse_http2(&mut connection).await;
            return None;
        }
        Some(protocol)
    };
    let protocol = tokio::select! {
        protocol = detected => protocol,
        () = services.ctx.stop.stopped() => return,
    };
    let Some(protocol) = protocol else { return };
    match (protocol, services.http2, services.http1) {
        // Nobody takes it when the server stops.
        (Protocol::Http2, Some(grpc), _) => {
            let connection = connection.batch_writes(services.ctx.metrics.traffic.clone());
            drop(grpc.send(Ok(connection)).await);
        }
        (Protocol::Http1, _, Some(service)) => {
            serve_http1(connection, service, head_timeout, &services.ctx).await;
        }
        (Protocol::Http2, None, _) | (Protocol::Http1, _, None) => {
            tracing::debug!(?protocol, "a client speaks what this socket does not serve");
        }
    }
}

/// Tells a client that none of its calls was looked at: it may make them again, writes too.
async fn refuse_http2(connection: &mut Connection) {
    let refusal = async {
        connection.write_all(REFUSAL).await?;
        connection.shutdown().await?;
        // To close before all is read would reset the connection, and the client might never see the refusal.
        tokio::io::copy(connection, &mut tokio::io::sink()).await
    };
    // However it ends, the connection does.
    let _ = tokio::time::timeout(REFUSAL_TIMEOUT, refusal).await;
}

async fn serve_http1(
    connection: Connection,
    service: HttpService,
    head_timeout: Duration,
    ctx: &Arc<Context>,
) {
    let connection = connection.with_write_timeout(ctx.config.unread_answer_timeout);
    let (slot, server) = (connection.slot().clone(), ctx.clone());
    let peer = connection.connect_info();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(peer.clone());
        let (service, slot, server) = (service.clone(), slot.clone(), server.clone());
        async move {
            let came_to_reserve = slot.is_reserve();
            if !http::is_monitoring(request.uri().path()) {
                let has_slot = tokio::select! {
                    biased;
                    has_slot = slot.wait_for_client_slot() => has_slot,
                    () = server.stop.stopped() => false,
                };
                if !has_slot {
                    return Ok(http::too_many_connections());
                }
            }
            let mut response = service.respond(request).await;
            if came_to_reserve && !slot.is_reserve() {
                // The next connection has the time between requests that clients have.
                http::close_after(&mut response);
            }
            Ok::<_, Infallible>(response)
        }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(head_timeout)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(connection), service);
    let mut serving = pin!(serving);
    let ended = tokio::select! {
        ended = &mut serving => ended,
        () = ctx.stop.stopped() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a connection over HTTP/1 ended");
    }
}
