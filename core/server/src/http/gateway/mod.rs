//! etcd's JSON gateway, which exposes each gRPC method at an HTTP path.
//!
//! The gateway has no code per message: it converts JSON by using the descriptors of the `.proto` files, and
//! then calls the same services as gRPC clients do. The format is that of etcd 3.5 (grpc-gateway v1), plus
//! the `code` field of 3.6. 64-bit numbers are strings, bytes are base64, and default values are omitted.

mod channel;
mod codec;
mod error;
mod messages;
mod metadata;
mod paths;
mod stream;
mod values;

use http_body_util::{BodyExt, LengthLimitError, Limited};
use prost_reflect::MethodDescriptor;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::Bytes;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{Method, Response, StatusCode, request};
use tonic::{Code, Status};

use super::discard::discard;
use super::response::{json, text};
use crate::auth;
use crate::context::Context;
use crate::grpc;
use crate::net::budget::{MemoryBudget, Share};
use crate::net::caller::Peer;
use crate::net::request_body::Counted;
use crate::rpc;
use crate::workers::Workers;
use channel::Channel;
use codec::RawCodec;
use error::{refusal, too_large};

/// How long one message of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Gateway {
    ctx: Arc<Context>,
    grpc: Channel,
    calls: HashMap<String, Call>,
    max_body_bytes: usize,
    workers: Workers,
    request_budget: MemoryBudget,
}

/// The gRPC method behind a path.
#[derive(Clone)]
struct Call {
    method: MethodDescriptor,
    path: PathAndQuery,
}

impl Gateway {
    pub fn new(grpc: Arc<grpc::Server>, request_budget: MemoryBudget, ctx: &Arc<Context>) -> Gateway {
        Gateway {
            ctx: ctx.clone(),
            grpc: Channel(grpc),
            calls: paths::calls(),
            // Allow for base64 encoding and field names.
            max_body_bytes: 2 * ctx.config.max_wire_bytes(),
            workers: ctx.short_work.clone(),
            request_budget,
        }
    }

    /// Handles a request to a path below `/v3/`.
    pub async fn respond(&self, head: &request::Parts, body: &mut Body) -> Response<Body> {
        let Some(call) = self.calls.get(head.uri.path()) else {
            return text(StatusCode::NOT_FOUND, "Not Found\n");
        };
        if head.method != Method::POST {
            return text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        }
        let mut grpc = Grpc::new(self.grpc.clone()).max_decoding_message_size(usize::MAX);
        // In practice, the services are always ready.
        if grpc.ready().await.is_err() {
            return refusal(&Status::unavailable("the server is shutting down"));
        }
        let body = std::mem::take(body);
        if call.method.is_client_streaming() || call.method.is_server_streaming() {
            return stream::respond(self, grpc, call, head, body).await;
        }
        match self.unary(grpc, call, head, body).await {
            Ok(response) => json(StatusCode::OK, response),
            Err(refused) => *refused,
        }
    }

    /// Returns the share to which the JSON of a request is charged. It is read before the gate sees the call.
    fn share(&self, call: &Call, head: &request::Parts) -> Arc<Share> {
        let peer = head.extensions.get::<Peer>().cloned().unwrap_or_default();
        let call = auth::admit_at_once(&self.ctx, rpc::properties(call.path.path()), &head.headers, &peer);
        auth::request_budget(&self.ctx, call.as_deref(), &self.request_budget).share(Arc::default())
    }

    async fn unary(
        &self,
        mut grpc: Grpc<Channel>,
        call: &Call,
        head: &request::Parts,
        body: Body,
    ) -> Result<String, Box<Response<Body>>> {
        // The request is charged to the budget until the call completes.
        let share = self.share(call, head);
        let body = read_all(body, &share, self.max_body_bytes).await?;
        let message = messages::encode_off_thread(&self.workers, call.method.input(), body)
            .await
            .map_err(|status| refusal(&status))?
            .map_err(|error| refusal(&Status::invalid_argument(error)))?;
        let request = with_head(tonic::Request::new(message), head);
        let response = grpc
            .unary(request, call.path.clone(), RawCodec)
            .await
            .map_err(|status| refusal(&status))?;
        let output = call.method.output();
        let json = messages::decode_off_thread(&self.workers, output, response.into_inner()).await;
        json.map_err(|status| Box::new(refusal(&conversion_failure(call.path.path(), status))))
    }
}

/// Returns whether a request is a login or has a token, valid or not.
pub(super) fn names_user(head: &request::Parts) -> bool {
    head.uri.path() == "/v3/auth/authenticate" || auth::token(metadata::of(&head.headers).as_ref()).is_some()
}

/// Returns the error for a successful call whose response cannot be converted. A write must not appear
/// rejected, because the client would repeat it.
fn conversion_failure(path: &str, status: Status) -> Status {
    if rpc::properties(path).retryable {
        return status;
    }
    let reason = status.message();
    Status::unknown(format!(
        "cfgstore: the call was carried out, but its response cannot be converted to JSON: {reason}"
    ))
}

/// Copies the headers and the connection state of the HTTP request to the gRPC request.
fn with_head<T>(mut request: tonic::Request<T>, head: &request::Parts) -> tonic::Request<T> {
    *request.metadata_mut() = metadata::of(&head.headers);
    if let Some(peer) = head.extensions.get::<Peer>() {
        // A browser presents its certificate for any page, so the certificate must not identify a user here.
        request.extensions_mut().insert(Peer {
            common_name: None,
            ..peer.clone()
        });
    }
    request
}

async fn read_all(mut body: Body, share: &Arc<Share>, limit: usize) -> Result<Bytes, Box<Response<Body>>> {
    let reading = Limited::new(Counted::new(&mut body, share.clone()), limit).collect();
    match tokio::time::timeout(BODY_TIMEOUT, reading).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            discard(&mut body).await;
            Err(Box::new(too_large(limit)))
        }
        Ok(Err(error)) => {
            let over_budget = error.downcast_ref::<Status>();
            let over_budget = over_budget.filter(|status| status.code() == Code::ResourceExhausted);
            let unreadable =
                || Status::invalid_argument(format!("the request's body cannot be read: {error}"));
            Err(Box::new(refusal(
                &over_budget.cloned().unwrap_or_else(unreadable),
            )))
        }
        Err(_) => {
            let text = format!("the request's body did not arrive within {BODY_TIMEOUT:?}");
            Err(Box::new(refusal(&Status::cancelled(text))))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_conversion_does_not_make_a_write_appear_rejected() {
        let of = |path| conversion_failure(path, Status::resource_exhausted("too large")).code();
        assert_eq!(of("/etcdserverpb.KV/Range"), Code::ResourceExhausted);
        assert_eq!(of("/etcdserverpb.KV/DeleteRange"), Code::Unknown);
    }
}
