//! Connects the JSON gateway, which turns HTTP requests into gRPC calls, to this server: a member of the cluster, or an
//! agent that forwards its host's calls to the members.

use std::sync::Arc;

use cfgstore_gateway::{Gateway, Reservation, Resources, metadata_of};
use cfgstore_server_base::workers::Workers;
use futures_util::future::BoxFuture;
use tonic::codegen::http::request;
use tonic::{Request, Status};

use crate::grpc::{self, credentials};
use crate::net::caller::Peer;
use crate::role::Role;
use crate::rpc::Rpc;

/// The paths that need no token, because the body of their request has the credentials.
pub const LOGIN_PATHS: [&str; 2] = ["/v3/auth/authenticate", "/v3/invitations/accept"];

/// Maximum size of a JSON message at an agent, which does not know the limit of its members. It is far below the
/// agent's limit for gRPC, because a conversion needs many times the size of its input in memory.
const MAX_AGENT_BODY_BYTES: usize = 16 << 20;

/// Creates a gateway that makes its calls through `grpc`.
pub(crate) fn new(role: &Role, grpc: Arc<grpc::Server>) -> Gateway {
    let (workers, max_body_bytes) = match role {
        // Allow for base64 encoding and field names.
        Role::Member(member) => (member.short_work().clone(), 2 * member.max_wire_bytes()),
        Role::Agent(_) => (Workers::for_short_work(), MAX_AGENT_BODY_BYTES),
    };
    // This peer, the identity of the connection, is only a placeholder. Each request has its own in its extensions.
    let channel = grpc::Channel {
        server: grpc.clone(),
        peer: Arc::default(),
    };
    Gateway::new(
        channel,
        Arc::new(ServerResources { grpc, workers }),
        max_body_bytes,
    )
}

/// Lends the gateway the server's memory budgets and worker threads for its conversions.
struct ServerResources {
    grpc: Arc<grpc::Server>,
    workers: Workers,
}

impl Resources for ServerResources {
    /// Returns a function with which the gateway counts the memory of one request against the budget for its caller.
    fn reserve(&self, rpc: &'static Rpc, request: &Request<()>) -> Reservation {
        let peer = request.extensions().get::<Peer>().cloned().unwrap_or_default();
        let budget = self
            .grpc
            .backend
            .request_budget(rpc, request.metadata().as_ref(), &peer);
        let share = budget.share(Arc::default());
        Box::new(move |bytes| share.hold(bytes))
    }

    fn run(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(self.workers.run(work))
    }
}

/// Returns whether a request is a login or has a token, valid or not.
pub fn has_credentials(head: &request::Parts) -> bool {
    LOGIN_PATHS.contains(&head.uri.path()) || credentials::token(&metadata_of(&head.headers)).is_some()
}
