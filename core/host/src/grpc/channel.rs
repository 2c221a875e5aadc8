//! Connects a gRPC client to the server of its own process.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::Service;

use super::Server;
use crate::net::caller::Peer;
use crate::rpc;

/// A channel whose calls pass the same checks as those on the connection of its peer.
#[derive(Clone)]
pub struct Channel {
    /// The server that gets the calls.
    pub server: Arc<Server>,
    /// The gateway, which serves all connections, names the peer in the extensions of each request instead.
    pub peer: Arc<Peer>,
}

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (Channel { server, peer }, (mut head, body)) = (self.clone(), request.into_parts());
        let peer = head.extensions.remove::<Peer>().map_or(peer, Arc::new);
        let row = rpc::row_of(head.uri.path());
        Box::pin(async move { Ok(server.call(row, &mut head, body, &peer).await) })
    }
}
