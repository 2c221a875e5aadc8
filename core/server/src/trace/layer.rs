//! Runs each call in its trace context. For a call without one, this costs one lookup of a header.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use cfgstore_client::trace::{self, TraceContext};
use futures_util::future::{BoxFuture, Either};
use futures_util::{FutureExt, TryFutureExt};
use http_body::{Body as HttpBody, Frame, SizeHint};
use hyper::{Request, Response, Uri};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Layer, Service};

use super::{Span, Tracer};

/// A service whose calls are traced.
#[derive(Clone, Debug)]
pub(crate) struct Traced<S> {
    inner: S,
    tracer: Tracer,
}

impl<S> Layer<S> for Tracer {
    type Service = Traced<S>;

    fn layer(&self, inner: S) -> Traced<S> {
        Traced {
            inner,
            tracer: self.clone(),
        }
    }
}

impl<S> Service<Request<Body>> for Traced<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error: 'static, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response<Body>, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let parent = TraceContext::from_headers(request.headers());
        let mut span = self.tracer.span(request.uri().path(), parent.as_ref());
        let (context, events) = match (&mut span, parent) {
            (None, None) => return Either::Left(self.inner.call(request)),
            (None, Some(parent)) => (parent, None),
            (Some(span), _) => {
                span.set_server(request.uri());
                (span.record.context.clone(), Some(span.record.events.clone()))
            }
        };
        let response = trace::within(Some(context.clone()), || {
            tracing::debug!(
                call = request.uri().path(),
                sampled = context.is_sampled(),
                tracestate = context.state(),
                "received a call that is part of a trace"
            );
            self.inner.call(request)
        });
        let response = super::scope(Some(context), events, response).map_ok(|response| match span {
            Some(span) => end_with(response, span),
            None => response,
        });
        Either::Right(response.boxed())
    }
}

/// Ends the span as soon as the response shows the result of the call.
fn end_with(response: Response<Body>, mut span: Span) -> Response<Body> {
    // The client core attaches the member to which an agent has forwarded the call.
    if let Some(member) = response.extensions().get::<Uri>() {
        span.set_server(member);
    }
    match Status::from_header_map(response.headers()) {
        Some(status) => span.end(status.code()),
        None if span.record.method.ends_when_open => span.end(Code::Ok),
        None => {
            return response.map(|body| {
                Body::new(EndsSpan {
                    body,
                    span: Some(span),
                })
            });
        }
    }
    response
}

/// A response body whose first frame ends a span.
struct EndsSpan {
    body: Body,
    span: Option<Span>,
}

impl HttpBody for EndsSpan {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(mut span) = self.span.take() {
            let code = match &frame {
                Some(Ok(frame)) => {
                    span.record.revision = frame
                        .data_ref()
                        .and_then(|data| span.record.method.revision_in(data));
                    let status = frame.trailers_ref().and_then(Status::from_header_map);
                    status.map_or(Code::Ok, |status| status.code())
                }
                Some(Err(status)) => status.code(),
                None => Code::Unknown,
            };
            span.end(code);
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
