//! The server side of gRPC, for members and agents.
//!
//! The [`Server`] counts and traces each call and applies its [`deadline`]. Its [`Backend`] reads the messages of
//! the [`request`] and builds the [`response`]. Only decoding and encoding depend on a message's type, so the rest
//! is compiled once for all methods. Requests may be compressed with [`gzip`], and [`unread`] limits the
//! responses that clients do not read.

mod call;
mod channel;
pub mod credentials;
mod deadline;
mod gzip;
pub mod request;
pub mod response;
pub mod unread;

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_server_base::metrics::Calls;
use cfgstore_server_base::trace::Tracer;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Response};
use tonic::{Code, Status};

use crate::host::rules::LocalAccess;
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::net::interruptible::Interruptible;
use crate::rpc::{RPCS, Rpc};
pub use call::{Call, keys_text};
pub use cfgstore_server_base::framing::Streaming;
pub(crate) use cfgstore_server_base::framing::is_grpc;
pub use channel::Channel;
use deadline::Deadline;
pub use deadline::{CALL_TIMEOUT, client_timeout};
pub use request::Request;

/// The result of a service's method.
pub type Reply<T> = Result<tonic::Response<T>, Status>;

/// Completes when a call has failed or its response can start.
pub type Responding<'a> = BoxFuture<'a, Result<Response<Body>, Status>>;

/// The services of a member or an agent.
pub trait Backend: Send + Sync {
    /// Serves a call. `row` is the method's index in [`RPCS`], or `None` for an unknown method.
    fn call<'a>(
        &'a self,
        row: Option<usize>,
        head: &'a mut Parts,
        body: Body,
        peer: &'a Arc<Peer>,
    ) -> Responding<'a>;

    /// Returns the budget for a request that is read before its call is made.
    fn request_budget(&self, rpc: &'static Rpc, headers: &HeaderMap, peer: &Peer) -> &MemoryBudget;
}

/// The entry point of all calls, whether they come from a connection or from the JSON gateway.
pub struct Server {
    /// Counts the calls.
    pub calls: Arc<Calls>,
    /// Traces the calls.
    pub tracer: Tracer,
    /// Serves the calls.
    pub backend: Box<dyn Backend>,
}

impl Server {
    /// Serves a call like [`Backend::call`]. Dropping the future or the response cancels the call.
    pub async fn call(
        &self,
        row: Option<usize>,
        head: &mut Parts,
        mut body: Body,
        peer: &Arc<Peer>,
    ) -> Response<Body> {
        let running = row.map(|row| self.calls.start(row, &mut body));
        let trace = self.tracer.trace(head);
        let deadline = Deadline::of(&head.headers, row.is_some_and(|row| RPCS[row].long_running));
        let withdrawal = row.and_then(|row| withdrawal(&RPCS[row], peer));
        let responding = self.backend.call(row, head, body, peer);
        let mut response = match trace {
            None => deadline.limit(responding).await,
            Some(trace) => trace.run(deadline.limit(responding).boxed()).await,
        };
        if withdrawal.is_some() {
            response = response.map(|body| Body::new(Interruptible::new(body, None).until(withdrawal)));
        }
        if let Some(running) = running {
            running.end_with(&mut response);
        }
        response
    }

    /// Counts a request that the transport has refused, and returns the refusal.
    pub fn refuse(&self, row: Option<usize>, mut body: Body, refusal: Response<Body>) -> Response<Body> {
        if let Some(row) = row {
            // A refusal without a gRPC status is meant for a browser.
            let code = Status::from_header_map(refusal.headers())
                .map_or(Code::PermissionDenied, |status| status.code());
            self.calls.start(row, &mut body).end(code);
        }
        refusal
    }
}

/// A stream keeps the roles with which it began, so it must end when its unix user loses a site. The client then opens
/// it again. A held lock sends no data, and may be that of the user's other site, so it stays.
fn withdrawal(rpc: &Rpc, peer: &Peer) -> Option<futures_util::future::BoxFuture<'static, Status>> {
    let Some(LocalAccess::Rule(rule)) = &peer.local else {
        return None;
    };
    let ended = |()| {
        cause!("cfgstore: the environments of this unix user have changed")
            .hint("repeat the call")
            .into_status(Code::Unavailable)
    };
    (rpc.long_running && !rpc.path.starts_with("/cfgstore.v1.Agent/"))
        .then(|| rule.wait_for_role_loss().map(ended).boxed())
}
