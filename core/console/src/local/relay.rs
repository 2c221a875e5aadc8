//! Passes the page's calls on to the store, with the credentials of the user who runs `cfgctl ui`.
//!
//! The page speaks JSON. A [`Gateway`] translates each call to gRPC, and sends it through [`relay`].

use std::sync::Arc;
use std::time::Duration;

use cfgstore_client::upstream::{Forwarder, is_not_sent};
use cfgstore_client::{ClusterPin, Options};
use cfgstore_gateway::{Gateway, Reservation, Resources};
use cfgstore_proto::rpc::{self, Rpc};
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::header::AUTHORIZATION;
use hyper::http::uri::PathAndQuery;
use hyper::{Request, Response};
use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::body::Body;

use super::MAX_BODY_BYTES;
use crate::calls::run_blocking;

const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The shortest time to wait for a response. It exceeds the server's own timeout, whose error says more than ours.
const MIN_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a gateway that reaches the store with these options.
pub(super) fn new_gateway(options: &Options) -> Gateway {
    let forwarder = Forwarder::new(options, &ClusterPin::default());
    let call_timeout = options.call_timeout;
    let channel = tower::service_fn(move |request| relay(forwarder.clone(), call_timeout, request));
    Gateway::new(channel, Arc::new(UnlimitedResources), MAX_BODY_BYTES)
}

/// Sends one call. The forwarder logs in to the store, and tries each server once. If no server can be reached, as
/// during a restart, this retries until `call_timeout` has passed.
async fn relay(
    forwarder: Forwarder,
    call_timeout: Duration,
    request: Request<Body>,
) -> Result<Response<Body>, Status> {
    let (mut head, body) = request.into_parts();
    // The page's token is valid only in this process, and must not reach the store.
    head.headers.remove(AUTHORIZATION);
    head.headers.remove("token");
    let rpc = rpc::properties(head.uri.path());
    let path = &PathAndQuery::from_static(rpc.path);
    let headers = &head.headers;

    // A browser sends its whole request before it reads, even for a stream.
    let messages = Limited::new(body, MAX_BODY_BYTES).collect().await;
    let messages = messages.map_err(Status::from_error)?.to_bytes();

    let started_at = Instant::now();
    loop {
        let response = if rpc.long_running {
            forwarder
                .stream((path, headers), Full::new(messages.clone()))
                .await
        } else {
            let call = forwarder.call(path, headers, messages.clone(), rpc.retryable);
            timeout(call_timeout.max(MIN_RESPONSE_TIMEOUT), call)
                .await
                .map_err(|_| timeout_error(rpc))?
        };

        // Only a call that has reached no server is repeated, so a write never happens twice.
        let Some(status) = Status::from_header_map(response.headers()).filter(is_not_sent) else {
            return Ok(response);
        };
        if started_at.elapsed() >= call_timeout {
            // The forwarder's errors begin with "cfgstore agent: ", because that daemon uses the same code. No agent is
            // involved here, so the prefix is removed.
            let message = status.message().trim_start_matches("cfgstore agent: ");
            return Err(Status::with_metadata(
                status.code(),
                message,
                status.metadata().clone(),
            ));
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Returns the error for a call that has timed out. If it is not safe to repeat, it may have taken effect.
fn timeout_error(rpc: &Rpc) -> Status {
    Status::deadline_exceeded(if rpc.retryable {
        "the server did not respond; it is overloaded, stuck, or has no leader"
    } else {
        "the server did not respond; the change may have happened: read before you write again"
    })
}

/// Gives the gateway the memory and the threads of this process, without further limits.
struct UnlimitedResources;

impl Resources for UnlimitedResources {
    /// Only the user's own sessions get this far, and the limits on connections and bodies bound their memory.
    fn reserve(&self, _: &'static Rpc, _: &tonic::Request<()>) -> Reservation {
        Box::new(|_| Ok(()))
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(run_blocking(work))
    }
}
