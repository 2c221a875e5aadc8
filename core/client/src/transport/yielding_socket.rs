//! A wrapper for a connection's socket, which makes the HTTP/2 frames of one request leave in one write.
//!
//! hyper passes a request's message to `h2` in another task, which runs only once the headers are being written. Each
//! call would then take two packets, and wake the server twice. So the wrapper yields once before each write.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream that lets the other ready tasks run before each write. Use it only on a runtime that keeps running between
/// the client's calls.
pub(crate) struct YieldBeforeWrite<S> {
    stream: S,
    /// Whether the pending write has already let the other tasks run.
    has_yielded: bool,
}

impl<S> YieldBeforeWrite<S> {
    pub fn new(stream: S) -> YieldBeforeWrite<S> {
        YieldBeforeWrite {
            stream,
            has_yielded: false,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for YieldBeforeWrite<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for YieldBeforeWrite<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if !self.has_yielded {
            self.has_yielded = true;
            // This is a yield: the task is scheduled again at once, behind the other ready ones.
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, bufs));
        self.has_yielded = false;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
