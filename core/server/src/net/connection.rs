//! A client connection over TCP or a unix socket.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, tcp};
use tokio::time::Sleep;
use tonic::transport::server::Connected;

use crate::metrics::Traffic;
use crate::net::authority::{Filter, Protocol};
use crate::net::caller::Peer;
use crate::net::local_stream::{LocalReading, LocalStream};
use crate::net::outgoing::Outgoing;
use crate::net::slots::Slot;

/// Size of each read while the `:authority` filter is active.
const FILTERED_READ_BYTES: usize = 4_096;

/// An accepted connection, with its slot and its per-connection state.
#[derive(Debug)]
pub(crate) struct Connection {
    socket: Socket,
    /// `None` once filtering is no longer needed, which is usually after the first request.
    filter: Option<Box<Filtered>>,
    /// The write buffer, after [`Connection::batch_writes`].
    outgoing: Option<Outgoing>,
    /// Byte counters. Set once the client is known to use HTTP/2.
    traffic: Option<Arc<Traffic>>,
    peer: Peer,
    /// `None` for HTTP/2, where many responses share the connection.
    write_timeout: Option<WriteTimeout>,
    slot: Arc<Slot>,
}

#[derive(Debug)]
enum Socket {
    Tcp(TcpStream),
    Unix(LocalStream),
    /// Only the read half remains in these variants. [`Outgoing`] owns the write half.
    TcpReading(tcp::OwnedReadHalf),
    UnixReading(LocalReading),
}

/// Limits how long writes may stay blocked because the client does not read.
#[derive(Debug)]
struct WriteTimeout {
    limit: Duration,
    /// The timer, which runs while writes are blocked.
    running: Option<Pin<Box<Sleep>>>,
}

impl WriteTimeout {
    /// Returns `written`, or an error if writes have been blocked for too long.
    fn bound(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.running = None;
            return written;
        }
        let limit = self.limit;
        let running = self
            .running
            .get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
        ready!(running.as_mut().poll(cx));
        let text = format!("the client did not read its response for {limit:?}");
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)))
    }
}

/// The filter, and its output that has not been read yet.
#[derive(Debug, Default)]
struct Filtered {
    filter: Filter,
    passed: Vec<u8>,
    taken: usize,
}

impl Connection {
    pub fn tcp(stream: TcpStream, slot: Slot) -> Connection {
        let address = stream.peer_addr().ok().map(|address| address.to_string().into());
        Connection::new(Socket::Tcp(stream), address, slot)
    }

    pub fn unix(stream: LocalStream, slot: Slot) -> Connection {
        let user = stream.peer_user.map(|id| format!("unix:uid={id}").into());
        Connection::new(Socket::Unix(stream), user, slot)
    }

    fn new(socket: Socket, address: Option<Arc<str>>, slot: Slot) -> Connection {
        Connection {
            socket,
            filter: Some(Box::default()),
            outgoing: None,
            traffic: None,
            write_timeout: None,
            peer: Peer {
                address,
                common_name: None,
                waiting: Arc::default(),
                requests: Arc::default(),
                responses: Arc::default(),
            },
            slot: Arc::new(slot),
        }
    }

    /// Starts to count traffic and to batch writes. For HTTP/2, where many responses are ready at the same
    /// time.
    pub fn batch_writes(mut self, traffic: Arc<Traffic>) -> Connection {
        let (socket, outgoing) = match self.socket {
            Socket::Tcp(stream) => {
                let (reading, writing) = stream.into_split();
                (Socket::TcpReading(reading), Outgoing::spawn(writing))
            }
            Socket::Unix(stream) => (
                Socket::UnixReading(stream.reading),
                Outgoing::spawn(stream.writing),
            ),
            gathered => {
                return Connection {
                    socket: gathered,
                    ..self
                };
            }
        };
        self.socket = socket;
        self.outgoing = Some(outgoing);
        self.traffic = Some(traffic);
        self
    }

    /// Fails the connection if the client reads nothing for `limit`. For HTTP/1, where responses have no
    /// other timeout.
    pub fn with_write_timeout(self, limit: Duration) -> Connection {
        Connection {
            write_timeout: Some(WriteTimeout { limit, running: None }),
            ..self
        }
    }

    pub fn slot(&self) -> &Arc<Slot> {
        &self.slot
    }

    fn count_sent(&self, written: &Poll<io::Result<usize>>) {
        if let (Some(traffic), Poll::Ready(Ok(count))) = (&self.traffic, written) {
            traffic.sent.fetch_add(*count as u64, Relaxed);
        }
    }

