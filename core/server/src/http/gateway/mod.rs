//! etcd's JSON gateway: each path stands for a method of gRPC, whose messages are given as JSON.
//!
//! Nothing here knows a message: the descriptors of the `.proto` files say how JSON becomes one. A call goes through the
//! very services that clients of gRPC reach, in this process. The shapes are those of etcd 3.5 (grpc-gateway v1) with the
//! field `code` that 3.6 has: 64-bit numbers are strings, bytes are base64, what is zero is left out.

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
use tonic::service::Routes;
use tonic::{Code, Status};

use super::response::{json, text};
use crate::context::Context;
use crate::metrics::CallMetrics;
use crate::net::budget::{MemoryBudget, Share};
use crate::net::caller::Peer;
use crate::net::oversize::Oversize;
use crate::net::request_body::Counted;
use crate::rpc;
use crate::workers::Workers;
use codec::RawCodec;
use error::{refusal, too_large};

/// gRPC's services with everything around them that a client's call passes, too.
pub(crate) type GrpcStack = CallMetrics<Oversize<Routes>>;

/// How long one message of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);
/// Most that is read of a body after it was refused …
const MAX_DISCARDED_BYTES: usize = 16 << 20;
/// … as long as no pause in it is longer, nor all of it.
const DISCARD_PAUSE: Duration = Duration::from_millis(100);
const DISCARD_TIMEOUT: Duration = Duration::from_secs(10);

/// The gateway.
pub(super) struct Gateway {
    grpc: GrpcStack,
    calls: HashMap<String, Call>,
    max_body_bytes: usize,
    workers: Workers,
    request_budget: MemoryBudget,
}

/// What a path stands for.
#[derive(Clone)]
struct Call {
    method: MethodDescriptor,
    path: PathAndQuery,
}

impl Gateway {
    pub fn new(grpc: GrpcStack, request_budget: MemoryBudget, ctx: &Context) -> Gateway {
        Gateway {
            grpc,
            calls: paths::calls(),
            // In base64, and with room for the names of fields.
            max_body_bytes: 2 * ctx.config.max_wire_bytes(),
            workers: ctx.short_work.clone(),
            request_budget,
        }
    }

    /// Answers a request to a path below `/v3/`.
    pub async fn respond(&self, head: &request::Parts, body: Body) -> Response<Body> {
        let Some(call) = self.calls.get(head.uri.path()) else {
            return text(StatusCode::NOT_FOUND, "Not Found\n");
        };
        if head.method != Method::POST {
            return text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
        }
        let mut grpc = Grpc::new(self.grpc.clone()).max_decoding_message_size(usize::MAX);
        // Never fails, and is ready at once.
        if grpc.ready().await.is_err() {
            return refusal(&Status::unavailable("the server is ending"));
        }
        if call.method.is_client_streaming() || call.method.is_server_streaming() {
            return stream::respond(self, grpc, call, head, body).await;
        }
        match self.unary(grpc, call, head, body).await {
            Ok(response) => json(StatusCode::OK, response),
            Err(refused) => *refused,
        }
    }

    async fn unary(
        &self,
        mut grpc: Grpc<GrpcStack>,
        call: &Call,
        head: &request::Parts,
        body: Body,
    ) -> Result<String, Box<Response<Body>>> {
        // Its bytes count until it is answered.
        let share = self.request_budget.share(Arc::default());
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

/// Why there is no answer to a call that was carried out. A write must not look like one that was refused: its client would make it
/// again.
fn conversion_failure(path: &str, status: Status) -> Status {
    if rpc::properties(path).retryable {
        return status;
    }
    let reason = status.message();
    Status::unknown(format!(
        "cfgstore: the call was carried out, but its answer can't be given as JSON: {reason}"
    ))
}

/// Gives a request what the one over HTTP came with: headers, and the connection.
fn with_head<T>(mut request: tonic::Request<T>, head: &request::Parts) -> tonic::Request<T> {
    *request.metadata_mut() = metadata::of(&head.headers);
    if let Some(peer) = head.extensions.get::<Peer>() {
        request.extensions_mut().insert(peer.clone());
    }
    request
}

/// Takes and drops what a refused client is still sending, as far as it comes soon: to close before it is read would reset the
/// connection, and the client might never see the refusal.
async fn discard(body: &mut Body) {
    let mut discarded = 0;
    let discarding = async {
        while discarded <= MAX_DISCARDED_BYTES
            && let Ok(Some(Ok(frame))) = tokio::time::timeout(DISCARD_PAUSE, body.frame()).await
        {
            discarded += frame.data_ref().map_or(0, Bytes::len);
        }
    };
    // However it ends, the refusal goes out.
    let _ = tokio::time::timeout(DISCARD_TIMEOUT, discarding).await;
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
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    use super::*;

    #[test]
    fn a_write_without_an_answer_does_not_look_refused() {
        let of = |path| conversion_failure(path, Status::resource_exhausted("too large")).code();
        assert_eq!(of("/etcdserverpb.KV/Range"), Code::ResourceExhausted);
        assert_eq!(of("/etcdserverpb.KV/DeleteRange"), Code::Unknown);
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_body_that_drips_in_does_not_hold_up_the_refusal() {
        let drops = stream::unfold((), async |()| {
            tokio::time::sleep(DISCARD_PAUSE / 2).await;
            Some((Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"x"))), ()))
        });
        let began = tokio::time::Instant::now();
        discard(&mut Body::new(StreamBody::new(drops))).await;
        assert_eq!(began.elapsed(), DISCARD_TIMEOUT);
    }
}
