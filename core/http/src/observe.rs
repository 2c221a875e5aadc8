//! Wraps an HTTP body, so that metrics and traces can see its frames as they pass.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use hyper::body::{Body, Frame, SizeHint};

/// Returns `body` unchanged, and shows `observer` each frame, each error, and `None` for the end.
pub fn observe_body<B, F>(body: B, observer: F) -> impl Body<Data = B::Data, Error = B::Error>
where
    B: Body + Unpin,
    F: FnMut(&Option<Result<Frame<B::Data>, B::Error>>) + Unpin,
{
    Observed { body, observer }
}

struct Observed<B, F> {
    body: B,
    observer: F,
}

impl<B, F> Body for Observed<B, F>
where
    B: Body + Unpin,
    F: FnMut(&Option<Result<Frame<B::Data>, B::Error>>) + Unpin,
{
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        (self.observer)(&frame);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
