//! Batches the writes of one connection.
//!
//! The HTTP/2 library makes a system call for each response above a small size, although a busy connection
//! has many responses ready at once. This module buffers them, and a separate task writes the buffer. The
//! first byte wakes that task, so it runs after the connection's task has produced all of its output.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use cfgstore_common::IgnorePoison;
use tokio::io::AsyncWrite;

/// Maximum number of buffered bytes. Further writes wait.
const MAX_WAITING_BYTES: usize = 256 * 1024;
/// Buffer capacity that an idle connection keeps.
const KEPT_BYTES: usize = 16 * 1024;

/// The connection's handle to its write buffer.
#[derive(Debug)]
pub(crate) struct Outgoing(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    waiting: Vec<u8>,
    /// Number of bytes in `waiting` that were already written to the socket.
    written: usize,
    /// Wakes the task that writes.
    writer: Option<Waker>,
    /// Wakes the connection's task when it waits for buffer space or for the shutdown.
    connection: Option<Waker>,
    stage: Stage,
    /// The socket error, if writing failed.
    failed: Option<io::ErrorKind>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Open,
    /// The buffer is flushed, and then the socket is shut down.
    Ending,
    /// The connection was dropped. The buffer is written only as far as possible without waiting.
    Dropped,
    /// The socket is shut down.
    Ended,
}

impl Outgoing {
    /// Takes ownership of the write half of a socket. The caller must run the returned future as a task.
    fn new(socket: impl AsyncWrite + Unpin) -> (Outgoing, impl Future<Output = ()>) {
        let state = Arc::new(Mutex::new(State::default()));
        (Outgoing(state.clone()), write(state, socket))
    }

    /// Like [`Outgoing::new`], but also spawns the task.
    pub fn spawn(socket: impl AsyncWrite + Send + Unpin + 'static) -> Outgoing {
        let (outgoing, writer) = Outgoing::new(socket);
        tokio::spawn(writer);
        outgoing
    }

    /// Buffers as many bytes as fit.
    pub fn poll_write(&mut self, cx: &mut Context<'_>, bufs: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let mut state = self.0.lock().ignore_poison();
        state.check()?;
        if state.stage != Stage::Open {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let mut capacity = MAX_WAITING_BYTES - state.waiting();
        if capacity == 0 {
            state.connection = Some(cx.waker().clone());
            return Poll::Pending;
        }
        // Remove written bytes only in large chunks, to limit copying.
        if state.written >= MAX_WAITING_BYTES / 2 {
            let written = std::mem::take(&mut state.written);
            state.waiting.drain(..written);
        }
        let before = capacity;
        for buf in bufs {
            let count = buf.len().min(capacity);
            state.waiting.extend_from_slice(&buf[..count]);
            capacity -= count;
        }
        // If the buffer was not empty, the writer is already awake or waiting for the socket.
        if before == MAX_WAITING_BYTES {
            state.wake_writer();
        }
        Poll::Ready(Ok(before - capacity))
    }

    /// Returns immediately, because the writer task flushes the buffer.
    pub fn poll_flush(&mut self) -> Poll<io::Result<()>> {
        Poll::Ready(self.0.lock().ignore_poison().check())
    }

    /// Waits until everything is written and the socket shut down.
    pub fn poll_shutdown(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock().ignore_poison();
        if state.stage == Stage::Ended {
            return Poll::Ready(state.check());
        }
        state.stage = Stage::Ending;
        state.connection = Some(cx.waker().clone());
        state.wake_writer();
        Poll::Pending
    }
}

impl Drop for Outgoing {
    fn drop(&mut self) {
        let mut state = self.0.lock().ignore_poison();
        if state.stage != Stage::Ended {
            state.stage = Stage::Dropped;
            state.wake_writer();
        }
    }
}

impl State {
    fn waiting(&self) -> usize {
        self.waiting.len() - self.written
    }

    fn check(&self) -> io::Result<()> {
        self.failed.map_or(Ok(()), |kind| Err(kind.into()))
    }

    fn wake_writer(&mut self) {
        if let Some(writer) = self.writer.take() {
            writer.wake();
        }
    }

    fn wake_connection(&mut self) {
        if let Some(connection) = self.connection.take() {
            connection.wake();
        }
    }

