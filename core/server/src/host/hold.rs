//! The protocol of the `cfgstore.v1.Agent/Hold` stream, which holds a lock as long as its client is
//! connected.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use cfgstore_proto::cfgstore::v1 as pb;
use futures_util::StreamExt;
use pb::hold_request::Request as HoldRequest;
use pb::hold_response::Response as HoldResponse;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status};

use super::metrics::HostMetrics;
use crate::errors;
use crate::grpc::Streaming;
use crate::trace;

pub(crate) type HoldResponses = Streaming<pb::HoldResponse>;

/// The reason why a client stopped holding or waiting for a lock.
pub(crate) enum HoldEnd {
    /// The client requested the release.
    Released,
    /// The stream was closed or failed.
    Disconnected,
    TimedOut,
    Lost(String),
    Failed(Status),
}

impl HoldEnd {
    /// The lock was lost because its key was deleted.
    pub fn deleted() -> HoldEnd {
        HoldEnd::Lost("the lock's key was deleted, or its lease revoked".to_owned())
    }
}

/// Acquires and releases a lock, either at the local member or at remote members.
pub(crate) trait Holder: Send + 'static {
    /// Waits for the lock and holds it. Returns the reason why it stopped.
    fn hold(&mut self, acquire: pb::Acquire, stream: &mut HoldStream)
    -> impl Future<Output = HoldEnd> + Send;

    /// Frees everything that [`Holder::hold`] acquired. Fails if the release could not be confirmed.
    fn release(self) -> impl Future<Output = Result<(), Status>> + Send;
}

/// One stream that holds, or waits for, one lock.
pub(crate) struct HoldStream {
    requests: Streaming<pb::HoldRequest>,
    responses: mpsc::Sender<Result<pb::HoldResponse, Status>>,
    metrics: Arc<HostMetrics>,
    opened: Instant,
    is_held: bool,
}

/// Serves a stream in a task of its own.
pub(crate) fn serve(
    requests: Streaming<pb::HoldRequest>,
    holder: impl Holder,
    metrics: Arc<HostMetrics>,
) -> Response<HoldResponses> {
    // At most three responses are sent, so the holder never waits for the channel.
    let (responses, stream) = mpsc::channel(4);
    let hold = HoldStream {
        requests,
        responses,
        metrics,
        opened: Instant::now(),
        is_held: false,
    };
    tokio::spawn(trace::inherit(hold.run(holder)));
    Response::new(Box::pin(ReceiverStream::new(stream)))
}

impl HoldStream {
    async fn run(mut self, mut holder: impl Holder) {
        let end = match self.first().await {
            Ok(acquire) => holder.hold(acquire, &mut self).await,
            Err(end) => end,
        };
        self.count(&end);
        if matches!(end, HoldEnd::Lost(_)) {
            // Another client may get the lock at any moment, so notify this client first.
            self.end(end).await;
            // The stream has ended, and the holder logs its own errors.
            let _ = holder.release().await;
            return;
        }
        match (end, holder.release().await) {
            (HoldEnd::Released, Err(status)) => self.end(HoldEnd::Failed(status)).await,
            (end, _) => self.end(end).await,
        }
    }

    fn count(&self, end: &HoldEnd) {
        if self.is_held {
            let is_lost = matches!(end, HoldEnd::Lost(_) | HoldEnd::Failed(_));
            self.metrics.locks_lost.fetch_add(is_lost.into(), Relaxed);
            self.metrics.locks_held.fetch_sub(1, Relaxed);
        } else if matches!(end, HoldEnd::TimedOut) {
            self.metrics.locks_timed_out.fetch_add(1, Relaxed);
            self.metrics.lock_wait.record(self.opened.elapsed());
        }
    }

    /// Sends the final response.
    async fn end(mut self, end: HoldEnd) {
        let response = match end {
            HoldEnd::Disconnected => return,
            HoldEnd::Released => Ok(HoldResponse::Released(pb::Released {})),
            HoldEnd::TimedOut => Ok(HoldResponse::TimedOut(pb::TimedOut {})),
            HoldEnd::Lost(reason) => Ok(HoldResponse::Lost(pb::Lost { reason })),
            HoldEnd::Failed(status) => Err(status),
        };
        self.respond(response).await;
    }

    async fn respond(&mut self, response: Result<HoldResponse, Status>) {
        let response = response.map(|response| pb::HoldResponse {
            response: Some(response),
        });
        // The client may have disconnected.
        let _ = self.responses.send(response).await;
    }

    /// Notifies the client that it holds the lock.
    pub async fn acquired(&mut self, acquired: pb::Acquired) {
        self.is_held = true;
        self.metrics.locks_held.fetch_add(1, Relaxed);
        self.metrics.locks_acquired.fetch_add(1, Relaxed);
        self.metrics.lock_wait.record(self.opened.elapsed());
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

    /// Waits until the client releases the lock or disconnects.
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
                // Ignore unknown requests from newer clients.
                Some(Ok(pb::HoldRequest { request: None })) => {}
                Some(Err(_)) | None => return HoldEnd::Disconnected,
            }
        }
    }
}

#[cfg(test)]
mod tests {

    use futures_util::stream;
    use tokio::sync::oneshot;

    use super::*;

    /// A holder that ends with the given reason and completes its release when the test signals it.
    struct FakeHolder(HoldEnd, oneshot::Receiver<()>);

    impl Holder for FakeHolder {
        async fn hold(&mut self, _: pb::Acquire, _: &mut HoldStream) -> HoldEnd {
            std::mem::replace(&mut self.0, HoldEnd::Disconnected)
        }

        async fn release(self) -> Result<(), Status> {
            self.1.await.map_err(|_| errors::stopped())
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
        let requests = stream::iter([Ok(message)]).boxed();
        let (release, on_release) = oneshot::channel();
        (
            serve(requests, FakeHolder(end, on_release), Arc::default()).into_inner(),
            release,
        )
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lock_is_reported_before_it_is_released() {
        let (mut responses, _release) = hold(HoldEnd::deleted());
        let lost = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        let lost = lost.expect("the client is notified").unwrap().unwrap();
        assert!(matches!(lost.response, Some(HoldResponse::Lost(_))));
        assert!(responses.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_release_is_confirmed_only_after_it_completed() {
        let (mut responses, release) = hold(HoldEnd::Released);
        let early = tokio::time::timeout(std::time::Duration::from_secs(60), responses.next()).await;
        assert!(early.is_err(), "{early:?}");
        release.send(()).unwrap();
        let released = responses.next().await.unwrap().unwrap();
        assert!(matches!(released.response, Some(HoldResponse::Released(_))));

        let (mut responses, release) = hold(HoldEnd::Released);
        drop(release);
        assert!(
            responses.next().await.unwrap().is_err(),
            "the lock may still be held"
        );
    }
}
