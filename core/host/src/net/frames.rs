//! Serves a connection of plain [`frames`], which carries one unary call at a time.
//!
//! A call reaches the same [`Responder`] as over HTTP/2, with the same head and body. The body is read only as fast as
//! the call takes it, so the call's own limits apply before its message is in memory.

use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_proto::frames::{self, MAX_HEAD_BYTES, RequestHead};
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::stop::Stop;
use futures_util::FutureExt;
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::coop::unconstrained;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{HeaderMap, Response};

use crate::host::mirror::Reads;
use crate::net::SMALL_DATA_BYTES;
use crate::net::caller::Peer;
use crate::net::connection::Connection;
use crate::net::http2::{PIECE_BYTES, Responder, Unsent, UnsentBytes};

/// Most requests arrive in one read of this size.
const READ_BYTES: usize = 4 << 10;
/// What HTTP/2 adds to the size of each header.
const HEADER_OVERHEAD_BYTES: usize = 32;

type Pieces = mpsc::Sender<Result<Frame<Bytes>, Status>>;

/// Serves calls until the connection ends, which cancels the one in progress. When the server stops, it completes that
/// call, and refuses the next.
pub(crate) async fn serve(
    mut connection: Connection,
    responder: &impl Responder,
    unsent: Arc<UnsentBytes>,
    config: &HostConfig,
    stop: &Stop,
) -> io::Result<()> {
    let _preface = connection.read_u8().await?;
    let mut client = Client {
        peer: Arc::new(Peer {
            reads: Reads::Journal,
            ..connection.peer()
        }),
        connection,
        received: Vec::new(),
        unsent: Unsent::new(unsent, config),
    };
    let mut stopped = pin!(stop.stopped());
    loop {
        let request = tokio::select! {
            biased;
            request = client.next_request() => request?,
            () = &mut stopped => None,
        };
        let is_at_next_request = match request {
            Some(Ok(head)) => client.serve_call(head, responder).await?,
            Some(Err(refusal)) => {
                client.send(refusal.into_http()).await?;
                false
            }
            None => false,
        };
        if !is_at_next_request {
            refuse(client.connection);
            return Ok(());
        }
    }
}

/// Closes a connection, and tells the client that it can safely repeat its request. A unix socket delivers this even if
/// that request is unread.
pub(crate) fn refuse(mut connection: Connection) {
    // This fails only if the client has left, or has yet to read a response and so is not sending a request.
    let _ = unconstrained(connection.write_all(&frames::CLOSING)).now_or_never();
}

struct Client {
    connection: Connection,
    peer: Arc<Peer>,
    /// What has arrived of the next request.
    received: Vec<u8>,
    unsent: Unsent,
}

impl Client {
    /// Returns the head of the next request or its refusal, or `None` if the client has left.
    async fn next_request(&mut self) -> io::Result<Option<Result<RequestHead, Status>>> {
        loop {
            self.received.reserve(READ_BYTES);
            if self.connection.read_buf(&mut self.received).await? == 0 {
                return Ok(None);
            }
            if let Some(decoded) = frames::decode_request(&self.received).transpose() {
                return Ok(Some(decoded.and_then(within_header_limit)));
            }
        }
    }

    /// Responds to a request, and returns whether all of it was read.
    async fn serve_call(&mut self, mut head: RequestHead, responder: &impl Responder) -> io::Result<bool> {
        let first = Bytes::from(std::mem::take(&mut self.received)).slice(head.body_start..);
        let mut missing = head.body_bytes.checked_sub(first.len()).ok_or_else(out_of_turn)?;
        let (body, pieces) = if missing == 0 {
            (Body::new(Full::new(first)), None)
        } else {
            let (pieces, body) = mpsc::channel(1);
            // The new channel has room.
            let _ = pieces.try_send(Ok(Frame::data(first)));
            (
                Body::new(StreamBody::new(ReceiverStream::new(body))),
                Some(pieces),
            )
        };

        let peer = self.peer.clone();
        let receiving = async {
            if let Some(pieces) = pieces
                && let Err(error) = self.pass_on(pieces, &mut missing).await
            {
                return error;
            }
            self.hung_up().await
        };
        // In this order, a call whose client has already left causes no work, and an incomplete body never ends.
        let (response, _permit) = tokio::select! {
            biased;
            error = receiving => return Err(error),
            responded = responder.respond(&mut head.parts, body, &peer) => responded,
        };
        self.send(response).await?;
        Ok(missing == 0)
    }

    /// Passes the rest of a request to its call.
    async fn pass_on(&mut self, pieces: Pieces, missing: &mut usize) -> io::Result<()> {
        while *missing > 0 {
            let Ok(room) = pieces.reserve().await else {
                // The call has refused the request, and is about to respond.
                return std::future::pending().await;
            };
            let mut piece = vec![0; PIECE_BYTES.min(*missing)];
            *missing -= self.connection.read_exact(&mut piece).await?;
            room.send(Ok(Frame::data(piece.into())));
        }
        Ok(())
    }

    /// Completes when a client that should be waiting for its response does anything else.
    async fn hung_up(&mut self) -> io::Error {
        self.connection.read_u8().await.err().unwrap_or_else(out_of_turn)
    }

    /// Sends a response, in one write unless it is large.
    async fn send(&mut self, response: Response<Body>) -> io::Result<()> {
        let (head, mut body) = response.into_parts();
        let mut out = Vec::with_capacity(256);
        frames::put_head(&mut out, head.status, &head.headers);
        let trailers = loop {
            let frame = tokio::select! {
                biased;
                frame = body.frame() => frame.transpose().map_err(io::Error::other)?,
                error = self.hung_up() => return Err(error),
            };
            match frame.map(Frame::into_data) {
                Some(Ok(piece)) => frames::put_piece(&mut out, &piece),
                Some(Err(last)) => break last.into_trailers().unwrap_or_default(),
                None => break HeaderMap::new(),
            }
            if out.len() >= PIECE_BYTES {
                self.write(std::mem::take(&mut out)).await?;
            }
        };
        frames::put_end(&mut out, &trailers);
        self.write(out).await
    }

    /// Writes within the limits on data that clients do not read.
    async fn write(&mut self, data: Vec<u8>) -> io::Result<()> {
        let unread = || io::Error::new(ErrorKind::TimedOut, "responses are read too slowly");
        if data.len() >= SMALL_DATA_BYTES && self.unsent.is_overloaded() {
            return Err(unread());
        }
        let (data, leaving) = self.unsent.track(data.into());
        tokio::select! {
            biased;
            written = self.connection.write_all(&data) => written,
            _ = self.unsent.leaves_in_time(leaving) => Err(unread()),
        }
    }
}

/// Counts the metadata as HTTP/2 does. An agent forwards it, and thousands of short headers would make the member close
/// the connection that carries the calls of the whole host.
fn within_header_limit(head: RequestHead) -> Result<RequestHead, Status> {
    let bytes = head.body_start + HEADER_OVERHEAD_BYTES * head.parts.headers.len();
    if bytes > MAX_HEAD_BYTES {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: the metadata of this call takes {bytes} bytes, but the limit is {MAX_HEAD_BYTES}"
        )));
    }
    Ok(head)
}

fn out_of_turn() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, "the client did not wait for its response")
}
