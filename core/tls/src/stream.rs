//! An established connection of a member.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, BufReader, ReadBuf};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio_rustls::TlsStream;

use crate::certificate::Certificate;
use crate::thread::HandshakeThread;

/// A TLS connection that fails once the other side's certificate is revoked. Written data may stay in a
/// buffer until the stream is flushed.
#[derive(Debug)]
pub struct Stream<S> {
    pub(crate) tls: Box<TlsStream<BufReader<S>>>,
    pub(crate) common_name: Option<String>,
    /// Closes on revocation.
    pub(crate) valid: oneshot::Receiver<()>,
    /// Keeps `valid` open and enforced during a graceful shutdown, when the listener is already gone.
    pub(crate) _senders: (Arc<HandshakeThread>, Arc<crate::registered::Connections>),
}

impl<S> Stream<S> {
    /// Returns the common name of a client's verified certificate, unless it is empty.
    pub fn common_name(&self) -> Option<&str> {
        self.common_name.as_deref()
    }

    /// Returns whether the client has presented a certificate, which is then a verified one.
    pub fn has_certificate(&self) -> bool {
        self.tls.get_ref().1.peer_certificates().is_some()
    }

    /// Returns the subject of a client's verified certificate in the form of RFC 4514, unless it is empty.
    pub fn subject(&self) -> Option<String> {
        let der = self.tls.get_ref().1.peer_certificates()?.first()?;
        Some(Certificate::parse(der).ok()?.subject_text()).filter(|subject| !subject.is_empty())
    }
}

fn revoked<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::Error::new(
        io::ErrorKind::ConnectionAborted,
        "the certificate was revoked",
    )))
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Stream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.valid.is_terminated() || Pin::new(&mut self.valid).poll(cx).is_ready() {
            return revoked();
        }
        Poll::Ready(match ready!(Pin::new(&mut self.tls).poll_read(cx, buf)) {
            // Many clients close without a TLS alert. HTTP's own framing reveals a truncated message.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
            read => read,
        })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Stream<S> {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // An HTTP/1 server may stream a response without ever reading again.
        if self.valid.try_recv() != Err(TryRecvError::Empty) {
            return revoked();
        }
        Pin::new(&mut self.tls).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.tls).poll_shutdown(cx)
    }
}
