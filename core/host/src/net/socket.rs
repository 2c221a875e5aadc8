//! The byte stream below a client connection: TCP, a unix socket, or TLS over one of them.

use std::fmt::Debug;
use std::io::{self, Cursor};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use crate::net::header_timeout::HeaderTimeout;
use crate::net::local_stream::LocalStream;

pub(super) trait ReadHalf: AsyncRead + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + Debug + Send + Sync + Unpin> ReadHalf for T {}

pub(super) trait WriteHalf: AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncWrite + Debug + Send + Sync + Unpin> WriteHalf for T {}

#[derive(Debug)]
pub(super) struct Socket {
    reading: Box<dyn ReadHalf>,
    /// `None` once [`Outgoing`](super::outgoing::Outgoing) owns it.
    pub writing: Option<Box<dyn WriteHalf>>,
    pub header_timeout: Option<HeaderTimeout>,
}

impl Socket {
    pub fn tcp(stream: TcpStream) -> Socket {
        Socket::of_halves(stream.into_split())
    }

    pub fn unix(stream: LocalStream) -> Socket {
        Socket::of_halves((stream.reading, stream.writing))
    }

    pub fn of_halves((reading, writing): (impl ReadHalf + 'static, impl WriteHalf + 'static)) -> Socket {
        Socket {
            reading: Box::new(reading),
            writing: Some(Box::new(writing)),
            header_timeout: None,
        }
    }

    /// Returns the whole stream, which starts again with the bytes that were already `read`.
    pub fn rewind(self, read: Vec<u8>) -> io::Result<impl ReadHalf + WriteHalf> {
        let writing = self.writing.ok_or(io::ErrorKind::BrokenPipe)?;
        Ok(tokio::io::join(Cursor::new(read).chain(self.reading), writing))
    }

    pub fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let read = Pin::new(&mut self.reading).poll_read(cx, buf);
        match &mut self.header_timeout {
            Some(timeout) if read.is_pending() => return timeout.poll_late(cx).map(Err),
            Some(timeout) => timeout.pass(&buf.filled()[before..]),
            None => {}
        }
        read
    }
}
