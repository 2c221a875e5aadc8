//! Moves the encoding of large responses off the runtime thread.
//!
//! tonic encodes a message while the response body is polled, which takes hundreds of milliseconds for some
//! hundred thousand keys. A service announces such a message with [`LargeMessageSignal`], and [`EncodingBody`]
//! then performs the next poll on a worker thread.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::task::JoinSet;
use tonic::Status;

use crate::errors;
use crate::net::framing::trailers;
use crate::workers::Workers;

/// A response extension with which a service announces that its next message is large.
#[derive(Clone, Debug)]
pub(crate) struct LargeMessageSignal {
    raised: Arc<AtomicBool>,
    workers: Workers,
}

impl LargeMessageSignal {
    /// Returns a signal for a response whose large messages are encoded by `workers`.
    pub fn new(workers: Workers) -> LargeMessageSignal {
        LargeMessageSignal {
            raised: Arc::default(),
            workers,
        }
    }

    /// Requests that the next poll of the response runs on a worker thread.
    pub fn raise(&self) {
        self.raised.store(true, Relaxed);
    }

    fn take(&self) -> bool {
        self.raised.swap(false, Relaxed)
    }
}

type Polled<B> = Poll<Option<Result<Frame<Bytes>, <B as Body>::Error>>>;

/// A response body that is polled on a worker thread whenever its signal is raised.
pub(super) struct EncodingBody<B: Body> {
    state: State<B>,
    /// `None` if the response never has a large message.
    signal: Option<LargeMessageSignal>,
}

enum State<B: Body> {
    Idle(B),
    /// A task owns the body, so that a client that stops reading cannot keep a worker reserved. Dropping the set
    /// cancels the task.
    Encoding(JoinSet<Result<(B, Polled<B>), Status>>),
    Failed,
}

impl<B: Body> EncodingBody<B> {
    pub fn new(body: B, signal: Option<LargeMessageSignal>) -> EncodingBody<B> {
        EncodingBody {
            state: State::Idle(body),
            signal,
        }
    }
}

impl<B: Body<Data = Bytes, Error: Send> + Send + Unpin + 'static> Body for EncodingBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<B> {
        let EncodingBody { state, signal } = self.get_mut();
        if let (State::Idle(_), Some(signal)) = (&*state, signal)
            && signal.take()
            && let State::Idle(mut body) = std::mem::replace(state, State::Failed)
        {
            let (workers, waker) = (signal.workers.clone(), cx.waker().clone());
            let encode = move || {
                let polled = Pin::new(&mut body).poll_frame(&mut Context::from_waker(&waker));
                (body, polled)
            };
            let mut task = JoinSet::new();
            task.spawn(async move { workers.run_when_free(encode).await });
            *state = State::Encoding(task);
        }
        let task = match state {
            State::Idle(body) => return Pin::new(body).poll_frame(cx),
            State::Encoding(task) => task,
            State::Failed => return Poll::Ready(None),
        };
        let Some(Ok(Ok((body, polled)))) = ready!(task.poll_join_next(cx)) else {
            *state = State::Failed;
            return Poll::Ready(trailers(&errors::stopped()).map(Ok));
        };
        *state = State::Idle(body);
        if polled.is_pending() {
            // The body may have used its waker while the task still owned it.
            cx.waker().wake_by_ref();
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.state, State::Idle(body) if body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.state {
            State::Idle(body) => body.size_hint(),
            State::Encoding(_) | State::Failed => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use futures_util::stream;
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    fn thread_id() -> Bytes {
        format!("{:?}", thread::current().id()).into()
    }

    #[tokio::test]
    async fn only_an_announced_message_is_produced_on_another_thread() {
        let frames = stream::repeat_with(|| Ok::<_, Status>(Frame::data(thread_id())));
        let signal = LargeMessageSignal::new(Workers::for_long_work());
        let mut body = EncodingBody::new(StreamBody::new(frames), Some(signal.clone()));
        for is_large in [false, true, false, true, true] {
            if is_large {
                signal.raise();
            }
            let producer = body.frame().await.unwrap().unwrap().into_data().unwrap();
            assert_eq!(producer != thread_id(), is_large);
        }
    }

    #[tokio::test]
    async fn a_failed_worker_ends_the_response_with_a_status() {
        let frames = stream::repeat_with(|| -> Result<Frame<Bytes>, Status> { panic!("injected") });
        let signal = LargeMessageSignal::new(Workers::for_long_work());
        signal.raise();
        let mut body = EncodingBody::new(StreamBody::new(frames), Some(signal));
        let trailers = body.frame().await.unwrap().unwrap().into_trailers().unwrap();
        assert_eq!(
            Status::from_header_map(&trailers).unwrap().code(),
            errors::stopped().code()
        );
        assert!(body.frame().await.is_none());
    }
}
