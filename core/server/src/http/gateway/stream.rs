//! Streaming calls, whose request and response bodies are sequences of JSON objects.

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::{Stream, StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use prost_reflect::MessageDescriptor;
use tokio::time::Instant;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::codegen::Bytes;
use tonic::codegen::http::{Response, StatusCode, request};
use tonic::{Status, Streaming};

use super::codec::RawCodec;
use super::error::{http_status, refusal, stream_error};
use super::values::Values;
use super::{BODY_TIMEOUT, Call, Channel, Gateway, discard, messages, with_head};
use crate::http::response;
use crate::net::budget::Share;
use crate::workers::Workers;

/// Makes the call and streams its messages. The response starts only with the first message, so that an
/// earlier error gets its HTTP status.
pub(super) async fn respond(
    gateway: &Gateway,
    mut grpc: Grpc<Channel>,
    call: &Call,
    head: &request::Parts,
    body: Body,
) -> Response<Body> {
    let workers = &gateway.workers;
    let mut requests = Requests {
        kind: call.method.input(),
        body,
        values: Values::new(gateway.max_body_bytes),
        share: gateway.share(call, head),
        has_begun: false,
        workers: workers.clone(),
    };
    // Read the first message before calling, so that an error in it can be returned. An invalid later message
    // only ends the request stream.
    let first = match requests.next().await {
        Ok(first) => first,
        Err(error) => {
            discard(&mut requests.body).await;
            return refusal(&Status::unknown(error));
        }
    };
    let result = if call.method.is_client_streaming() {
        let request = with_head(
            tonic::Request::new(stream::iter(first).chain(requests.rest())),
            head,
        );
        grpc.streaming(request, call.path.clone(), RawCodec).await
    } else {
        let request = with_head(tonic::Request::new(first.unwrap_or_default()), head);
        grpc.server_streaming(request, call.path.clone(), RawCodec).await
    };
    let mut responses = match result {
        Ok(response) => response.into_inner(),
        Err(status) => return refused(&status),
    };
    let kind = call.method.output();
    match responses.message().await {
        Ok(Some(first)) => streamed(lines(workers.clone(), kind, first, responses)),
        Ok(None) => response::json(StatusCode::OK, ""),
        Err(status) => refused(&status),
    }
}

fn refused(status: &Status) -> Response<Body> {
    response::json(http_status(status.code()), stream_error(status))
}

fn streamed(lines: impl Stream<Item = String> + Send + 'static) -> Response<Body> {
    let frames = lines.map(|line| Ok::<_, Infallible>(Frame::data(Bytes::from(line))));
    let mut response = response::json(StatusCode::OK, "");
    *response.body_mut() = Body::new(StreamBody::new(frames));
    response
}

/// Converts each message to a line. An error becomes the last line.
fn lines(
    workers: Workers,
    kind: MessageDescriptor,
    first: Bytes,
    responses: Streaming<Bytes>,
) -> impl Stream<Item = String> + Send + 'static {
    let messages = stream::once(async { Ok(first) }).chain(responses);
    stream::unfold(Some((messages.boxed(), kind, workers)), async |state| {
        let (mut messages, kind, workers) = state?;
        let json = match messages.next().await? {
            Ok(message) => messages_json(&workers, &kind, message).await,
            Err(status) => Err(status),
        };
        match json {
            Ok(line) => Some((line, Some((messages, kind, workers)))),
            Err(status) => Some((stream_error(&status), None)),
        }
    })
}

async fn messages_json(
    workers: &Workers,
    kind: &MessageDescriptor,
    message: Bytes,
) -> Result<String, Status> {
    let json = messages::decode_off_thread(workers, kind.clone(), message).await?;
    Ok(format!("{{\"result\":{json}}}\n"))
}

/// The messages in the body of a request.
struct Requests {
    kind: MessageDescriptor,
    body: Body,
    values: Values,
    /// Charges the buffer of `values` to the memory budget.
    share: Arc<Share>,
    /// Whether a message has been received.
    has_begun: bool,
    workers: Workers,
}

impl Requests {
    /// The next message; `None` when the body has ended.
    async fn next(&mut self) -> Result<Option<Bytes>, String> {
        let mut deadline = None;
        loop {
            if let Some(json) = self.values.next()? {
                self.has_begun = true;
                // This cannot fail, because the buffer has shrunk.
                let _ = self.share.hold(self.values.len());
                return match messages::encode_off_thread(&self.workers, self.kind.clone(), json).await {
                    Ok(message) => message.map(Some),
                    Err(status) => Err(status.message().to_owned()),
                };
            }
            // There is no timeout between messages, because the client may only be reading responses.
            let is_awaited = !self.has_begun || !self.values.is_empty();
            let frame = if is_awaited {
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + BODY_TIMEOUT);
                tokio::time::timeout_at(deadline, self.body.frame())
                    .await
                    .map_err(|_| format!("a message of the request did not arrive within {BODY_TIMEOUT:?}"))?
            } else {
                self.body.frame().await
            };
            match frame {
                Some(Ok(frame)) => {
                    if let Some(data) = frame.data_ref() {
                        self.values.push(data);
                        let reserved = self.share.hold(self.values.len());
                        reserved.map_err(|full| full.message().to_owned())?;
                    }
                }
                Some(Err(error)) => return Err(format!("the request's body cannot be read: {error}")),
                None if self.values.is_empty() => return Ok(None),
                None => return Err("the request ends inside a message".to_owned()),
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
    use crate::net::budget::MemoryBudget;
    use crate::rpc;

    fn requests(body: impl Stream<Item = &'static str> + Send + 'static) -> Requests {
        let frames = body.map(|text| Ok::<_, Infallible>(Frame::data(Bytes::from(text))));
        Requests {
            kind: rpc::descriptors()
                .get_message_by_name("etcdserverpb.WatchRequest")
                .unwrap(),
            body: Body::new(StreamBody::new(frames)),
            values: Values::new(1_000),
            share: MemoryBudget::new(10_000).share(Arc::default()),
            has_begun: false,
            workers: Workers::for_short_work(),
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
        assert!(error.contains("did not arrive"), "{error}");

        let parts = after(Duration::ZERO, "{}")
            .chain(after(long, "{"))
            .chain(after(long, "}"));
        let mut body = requests(parts);
        assert!(body.next().await.unwrap().is_some());
        let error = body.next().await.unwrap_err();
        assert!(error.contains("did not arrive"), "{error}");
    }
}
