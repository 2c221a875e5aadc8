//! Counts the bytes exchanged with other members: the messages of all calls, whichever side makes them.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};

use cfgstore_http::observe_body;
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Bytes, Service};
use tonic::server::NamedService;
use tonic::transport::Channel;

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

/// Adds the bytes of a body to a counter as they pass.
fn counted(body: Body, peer: &Arc<PeerCounters>, direction: Direction) -> Body {
    let peer = peer.clone();
    Body::new(observe_body(body, move |frame| {
        let bytes = |data: Option<&Bytes>| data.map_or(0, Bytes::len) as u64;
        let (counter, amount) = match (frame, direction) {
            (Some(Ok(frame)), Direction::Sent) => (&peer.sent_bytes, bytes(frame.data_ref())),
            (Some(Ok(frame)), Direction::Received) => (&peer.received_bytes, bytes(frame.data_ref())),
            // A leader cancels its streams in normal operation.
            (Some(Err(status)), Direction::Received) if status.code() != Code::Cancelled => {
                (&peer.received_failures, 1)
            }
            _ => return,
        };
        counter.fetch_add(amount, Relaxed);
    }))
}
