//! A unix stream that avoids spurious wakeups when its peer reads.
//!
//! The kernel reports a unix socket as writable after every read by the peer (`unix_write_space`), whereas a
//! TCP socket is reported only after its buffer was full. tokio's `UnixStream` is always registered for
//! writability, so each message sent would cause a needless wakeup. This stream registers only while a write
//! is blocked.

use std::io::{self, IoSlice};
use std::os::fd::{AsFd, OwnedFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use cfgstore_client::host::Process;
use cfgstore_server_base::sys;
use rustix::io::Errno;
use rustix::net::{SendAncillaryBuffer, SendFlags, Shutdown, sendmsg, shutdown};
use tokio::io::unix::AsyncFd;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::unix::UCred;

/// A connection from a local process.
#[derive(Debug)]
pub(crate) struct LocalStream {
    pub reading: LocalReading,
    pub writing: LocalWriting,
    /// The credentials of the peer, if the kernel reports them.
    pub peer: Option<UCred>,
}

/// The reading half of a [`LocalStream`].
#[derive(Debug)]
pub(crate) struct LocalReading(AsyncFd<Arc<OwnedFd>>);

/// The writing half of a [`LocalStream`].
#[derive(Debug)]
pub(crate) struct LocalWriting {
    socket: Arc<OwnedFd>,
    /// A duplicate descriptor that is registered for writability while a write is blocked.
    writable: Option<AsyncFd<Arc<OwnedFd>>>,
}

impl LocalStream {
    /// Wraps a connected socket. Must be called within a tokio runtime.
    pub fn new(stream: tokio::net::UnixStream) -> io::Result<LocalStream> {
        let peer = stream.peer_cred().ok();
        let socket = Arc::new(OwnedFd::from(stream.into_std()?));
        Ok(LocalStream {
            reading: LocalReading(sys::registered(socket.clone(), Interest::READABLE)?),
            writing: LocalWriting {
                socket,
                writable: None,
            },
            peer,
        })
    }

    /// Returns the peer as it was when it connected, and its process id, which is 0 in another namespace.
    pub fn peer_process(&self) -> Option<(Process, i32)> {
        let peer = self.peer?;
        let mut groups = vec![peer.gid()];
        // Linux reports supplementary groups since 4.13.
        groups.extend(sys::peer_groups(self.writing.socket.as_fd()).unwrap_or_default());
        Some((
            Process {
                uid: peer.uid(),
                groups,
                pool: None,
            },
            peer.pid().unwrap_or(0),
        ))
    }
}

impl AsyncRead for LocalReading {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut ready = ready!(self.0.poll_read_ready(cx))?;
            let unfilled = buf.initialize_unfilled();
            let wanted = unfilled.len();
            match ready.try_io(|socket| Ok(rustix::io::read(socket.get_ref(), &mut *unfilled)?)) {
                Ok(read) => {
                    let count = read?;
                    // A short read has drained the socket (epoll(7), question 9). New data triggers a new
                    // event.
                    if count > 0 && count < wanted {
                        ready.clear_ready();
                    }
                    buf.advance(count);
                    return Poll::Ready(Ok(()));
                }
                Err(_would_block) => {}
            }
        }
    }
}

impl AsyncWrite for LocalWriting {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(buf)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        loop {
            match sendmsg(
                &this.socket,
                bufs,
                &mut SendAncillaryBuffer::default(),
                SendFlags::NOSIGNAL,
            ) {
                Err(Errno::AGAIN) => {}
                Err(Errno::INTR) => continue,
                sent => {
                    this.writable = None;
                    return Poll::Ready(Ok(sent?));
                }
            }
            let writable = match &mut this.writable {
                Some(writable) => {
                    // Wait until the socket has become writable since the last attempt.
                    ready!(writable.poll_write_ready(cx))?.clear_ready();
                    continue;
                }
                none => none,
            };
            let second = Arc::new(this.socket.try_clone()?);
            *writable = Some(sys::registered(second, Interest::WRITABLE)?);
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        match shutdown(&self.socket, Shutdown::Write) {
            Ok(()) | Err(Errno::NOTCONN) => Poll::Ready(Ok(())),
            Err(error) => Poll::Ready(Err(error.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;
    use std::thread;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Must be called within a runtime. The second stream is blocking.
    fn pair() -> (LocalStream, UnixStream) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        let ours = tokio::net::UnixStream::from_std(ours).unwrap();
        (LocalStream::new(ours).unwrap(), theirs)
    }

    #[tokio::test]
    async fn a_read_by_the_peer_causes_no_wakeup() {
        const ROUNDS: u64 = 500;
        let (mut ours, mut theirs) = pair();
        let peer = thread::spawn(move || {
            let mut message = [0; 100];
            for _ in 0..ROUNDS {
                theirs.read_exact(&mut message).unwrap();
                // Give a spurious wakeup the chance to happen before the reply.
                thread::yield_now();
                theirs.write_all(&[1]).unwrap();
            }
        });
        let metrics = tokio::runtime::Handle::current().metrics();
        let before = metrics.worker_park_count(0);
        for _ in 0..ROUNDS {
            ours.writing.write_all(&[7; 100]).await.unwrap();
            assert_eq!(ours.reading.read_u8().await.unwrap(), 1);
        }
        let parked = metrics.worker_park_count(0) - before;
        assert!(parked <= ROUNDS, "waited {parked} times for {ROUNDS} responses");
        peer.join().unwrap();
    }

    #[tokio::test]
    async fn large_transfers_run_in_both_directions_concurrently() {
        const BYTES: usize = 8 << 20;
        let (ours, theirs) = pair();
        let sent: Vec<u8> = (0..BYTES).map(|n| (n % 251) as u8).collect();
        let (mut reading, mut writing) = (theirs.try_clone().unwrap(), theirs);
        let (expected, echoed) = (sent.clone(), sent.clone());
        let reader = thread::spawn(move || {
            let mut read = Vec::new();
            reading.read_to_end(&mut read).unwrap();
            assert!(read == expected);
        });
        let writer = thread::spawn(move || writing.write_all(&echoed).unwrap());
        let LocalStream {
            mut reading,
            mut writing,
            ..
        } = ours;
        let expected = sent.clone();
        let writes = tokio::spawn(async move {
            writing.write_all(&sent).await.unwrap();
            assert!(writing.writable.is_none(), "no write is blocked any more");
            writing.shutdown().await.unwrap();
        });
        let mut read = vec![0; BYTES];
        reading.read_exact(&mut read).await.unwrap();
        assert!(read == expected);
        writes.await.unwrap();
        reader.join().unwrap();
        writer.join().unwrap();
    }

    #[tokio::test]
    async fn data_sent_before_closing_is_delivered() {
        let (mut ours, mut theirs) = pair();
        theirs.write_all(b"last words").unwrap();
        drop(theirs);
        let mut read = String::new();
        ours.reading.read_to_string(&mut read).await.unwrap();
        assert_eq!(read, "last words");
        let error = ours.writing.write_all(b"too late").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
