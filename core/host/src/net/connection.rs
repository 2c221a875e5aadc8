//! A client connection over TCP or a unix socket, with or without TLS.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use cfgstore_client::host::Process;
use cfgstore_server_base::metrics::Traffic;
use cfgstore_tls::{Alpn, ServerTls, Stream};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Sleep;

use crate::host::rules::Rules;
use crate::net::authority::{Filter, Protocol};
use crate::net::caller::Peer;
use crate::net::header_timeout::HeaderTimeout;
use crate::net::http2::{LastRead, ReadLimiter};
use crate::net::local_stream::LocalStream;
use crate::net::outgoing::Outgoing;
use crate::net::per_address::{AddressLimits, Admitted};
use crate::net::slots::Slot;
use crate::net::socket::{ReadHalf, Socket, WriteHalf};

/// Size of each read while the `:authority` filter is active.
const FILTERED_READ_BYTES: usize = 4_096;
/// The first byte of a TLS handshake. No HTTP request starts with it.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// An accepted connection, with its slot and its per-connection state.
#[derive(Debug)]
pub struct Connection {
    socket: Socket,
    /// `None` once filtering is no longer needed, which is usually after the first request.
    filter: Option<Box<Filtered>>,
    /// The write buffer, after [`Connection::batch_writes`].
    outgoing: Option<Outgoing>,
    /// Byte counters. Set by [`Connection::count_traffic`].
    traffic: Option<Arc<Traffic>>,
    /// Set by [`Connection::track_reads`].
    last_read: Option<LastRead>,
    /// Set by [`Connection::pace_reads`].
    pace: Option<ReadLimiter>,
    peer: Peer,
    /// The local process at the other end and its id, until it is identified.
    process: Option<(Process, i32)>,
    /// `None` for HTTP/2, where many responses share the connection.
    write_timeout: Option<WriteTimeout>,
    slot: Arc<Slot>,
    /// The client's address, or `None` on a unix socket.
    ip: Option<IpAddr>,
    _admitted: Option<Admitted>,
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
    fn bound<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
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
    pub(crate) fn tcp(stream: TcpStream, from: SocketAddr, slot: Slot) -> Connection {
        Connection {
            ip: Some(from.ip()),
            ..Connection::new(Socket::tcp(stream), Some(from.to_string().into()), slot)
        }
    }

    pub(crate) fn unix(stream: LocalStream, slot: Slot) -> Connection {
        let user = stream.peer.map(|peer| format!("unix:uid={}", peer.uid()).into());
        let process = stream.peer_process();
        let mut connection = Connection::new(Socket::unix(stream), user, slot);
        connection.peer.is_own_process = process
            .as_ref()
            .is_some_and(|(_, pid)| pid.unsigned_abs() == std::process::id());
        connection.peer.is_unix = true;
        connection.process = process;
        connection
    }

    fn new(socket: Socket, address: Option<Arc<str>>, slot: Slot) -> Connection {
        Connection {
            socket,
            filter: Some(Box::default()),
            outgoing: None,
            traffic: None,
            last_read: None,
            pace: None,
            write_timeout: None,
            peer: Peer {
                address,
                ..Peer::default()
            },
            slot: Arc::new(slot),
            ip: None,
            process: None,
            _admitted: None,
        }
    }

    /// Counts the connection for its address. Returns `None` if the address has reached its limit.
    pub fn admit(mut self, limits: &Arc<AddressLimits>, is_loopback_port: bool) -> Option<Connection> {
        if let Some(ip) = self.ip {
            let admitted = limits.admit(ip)?;
            self.peer.streams.clone_from(&admitted.streams);
            self._admitted = Some(admitted);
        }
        self.peer.is_loopback_port = is_loopback_port;
        self.peer.is_anonymous = !self.peer.is_unix;
        Some(self)
    }

    /// Returns whether the bytes that [`Connection::protocol`] has read start a TLS handshake.
    pub(crate) fn requests_tls(&self) -> bool {
        self.filter
            .as_ref()
            .is_some_and(|filtered| filtered.passed.first() == Some(&TLS_HANDSHAKE))
    }

    /// Performs the TLS handshake, after which the protocol must be detected again. With `cert_auth`, the
    /// client's certificate names its user.
    pub(crate) async fn start_tls(
        mut self,
        tls: &ServerTls,
        alpn: Alpn,
        cert_auth: bool,
    ) -> io::Result<Connection> {
        let read = self.filter.replace(Box::default()).unwrap_or_default().passed;
        let stream = tls.accept(self.socket.rewind(read)?, self.ip, alpn).await?;
        self.socket = secured(&mut self.peer, stream, cert_auth);
        Ok(self)
    }

    /// Passes all bytes on unchanged, for a protocol other than HTTP. Must be called before the first read.
    pub fn unfiltered(self) -> Connection {
        Connection { filter: None, ..self }
    }

    /// Like [`Connection::start_tls`], for an unfiltered connection whose first bytes were already `read`. Also
    /// returns the subject of the client's certificate.
    pub async fn start_tls_after(
        mut self,
        read: &[u8],
        tls: &ServerTls,
        cert_auth: bool,
    ) -> io::Result<(Connection, Option<String>)> {
        let stream = tls
            .accept(self.socket.rewind(read.to_vec())?, self.ip, Alpn::None)
            .await?;
        let subject = stream.subject();
        self.socket = secured(&mut self.peer, stream, cert_auth);
        Ok((self, subject))
    }

