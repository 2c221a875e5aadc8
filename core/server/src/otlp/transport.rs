//! Sends one request to a collector.
//!
//! Requests are seconds apart, so each has its own connection. That also follows changes of DNS records and
//! certificates.

use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{CONTENT_TYPE, HOST, TE, USER_AGENT};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::codegen::StdError;
use tonic::{Code, Status};

use super::{Collector, Protocol, Signal};
use crate::net::framing::HEAD_BYTES;

const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The reason why a collector did not accept all items of a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("cannot connect: {0}")]
    Connect(#[from] std::io::Error),
    #[error("the request failed: {0}; check whether the port expects HTTP (usually 4318) or gRPC (4317)")]
    Exchange(#[from] StdError),
    #[error("no response arrived within {0:?}")]
    Timeout(Duration),
    #[error("the response has the HTTP status {0}")]
    Http(StatusCode),
    #[error("the response has the gRPC status {:?}: {:?}", .0.code(), .0.message())]
    Grpc(Status),
    #[error("{rejected} items were rejected: {reason:?}")]
    Partial { rejected: u64, reason: String },
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// Sends `message` and returns the message of the response. The caller limits the time.
pub(super) async fn post(collector: &Collector, signal: Signal, message: Vec<u8>) -> Result<Bytes, Failure> {
    let request = request(collector, signal, message)?;
    let stream = connect(collector).await?;
    // Dropping the set closes the connection.
    let mut tasks = JoinSet::new();
    let response = exchange(collector.protocol, stream, request, &mut tasks).await?;
    let (head, body) = response.into_parts();
    if !head.status.is_success() {
        return Err(Failure::Http(head.status));
    }
    let body = Limited::new(body, MAX_RESPONSE_BYTES).collect().await?;
    if collector.protocol == Protocol::Http {
        return Ok(body.to_bytes());
    }
    let status = Status::from_header_map(body.trailers().unwrap_or(&head.headers))
        .unwrap_or_else(|| Status::unknown("the status is missing"));
    if status.code() != Code::Ok {
        return Err(Failure::Grpc(status));
    }
    let framed = body.to_bytes();
    Ok(framed.slice(HEAD_BYTES.min(framed.len())..))
}

fn request(
    collector: &Collector,
    signal: Signal,
    message: Vec<u8>,
) -> Result<Request<Full<Bytes>>, StdError> {
    let (name, service) = match signal {
        Signal::Metrics => ("metrics", "metrics.v1.MetricsService"),
        Signal::Traces => ("traces", "trace.v1.TraceService"),
    };
    let url = &collector.url;
    let authority = url.authority().map_or("", |authority| authority.as_str());
    let request = Request::builder()
        .method("POST")
        .header(USER_AGENT, concat!("cfgstore/", env!("CARGO_PKG_VERSION")));
    let mut request = match collector.protocol {
        Protocol::Http => request
            .uri(format!("{}/v1/{name}", url.path().trim_end_matches('/')))
            .header(HOST, authority)
            .header(CONTENT_TYPE, "application/x-protobuf")
            .body(message.into())?,
        Protocol::Grpc => {
            let scheme = url.scheme_str().unwrap_or_default();
            let length = u32::try_from(message.len())?.to_be_bytes();
            request
                .uri(format!(
                    "{scheme}://{authority}/opentelemetry.proto.collector.{service}/Export"
                ))
                .header(TE, "trailers")
                .header(CONTENT_TYPE, "application/grpc")
                .body([&[0][..], &length, &message].concat().into())?
        }
    };
    request.headers_mut().extend(collector.headers.clone());
    Ok(request)
}

async fn connect(collector: &Collector) -> std::io::Result<Box<dyn Stream>> {
    let host = collector.url.host().unwrap_or_default().trim_matches(['[', ']']);
    let default_port = if collector.tls.is_some() { 443 } else { 80 };
    let socket = TcpStream::connect((host, collector.url.port_u16().unwrap_or(default_port))).await?;
    socket.set_nodelay(true)?;
    Ok(match (&collector.tls, collector.protocol) {
        (None, _) => Box::new(socket),
        (Some(tls), Protocol::Http) => Box::new(tls.connect_http1(host, socket).await?),
        (Some(tls), Protocol::Grpc) => Box::new(tls.connect(host, socket).await?),
    })
}

/// Sends the request on a connection that runs in `tasks`. The response also reports the connection's errors.
async fn exchange(
    protocol: Protocol,
    stream: Box<dyn Stream>,
    request: Request<Full<Bytes>>,
    tasks: &mut JoinSet<()>,
) -> Result<Response<Incoming>, StdError> {
    let stream = TokioIo::new(stream);
    match protocol {
        Protocol::Http => {
            let (mut sender, connection) = http1::handshake(stream).await?;
            tasks.spawn(connection.map(drop));
            Ok(sender.send_request(request).await?)
        }
        Protocol::Grpc => {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tasks.spawn(connection.map(drop));
            Ok(sender.send_request(request).await?)
        }
    }
}
