//! The JSON gateway, which exposes each gRPC method at an HTTP path.
//!
//! The gateway has no code per message: it converts JSON by using the descriptors of the `.proto` files, and
//! then makes the call on a gRPC channel like any other client. The format is that of etcd 3.5 (grpc-gateway v1),
//! plus the `code` field of 3.6. 64-bit numbers are strings, bytes are base64, and default values are omitted.
//!
//! The gateway checks neither `Host` nor `Origin`. The server that embeds it must do that.
//!
//! Requests may also have numbers for 64-bit integers and enums, and field names in camel case. The calls of
//! `cfgstore.v1` refuse unknown fields, so that a misspelt `dry_run` cannot cause a write. A request that reaches no
//! call gets plain text, such as 404 for an unknown path or 405 for a GET. A message that is too large gets 413 and one
//! that is too slow 408, or an error within a stream.
//!
//! A stream of requests is a sequence of JSON objects in one body, so `agent/hold` keeps its lock only while that body
//! is open. A watch ignores a request without `create_request`.
//!
//! The token is in `Authorization` or `Token`, with or without `Bearer`. `Grpc-Timeout` has gRPC's format, such as `5S`
//! or `200m` (milliseconds). `Grpc-Metadata-NAME` carries any other metadata.
//!
//! Two related rules are enforced by the server:
//!
//! - A request over HTTP/2 that has the header `Cfgstore-Native` and no `Origin` is treated like gRPC. That also
//!   exempts it from `--host-whitelist`, the check of `Host`.
//! - Any other request whose client certificate has a name must be a login or have a token. etcd refuses even those.

mod codec;
mod discard;
mod error;
mod messages;
mod metadata;
mod paths;
pub mod response;
mod stream;
#[cfg(test)]
mod tests;
mod values;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::rpc::Rpc;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt;
use prost_reflect::MethodDescriptor;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::StdError;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{self, Method, Response, StatusCode, request};
use tonic::metadata::MetadataMap;
use tonic::{Request, Status};
use tower::util::BoxCloneSyncService;
use tower::{Service, ServiceExt};

use codec::RawCodec;
pub use discard::discard;
pub use error::refusal;
use error::{too_large, unreadable};
pub use metadata::metadata_of;
pub use paths::client_methods;
use response::{json, text};

/// How long one message of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

type Channel = BoxCloneSyncService<http::Request<Body>, Response<Body>, Status>;

/// A request's share of the memory budget. Calling it sets the number of reserved bytes, and fails if the budget lacks
/// them. Dropping it releases them.
pub type Reservation = Box<dyn Fn(usize) -> Result<(), Status> + Send + Sync>;

/// The memory and the threads that a program lets its gateway use.
pub trait Resources: Send + Sync {
    /// Returns the reservation for the JSON of a request, which is read before the channel sees the call.
    fn reserve(&self, rpc: &'static Rpc, request: &Request<()>) -> Reservation;

    /// Runs the conversion of a large message on another thread, or refuses it.
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, Result<(), Status>>;
}

/// Serves the paths below `/v3/`.
pub struct Gateway {
    channel: Channel,
    resources: Arc<dyn Resources>,
    calls: HashMap<String, Call>,
    max_body_bytes: usize,
}

/// The gRPC method behind a path.
struct Call {
    method: MethodDescriptor,
    rpc: &'static Rpc,
}

impl Call {
    fn path(&self) -> PathAndQuery {
        PathAndQuery::from_static(self.rpc.path)
    }
}

impl Gateway {
    /// Creates a gateway that calls `channel`. The JSON of one message may have up to `max_body_bytes`.
    pub fn new<C>(channel: C, resources: Arc<dyn Resources>, max_body_bytes: usize) -> Gateway
    where
        C: Service<http::Request<Body>, Response = Response<Body>> + Clone + Send + Sync + 'static,
        C::Error: Into<StdError>,
        C::Future: Send,
    {
        Gateway {
            channel: Channel::new(channel.map_err(|error: C::Error| Status::from_error(error.into()))),
            resources,
            calls: paths::calls(),
            max_body_bytes,
        }
    }