    /// Writes until the buffer is empty or the socket would block.
    fn poll_write_all(
        &mut self,
        cx: &mut Context<'_>,
        socket: &mut (impl AsyncWrite + Unpin),
    ) -> Poll<io::Result<()>> {
        while self.waiting() > 0 {
            match ready!(Pin::new(&mut *socket).poll_write(cx, &self.waiting[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
            // Wake the connection only when it can write a large amount.
            if self.waiting() <= MAX_WAITING_BYTES / 2 {
                self.wake_connection();
            }
        }
        self.waiting.clear();
        self.waiting.shrink_to(KEPT_BYTES);
        self.written = 0;
        // TLS keeps what the socket has not accepted yet.
        Pin::new(socket).poll_flush(cx)
    }
}

async fn write(state: Arc<Mutex<State>>, mut socket: impl AsyncWrite + Unpin) {
    let result = poll_fn(|cx| {
        let mut state = state.lock().ignore_poison();
        let written = state.poll_write_all(cx, &mut socket)?;
        // Register the waker even while the socket is blocked, because the connection may be dropped in the
        // meantime.
        state.writer = Some(cx.waker().clone());
        match state.stage {
            Stage::Dropped => Poll::Ready(Ok(())),
            Stage::Ending if written.is_ready() => Pin::new(&mut socket).poll_shutdown(cx),
            Stage::Ending | Stage::Open | Stage::Ended => Poll::Pending,
        }
    })
    .await;
    let mut state = state.lock().ignore_poison();
    state.failed = result.err().map(|error: io::Error| error.kind());
    state.stage = Stage::Ended;
    state.wake_connection();
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, duplex};

    async fn write_all(outgoing: &mut Outgoing, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let count = poll_fn(|cx| outgoing.poll_write(cx, &[IoSlice::new(bytes)])).await?;
            bytes = &bytes[count..];
        }
        Ok(())
    }

    fn fits(outgoing: &mut Outgoing, bytes: &[u8]) -> bool {
        let mut cx = Context::from_waker(Waker::noop());
        let result = outgoing.poll_write(&mut cx, &[IoSlice::new(bytes)]);
        matches!(result, Poll::Ready(Ok(count)) if count == bytes.len())
    }

    #[tokio::test]
    async fn consecutive_writes_arrive_as_one_batch_in_order() {
        let (ours, mut theirs) = duplex(1 << 20);
        let (mut outgoing, writer) = Outgoing::new(ours);
        tokio::spawn(writer);
        for n in 0..100_u8 {
            assert!(fits(&mut outgoing, &[n; 100]));
        }
        assert!(outgoing.poll_flush().is_ready());
        let mut read = vec![0; 20_000];
        // A single read returns everything, because it was written in one batch.
        assert_eq!(theirs.read(&mut read).await.unwrap(), 10_000);
        assert!((0..100).all(|n| read[n * 100..][..100] == [n as u8; 100]));
    }

    #[tokio::test]
    async fn a_stalled_peer_blocks_writes_and_memory_stays_bounded() {
        let (ours, mut theirs) = duplex(1_000);
        let (mut outgoing, writer) = Outgoing::new(ours);
        tokio::spawn(writer);
        assert!(fits(&mut outgoing, &vec![7; MAX_WAITING_BYTES]));
        assert!(!fits(&mut outgoing, b"x"));
        assert!(outgoing.0.lock().ignore_poison().waiting.capacity() <= 2 * MAX_WAITING_BYTES);
        // Writing resumes when the peer reads, and no byte is lost or duplicated.
        let more = vec![8; 10 * MAX_WAITING_BYTES];
        let (written, read) = tokio::join!(write_all(&mut outgoing, &more), async {
            let mut read = vec![0; 11 * MAX_WAITING_BYTES];
            theirs.read_exact(&mut read).await.unwrap();
            read
        });
        written.unwrap();
        assert!(read[..MAX_WAITING_BYTES].iter().all(|byte| *byte == 7));
        assert!(read[MAX_WAITING_BYTES..].iter().all(|byte| *byte == 8));
        assert!(outgoing.0.lock().ignore_poison().waiting.capacity() <= 3 * MAX_WAITING_BYTES);
    }

    #[tokio::test]
    async fn shutting_down_waits_for_the_last_byte() {
        let (ours, mut theirs) = duplex(10);
        let (mut outgoing, writer) = Outgoing::new(ours);
        tokio::spawn(writer);
        assert!(fits(&mut outgoing, &[1; 1_000]));
        let (ended, read) = tokio::join!(poll_fn(|cx| outgoing.poll_shutdown(cx)), async {
            let mut read = Vec::new();
            theirs.read_to_end(&mut read).await.unwrap();
            read
        });
        ended.unwrap();
        assert_eq!(read, [1; 1_000]);
        assert!(!fits(&mut outgoing, b"x"));
    }

    #[tokio::test]
    async fn buffered_bytes_are_sent_after_the_connection_is_dropped() {
        let (ours, mut theirs) = duplex(1 << 20);
        let (mut outgoing, writer) = Outgoing::new(ours);
        let writer = tokio::spawn(writer);
        assert!(fits(&mut outgoing, &[1; 1_000]));
        drop(outgoing);
        let mut read = Vec::new();
        theirs.read_to_end(&mut read).await.unwrap();
        assert_eq!(read, [1; 1_000]);
        writer.await.unwrap();
    }

    #[tokio::test]
    async fn a_dropped_connection_does_not_wait_for_its_peer() {
        let (ours, _theirs) = duplex(10);
        let (mut outgoing, writer) = Outgoing::new(ours);
        let writer = tokio::spawn(writer);
        assert!(fits(&mut outgoing, &[1; 1_000]));
        tokio::task::yield_now().await;
        drop(outgoing);
        writer.await.unwrap();
    }

    #[tokio::test]
    async fn a_broken_socket_is_the_connections_error() {
        let (ours, theirs) = duplex(10);
        let (mut outgoing, writer) = Outgoing::new(ours);
        drop(theirs);
        let writer = tokio::spawn(writer);
        assert!(fits(&mut outgoing, &[1; 1_000]));
        writer.await.unwrap();
        assert!(matches!(outgoing.poll_flush(), Poll::Ready(Err(_))));
        assert!(!fits(&mut outgoing, b"x"));
    }
}
