//! Connects the gateway's gRPC client to the server of its own process.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tower::Service;

use crate::net::caller::Peer;
use crate::{grpc, rpc};

/// Makes each call on behalf of the [`Peer`] in the request's extensions.
#[derive(Clone)]
pub(super) struct Channel(pub Arc<grpc::Server>);

impl Service<Request<Body>> for Channel {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (server, (mut head, body)) = (self.0.clone(), request.into_parts());
        let peer = Arc::new(head.extensions.remove::<Peer>().unwrap_or_default());
        let row = rpc::row_of(head.uri.path());
        Box::pin(async move { Ok(server.call(row, &mut head, body, &peer).await) })
    }
}
