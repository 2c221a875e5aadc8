//! Passes each call of another member to its service. tonic's own router would add a web framework to the build.

use std::convert::Infallible;
use std::task::{Context, Poll};

use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{Body as HttpBody, BoxFuture, Bytes, StdError};
use tonic::server::NamedService;
use tower::util::BoxCloneService;
use tower::{Service, ServiceExt};

type BoxedService = BoxCloneService<Request<Body>, Response<Body>, Infallible>;

/// The services of a listener, by their names.
#[derive(Clone, Default)]
pub(crate) struct Routes(Vec<(&'static str, BoxedService)>);

impl Routes {
    pub(crate) fn with<S, B>(mut self, service: S) -> Routes
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Infallible> + NamedService,
        S: Clone + Send + 'static,
        S::Future: Send,
        B: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static,
    {
        let service = service.map_response(|response| response.map(Body::new));
        self.0.push((S::NAME, BoxCloneService::new(service)));
        self
    }
}

impl Service<Request<Body>> for Routes {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    /// Generated services are always ready.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The path of a gRPC call is `/SERVICE/METHOD`.
        let name = request.uri().path().split('/').nth(1);
        match self.0.iter_mut().find(|(known, _)| Some(*known) == name) {
            Some((_, service)) => service.call(request),
            // A newer member concludes from this status that this one lacks the service.
            None => Box::pin(std::future::ready(Ok(Status::unimplemented("").into_http()))),
        }
    }
}
