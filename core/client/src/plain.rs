//! Detects a TLS server behind an `http://` address.
//!
//! A client normally sends its first request without waiting for the server. Once a server has responded
//! with a TLS alert, the client's new connections wait, so that the retry fails like a refused handshake.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use cfgstore_tls::HandshakeError;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;

use crate::endpoint::Socket;
use crate::tls::Acceptance;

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

/// A TCP socket without TLS.
pub(crate) struct PlainSocket {
    stream: Socket,
    flags: [AlertFlag; 2],
    first_read: Option<oneshot::Sender<io::Result<()>>>,
}

impl PlainSocket {
    /// Wraps `stream`. An alert sets the flags of both the client and the connection.
    pub fn new(
        stream: Socket,
        client: &AlertFlag,
        connection: &AlertFlag,
    ) -> (PlainSocket, Option<Acceptance>) {
        let (sender, receiver) = oneshot::channel();
        let socket = PlainSocket {
            stream,
            flags: [client.clone(), connection.clone()],
            first_read: Some(sender),
        };
        (socket, client.is_set().then_some(Acceptance(receiver)))
    }
}

impl AsyncRead for PlainSocket {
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
        if buf.filled().get(filled) != Some(&ALERT) {
            let _ = first_read.send(Ok(()));
            return Poll::Ready(result);
        }
        for flag in &self.flags {
            flag.0.store(true, Relaxed);
        }
        buf.set_filled(filled);
        let _ = first_read.send(Err(HandshakeError::tls_required().into()));
        Poll::Ready(Err(HandshakeError::tls_required().into()))
    }
}

impl AsyncWrite for PlainSocket {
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
