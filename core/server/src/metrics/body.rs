//! Body wrappers that count the messages of streaming calls.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use hyper::body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::codegen::{Body as HttpBody, Bytes};
use tonic::{Code, Status};

use super::calls::{Calls, Running, code_in};
use crate::net::framing::Messages;

/// The body of a streaming request.
#[derive(Debug)]
pub(super) struct Received {
    body: Body,
    messages: Messages,
    calls: Arc<Calls>,
    at: usize,
}

impl Received {
    pub fn new(body: Body, calls: Arc<Calls>, at: usize) -> Received {
        Received {
            body,
            messages: Messages::default(),
            calls,
            at,
        }
    }
}

impl HttpBody for Received {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            let count = self.messages.pass(data);
            self.calls.count_received(self.at, count);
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

/// The body of a streaming response. The call is counted as finished when the body ends.
#[derive(Debug)]
pub(super) struct Sent {
    body: Body,
    messages: Messages,
    running: Option<Running>,
}

impl Sent {
    pub fn new(body: Body, running: Running) -> Sent {
        Sent {
            body,
            messages: Messages::default(),
            running: Some(running),
        }
    }

    fn end(&mut self, code: Code) {
        if let Some(running) = self.running.take() {
            running.end(code);
        }
    }
}

impl HttpBody for Sent {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = &mut *self;
        let frame = ready!(Pin::new(&mut this.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    let count = this.messages.pass(data);
                    if let Some(running) = &this.running {
                        running.counts().sent.fetch_add(count, Relaxed);
                    }
                } else if let Some(code) = frame.trailers_ref().and_then(code_in) {
                    this.end(code);
                }
            }
            Some(Err(status)) => this.end(status.code()),
            None => this.end(Code::Unknown),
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
