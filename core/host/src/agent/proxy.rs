//! Forwards the calls of local processes to the members without decoding the requests.
//!
//! A call that reached no member fails with `Unavailable`, and says that nothing was sent. A call is repeated on
//! another member only if it is a read or certainly had no effect.

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_client::upstream::Forwarder;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_server_base::errors;
use cfgstore_server_base::stop::Stop;
use futures_util::FutureExt;
use http_body_util::{BodyExt, Full, Limited};
use prost::Message;
use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, Response, request};
use tonic::{Code, Status};

use super::callers::Callers;
use super::remote_source::Shared;
use crate::host::mirror::{Mirror, Reads};
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::net::interruptible::Interruptible;
use crate::net::request_body::Counted;
use crate::rpc;

/// Maximum size of a forwarded request.
const MAX_REQUEST_BYTES: usize = cfgstore_proto::frames::MAX_MESSAGE_BYTES;

/// Maximum total size of the requests being received or forwarded.
pub(super) const MAX_PENDING_BYTES: usize = 2 * MAX_REQUEST_BYTES;

/// Handles every call that the agent does not serve itself.
pub(super) struct Proxy {
    pub forwarder: Forwarder,
    pub callers: Callers,
    pub shared: Shared,
    pub mirror: Mirror,
    pub stop: Arc<Stop>,
    /// Memory budget shared by the requests of all processes.
    pub request_budget: MemoryBudget,
}

impl Proxy {
    pub async fn forward(
        &self,
        head: &mut request::Parts,
        body: Body,
        peer: &Peer,
    ) -> Result<Response<Body>, Status> {
        let path = match head.uri.path_and_query() {
            Some(path) if rpc::is_forwarded(path.path()) => path,
            _ => {
                let text = cause!(
                    "cfgstore agent: {} is not forwarded, because this agent does not know the call",
                    head.uri.path()
                )
                .hint("send it to a member directly");
                return Err(text.into_status(Code::Unimplemented));
            }
        };
        let admission = self.callers.admit(path.path(), peer, &mut head.headers)?;
        if rpc::properties(path.path()).long_running {
            let (stopped, expiry) = (self.stop.stopped(), self.callers.expiry(admission));
            // Open watches must not delay the shutdown.
            let mut interrupt = async {
                tokio::select! {
                    () = stopped => errors::stopped(),
                    status = expiry => status,
                }
            }
            .boxed();
            let response = tokio::select! {
                response = self.forwarder.stream((path, &head.headers), body) => response,
                status = &mut interrupt => return Err(status),
            };
            return Ok(response.map(|body| Body::new(Interruptible::new(body, Some(interrupt)))));
        }
        Ok(self.unary(path, &head.headers, body, peer.reads).await)
    }

    /// Forwards a call with one request message and one response message.
    async fn unary(
        &self,
        path: &PathAndQuery,
        headers: &HeaderMap,
        body: Body,
        reads: Reads,
    ) -> Response<Body> {
        // The request is charged to the budget until the call completes.
        let share = self.request_budget.share(Arc::default());
        let body = Counted::new(body, share.clone());
        let message = match Limited::new(body, MAX_REQUEST_BYTES).collect().await {
            Ok(message) => message.to_bytes(),
            Err(error) if error.is::<http_body_util::LengthLimitError>() => {
                let text = format!("cfgstore agent: the request is larger than {MAX_REQUEST_BYTES} bytes");
                return Status::resource_exhausted(text).into_http();
            }
            // The budget is exhausted, or the client has disconnected.
            Err(error) => return Status::from_error(error).into_http(),
        };
        let rpc = rpc::properties(path.path());
        let response = self.forwarder.call(path, headers, message, rpc.retryable).await;
        self.shared.catch_up.notify_one();
        if rpc.waits_for_mirror {
            self.shared.writes.notify_one();
            once_mirrored(response, &self.mirror, reads).await
        } else {
            response
        }
    }
}

/// The field that the responses of all writes have in common.
#[derive(Message)]
struct Written {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
}

/// Delays a response until the host's mirror shows its revision.
async fn once_mirrored(response: Response<Body>, mirror: &Mirror, reads: Reads) -> Response<Body> {
    // An error response has no message and must remain trailers-only.
    if response.headers().contains_key(Status::GRPC_STATUS) {
        return response;
    }
    let (head, body) = response.into_parts();
    let (message, trailers) = match body.collect().await {
        Ok(whole) => {
            let trailers = whole.trailers().cloned();
            (whole.to_bytes(), trailers)
        }
        Err(error) => {
            let text = format!("cfgstore agent: the response was interrupted: {error}");
            return Status::unavailable(text).into_http();
        }
    };
    if let Some(header) = written_header(&message) {
        mirror.wait_for_write_in(&header, reads).await;
    }
    let body = Full::new(message).with_trailers(async move { trailers.map(Ok) });
    Response::from_parts(head, Body::new(body))
}

/// Decodes the header of a response. The message follows a compression flag, which must be 0, and a four-byte
/// length.
fn written_header(response: &[u8]) -> Option<ResponseHeader> {
    let message = response.strip_prefix(&[0])?.get(4..)?;
    Written::decode(message).ok()?.header
}

#[cfg(test)]
mod tests {
    use cfgstore_proto::etcdserverpb as pb;

    use super::*;

    #[test]
    fn the_header_is_found_in_every_response_to_a_write() {
        let header = Some(ResponseHeader {
            revision: 77,
            cluster_id: 1,
            ..Default::default()
        });
        let framed = |message: Vec<u8>| {
            let mut framed = vec![0];
            framed.extend_from_slice(&(message.len() as u32).to_be_bytes());
            framed.extend(message);
            framed
        };
        let put = pb::PutResponse {
            header,
            prev_kv: Some(Default::default()),
        };
        let delete = pb::DeleteRangeResponse {
            header,
            deleted: 3,
            prev_kvs: vec![Default::default()],
        };
        let txn = pb::TxnResponse {
            header,
            succeeded: true,
            responses: vec![Default::default()],
        };
        for response in [put.encode_to_vec(), delete.encode_to_vec(), txn.encode_to_vec()] {
            assert_eq!(written_header(&framed(response)), header);
        }
        assert_eq!(written_header(b""), None);
        assert_eq!(written_header(&framed(vec![0xff])), None);
    }
}