    /// Detects the protocol without consuming any bytes. Returns `None` if the client closes the connection
    /// first.
    pub async fn protocol(&mut self) -> io::Result<Option<Protocol>> {
        std::future::poll_fn(|cx| self.poll_protocol(cx)).await
    }

    fn poll_protocol(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Option<Protocol>>> {
        let Some(filtered) = &mut self.filter else {
            return Poll::Ready(Ok(Some(Protocol::Http2)));
        };
        while filtered.filter.protocol().is_none() {
            if !ready!(filtered.read_more(&mut self.socket, cx))? {
                return Poll::Ready(Ok(None));
            }
        }
        Poll::Ready(Ok(filtered.filter.protocol()))
    }
}

impl Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl Filtered {
    /// Reads once and feeds the filter. Returns `false` at the end of the stream; bytes still in the filter
    /// then belong to an incomplete frame.
    fn read_more(&mut self, socket: &mut Socket, cx: &mut Context<'_>) -> Poll<io::Result<bool>> {
        let mut bytes = [0; FILTERED_READ_BYTES];
        let mut read = ReadBuf::new(&mut bytes);
        ready!(socket.poll_read(cx, &mut read))?;
        self.filter.feed(read.filled(), &mut self.passed);
        Poll::Ready(Ok(!read.filled().is_empty()))
    }

    /// Moves filtered bytes into `buf`. Returns whether any were moved.
    fn copy_to(&mut self, buf: &mut ReadBuf<'_>) -> bool {
        let rest = &self.passed[self.taken..];
        let count = rest.len().min(buf.remaining());
        buf.put_slice(&rest[..count]);
        self.taken += count;
        if self.taken == self.passed.len() {
            self.passed.clear();
            self.taken = 0;
        }
        count > 0
    }

    fn is_done(&self) -> bool {
        self.filter.is_done() && self.passed.is_empty()
    }
}

impl Socket {
    fn poll_read(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        match self {
            Socket::Tcp(stream) => Pin::new(stream).poll_read(cx, buf),
            Socket::Unix(stream) => Pin::new(&mut stream.reading).poll_read(cx, buf),
            Socket::TcpReading(half) => Pin::new(half).poll_read(cx, buf),
            Socket::UnixReading(half) => Pin::new(half).poll_read(cx, buf),
        }
    }

    /// Returns the write half, unless [`Outgoing`] owns it.
    fn writing(&mut self) -> Option<&mut (dyn AsyncWrite + Unpin)> {
        match self {
            Socket::Tcp(stream) => Some(stream),
            Socket::Unix(stream) => Some(&mut stream.writing),
            Socket::TcpReading(_) | Socket::UnixReading(_) => None,
        }
    }
}

fn broken_pipe<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        ready!(this.poll_read_filtered(cx, buf))?;
        if let Some(traffic) = &this.traffic {
            traffic
                .received
                .fetch_add((buf.filled().len() - before) as u64, Relaxed);
        }
        Poll::Ready(Ok(()))
    }
}

impl Connection {
    fn poll_read_filtered(&mut self, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Some(filtered) = &mut self.filter else {
            return self.socket.poll_read(cx, buf);
        };
        while !filtered.copy_to(buf) && buf.remaining() > 0 {
            if !ready!(filtered.read_more(&mut self.socket, cx))? {
                return Poll::Ready(Ok(()));
            }
        }
        if filtered.is_done() {
            self.filter = None;
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = match (&mut this.outgoing, this.socket.writing()) {
            (Some(outgoing), _) => outgoing.poll_write(cx, bufs),
            (None, Some(socket)) => Pin::new(socket).poll_write_vectored(cx, bufs),
            (None, None) => broken_pipe(),
        };
        this.count_sent(&written);
        match &mut this.write_timeout {
            Some(write_timeout) => write_timeout.bound(cx, written),
            None => written,
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match (&mut this.outgoing, this.socket.writing()) {
            (Some(outgoing), _) => outgoing.poll_flush(),
            (None, Some(socket)) => Pin::new(socket).poll_flush(cx),
            (None, None) => broken_pipe(),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        match (&mut this.outgoing, this.socket.writing()) {
            (Some(outgoing), _) => outgoing.poll_shutdown(cx),
            (None, Some(socket)) => Pin::new(socket).poll_shutdown(cx),
            (None, None) => broken_pipe(),
        }
    }
}
