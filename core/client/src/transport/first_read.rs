//! Learns from the first read of a TCP connection whether the server has accepted it.
//!
//! In TLS 1.3, a client learns only then that its certificate was refused. Without TLS, a client normally sends its
//! first request without waiting for the server. Once a server has responded with a TLS alert, the client's new
//! connections wait, so that the retry fails like a refused handshake.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use cfgstore_tls::HandshakeError;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

/// The first byte of a TLS alert. The first frame of an HTTP/2 server starts with zero.
const ALERT: u8 = 21;

/// Records that a server has responded to plain text with a TLS alert.
#[derive(Clone, Default)]
pub(crate) struct AlertFlag(Arc<AtomicBool>);

impl AlertFlag {
    pub fn is_set(&self) -> bool {
        self.0.load(Relaxed)
    }
}

/// Reports whether the server accepted the connection. A write that was sent before then would fail with an unknown
/// outcome.
pub(crate) struct Acceptance(oneshot::Receiver<io::Result<()>>);

impl Acceptance {
    /// Waits until the task that drives the connection has read from the socket.
    pub async fn wait(self) -> io::Result<()> {
        self.0.await.unwrap_or_else(|_| Err(closed()))
    }
}

fn closed() -> io::Error {
    io::Error::other(
        "the server closed the connection after the TLS handshake; it may refuse this client's certificate",
    )
}

/// What a connection speaks.
pub(crate) enum Speaks {
    Tls,
    /// An alert sets these flags, which are those of the client and the connection.
    Plain([AlertFlag; 2]),
}

/// A stream that reports its first read.
pub(crate) struct FirstRead<S> {
    stream: S,
    waiting: Option<(Speaks, oneshot::Sender<io::Result<()>>)>,
}

impl<S> FirstRead<S> {
    pub fn new(stream: S, speaks: Speaks) -> (FirstRead<S>, Acceptance) {
        let (sender, receiver) = oneshot::channel();
        let waiting = Some((speaks, sender));
        (FirstRead { stream, waiting }, Acceptance(receiver))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FirstRead<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buf.filled().len();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        let Some((speaks, acceptance)) = self.waiting.take() else {
            return Poll::Ready(result);
        };
        let (accepted, read) = match (speaks, result) {
            // The waiting call receives the error. The connection only sees the end of the stream.
            (Speaks::Tls, Ok(())) if buf.filled().len() == filled => (Err(closed()), Ok(())),
            (Speaks::Tls, Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                (Err(closed()), Ok(()))
            }
            (Speaks::Tls, result) => (result, Ok(())),
            (Speaks::Plain(flags), _) if buf.filled().get(filled) == Some(&ALERT) => {
                flags.iter().for_each(|flag| flag.0.store(true, Relaxed));
                buf.set_filled(filled);
                let refusal = || Err(HandshakeError::tls_required().into());
                (refusal(), refusal())
            }
            (Speaks::Plain(_), result) => (Ok(()), result),
        };
        let _ = acceptance.send(accepted);
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FirstRead<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
