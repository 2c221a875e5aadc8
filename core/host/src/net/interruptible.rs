//! A gRPC response body that the server can end early with an error status.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use cfgstore_server_base::framing::trailers;
use futures_util::future::BoxFuture;
use http_body::{Body, Frame, SizeHint};
use tonic::Status;

/// Forwards a body until `interrupt` completes, and then ends with the status that it returned.
pub struct Interruptible<B> {
    /// `None` after the interruption.
    body: Option<B>,
    interrupt: Option<BoxFuture<'static, Status>>,
    /// Like `interrupt`, but no frame leaves once it has completed.
    ban: Option<BoxFuture<'static, Status>>,
}

impl<B> Interruptible<B> {
    /// Wraps a body, which ends with the status of `interrupt` if that completes first.
    pub fn new(body: B, interrupt: Option<BoxFuture<'static, Status>>) -> Interruptible<B> {
        Interruptible {
            body: Some(body),
            interrupt,
            ban: None,
        }
    }

    /// Also ends the body when `ban` completes, and then withholds the frames that are ready.
    pub fn until(self, ban: Option<BoxFuture<'static, Status>>) -> Interruptible<B> {
        Interruptible { ban, ..self }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Interruptible<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        let Some(body) = &mut this.body else {
            return Poll::Ready(None);
        };
        let polled = Pin::new(body).poll_frame(cx);
        // The ban is asked second, so that it knows of everything that the frame contains.
        if !matches!(polled, Poll::Ready(None))
            && let Some(Poll::Ready(status)) = this.ban.as_mut().map(|ban| ban.as_mut().poll(cx))
        {
            this.body = None;
            return Poll::Ready(trailers(&status).map(Ok));
        }
        // Frames that are ready are still valid, so send them before the error.
        if polled.is_ready() {
            return polled;
        }
        let Some(interrupt) = &mut this.interrupt else {
            return Poll::Pending;
        };
        let status = std::task::ready!(interrupt.as_mut().poll(cx));
        this.body = None;
        Poll::Ready(trailers(&status).map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            Some(body) if self.interrupt.is_none() && self.ban.is_none() => body.size_hint(),
            _ => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::task::noop_waker;
    use tonic::codegen::http::HeaderMap;

    use super::*;

    /// A body that sends the given number of frames and then stays pending.
    struct Endless(usize);

    impl Body for Endless {
        type Data = Bytes;
        type Error = std::convert::Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
            if self.0 == 0 {
                return Poll::Pending;
            }
            self.0 -= 1;
            Poll::Ready(Some(Ok(Frame::data(Bytes::from_static(b"x")))))
        }
    }

    fn poll(body: &mut Interruptible<Endless>) -> Poll<Option<Frame<Bytes>>> {
        let waker = noop_waker();
        let frame = Pin::new(body).poll_frame(&mut Context::from_waker(&waker));
        frame.map(|frame| frame.map(|frame| frame.unwrap()))
    }

    fn status(trailers: HeaderMap) -> (String, String) {
        let text = |name: &str| trailers[name].to_str().unwrap().to_owned();
        (text("grpc-status"), text("grpc-message"))
    }

    #[test]
    fn an_interrupted_stream_ends_with_the_given_status() {
        let (cut_off, interrupt) = tokio::sync::oneshot::channel::<()>();
        let mut body = Interruptible {
            body: Some(Endless(2)),
            interrupt: Some(Box::pin(async move {
                drop(interrupt.await);
                cfgstore_server_base::errors::no_leader()
            })),
            ban: None,
        };
        assert!(matches!(poll(&mut body), Poll::Ready(Some(frame)) if frame.is_data()));
        drop(cut_off);
        // Ready frames are sent before the error.
        assert!(matches!(poll(&mut body), Poll::Ready(Some(frame)) if frame.is_data()));
        let Poll::Ready(Some(end)) = poll(&mut body) else {
            panic!("the stream did not end")
        };
        let (code, text) = status(end.into_trailers().unwrap());
        assert_eq!((&code[..], &text[..]), ("14", "etcdserver:%20no%20leader"));
        assert!(body.is_end_stream());
        assert!(matches!(poll(&mut body), Poll::Ready(None)));
    }

    #[test]
    fn a_stream_without_an_interrupt_stays_open() {
        let mut body = Interruptible {
            body: Some(Endless(0)),
            interrupt: None,
            ban: None,
        };
        assert!(poll(&mut body).is_pending());
    }
}
