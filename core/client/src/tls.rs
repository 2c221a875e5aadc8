//! TLS on a connected socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use cfgstore_tls::{ClientStream, Connector};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::endpoint::Socket;

/// A socket after the client's part of the TLS handshake.
pub(crate) struct TlsSocket {
    stream: ClientStream<Records>,
    first_read: Option<oneshot::Sender<io::Result<()>>>,
}

/// Reports whether the server accepted the handshake. In TLS 1.3, a client learns only at its first read that
/// its certificate was refused. A write that was sent before then would fail with an unknown outcome.
pub(crate) struct Acceptance(pub oneshot::Receiver<io::Result<()>>);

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

impl TlsSocket {
    pub async fn connect(
        connector: &Connector,
        host: &str,
        socket: Socket,
    ) -> io::Result<(TlsSocket, Acceptance)> {
        let stream = connector.connect(host, Records(socket)).await?;
        let (sender, receiver) = oneshot::channel();
        let first_read = Some(sender);
        Ok((TlsSocket { stream, first_read }, Acceptance(receiver)))
    }
}

impl AsyncRead for TlsSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let filled = buf.filled().len();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buf));
        let Some(first_read) = self.first_read.take() else {
            return Poll::Ready(result);
        };
        // The waiting call receives the error. The connection only sees the end of the stream.
        let _ = first_read.send(match result {
            Ok(()) if buf.filled().len() == filled => Err(closed()),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(closed()),
            result => result,
        });
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TlsSocket {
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

/// The socket below TLS. It has no vectored write, because the handshake runs on the application's thread,
/// where `writev` could raise SIGPIPE.
struct Records(Socket);

impl AsyncRead for Records {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl AsyncWrite for Records {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
