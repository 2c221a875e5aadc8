//! Sends one request to a collector.
//!
//! Requests are seconds apart, so each has its own connection. That also follows changes of DNS records and
//! certificates.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_http::{Error, Tls};
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::{CONTENT_TYPE, HOST, TE};
use hyper::{Request, StatusCode, Version};
use tonic::codegen::StdError;
use tonic::{Code, Status};

use super::{Collector, Protocol, Signal};
use crate::framing::HEAD_BYTES;

const MAX_RESPONSE_BYTES: usize = 64 << 10;

/// The reason why a collector did not accept all items of a request.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("cannot connect: {0}")]
    Connect(std::io::Error),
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

/// Sends `message` and returns the message of the response. The caller limits the time.
pub(super) async fn post(collector: &Collector, signal: Signal, message: Vec<u8>) -> Result<Bytes, Failure> {
    let request = request(collector, signal, message)?;
    let host = collector.url.host().unwrap_or_default().trim_matches(['[', ']']);
    let tls = collector.tls.as_ref().map(Tls::Settings);
    let port = collector
        .url
        .port_u16()
        .unwrap_or(if tls.is_some() { 443 } else { 80 });
    let sent = cfgstore_http::send((host, port), host, tls, request).await;
    let response = sent.map_err(|error| match error {
        Error::Connect(error) | Error::Tls(error) => Failure::Connect(error),
        Error::ServerName(error) => Failure::Exchange(error.into()),
        Error::Exchange(error) => Failure::Exchange(error.into()),
    })?;
    let (head, body) = (response.head, response.body);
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
    let request = Request::builder().method("POST");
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
                .version(Version::HTTP_2)
                .header(TE, "trailers")
                .header(CONTENT_TYPE, "application/grpc")
                .body([&[0][..], &length, &message].concat().into())?
        }
    };
    request.headers_mut().extend(collector.headers.clone());
    Ok(request)
}
