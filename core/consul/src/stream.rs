//! A wrapper for the socket of an HTTP connection that ends it if the client does not read its response in time.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

/// Any kind of socket. As a trait object, it keeps the HTTP code from being compiled once for each kind.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// A stream with a write timeout. Once a write would block, all output must be flushed within `write_timeout`. Progress
/// does not extend the time, or a client could keep a large response in memory by reading a byte now and then.
pub(crate) struct WriteTimeoutStream {
    stream: Box<dyn Stream>,
    write_timeout: Duration,
    /// Set when the output first has to wait, and cleared by a completed flush.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeoutStream {
    pub fn new(stream: Box<dyn Stream>, write_timeout: Duration) -> WriteTimeoutStream {
        WriteTimeoutStream {
            stream,
            write_timeout,
            deadline: None,
        }
    }

    /// Passes on the outcome of a write, unless it has been waiting for too long.
    fn apply_timeout<T>(
        &mut self,
        context: &mut Context<'_>,
        outcome: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if outcome.is_ready() {
            return outcome;
        }
        let deadline = self
            .deadline
            .get_or_insert_with(|| Box::pin(sleep(self.write_timeout)));
        ready!(deadline.as_mut().poll(context));
        Poll::Ready(Err(io::ErrorKind::TimedOut.into()))
    }
}

impl AsyncRead for WriteTimeoutStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for WriteTimeoutStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let outcome = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.apply_timeout(context, outcome)
    }

    /// Always returns true, because hyper would otherwise copy each body into a buffer that no limit covers.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_flush(context);
        if outcome.is_ready() {
            self.deadline = None;
        }
        self.apply_timeout(context, outcome)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let outcome = Pin::new(&mut self.stream).poll_shutdown(context);
        self.apply_timeout(context, outcome)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_response_has_its_time_however_slowly_it_is_read() {
        let (near, mut far) = duplex(1);
        let mut stream = WriteTimeoutStream::new(Box::new(near), Duration::from_secs(10));
        tokio::spawn(async move {
            while far.read_u8().await.is_ok() {
                sleep(Duration::from_secs(1)).await;
            }
        });
        for _ in 0..3 {
            stream.write_all(&[0; 8]).await.unwrap();
            stream.flush().await.unwrap();
        }
        assert_eq!(
            stream.write_all(&[0; 20]).await.unwrap_err().kind(),
            io::ErrorKind::TimedOut
        );
    }
}
