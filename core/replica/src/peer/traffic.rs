//! Counts the bytes exchanged with other members: the messages of all calls, whichever side makes them.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{Body as HttpBody, BoxFuture, Bytes, Service};
use tonic::server::NamedService;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::peer::handshake::CallerId;
use crate::stats::{Counters, PeerCounters};

/// A connection to another member.
#[derive(Clone)]
pub(crate) struct PeerChannel {
    channel: Channel,
    counters: Arc<PeerCounters>,
}

impl PeerChannel {
    pub(crate) fn new(channel: Channel, counters: Arc<PeerCounters>) -> Self {
        Self { channel, counters }
    }
}

impl Service<Request<Body>> for PeerChannel {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<Response<Body>, tonic::transport::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let counters = self.counters.clone();
        let request = request.map(|body| counted(body, &counters, Direction::Sent));
        let response = self.channel.call(request);
        Box::pin(async move {
            let response = response.await?;
            Ok(response.map(|body| counted(body, &counters, Direction::Received)))
        })
    }
}

/// Counts the traffic of a service. It must run after the handshake, which identifies the caller.
#[derive(Clone)]
pub(crate) struct Counting<S> {
    service: S,
    counters: Arc<Counters>,
}

impl<S> Counting<S> {
    pub(crate) fn new(service: S, counters: Arc<Counters>) -> Self {
        Self { service, counters }
    }
}

impl<S: NamedService> NamedService for Counting<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<Request<Body>> for Counting<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<Response<Body>, S::Error>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Some(CallerId(member)) = request.extensions().get().copied() else {
            return Box::pin(self.service.call(request));
        };
        let counters = self.counters.calling_peer(member);
        let request = request.map(|body| counted(body, &counters, Direction::Received));
        let response = self.service.call(request);
        Box::pin(async move {
            let response = response.await?;
            Ok(response.map(|body| counted(body, &counters, Direction::Sent)))
        })
    }
}

#[derive(Clone, Copy)]
enum Direction {
    Sent,
    Received,
}

fn counted(body: Body, peer: &Arc<PeerCounters>, direction: Direction) -> Body {
    Body::new(Counted {
        body,
        peer: peer.clone(),
        direction,
    })
}

/// A body whose bytes are added to a counter as they pass.
struct Counted {
    body: Body,
    peer: Arc<PeerCounters>,
    direction: Direction,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        let bytes = |frame: &Frame<Bytes>| frame.data_ref().map_or(0, Bytes::len) as u64;
        let (counter, amount) = match (&frame, self.direction) {
            (Some(Ok(frame)), Direction::Sent) => (&self.peer.sent_bytes, bytes(frame)),
            (Some(Ok(frame)), Direction::Received) => (&self.peer.received_bytes, bytes(frame)),
            // A leader cancels its streams in normal operation.
            (Some(Err(status)), Direction::Received) if status.code() != Code::Cancelled => {
                (&self.peer.received_failures, 1)
            }
            _ => return Poll::Ready(frame),
        };
        counter.fetch_add(amount, Relaxed);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
