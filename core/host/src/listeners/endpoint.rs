//! Admits the requests that arrive over HTTP/2 or in frames, and passes them to the gRPC server or the HTTP endpoints.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::codegen::http::header::ORIGIN;
use tonic::codegen::http::{Request, Response, request};

use crate::http::{self, HttpService};
use crate::net::caller::Peer;
use crate::net::http2::{Responder, UnsentBytes};
use crate::role::Role;
use crate::{grpc, rpc};

/// The services for either local or remote clients.
pub struct Endpoint {
    /// The server behind the services.
    pub role: Role,
    pub(crate) grpc: Arc<grpc::Server>,
    pub(crate) http: HttpService,
    pub(crate) unsent: Arc<UnsentBytes>,
}

impl Responder for Endpoint {
    async fn respond(
        &self,
        head: &mut request::Parts,
        body: Body,
        peer: &Arc<Peer>,
    ) -> (Response<Body>, Option<OwnedSemaphorePermit>) {
        let row = rpc::row_of(head.uri.path());
        // A call of an unknown method needs a gRPC status, not an HTTP error.
        let is_call = row.is_some() || grpc::is_grpc(&head.headers);
        let permit = match self.admit(head, peer, is_call) {
            Ok(permit) => permit,
            Err(refusal) => return (self.grpc.refuse(row, body, *refusal), None),
        };
        if is_call {
            return (self.grpc.call(row, head, body, peer).await, permit);
        }
        head.extensions.insert(Peer::clone(peer));
        // Boxing keeps this large future out of every gRPC call.
        let response = Box::pin(self.http.respond(Request::from_parts(head.clone(), body)));
        (response.await, permit)
    }
}

impl Endpoint {
    /// Creates the services around a gRPC server.
    pub fn new(role: &Role, grpc: Arc<grpc::Server>) -> Arc<Endpoint> {
        Arc::new(Endpoint {
            role: role.clone(),
            http: HttpService::new(role.clone(), grpc.clone()),
            grpc,
            unsent: Arc::default(),
        })
    }

    /// Returns the permit for a request, or the response that refuses it.
    fn admit(
        &self,
        head: &request::Parts,
        peer: &Peer,
        is_call: bool,
    ) -> Result<Option<OwnedSemaphorePermit>, Box<Response<Body>>> {
        // Over TLS a browser uses HTTP/2, so a page can post a gRPC message as if it were a form.
        // The HTTP endpoints check the origin themselves, and drain the body so that the client sees the refusal.
        if is_call
            && head.headers.contains_key(ORIGIN)
            && let Some(refusal) = http::refuse_origin(&head.headers, &self.role.config().cors)
        {
            return Err(Box::new(refusal));
        }
        let permit = peer.streams.clone().map(Semaphore::try_acquire_owned).transpose();
        permit.map_err(|_| Box::new(http::too_many_streams(&head.headers)))
    }
}