    /// Sends the `last` bytes and waits until the client closes the connection. Closing it with unread data would
    /// reset it, and the client might miss those bytes.
    pub async fn close_with(&mut self, last: &[u8]) -> io::Result<()> {
        self.write_all(last).await?;
        self.shutdown().await?;
        tokio::io::copy(self, &mut tokio::io::sink()).await.map(drop)
    }

    /// Returns the client's address, or `None` on a unix socket.
    pub fn ip(&self) -> Option<IpAddr> {
        self.ip.map(|ip| ip.to_canonical())
    }

    /// Limits the time for HTTP/2 headers. Must be called before the first read. Local processes are exempt,
    /// because a PHP worker may pause at any byte between two calls.
    pub(crate) fn limit_header_time(&mut self, limit: Duration) {
        self.socket.header_timeout = self.ip.map(|_| HeaderTimeout::new(limit));
    }

    /// Applies the host's rules to the process at the other end.
    pub(crate) async fn identified(mut self, rules: Rules) -> Connection {
        self.peer.local = Some(rules.access_of(self.process.take()).await);
        self
    }

    /// Starts to count the bytes that are received and sent.
    pub(crate) fn count_traffic(mut self, traffic: Arc<Traffic>) -> Connection {
        self.traffic = Some(traffic);
        self
    }

    /// Starts to batch writes. For HTTP/2, where many responses are ready at the same time.
    pub(crate) fn batch_writes(mut self) -> Connection {
        if let Some(writing) = self.socket.writing.take() {
            self.outgoing = Some(Outgoing::spawn(writing));
        }
        self
    }

    /// Fails the connection if the client reads nothing for `limit`. For protocols whose responses have no
    /// other timeout.
    pub fn with_write_timeout(self, limit: Duration) -> Connection {
        Connection {
            write_timeout: Some(WriteTimeout { limit, running: None }),
            ..self
        }
    }

    /// Starts to record when the client last sent something.
    pub(crate) fn track_reads(&mut self) -> LastRead {
        self.last_read.insert(LastRead::now()).clone()
    }

    /// Starts to limit how much is read in each round of HTTP/2.
    pub(crate) fn pace_reads(&mut self) -> ReadLimiter {
        self.pace.insert(ReadLimiter::default()).clone()
    }

    /// Returns the state that the calls on this connection share.
    pub fn peer(&self) -> Peer {
        self.peer.clone()
    }

    /// Returns the slot that the connection occupies.
    pub fn slot(&self) -> &Arc<Slot> {
        &self.slot
    }

    fn bound<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        match &mut self.write_timeout {
            Some(write_timeout) => write_timeout.bound(cx, written),
            None => written,
        }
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
        if filtered.filter.protocol() == Some(Protocol::Http1) {
            // The HTTP/1 server has its own limit.
            self.socket.header_timeout = None;
        }
        Poll::Ready(Ok(filtered.filter.protocol()))
    }
}

/// Records the result of a handshake in `peer`, and returns the encrypted socket.
fn secured(peer: &mut Peer, stream: Stream<impl ReadHalf + WriteHalf + 'static>, cert_auth: bool) -> Socket {
    peer.is_tls = true;
    peer.is_anonymous &= !stream.has_certificate();
    peer.common_name = stream.common_name().filter(|_| cert_auth).map(Arc::from);
    Socket::of_halves(tokio::io::split(stream))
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

fn broken_pipe<T>() -> Poll<io::Result<T>> {
    Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
}

impl AsyncRead for Connection {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let before = buf.filled().len();
        if let Some(pace) = &this.pace {
            ready!(pace.poll_may_read(cx));
        }
        ready!(this.poll_read_filtered(cx, buf))?;
        if let Some(pace) = &this.pace {
            pace.record_read(buf.filled().len() - before);
        }
        if let Some(last_read) = &this.last_read {
            last_read.update();
        }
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
        let written = match (&mut this.outgoing, &mut this.socket.writing) {
            (Some(outgoing), _) => outgoing.poll_write(cx, bufs),
            // The kernel handles `send` faster than `writev`.
            (None, Some(socket)) if bufs.len() == 1 => Pin::new(socket).poll_write(cx, &bufs[0]),
            (None, Some(socket)) => Pin::new(socket).poll_write_vectored(cx, bufs),
            (None, None) => broken_pipe(),
        };
        this.count_sent(&written);
        this.bound(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        // Without vectored writes, the HTTP/2 library passes small responses to the buffer in fewer steps.
        self.outgoing.is_none()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let written = match (&mut this.outgoing, &mut this.socket.writing) {
            (Some(outgoing), _) => outgoing.poll_flush(),
            (None, Some(socket)) => Pin::new(socket).poll_flush(cx),
            (None, None) => broken_pipe(),
        };
        this.bound(cx, written)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let written = match (&mut this.outgoing, &mut this.socket.writing) {
            (Some(outgoing), _) => outgoing.poll_shutdown(cx),
            (None, Some(socket)) => Pin::new(socket).poll_shutdown(cx),
            (None, None) => broken_pipe(),
        };
        this.bound(cx, written)
    }
}
