//! The stream of `cfgstore.v1.Agent/Hold`: what client and agent say on it, whoever takes the lock.

use std::future::Future;
use std::pin::Pin;

use cfgstore_proto::cfgstore::v1 as pb;
use futures_util::{Stream, StreamExt};
use pb::hold_request::Request as HoldRequest;
use pb::hold_response::Response as HoldResponse;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::errors;

/// What the client of a hold is sent.
pub(crate) type HoldResponses =
    Pin<Box<dyn Stream<Item = Result<pb::HoldResponse, Status>> + Send + 'static>>;

/// How a wait, or a hold, ended.
pub(crate) enum HoldEnd {
    /// The client asked for it.
    Released,
    /// The stream ended, or broke.
    Disconnected,
    TimedOut,
    Lost(String),
    Failed(Status),
}

impl HoldEnd {
    /// The key that stood for the lock is no more.
    pub fn deleted() -> HoldEnd {
        HoldEnd::Lost("the lock's key was deleted, or its lease revoked".to_owned())
    }
}

/// Who takes a lock, keeps it and gives it up again.
pub(crate) trait Holder: Send + 'static {
    /// Waits for the lock and keeps it, until something ends that.
    fn hold(&mut self, acquire: pb::Acquire, stream: &mut HoldStream)
    -> impl Future<Output = HoldEnd> + Send;

    /// Returns when nothing is left of what [`Holder::hold`] took, or fails because that can't be waited for.
    fn release(self) -> impl Future<Output = Result<(), Status>> + Send;
}

/// One stream that holds, or waits for, one lock.
pub(crate) struct HoldStream {
    requests: Streaming<pb::HoldRequest>,
    responses: mpsc::Sender<Result<pb::HoldResponse, Status>>,
}

/// Serves a stream in a task of its own.
pub(crate) fn serve(requests: Streaming<pb::HoldRequest>, holder: impl Holder) -> Response<HoldResponses> {
    // At most three answers are ever sent; the channel never makes the holder wait.
    let (responses, stream) = mpsc::channel(4);
    tokio::spawn(HoldStream { requests, responses }.run(holder));
    Response::new(Box::pin(ReceiverStream::new(stream)))
}

impl HoldStream {
    async fn run(mut self, mut holder: impl Holder) {
        let end = match self.first().await {
            Ok(acquire) => holder.hold(acquire, &mut self).await,
            Err(end) => end,
        };
        if matches!(end, HoldEnd::Lost(_)) {
            // Somebody else may have the lock any moment, so this is told before anything else is done.
            self.end(end).await;
            // Nobody waits for it, and who gives up says himself what goes wrong.
            let _ = holder.release().await;
            return;
        }
        match (end, holder.release().await) {
            (HoldEnd::Released, Err(status)) => self.end(HoldEnd::Failed(status)).await,
            (end, _) => self.end(end).await,
        }
    }

    /// Tells the client how it ended.
    async fn end(self, end: HoldEnd) {
        let response = match end {
            HoldEnd::Disconnected => return,
            HoldEnd::Released => Ok(HoldResponse::Released(pb::Released {})),
            HoldEnd::TimedOut => Ok(HoldResponse::TimedOut(pb::TimedOut {})),
            HoldEnd::Lost(reason) => Ok(HoldResponse::Lost(pb::Lost { reason })),
            HoldEnd::Failed(status) => Err(status),
        };
        self.respond(response).await;
    }

    async fn respond(&self, response: Result<HoldResponse, Status>) {
        let response = response.map(|response| pb::HoldResponse {
            response: Some(response),
        });
        // A client that is gone needs no answer.
        let _ = self.responses.send(response).await;
    }

    /// Tells the client that it has the lock.
    pub async fn acquired(&self, acquired: pb::Acquired) {
        self.respond(Ok(HoldResponse::Acquired(acquired))).await;
    }

