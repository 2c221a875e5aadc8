//! Accepts connections from other members.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::Connected;

/// Maximum number of open connections. Further connections wait. Each peer uses five, and briefly more when
/// it reconnects.
const MAX_CONNECTIONS: usize = 128;
/// Timeout for the first bytes of a connection, so that idle connections cannot occupy all slots.
const FIRST_BYTES_TIMEOUT: Duration = Duration::from_secs(10);
/// Backoff after a failed accept. An error such as a lack of file descriptors would recur immediately.
const PAUSE: Duration = Duration::from_millis(100);

/// A listening TCP or Unix socket.
pub(crate) trait Acceptor: Send + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn accept(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;

    /// Waits until the peer has sent data.
    fn first_bytes(stream: &Self::Stream) -> impl Future<Output = io::Result<()>> + Send;
}

impl Acceptor for TcpListener {
    type Stream = TcpStream;

    async fn accept(&self) -> io::Result<TcpStream> {
        self.accept().await.map(|(stream, _)| stream)
    }

    async fn first_bytes(stream: &TcpStream) -> io::Result<()> {
        // With Nagle's algorithm, responses would wait for the peer's delayed ACK.
        stream.set_nodelay(true)?;
        stream.readable().await
    }
}

impl Acceptor for UnixListener {
    type Stream = UnixStream;

    async fn accept(&self) -> io::Result<UnixStream> {
        self.accept().await.map(|(stream, _)| stream)
    }

    async fn first_bytes(stream: &UnixStream) -> io::Result<()> {
        stream.readable().await
    }
}

/// Accepts connections for as long as the stream lives.
pub(crate) fn arrivals<D: Acceptor + Sync>(
    listener: D,
) -> impl Stream<Item = io::Result<Connection<D::Stream>>> {
    let (arrived, arrivals) = mpsc::channel(1);
    tokio::spawn(async move {
        let slots = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        let mut is_failing = false;
        while let Ok(slot) = slots.clone().acquire_owned().await {
            let accepted = tokio::select! {
                accepted = Acceptor::accept(&listener) => accepted,
                () = arrived.closed() => return,
            };
            match accepted {
                Ok(stream) => {
                    is_failing = false;
                    tokio::spawn(await_first_bytes::<D>(
                        Connection { stream, _slot: slot },
                        arrived.clone(),
                    ));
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

async fn await_first_bytes<D: Acceptor>(
    connection: Connection<D::Stream>,
    arrived: mpsc::Sender<io::Result<Connection<D::Stream>>>,
) {
    let first_bytes = timeout(FIRST_BYTES_TIMEOUT, D::first_bytes(&connection.stream)).await;
    if matches!(first_bytes, Ok(Ok(()))) {
        // The receiver is gone if the member is stopping.
        let _ = arrived.send(Ok(connection)).await;
    }
}

/// A connection together with its connection slot.
pub(crate) struct Connection<S> {
    stream: S,
    _slot: OwnedSemaphorePermit,
}

impl<S> Connected for Connection<S> {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl<S: AsyncRead + Unpin> AsyncRead for Connection<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Connection<S> {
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
