//! The stream of `cfgstore.v1.Agent/Hold`: what client and agent say on it, whoever takes the lock.

use std::future::Future;
use std::pin::Pin;

use cfgstore_proto::cfgstore::v1 as pb;
use futures_util::{Stream, StreamExt};
use pb::hold_request::Request as Ask;
use pb::hold_response::Response as Answer;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Response, Status, Streaming};

use crate::errors;

/// What the client of a hold is sent.
pub(crate) type Answers = Pin<Box<dyn Stream<Item = Result<pb::HoldResponse, Status>> + Send + 'static>>;

/// How a wait, or a hold, ended.
pub(crate) enum End {
    /// The client asked for it.
    Released,
    /// The stream ended, or broke.
    Gone,
    TimedOut,
    Lost(String),
    Failed(Status),
}

impl End {
    /// The key that stood for the lock is no more.
    pub fn deleted() -> End {
        End::Lost("the lock's key was deleted, or its lease revoked".to_owned())
    }
}

/// Who takes a lock, keeps it and gives it up again.
pub(crate) trait Holder: Send + 'static {
    /// Waits for the lock and keeps it, until something ends that.
    fn hold(&mut self, acquire: pb::Acquire, stream: &mut HoldStream) -> impl Future<Output = End> + Send;

    /// Returns when nothing is left of what [`Holder::hold`] took, or fails because that can't be waited for.
    fn give_up(self) -> impl Future<Output = Result<(), Status>> + Send;
}

/// One stream that holds, or waits for, one lock.
pub(crate) struct HoldStream {
    asks: Streaming<pb::HoldRequest>,
    answers: mpsc::Sender<Result<pb::HoldResponse, Status>>,
}

/// Serves a stream in a task of its own.
pub(crate) fn serve(asks: Streaming<pb::HoldRequest>, holder: impl Holder) -> Response<Answers> {
    // At most three answers are ever sent; the channel never makes the holder wait.
    let (answers, stream) = mpsc::channel(4);
    tokio::spawn(HoldStream { asks, answers }.run(holder));
    Response::new(Box::pin(ReceiverStream::new(stream)))
}

impl HoldStream {
    async fn run(mut self, mut holder: impl Holder) {
        let end = match self.first().await {
            Ok(acquire) => holder.hold(acquire, &mut self).await,
            Err(end) => end,
        };
        if matches!(end, End::Lost(_)) {
            // Somebody else may have the lock any moment, so this is told before anything else is done.
            self.end(end).await;
            // Nobody waits for it, and who gives up says himself what goes wrong.
            let _ = holder.give_up().await;
            return;
        }
        match (end, holder.give_up().await) {
            (End::Released, Err(status)) => self.end(End::Failed(status)).await,
            (end, _) => self.end(end).await,
        }
    }

    /// Tells the client how it ended.
    async fn end(self, end: End) {
        let answer = match end {
            End::Gone => return,
            End::Released => Ok(Answer::Released(pb::Released {})),
            End::TimedOut => Ok(Answer::TimedOut(pb::TimedOut {})),
            End::Lost(reason) => Ok(Answer::Lost(pb::Lost { reason })),
            End::Failed(status) => Err(status),
        };
        self.answer(answer).await;
    }

    async fn answer(&self, answer: Result<Answer, Status>) {
        let answer = answer.map(|answer| pb::HoldResponse {
            response: Some(answer),
        });
        // A client that is gone needs no answer.
        let _ = self.answers.send(answer).await;
    }

    /// Tells the client that it has the lock.
    pub async fn acquired(&self, acquired: pb::Acquired) {
        self.answer(Ok(Answer::Acquired(acquired))).await;
    }

    async fn first(&mut self) -> Result<pb::Acquire, End> {
        match self.asks.next().await {
            Some(Ok(pb::HoldRequest {
                request: Some(Ask::Acquire(acquire)),
            })) if acquire.name.is_empty() => Err(End::Failed(errors::empty_key())),
            Some(Ok(pb::HoldRequest {
                request: Some(Ask::Acquire(acquire)),
            })) => Ok(acquire),
            Some(Ok(_)) => Err(End::Failed(Status::invalid_argument(
                "cfgstore: the first request of Hold must be acquire",
            ))),
            Some(Err(_)) | None => Err(End::Gone),
        }
    }

    /// Waits until the client releases the lock or goes away.
    pub async fn asked_to_end(&mut self) -> End {
        loop {
            let ask = tokio::select! {
                ask = self.asks.next() => ask,
                () = self.answers.closed() => return End::Gone,
            };
            match ask {
                Some(Ok(pb::HoldRequest {
                    request: Some(Ask::Release(_)),
                })) => return End::Released,
                Some(Ok(pb::HoldRequest {
                    request: Some(Ask::Acquire(_)),
                })) => {
                    let reason = "cfgstore: this stream has its lock already; open another for another lock";
                    return End::Failed(Status::failed_precondition(reason));
                }
                // From a newer client; what this agent does not know it need not do.
                Some(Ok(pb::HoldRequest { request: None })) => {}
                Some(Err(_)) | None => return End::Gone,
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
    struct Ends(End, oneshot::Receiver<()>);

    impl Holder for Ends {
        async fn hold(&mut self, _: pb::Acquire, _: &mut HoldStream) -> End {
            std::mem::replace(&mut self.0, End::Gone)
        }

        async fn give_up(self) -> Result<(), Status> {
            self.1.await.map_err(|_| errors::stopped())
        }
    }

    struct Asks;

    impl Decoder for Asks {
        type Item = pb::HoldRequest;
        type Error = Status;

        fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<pb::HoldRequest>, Status> {
            Ok(pb::HoldRequest::decode(source).ok())
        }
    }

    fn hold(end: End) -> (Answers, oneshot::Sender<()>) {
        let acquire = pb::Acquire {
            name: "l".into(),
            ..Default::default()
        };
        let message = pb::HoldRequest {
            request: Some(Ask::Acquire(acquire)),
        };
        let message = message.encode_to_vec();
        let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
        let asks = stream::iter([Ok::<_, Infallible>(Frame::data(bytes::Bytes::from(framed)))]);
        let asks = Streaming::new_request(Asks, StreamBody::new(asks), None, None);
        let (give_up, given_up) = oneshot::channel();
        (serve(asks, Ends(end, given_up)).into_inner(), give_up)
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_lock_is_told_before_it_is_given_up() {
        let (mut answers, _give_up) = hold(End::deleted());
        let lost = tokio::time::timeout(std::time::Duration::from_secs(60), answers.next()).await;
        let lost = lost.expect("it is told").unwrap().unwrap();
        assert!(matches!(lost.response, Some(Answer::Lost(_))));
        assert!(answers.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_lock_is_released_when_it_is_given_up() {
        let (mut answers, give_up) = hold(End::Released);
        let early = tokio::time::timeout(std::time::Duration::from_secs(60), answers.next()).await;
        assert!(early.is_err(), "{early:?}");
        give_up.send(()).unwrap();
        let released = answers.next().await.unwrap().unwrap();
        assert!(matches!(released.response, Some(Answer::Released(_))));

        let (mut answers, give_up) = hold(End::Released);
        drop(give_up);
        assert!(answers.next().await.unwrap().is_err(), "it may be taken still");
    }
}
