//! Limits the memory used by requests that are being received or processed.
//!
//! The limits per request and per connection do not bound the total, so all requests share a
//! [`MemoryBudget`](super::budget::MemoryBudget).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_server_base::errors;
use cfgstore_server_base::framing::Messages;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Sleep;
use tonic::Status;
use tonic::codegen::StdError;

use crate::net::budget::Share;

/// A request body that fails when it exceeds the memory budget.
#[derive(Debug)]
pub struct Counted<B> {
    body: B,
    share: Arc<Share>,
    /// Set for streams, in which each message is consumed before the next one is read.
    arriving: Option<Arriving>,
}

/// Tracks the message that is currently being received.
#[derive(Debug)]
struct Arriving {
    messages: Messages,
    /// Time limit for receiving one message.
    timeout: Duration,
    /// The timer, which runs while a message is incomplete.
    running: Option<Pin<Box<Sleep>>>,
}

impl<B> Counted<B> {
    /// Wraps a request of one message. Its bytes are charged until the share is dropped.
    pub fn new(body: B, share: Arc<Share>) -> Counted<B> {
        Counted {
            body,
            share,
            arriving: None,
        }
    }

    /// Wraps a stream of requests. Each message is charged until it is complete, and must be complete
    /// within `timeout`.
    pub fn message_by_message(body: B, share: Arc<Share>, timeout: Duration) -> Counted<B> {
        let arriving = Arriving {
            messages: Messages::default(),
            timeout,
            running: None,
        };
        Counted {
            body,
            share,
            arriving: Some(arriving),
        }
    }

    fn count(&mut self, data: &[u8]) -> Result<(), Status> {
        let bytes = match &mut self.arriving {
            None => self.share.held() + data.len(),
            Some(arriving) => arriving.take(data),
        };
        self.share.hold(bytes)
    }
}

impl Arriving {
    /// Advances over `data` and returns the number of bytes received of the incomplete message.
    fn take(&mut self, data: &[u8]) -> usize {
        let before = self.messages.unfinished();
        self.messages.pass(data);
        let unfinished = self.messages.unfinished();
        if unfinished < before + data.len() {
            // A message was completed. Any remaining bytes belong to the next one.
            self.running = None;
        }
        if unfinished > 0 && self.running.is_none() {
            self.running = Some(Box::pin(tokio::time::sleep(self.timeout)));
        }
        unfinished
    }

    /// Completes when the current message has timed out.
    fn poll_late(&mut self, cx: &mut Context<'_>) -> Poll<Status> {
        let Some(running) = &mut self.running else {
            return Poll::Pending;
        };
        ready!(running.as_mut().poll(cx));
        Poll::Ready(errors::call_timed_out(self.timeout))
    }
}

impl<B> Body for Counted<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<StdError>,
{
    type Data = Bytes;
    type Error = StdError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, StdError>>> {
        let Poll::Ready(frame) = Pin::new(&mut self.body).poll_frame(cx) else {
            let late = self.arriving.as_mut().map(|arriving| arriving.poll_late(cx));
            return match late {
                Some(Poll::Ready(late)) => Poll::Ready(Some(Err(late.into()))),
                _ => Poll::Pending,
            };
        };
        let frame = frame.map(|frame| frame.map_err(Into::into));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
            && let Err(status) = self.count(data)
        {
            return Poll::Ready(Some(Err(status.into())));
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt, Full};

    use super::*;
    use crate::net::budget::MemoryBudget;

    fn code(error: &StdError) -> tonic::Code {
        error.downcast_ref::<Status>().unwrap().code()
    }

    #[tokio::test]
    async fn completed_requests_free_their_budget() {
        let budget = MemoryBudget::new(20);
        let read = |bytes: usize| {
            let share = budget.share(Arc::default());
            let body = Counted::new(Full::new(Bytes::from(vec![0; bytes])), share.clone());
            async move { (body.collect().await, share) }
        };
        let (first, held) = read(9).await;
        first.unwrap();
        let (second, held_too) = read(9).await;
        second.unwrap();
        let (third, _) = read(3).await;
        assert_eq!(code(&third.unwrap_err()), tonic::Code::ResourceExhausted);
        read(2).await.0.unwrap();
        drop((held, held_too));
        read(10).await.0.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn messages_of_a_stream_count_while_they_arrive_and_must_arrive() {
        const TIMEOUT: Duration = Duration::from_secs(7);
        let budget = MemoryBudget::new(20);
        let (sender, receiver) = tokio::sync::mpsc::unbounded_channel();
        let frames = tokio_stream::wrappers::UnboundedReceiverStream::new(receiver);
        let share = budget.share(Arc::default());
        let body = http_body_util::StreamBody::new(frames);
        let mut body = Counted::message_by_message(body, share.clone(), TIMEOUT);
        let message = [0, 0, 0, 0, 4, b'a', b'b', b'c', b'd'];
        // The chunks ignore message boundaries, and their total far exceeds the budget.
        let all = message.repeat(100);
        for piece in all.chunks(7) {
            let frame = Frame::data(Bytes::copy_from_slice(piece));
            sender.send(Ok::<_, std::convert::Infallible>(frame)).unwrap();
            body.frame().await.unwrap().unwrap();
            assert!(share.held() < message.len());
        }
        assert_eq!(share.held(), 0);
        // There is no timeout between messages.
        assert!(tokio::time::timeout(10 * TIMEOUT, body.frame()).await.is_err());
        sender.send(Ok(Frame::data(Bytes::from_static(&[0, 0])))).unwrap();
        body.frame().await.unwrap().unwrap();
        let late = body.frame().await.unwrap().unwrap_err();
        assert_eq!(code(&late), errors::call_timed_out(TIMEOUT).code());
    }
}