    /// Handles a request. Its extensions reach the channel, and errors are returned as HTTP responses.
    pub async fn respond(&self, head: &request::Parts, body: &mut Body) -> Response<Body> {
        let Some(call) = self.calls.get(head.uri.path()) else {
            return text(StatusCode::NOT_FOUND, "Not Found\n");
        };
        if head.method != Method::POST {
            return text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        }

        let (grpc, request) = match self.prepare_call(head).await {
            Ok(prepared) => prepared,
            Err(status) => return refusal(&status),
        };
        let body = std::mem::take(body);
        if call.method.is_client_streaming() || call.method.is_server_streaming() {
            return stream::respond(self, grpc, call, request, body).await;
        }
        let response = self.call_unary(grpc, call, request, body).await;
        response.unwrap_or_else(|status| refusal(&status))
    }

    /// Makes a unary gRPC call with an encoded message, with the credentials and other metadata of the HTTP request
    /// `head`.
    pub async fn call(
        &self,
        head: &request::Parts,
        path: &'static str,
        message: Bytes,
    ) -> Result<Bytes, Status> {
        let (mut grpc, request) = self.prepare_call(head).await?;
        let response = grpc.unary(
            request.map(|()| message),
            PathAndQuery::from_static(path),
            RawCodec,
        );
        Ok(response.await?.into_inner())
    }

    /// Returns a ready gRPC client, and an empty request with the metadata and extensions of `head`.
    async fn prepare_call(&self, head: &request::Parts) -> Result<(Grpc<Channel>, Request<()>), Status> {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(usize::MAX);
        grpc.ready().await?;
        let metadata = MetadataMap::from_headers(metadata_of(&head.headers));
        Ok((grpc, Request::from_parts(metadata, head.extensions.clone(), ())))
    }

    async fn call_unary(
        &self,
        mut grpc: Grpc<Channel>,
        call: &Call,
        request: Request<()>,
        mut body: Body,
    ) -> Result<Response<Body>, Status> {
        let resources = &*self.resources;
        // The request is charged to the budget until the call completes.
        let reservation = resources.reserve(call.rpc, &request);

        let reading = tokio::time::timeout(
            BODY_TIMEOUT,
            read_all(&mut body, &reservation, self.max_body_bytes),
        );
        let timed_out = |_| {
            Status::cancelled(format!(
                "the request's body did not arrive within {BODY_TIMEOUT:?}"
            ))
        };
        let Some(body) = reading.await.map_err(timed_out)?? else {
            discard(&mut body).await;
            return Ok(too_large(self.max_body_bytes));
        };

        let message = messages::encode_off_thread(resources, call.method.input(), body).await?;
        let response = grpc
            .unary(request.map(|()| message), call.path(), RawCodec)
            .await?;
        let converted =
            messages::decode_off_thread(resources, call.method.output(), response.into_inner()).await;
        Ok(json(
            StatusCode::OK,
            converted.map_err(|status| conversion_failure(call.rpc, status))?,
        ))
    }
}

/// Returns the error for a successful call whose response cannot be converted. A write must not appear
/// rejected, because the client would repeat it.
fn conversion_failure(rpc: &Rpc, status: Status) -> Status {
    // A call that is safe to repeat, such as a read, keeps the original error.
    if rpc.retryable {
        return status;
    }
    let reason = status.message();
    Status::unknown(format!(
        "cfgstore: the call was carried out, but its response cannot be converted to JSON: {reason}"
    ))
}

/// Reads a whole body, and grows the reservation with it. Returns `None` if the body is larger than `limit`.
async fn read_all(body: &mut Body, reservation: &Reservation, limit: usize) -> Result<Option<Bytes>, Status> {
    let mut json = Vec::new();
    while let Some(frame) = body.frame().await {
        json.extend_from_slice(&frame.map_err(unreadable)?.into_data().unwrap_or_default());
        if json.len() > limit {
            return Ok(None);
        }
        reservation(json.len())?;
    }
    Ok(Some(json.into()))
}
