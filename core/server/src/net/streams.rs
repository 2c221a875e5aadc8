//! Admits the streams of HTTP/2 connections, whether they carry gRPC or JSON.

use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use futures_util::future::{BoxFuture, Either};
use futures_util::{FutureExt, TryFutureExt};
use http_body_util::BodyExt;
use tonic::body::Body;
use tonic::codegen::http::header::ORIGIN;
use tonic::codegen::http::{Request, Response};
use tower::{Layer, Service};

use crate::context::Context;
use crate::http;
use crate::net::caller::Peer;

/// Refuses streams from foreign web pages, and streams beyond the limit of the client's address.
#[derive(Clone)]
pub(crate) struct AdmissionLayer(pub Arc<Context>);

#[derive(Clone)]
pub(crate) struct Admission<S> {
    ctx: Arc<Context>,
    inner: S,
}

impl<S> Layer<S> for AdmissionLayer {
    type Service = Admission<S>;

    fn layer(&self, inner: S) -> Admission<S> {
        Admission {
            ctx: self.0.clone(),
            inner,
        }
    }
}

impl<S, B> Service<Request<B>> for Admission<S>
where
    S: Service<Request<B>, Response = Response<Body>, Future: Send + 'static, Error: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let refuse = |response| Either::Right(std::future::ready(Ok(response)).boxed());
        // Over TLS a browser uses HTTP/2, so a page can post a gRPC message as if it were a form.
        if request.headers().contains_key(ORIGIN)
            && let Some(refusal) = http::refuse_origin(request.headers(), &self.ctx.config.cors)
        {
            return refuse(refusal);
        }
        let Some(streams) = request
            .extensions()
            .get::<Peer>()
            .and_then(|peer| peer.streams.clone())
        else {
            return Either::Left(self.inner.call(request));
        };
        let Ok(permit) = streams.try_acquire_owned() else {
            return refuse(http::too_many_streams(&request));
        };
        // The response's body owns the permit through this closure.
        let hold = move |error| {
            let _held = &permit;
            error
        };
        let response = self.inner.call(request);
        Either::Right(
            response
                .map_ok(|response| response.map(|body| Body::new(body.map_err(hold))))
                .boxed(),
        )
    }
}
