//! Sends a response over HTTP/2, as fast as the client reads it.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::Bytes;
use cfgstore_server_base::framing;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http_body::{Body as _, Frame};
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_LENGTH, DATE};
use tonic::codegen::http::{HeaderMap, Response};

use super::MAX_UNSENT_BYTES;
use super::unsent::{Leaving, Unsent};
use crate::net::SMALL_DATA_BYTES;

/// A response checks whether the client is reading each time it has queued this much. Most responses end
/// before their first check.
const UNCHECKED_BYTES: usize = 1_024;
/// The size of the pieces of data that exceeds [`MAX_UNSENT_BYTES`].
pub(crate) const PIECE_BYTES: usize = 64 << 10;

/// The reason for resetting a stream that is not read. A client would take `CANCEL` for its own cancellation.
const UNREAD: Reason = Reason::INTERNAL_ERROR;

/// Sends the head of a response. Returns its stream and its body, unless the body is empty.
pub(super) fn head(
    sender: &mut SendResponse<Bytes>,
    response: Response<Body>,
) -> Result<Option<(SendStream<Bytes>, Body)>, h2::Error> {
    let (mut head, body) = response.into_parts();
    if !framing::is_grpc(&head.headers) {
        add_http_headers(&mut head.headers, &body);
    }
    let is_empty = body.is_end_stream();
    let stream = sender.send_response(Response::from_parts(head, ()), is_empty)?;
    Ok((!is_empty).then_some((stream, body)))
}

/// Sends the body of a response. Fails as soon as the client resets the stream.
///
/// A response with large data ends only when that data has left, so that it counts towards the limits until then.
pub(super) async fn body(
    stream: SendStream<Bytes>,
    mut body: Body,
    unsent: &Unsent,
) -> Result<(), h2::Error> {
    let mut sending = Sending {
        stream,
        unsent,
        unchecked_bytes: 0,
        newest_large: None,
    };
    loop {
        let next = sending
            .wait(|stream, cx| unless_reset(Pin::new(&mut body).poll_frame(cx), || stream.poll_reset(cx)));
        let (next, stream) = (next.await?, &mut sending.stream);
        let data = match next.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => data,
            Some(Ok(Err(last))) => break stream.send_trailers(last.into_trailers().unwrap_or_default())?,
            None => break stream.send_data(Bytes::new(), true)?,
            Some(Err(error)) => return Err(reset(stream, reason_of(&error))),
        };
        if data.len() >= SMALL_DATA_BYTES && unsent.is_overloaded() {
            return Err(reset(stream, UNREAD));
        } else if data.len() > MAX_UNSENT_BYTES {
            Box::pin(sending.send_in_pieces(data)).await?;
        } else {
            sending.send(data).await?;
        }
    }
    if let Some(leaving) = sending.newest_large
        && !Box::pin(unsent.leaves_in_time(leaving)).await
    {
        return Err(reset(&mut sending.stream, UNREAD));
    }
    Ok(())
}

/// A response whose body is being sent.
struct Sending<'a> {
    stream: SendStream<Bytes>,
    unsent: &'a Unsent,
    unchecked_bytes: usize,
    /// The newest large data, until it has left.
    newest_large: Option<Leaving<'a>>,
}

impl Sending<'_> {
    async fn send(&mut self, mut data: Bytes) -> Result<(), h2::Error> {
        if data.len() >= SMALL_DATA_BYTES {
            let (tracked, leaving) = self.unsent.track(data);
            (data, self.newest_large) = (tracked, Some(leaving));
        }
        if self.unchecked_bytes >= UNCHECKED_BYTES {
            self.stream.reserve_capacity(1);
            self.wait(poll_capacity).await?;
            self.unchecked_bytes = 0;
        }
        self.unchecked_bytes += data.len();
        self.stream.send_data(data, false)
    }

    /// Sends copies of the parts of `data`. Once `h2` has begun to write some data, not even a reset frees it.
    async fn send_in_pieces(&mut self, data: Bytes) -> Result<(), h2::Error> {
        let (data, _) = self.unsent.track(data);
        for piece in data.chunks(PIECE_BYTES) {
            self.send(Bytes::copy_from_slice(piece)).await?;
        }
        Ok(())
    }

    /// Waits for `poll`, but resets the stream if its large data may wait no longer.
    fn wait<T>(
        &mut self,
        mut poll: impl FnMut(&mut SendStream<Bytes>, &mut Context<'_>) -> Poll<Result<T, h2::Error>>,
    ) -> impl Future<Output = Result<T, h2::Error>> {
        poll_fn(move |cx| {
            let polled = poll(&mut self.stream, cx);
            if polled.is_pending()
                && let Some(leaving) = &mut self.newest_large
            {
                if !ready!(leaving.as_mut().poll(cx)) {
                    return Poll::Ready(Err(reset(&mut self.stream, UNREAD)));
                }
                self.newest_large = None;
            }
            polled
        })
    }
}

