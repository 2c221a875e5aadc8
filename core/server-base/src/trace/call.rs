//! Runs each call in its trace context. For a call without one, this costs one lookup of a header.

use cfgstore_client::trace::{self, TraceContext};
use cfgstore_http::observe_body;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::http::request;
use hyper::{Response, Uri};
use tonic::body::Body;
use tonic::{Code, Status};

use super::{Span, Tracer};

/// A call that is part of a trace. Its parts are boxed, so that they do not enlarge the futures of other calls.
pub struct Traced {
    context: Box<TraceContext>,
    span: Option<Box<Span>>,
}

impl Tracer {
    /// Starts to trace a call, if it has a trace context or is sampled.
    pub fn trace(&self, head: &request::Parts) -> Option<Traced> {
        let parent = TraceContext::from_headers(&head.headers);
        let mut span = self.span(head.uri.path(), parent.as_ref()).map(Box::new);
        let context = match &mut span {
            None => parent?,
            Some(span) => {
                span.set_server(&head.uri);
                span.record.context.clone()
            }
        };
        trace::within(Some(context.clone()), || {
            tracing::debug!(
                call = head.uri.path(),
                sampled = context.is_sampled(),
                tracestate = context.state(),
                "received a call that is part of a trace"
            );
        });
        Some(Traced {
            context: Box::new(context),
            span,
        })
    }
}

impl Traced {
    /// Runs `call` in the trace context.
    pub fn run(self, call: BoxFuture<'_, Response<Body>>) -> BoxFuture<'_, Response<Body>> {
        let Traced { context, span } = self;
        let events = span.as_ref().map(|span| span.record.events.clone());
        Box::pin(
            super::scope(Some(*context), events, call).map(|response| match span {
                Some(span) => end_with(response, *span),
                None => response,
            }),
        )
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
        None => return response.map(|body| ending_span(body, span)),
    }
    response
}

/// Wraps a response body, so that its first frame ends the span.
fn ending_span(body: Body, span: Span) -> Body {
    let mut span = Some(span);
    Body::new(observe_body(body, move |frame| {
        let Some(mut span) = span.take() else { return };
        let code = match frame {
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
    }))
}
