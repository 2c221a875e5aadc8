//! Serves one HTTP/2 connection with the `h2` library.
//!
//! The connection's task works in rounds. It exchanges frames with the client, and then polls each of its
//! [`streams`] that is new or was woken. The responses of a round therefore leave in one write. A round reads a limited
//! amount ([`pace`]), so a client cannot open or reset streams faster than they are processed.

mod keepalive;
mod pace;
mod receive;
mod send;
mod streams;
mod unsent;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::stop::Stop;
use futures_util::FutureExt;
use futures_util::future::FusedFuture;
use h2::server::SendResponse;
use h2::{Reason, RecvStream};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::coop;
use tokio::time::sleep;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response, request};

use crate::net::LINGER;
use crate::net::caller::Peer;
use crate::net::connection::Connection;
pub(super) use keepalive::LastRead;
pub(super) use pace::ReadLimiter;
pub(crate) use send::PIECE_BYTES;
use streams::{Serving, Streams};
pub(crate) use unsent::{Unsent, UnsentBytes};

/// The flow control window of each stream.
const WINDOW_BYTES: u32 = 1 << 20;
/// A stream whose requests wait leaves half of the connection's window to the other streams.
const CONNECTION_WINDOW_BYTES: u32 = 2 * WINDOW_BYTES;
/// More streams than a round can open and reset, which takes two frames with a header of nine bytes each.
const MAX_RESETS_PER_ROUND: usize = pace::MAX_BYTES_PER_ROUND / 9;
/// After the server has ended a call early, the rest of its request is ignored for this long.
const LATE_FRAMES_TIME: Duration = Duration::from_secs(10);
/// The connection is closed after this many protocol errors in its streams. Later frames count as such.
const MAX_STREAM_ERRORS: usize = 1_024;
/// Maximum size of the decoded headers of a request.
const MAX_HEADER_BYTES: u32 = 16 << 10;
/// A response pauses when this much of it waits for the socket, however large the client's window is.
const MAX_UNSENT_BYTES: usize = 400 << 10;

/// What responds to the requests of a connection.
pub(crate) trait Responder: Sync {
    /// Returns the response to a request, and the permit that counts its stream for the client's address.
    fn respond(
        &self,
        head: &mut request::Parts,
        body: Body,
        peer: &Arc<Peer>,
    ) -> impl Future<Output = (Response<Body>, Option<OwnedSemaphorePermit>)> + Send;
}

/// Serves requests until the connection ends, which cancels those in progress. When the server stops, the client
/// is asked to open no further streams, and the connection is closed once it has none.
pub(crate) async fn serve(
    mut connection: Connection,
    endpoint: &impl Responder,
    unsent: Arc<UnsentBytes>,
    config: &HostConfig,
    stop: &Stop,
) -> Result<(), h2::Error> {
    let peer = &Arc::new(connection.peer());
    // Unix sockets are not pinged, because the kernel reports a dead peer. PHP workers have no thread to
    // acknowledge pings between calls, so they would lose their connections and locks.
    let last_read = connection.ip().map(|_| connection.track_reads());
    let pace = connection.pace_reads();
    let mut http2 = h2::server::Builder::new()
        .initial_window_size(WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_send_buffer_size(MAX_UNSENT_BYTES)
        .max_concurrent_streams(config.max_concurrent_streams)
        .max_pending_accept_reset_streams(MAX_RESETS_PER_ROUND)
        .max_concurrent_reset_streams(config.max_concurrent_streams as usize)
        .reset_stream_duration(LATE_FRAMES_TIME)
        .max_local_error_reset_streams(Some(MAX_STREAM_ERRORS))
        // `receive` bounds the memory of small frames. Any budget would run out in the end, because `h2` also charges
        // the frames that it ignores, and never refunds them.
        .data_frame_budget(usize::MAX)
        .handshake(connection)
        .await?;
    let pinging = last_read.and_then(|last_read| Some((last_read, http2.ping_pong()?)));
    let mut unresponsive = pin!(async {
        match pinging {
            Some((last_read, pings)) => keepalive::unresponsive(last_read, pings, config).await,
            None => std::future::pending().await,
        }
    });
    let mut stopped = pin!(stop.stopped().fuse());
    let mut lingered = pin!(stop.stopped().then(|()| sleep(LINGER)).fuse());
    let mut closes_when_idle = false;
    let unsent = &Unsent::new(unsent, config);
    let mut streams = Streams::default();
    poll_fn(|cx| {
        loop {
            ready!(streams.poll_round(cx));
            // If the round has used up the task's turn, the socket would appear empty. Wait for the next turn.
            drop(ready!(coop::poll_proceed(cx)));
            if stopped.poll_unpin(cx).is_ready() {
                http2.graceful_shutdown();
            }
            pace.start_round();
            while let Poll::Ready(accepted) = http2.poll_accept(cx) {
                let Some((request, sender)) = accepted.transpose()? else {
                    return Poll::Ready(Ok(()));
                };
                streams.add(serve_stream(endpoint, peer, unsent, request, sender));
            }
            // `h2` would wait until the client has acknowledged a ping, which an idle PHP worker never does. The last
            // frame tells the client that its later calls were not processed, so it can safely repeat them.
            closes_when_idle |= stopped.is_terminated() && lingered.poll_unpin(cx).is_ready();
            if closes_when_idle && !http2.has_streams() {
                closes_when_idle = false;
                http2.abrupt_shutdown(Reason::NO_ERROR);
                continue;
            }
            if unresponsive.poll_unpin(cx).is_ready() {
                // The socket may never accept the last frame, so there is only one attempt to write it.
                http2.abrupt_shutdown(Reason::NO_ERROR);
                let _ = http2.poll_closed(cx);
                return Poll::Ready(Ok(()));
            }
            if !streams.start_round(cx) {
                return Poll::Pending;
            }
        }
    })
    .await
}

/// Responds to one request. A reset of the stream cancels it.
fn serve_stream<'a>(
    endpoint: &'a impl Responder,
    peer: &'a Arc<Peer>,
    unsent: &'a Unsent,
    request: Request<RecvStream>,
    mut sender: SendResponse<Bytes>,
) -> Serving<'a> {
    let (mut head, body) = request.into_parts();
    Box::pin(async move {
        // A call that was cancelled in the round in which it arrived causes no work.
        if let Poll::Ready(reason) = poll_fn(|cx| Poll::Ready(sender.poll_reset(cx))).await {
            return Err(reason?.into());
        }
        let (body, receiver) = receive::body(body);
        let (response, _permit) = {
            let mut responding = pin!(endpoint.respond(&mut head, body, peer));
            poll_fn(|cx| {
                receiver.receive(cx);
                send::unless_reset(responding.poll_unpin(cx), || sender.poll_reset(cx))
            })
            .await?
        };
        // The response may last for days, and the headers can refer to the connection's read buffer.
        drop(head);
        let Some((stream, body)) = send::head(&mut sender, response)? else {
            return Ok(());
        };
        let mut sending = pin!(send::body(stream, body, unsent));
        poll_fn(|cx| {
            receiver.receive(cx);
            sending.poll_unpin(cx)
        })
        .await
    })
}