/// Resets the stream, which discards its queued data.
fn reset(stream: &mut SendStream<Bytes>, reason: Reason) -> h2::Error {
    stream.send_reset(reason);
    reason.into()
}

/// Returns `polled`, or an error if it is pending and the stream was reset.
pub(super) fn unless_reset<T>(
    polled: Poll<T>,
    poll_reset: impl FnOnce() -> Poll<Result<Reason, h2::Error>>,
) -> Poll<Result<T, h2::Error>> {
    match polled {
        Poll::Ready(value) => Poll::Ready(Ok(value)),
        Poll::Pending => poll_reset().map(|reason| Err(reason?.into())),
    }
}

/// Completes when the client's window and the send buffer have room beyond the queued data.
fn poll_capacity(stream: &mut SendStream<Bytes>, cx: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
    while stream.capacity() == 0 {
        ready!(stream.poll_capacity(cx)).unwrap_or_else(|| Err(Reason::CANCEL.into()))?;
    }
    Poll::Ready(Ok(()))
}

/// Returns the reason with which a failed body resets its stream. An agent passes on the reason of the member.
fn reason_of(error: &(dyn std::error::Error + 'static)) -> Reason {
    std::iter::successors(Some(error), |error| error.source())
        .find_map(|error| error.downcast_ref::<h2::Error>()?.reason())
        .unwrap_or(Reason::INTERNAL_ERROR)
}

fn add_http_headers(headers: &mut HeaderMap, body: &Body) {
    if let Ok(now) = httpdate::fmt_http_date(SystemTime::now()).try_into() {
        headers.insert(DATE, now);
    }
    if let Some(length @ 1..) = body.size_hint().exact() {
        headers.insert(CONTENT_LENGTH, length.into());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use http_body_util::Full;
    use tokio::io::AsyncWriteExt;

    use super::*;
    use cfgstore_server_base::config::HostConfig;

    /// The preface, settings with the largest window, the largest update of the connection's window, and a request.
    const REQUEST: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\
        \0\0\x06\x04\0\0\0\0\0\0\x04\x7f\xff\xff\xff\
        \0\0\x04\x08\0\0\0\0\0\x7f\xff\0\0\
        \0\0\x03\x01\x05\0\0\0\x01\x82\x86\x84";

    #[tokio::test(start_paused = true)]
    async fn a_reset_frees_a_message_although_the_socket_is_blocked() {
        let (mut client, socket) = tokio::io::duplex(4_096);
        client.write_all(REQUEST).await.unwrap();
        let mut connection = h2::server::handshake(socket).await.unwrap();
        let (_, mut sender) = connection.accept().await.unwrap().unwrap();
        tokio::spawn(async move { connection.accept().await.map(drop) });

        let mut config = HostConfig::new("");
        config.max_pending_response_bytes = 1 << 20;
        let unsent = Unsent::new(Arc::default(), &config);
        let message: Arc<[u8]> = vec![7; 8 << 20].into();
        let stream = sender.send_response(Response::new(()), false).unwrap();
        let whole = Body::new(Full::new(Bytes::from_owner(message.clone())));
        let error = body(stream, whole, &unsent).await.unwrap_err();
        assert_eq!((error.reason(), Arc::strong_count(&message)), (Some(UNREAD), 1));
    }
}
