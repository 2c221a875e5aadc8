//! The body of a request that arrives over HTTP/2.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use h2::{Reason, RecvStream};
use http_body::{Body, Frame};

/// Yields the data of a stream, and lets the client send as much again. Trailers are ignored.
pub(super) struct RequestBody(pub RecvStream);

impl Body for RequestBody {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        Poll::Ready(match ready!(self.0.poll_data(cx)) {
            Some(Ok(data)) => {
                // This fails only if the stream's capacity has already been returned to the connection.
                let _ = self.0.flow_control().release_capacity(data.len());
                Some(Ok(Frame::data(data)))
            }
            Some(Err(error)) if error.reason() != Some(Reason::NO_ERROR) => Some(Err(error)),
            Some(Err(_)) | None => None,
        })
    }
}
