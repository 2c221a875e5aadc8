//! Streaming calls, whose request and response bodies are sequences of JSON objects.

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use prost_reflect::MessageDescriptor;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::Bytes;
use tonic::codegen::http::{Response, StatusCode};
use tonic::{Request, Status, Streaming};

use super::codec::RawCodec;
use super::error::{refusal, stream_error, stream_refusal, unreadable};
use super::values::Values;
use super::{BODY_TIMEOUT, Call, Channel, Gateway, Reservation, Resources, discard, messages, response};

/// Makes the call and streams its messages. The response starts only with the first message, so that an
/// earlier error gets its HTTP status.
pub(super) async fn respond(
    gateway: &Gateway,
    mut grpc: Grpc<Channel>,
    call: &Call,
    request: Request<()>,
    body: Body,
) -> Response<Body> {
    let resources = &gateway.resources;
    let mut requests = Requests {
        kind: call.method.input(),
        body,
        values: Values::new(gateway.max_body_bytes),
        reservation: resources.reserve(call.rpc, &request),
        has_begun: false,
        resources: resources.clone(),
    };
    // Read the first message before calling, so that an error in it can be returned. An invalid later message
    // only ends the request stream.
    let first = match requests.next().await {
        Ok(first) => first,
        Err(status) => {
            discard(&mut requests.body).await;
            return refusal(&match messages::is_own(&requests.kind) {
                true => status,
                false => Status::unknown(status.message()),
            });
        }
    };
    let result = if call.method.is_client_streaming() {
        let request = request.map(|()| stream::iter(first).chain(requests.rest()));
        grpc.streaming(request, call.path(), RawCodec).await
    } else {
        let request = request.map(|()| first.unwrap_or_default());
        grpc.server_streaming(request, call.path(), RawCodec).await
    };
    let mut responses = match result {
        Ok(response) => response.into_inner(),
        Err(status) => return stream_refusal(&status),
    };
    let kind = call.method.output();
    match responses.message().await {
        Ok(Some(first)) => streamed(lines(resources.clone(), kind, first, responses)),
        Ok(None) => response::json(StatusCode::OK, ""),
        Err(status) => stream_refusal(&status),
    }
}

fn streamed(lines: impl Stream<Item = String> + Send + 'static) -> Response<Body> {
    let frames = lines.map(|line| Ok::<_, Infallible>(Frame::data(Bytes::from(line))));
    let mut response = response::json(StatusCode::OK, "");
    *response.body_mut() = Body::new(StreamBody::new(frames));
    response
}

/// Converts each message to a line. An error becomes the last line.
fn lines(
    resources: Arc<dyn Resources>,
    kind: MessageDescriptor,
    first: Bytes,
    responses: Streaming<Bytes>,
) -> impl Stream<Item = String> + Send + 'static {
    let messages = stream::once(async { Ok(first) }).chain(responses);
    stream::unfold(Some((messages.boxed(), kind, resources)), async |state| {
        let (mut messages, kind, resources) = state?;
        let json = match messages.next().await? {
            Ok(message) => messages::decode_off_thread(&*resources, kind.clone(), message).await,
            Err(status) => Err(status),
        };
        match json {
            Ok(json) => Some((
                format!("{{\"result\":{json}}}\n"),
                Some((messages, kind, resources)),
            )),
            Err(status) => Some((stream_error(&status), None)),
        }
    })
}

/// The messages in the body of a request.
struct Requests {
    kind: MessageDescriptor,
    body: Body,
    values: Values,
    /// Charges the buffer of `values` to the memory budget.
    reservation: Reservation,
    /// Whether a message has been received.
    has_begun: bool,
    resources: Arc<dyn Resources>,
}

impl Requests {
    /// The next message; `None` when the body has ended.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let mut deadline = None;
        loop {
            if let Some(json) = self.values.next().map_err(Status::invalid_argument)? {
                self.has_begun = true;
                // This cannot fail, because the buffer has shrunk.
                let _ = (self.reservation)(self.values.len());
                let message = messages::encode_off_thread(&*self.resources, self.kind.clone(), json);
                return message.await.map(Some);
            }
            // There is no timeout between messages, because the client may only be reading responses.
            let is_awaited = !self.has_begun || !self.values.is_empty();
            let frame = if is_awaited {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + BODY_TIMEOUT);
                tokio::time::timeout_at(deadline, self.body.frame())
                    .await
                    .map_err(|_| {
                        Status::cancelled(format!(
                            "a message of the request did not arrive within {BODY_TIMEOUT:?}"
                        ))
                    })?
            } else {
                self.body.frame().await
            };
            match frame {
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.values.push(data);
                        (self.reservation)(self.values.len())?;
                    }
                }
                Some(Err(error)) => return Err(unreadable(error)),
                None if self.values.is_empty() => return Ok(None),
                None => return Err(Status::invalid_argument("the request ends inside a message")),
            }
        }
    }

    fn rest(self) -> impl Stream<Item = Bytes> + Send + 'static {
        stream::unfold(self, async |mut requests| {
            let message = requests.next().await.ok()??;
            Some((message, requests))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::paths::descriptors;
    use crate::tests::Unlimited;

    fn requests(body: impl Stream<Item = &'static str> + Send + 'static) -> Requests {
        let frames = body.map(|text| Ok::<_, Infallible>(Frame::data(Bytes::from(text))));
        Requests {
            kind: descriptors()
                .get_message_by_name("etcdserverpb.WatchRequest")
                .unwrap(),
            body: Body::new(StreamBody::new(frames)),
            values: Values::new(1_000),
            reservation: Box::new(|_| Ok(())),
            has_begun: false,
            resources: Arc::new(Unlimited),
        }
    }

    fn after(pause: Duration, text: &'static str) -> impl Stream<Item = &'static str> {
        stream::once(async move {
            tokio::time::sleep(pause).await;
            text
        })
    }

    #[tokio::test(start_paused = true)]
    async fn the_timeout_applies_within_messages_but_not_between_them() {
        let long = 2 * BODY_TIMEOUT;
        let error = requests(after(long, "{}")).next().await.unwrap_err();
        assert!(error.message().contains("did not arrive"), "{error}");

        let parts = after(Duration::ZERO, "{}")
            .chain(after(long, "{"))
            .chain(after(long, "}"));
        let mut body = requests(parts);
        assert!(body.next().await.unwrap().is_some());
        let error = body.next().await.unwrap_err();
        assert!(error.message().contains("did not arrive"), "{error}");
    }
}