    async fn first(&mut self) -> Result<pb::Acquire, HoldEnd> {
        match self.requests.next().await {
            Some(Ok(pb::HoldRequest {
                request: Some(HoldRequest::Acquire(acquire)),
            })) if acquire.name.is_empty() => Err(HoldEnd::Failed(errors::empty_key())),
            Some(Ok(pb::HoldRequest {
                request: Some(HoldRequest::Acquire(acquire)),
            })) => Ok(acquire),
            Some(Ok(_)) => Err(HoldEnd::Failed(Status::invalid_argument(
                "cfgstore: the first request of Hold must be acquire",
            ))),
            Some(Err(_)) | None => Err(HoldEnd::Disconnected),
        }
    }

    /// Waits until the client releases the lock or goes away.
    pub async fn released_or_closed(&mut self) -> HoldEnd {
        loop {
            let request = tokio::select! {
                request = self.requests.next() => request,
                () = self.responses.closed() => return HoldEnd::Disconnected,
            };
            match request {
                Some(Ok(pb::HoldRequest {
                    request: Some(HoldRequest::Release(_)),
                })) => return HoldEnd::Released,
                Some(Ok(pb::HoldRequest {
                    request: Some(HoldRequest::Acquire(_)),
                })) => {
                    let reason = "cfgstore: this stream has its lock already; open another for another lock";
                    return HoldEnd::Failed(Status::failed_precondition(reason));
                }
                // From a newer client; what this agent does not know it need not do.
                Some(Ok(pb::HoldRequest { request: None })) => {}
                Some(Err(_)) | None => return HoldEnd::Disconnected,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;
    use http_body::Frame;
    use http_body_util::StreamBody;
    use prost::Message;
    use tokio::sync::oneshot;
    use tonic::codec::{DecodeBuf, Decoder};

    use super::*;

    /// Has a lock that ends like this, and that is given up when the test says so.
    struct FakeHolder(HoldEnd, oneshot::Receiver<()>);

    impl Holder for FakeHolder {
        async fn hold(&mut self, _: pb::Acquire, _: &mut HoldStream) -> HoldEnd {
            std::mem::replace(&mut self.0, HoldEnd::Disconnected)
        }

        async fn release(self) -> Result<(), Status> {
            self.1.await.map_err(|_| errors::stopped())
        }
    }

    struct RequestDecoder;

    impl Decoder for RequestDecoder {
        type Item = pb::HoldRequest;
        type Error = Status;

        fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<pb::HoldRequest>, Status> {
            Ok(pb::HoldRequest::decode(source).ok())
        }
    }

    fn hold(end: HoldEnd) -> (HoldResponses, oneshot::Sender<()>) {
        let acquire = pb::Acquire {
            name: "l".into(),
            ..Default::default()
        };
        let message = pb::HoldRequest {
            request: Some(HoldRequest::Acquire(acquire)),
        };
        let message = message.encode_to_vec();
        let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let requests = stream::iter([Ok::<_, Infallible>(Frame::data(bytes::Bytes::from(framed)))]);
        let requests = Streaming::new_request(RequestDecoder, StreamBody::new(requests), None, None);
        let (release, on_release) = oneshot::channel();
        (serve(requests, FakeHolder(end, on_release)).into_inner(), release)
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lock_is_told_before_it_is_given_up() {
        let (mut responses, _release) = hold(HoldEnd::deleted());
        let lost = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        let lost = lost.expect("it is told").unwrap().unwrap();
        assert!(matches!(lost.response, Some(HoldResponse::Lost(_))));
        assert!(responses.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_is_released_when_it_is_given_up() {
        let (mut responses, release) = hold(HoldEnd::Released);
        let early = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        assert!(early.is_err(), "{early:?}");
        release.send(()).unwrap();
        let released = responses.next().await.unwrap().unwrap();
        assert!(matches!(released.response, Some(HoldResponse::Released(_))));

        let (mut responses, release) = hold(HoldEnd::Released);
        drop(release);
        assert!(responses.next().await.unwrap().is_err(), "it may be taken still");
    }
}
