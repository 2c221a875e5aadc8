//! Encodes the messages of a response, and ends it with a status.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use cfgstore_server_base::framing::{HEAD_BYTES, trailers};
use futures_util::{Stream, StreamExt, stream};
use http_body::Frame;
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{HeaderMap, HeaderValue, Response};
use tonic::metadata::GRPC_CONTENT_TYPE;

use super::Streaming;

/// Messages that are ready together are combined until they reach this size.
const COMBINED_BYTES: usize = 32 << 10;

/// Encodes a message with its prefix, in a buffer of the exact size.
pub fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut framed = Vec::with_capacity(HEAD_BYTES + length);
    framed.push(0);
    framed.extend_from_slice(
        &u32::try_from(length)
            .expect("the services bound their messages")
            .to_be_bytes(),
    );
    message.encode_raw(&mut framed);
    framed.into()
}

/// Encodes each message of a stream.
pub fn encode_each(
    messages: impl Stream<Item = Result<impl Message, Status>> + Send + 'static,
) -> Streaming<Bytes> {
    combined(Box::pin(messages.map(|message| Ok(encode(&message?)))))
}

/// Combines small messages, because clients may treat a burst of small frames as an attack.
fn combined(messages: Streaming<Bytes>) -> Streaming<Bytes> {
    let (mut messages, mut error) = (messages.fuse(), None);
    Box::pin(stream::poll_fn(move |cx| {
        if let Some(status) = error.take() {
            return Poll::Ready(Some(Err(status)));
        }
        let mut data = match ready!(messages.poll_next_unpin(cx)) {
            Some(Ok(first)) => Vec::from(first),
            last => return Poll::Ready(last),
        };
        while data.len() < COMBINED_BYTES && error.is_none() {
            match messages.poll_next_unpin(cx) {
                Poll::Ready(Some(Ok(next))) => data.extend_from_slice(&next),
                Poll::Ready(Some(Err(status))) => error = Some(status),
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        Poll::Ready(Some(Ok(data.into())))
    }))
}

/// Returns the response of a call that has not failed so far.
pub fn start(metadata: HeaderMap, body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    *response.headers_mut() = metadata;
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// The remainder of a response: encoded messages with their prefixes, followed by the status.
pub enum ResponseBody {
    /// The only message, until it is sent.
    Single(Option<Bytes>),
    /// Each item consists of whole messages. An error becomes the status.
    Stream(Streaming<Bytes>),
    /// The status has been sent.
    Ended,
}

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let next = match &mut *self {
            ResponseBody::Single(message) => message.take().map(Ok),
            ResponseBody::Stream(messages) => ready!(messages.poll_next_unpin(cx)),
            ResponseBody::Ended => return Poll::Ready(None),
        };
        let last = match next {
            Some(Ok(data)) => return Poll::Ready(Some(Ok(Frame::data(data)))),
            Some(Err(status)) => trailers(&status),
            None => {
                let mut success = HeaderMap::with_capacity(1);
                success.insert(Status::GRPC_STATUS, const { HeaderValue::from_static("0") });
                Some(Frame::trailers(success))
            }
        };
        *self = ResponseBody::Ended;
        Poll::Ready(last.map(Ok))
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;

    use super::*;

    #[tokio::test]
    async fn ready_messages_share_a_frame_and_an_error_ends_the_response() {
        let messages = [Ok(1_u32), Ok(0), Err(Status::not_found("")), Ok(2)];
        let mut body = ResponseBody::Stream(encode_each(stream::iter(messages)));
        let data = body.frame().await.unwrap().unwrap().into_data().unwrap();
        assert_eq!(data[..], [0, 0, 0, 0, 2, 8, 1, 0, 0, 0, 0, 0]);
        let trailers = body.frame().await.unwrap().unwrap().into_trailers().unwrap();
        assert_eq!(trailers["grpc-status"], "5");
        assert!(body.frame().await.is_none());
    }
}
