//! Accepts connections from other members.

use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_tls::{Alpn, ServerTls, Socket};
use futures_util::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

/// Maximum number of open connections. Further connections wait. Each peer uses five, and briefly more when
/// it reconnects.
const MAX_CONNECTIONS: usize = 128;
/// Maximum number of connections that have not sent data or completed their TLS handshake, or that wait.
const MAX_PENDING: usize = 64;
/// Time limit for a pending connection.
const PENDING_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a failed accept. An error such as a lack of file descriptors would recur immediately.
const PAUSE: Duration = Duration::from_millis(100);
/// Minimum time between two warnings about dropped handshakes.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A listening TCP or Unix socket.
pub(crate) trait Acceptor: Send + 'static {
    type Stream: Socket;

    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, Option<IpAddr>)>> + Send;

    /// Waits until the peer has sent data.
    fn first_bytes(stream: &Self::Stream) -> impl Future<Output = io::Result<()>> + Send;
}

impl Acceptor for TcpListener {
    type Stream = TcpStream;

    async fn accept(&self) -> io::Result<(TcpStream, Option<IpAddr>)> {
        self.accept()
            .await
            .map(|(stream, from)| (stream, Some(from.ip())))
    }

    async fn first_bytes(stream: &TcpStream) -> io::Result<()> {
        // With Nagle's algorithm, responses would wait for the peer's delayed ACK.
        stream.set_nodelay(true)?;
        stream.readable().await
    }
}

impl Acceptor for UnixListener {
    type Stream = UnixStream;

    async fn accept(&self) -> io::Result<(UnixStream, Option<IpAddr>)> {
        self.accept().await.map(|(stream, _)| (stream, None))
    }

    async fn first_bytes(stream: &UnixStream) -> io::Result<()> {
        stream.readable().await
    }
}

/// Accepts connections for as long as the stream lives.
pub(crate) fn arrivals<D: Acceptor + Sync>(
    listener: D,
    tls: Option<ServerTls>,
) -> impl Stream<Item = io::Result<Connection>> {
    let (arrived, arrivals) = mpsc::channel(1);
    tokio::spawn(async move {
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let mut is_failing = false;
        let mut pending = Pending::default();
        loop {
            let accepted = tokio::select! {
                accepted = Acceptor::accept(&listener) => accepted,
                () = arrived.closed() => return,
            };
            match accepted {
                Ok((stream, from)) => {
                    is_failing = false;
                    let (opening, arrived) = (
                        open::<D>(stream, from, tls.clone(), slots.clone()),
                        arrived.clone(),
                    );
                    let dropped = pending.dropped.clone();
                    let task = tokio::spawn(async move {
                        match timeout(PENDING_TIMEOUT, opening).await {
                            // The receiver is gone if the member is stopping.
                            Ok(Ok(connection)) => drop(arrived.send(Ok(connection)).await),
                            // TLS logs its refusals.
                            Ok(Err(_)) => {}
                            Err(_) => dropped.record(from, "it did not finish in time"),
                        }
                    });
                    pending.add(from, task.abort_handle());
                    // A flood of connections must not delay Raft, which shares this thread.
                    tokio::task::yield_now().await;
                }
                Err(error) => {
                    if !std::mem::replace(&mut is_failing, true) {
                        tracing::warn!(%error, "cannot accept a connection from another member; retrying");
                    }
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    });
    ReceiverStream::new(arrivals)
}

/// A connection gets its slot only after the handshake, so that strangers cannot occupy the slots.
async fn open<D: Acceptor>(
    stream: D::Stream,
    from: Option<IpAddr>,
    tls: Option<ServerTls>,
    slots: Arc<Semaphore>,
) -> io::Result<Connection> {
    D::first_bytes(&stream).await?;
    let stream: Box<dyn Socket> = match tls {
        Some(tls) => Box::new(tls.accept(stream, from, Alpn::PreferHttp2).await?),
        None => Box::new(stream),
    };
    let _slot = slots.acquire_owned().await.map_err(io::Error::other)?;
    Ok(Connection { stream, _slot })
}

/// The number of dropped handshakes, and the time of the last warning. Clones share them.
#[derive(Clone, Default)]
struct Dropped(Arc<Mutex<(u64, Option<Instant>)>>);

impl Dropped {
    fn record(&self, from: Option<IpAddr>, reason: &str) {
        let (total, logged) = &mut *self.0.lock().ignore_poison();
        *total += 1;
        if logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL) {
            *logged = Some(Instant::now());
            let host = from.map_or_else(|| "unix".to_owned(), |from| from.to_string());
            tracing::warn!(
                host,
                total = *total,
                "dropped a handshake on the peer port: {reason}"
            );
        }
    }
}

#[derive(Default)]
struct Pending {
    /// The tasks of the pending connections, oldest first.
    tasks: Vec<(Option<IpAddr>, AbortHandle)>,
    dropped: Dropped,
}

impl Pending {
    /// At the limit, closes the oldest connection of the address that has the most. A member can therefore
    /// connect however many handshakes another host leaves unfinished.
    fn add(&mut self, from: Option<IpAddr>, task: AbortHandle) {
        self.tasks.retain(|(_, task)| !task.is_finished());
        self.tasks.push((from, task));
        let of_same_address = |&at: &usize| {
            self.tasks[at..]
                .iter()
                .filter(|(from, _)| *from == self.tasks[at].0)
                .count()
        };
        if self.tasks.len() > MAX_PENDING
            && let Some(oldest) = (0..self.tasks.len()).rev().max_by_key(of_same_address)
        {
            let (from, task) = self.tasks.remove(oldest);
            task.abort();
            self.dropped.record(from, "too many are unfinished");
        }
    }
}

/// A connection together with its connection slot.
pub(crate) struct Connection {
    stream: Box<dyn Socket>,
    _slot: OwnedSemaphorePermit,
}

impl Connected for Connection {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, slices)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_flood_displaces_only_its_own_connections() {
        let mut pending = Pending::default();
        let (member, stranger) = (Some([10, 0, 0, 1].into()), Some([10, 0, 0, 2].into()));
        for from in [member; 5].into_iter().chain([stranger; 3 * MAX_PENDING]) {
            pending.add(from, tokio::spawn(std::future::pending::<()>()).abort_handle());
        }
        assert_eq!(pending.tasks.len(), MAX_PENDING);
        assert_eq!(pending.dropped.0.lock().unwrap().0, 5 + 2 * MAX_PENDING as u64);
        assert!(pending.tasks[..5].iter().all(|(from, _)| *from == member));
    }
}
