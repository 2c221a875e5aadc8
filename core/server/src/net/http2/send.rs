//! Sends a response over HTTP/2, as fast as the client reads it.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::SystemTime;

use bytes::Bytes;
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http_body::{Body as _, Frame};
use tonic::body::Body;
use tonic::codegen::http::header::{CONTENT_LENGTH, DATE};
use tonic::codegen::http::{HeaderMap, Response};

use super::unsent::{Leaving, Unsent};
use crate::grpc;
use crate::net::SMALL_DATA_BYTES;

/// A response checks whether the client is reading each time it has queued this much. Most responses end
/// before their first check.
const UNCHECKED_BYTES: usize = 1_024;

/// The reason for resetting a stream that is not read. A client would take `CANCEL` for its own cancellation.
const UNREAD: Reason = Reason::INTERNAL_ERROR;

/// Sends the head of a response. Returns its stream and its body, unless the body is empty.
pub(super) fn head(
    sender: &mut SendResponse<Bytes>,
    response: Response<Body>,
) -> Result<Option<(SendStream<Bytes>, Body)>, h2::Error> {
    let (mut head, body) = response.into_parts();
    if !grpc::is_grpc(&head.headers) {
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
    mut stream: SendStream<Bytes>,
    mut body: Body,
    unsent: &Unsent,
) -> Result<(), h2::Error> {
    let (mut unchecked_bytes, mut newest_large) = (0, None);
    loop {
        let next = wait(&mut stream, &mut newest_large, |stream, cx| {
            unless_reset(Pin::new(&mut body).poll_frame(cx), || stream.poll_reset(cx))
        });
        let mut data = match next.await?.map(|frame| frame.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => data,
            Some(Ok(Err(last))) => break stream.send_trailers(last.into_trailers().unwrap_or_default())?,
            None => break stream.send_data(Bytes::new(), true)?,
            Some(Err(error)) => return Err(reset(&mut stream, reason_of(&error))),
        };
        if data.len() >= SMALL_DATA_BYTES {
            let (tracked, leaving) = unsent.track(data);
            (data, newest_large) = (tracked, Some(leaving));
        }
        if unchecked_bytes >= UNCHECKED_BYTES {
            stream.reserve_capacity(1);
            wait(&mut stream, &mut newest_large, poll_capacity).await?;
            unchecked_bytes = 0;
        }
        unchecked_bytes += data.len();
        stream.send_data(data, false)?;
    }
    if let Some(leaving) = newest_large
        && !Box::pin(unsent.leaves_in_time(leaving)).await
    {
        return Err(reset(&mut stream, UNREAD));
    }
    Ok(())
}

/// Waits for `poll`, but resets the stream if its large data may wait no longer.
fn wait<T>(
    stream: &mut SendStream<Bytes>,
    large: &mut Option<Leaving<'_>>,
    mut poll: impl FnMut(&mut SendStream<Bytes>, &mut Context<'_>) -> Poll<Result<T, h2::Error>>,
) -> impl Future<Output = Result<T, h2::Error>> {
    poll_fn(move |cx| {
        let polled = poll(stream, cx);
        if polled.is_pending()
            && let Some(leaving) = large
        {
            if !ready!(leaving.as_mut().poll(cx)) {
                return Poll::Ready(Err(reset(stream, UNREAD)));
            }
            *large = None;
        }
        polled
    })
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
