//! Makes unary calls in plain [`frames`], one at a time.
//!
//! No task runs the connection, and the runtime does not know its socket between calls. A blocking client's call writes
//! its request and waits in `poll`, on its own thread. The runtime takes over the wait only if the response is late.

use std::cell::Cell;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_proto::frames::{self, Reply, ReplyDecoder};
use http_body_util::{BodyExt, Full};
use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use tokio::io::Interest;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};

use crate::fork::SocketFd;
use crate::sys;
use crate::transport::refusal::TransportError;

/// Maximum size of a response.
pub(crate) const MAX_RESPONSE_BYTES: usize = 1 << 30;

/// Most responses arrive in one read of this size.
const READ_BYTES: usize = 4 << 10;

/// The longest time for which calls keep timers and other tasks from running.
const MAX_BLOCKING: Duration = Duration::from_millis(10);

thread_local! {
    /// The time until which a call may block this thread.
    static MAY_BLOCK_UNTIL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Runs `body`, which blocks its thread on a future. The calls in that future may at first wait without the runtime.
pub(crate) fn with_blocking_waits<T>(body: impl FnOnce() -> T) -> T {
    MAY_BLOCK_UNTIL.set(Some(Instant::now() + MAX_BLOCKING));
    let result = body();
    MAY_BLOCK_UNTIL.set(None);
    result
}

/// A connection whose server offers frames.
pub(crate) struct Frames {
    socket: Arc<SocketFd>,
    /// Stays set once the connection is unusable.
    is_busy: AtomicBool,
}

impl Frames {
    /// Takes over a new connection, whose socket does not block.
    pub fn start(socket: Arc<SocketFd>) -> Frames {
        // If the server has closed the connection, the first call finds that out.
        let _ = send(socket.unchecked(), &[frames::PREFACE], SendFlags::NOSIGNAL);
        let is_busy = AtomicBool::new(false);
        Frames { socket, is_busy }
    }

    pub fn is_closed(&self) -> bool {
        is_ready(self.socket.unchecked(), PollFlags::RDHUP, Duration::ZERO)
    }

    /// Returns the right to make a call, unless another call has it.
    pub fn turn(&self) -> Option<Turn<'_>> {
        (!self.is_busy.swap(true, Ordering::Acquire)).then(|| Turn {
            frames: self,
            is_complete: false,
        })
    }
}

/// The right to make one call. If that does not complete, the connection is shut down, which cancels the call.
pub(crate) struct Turn<'a> {
    frames: &'a Frames,
    is_complete: bool,
}

impl Turn<'_> {
    pub async fn call(mut self, request: Request<Body>) -> Result<Response<Body>, TransportError> {
        let failed = |sent, cause: &str| TransportError {
            sent,
            cause: cause.to_owned(),
        };
        let socket = self.frames.socket.unchecked();
        let (head, body) = request.into_parts();
        let message = body
            .collect()
            .await
            .map_err(|status| failed(false, status.message()))?;
        let request = frames::encode_request(head.uri.path(), &head.headers, &message.to_bytes());

        // A server executes no incomplete request. It may have refused this one, so what it has sent is still read.
        let sent = write(socket, request).await.is_ok();
        if !sent {
            self.frames.socket.shut_down();
        }
        let mut received = Vec::new();
        match read(socket, &mut received).await {
            Ok(Reply::Response(response, trailers)) => {
                // Only the notice that the server is closing the connection can follow a response.
                self.is_complete = sent && received.is_empty();
                let trailers = std::future::ready((!trailers.is_empty()).then_some(Ok(trailers)));
                Ok(response.map(|body| Body::new(Full::new(Bytes::from(body)).with_trailers(trailers))))
            }
            Ok(Reply::Closing) => Err(failed(
                false,
                "the server is stopping, or has too many connections",
            )),
            Err(error) => Err(failed(sent, &error.to_string())),
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.is_complete {
            self.frames.is_busy.store(false, Ordering::Release);
        } else {
            self.frames.socket.shut_down();
        }
    }
}

async fn write(socket: BorrowedFd<'_>, request: Vec<u8>) -> io::Result<()> {
    let mut rest = &request[..];
    while !rest.is_empty() {
        match send(socket, rest, SendFlags::NOSIGNAL) {
            Ok(count) => rest = &rest[count..],
            Err(Errno::AGAIN) => wait(socket, PollFlags::OUT, Interest::WRITABLE).await?,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Leaves in `received` what has followed the reply.
async fn read(socket: BorrowedFd<'_>, received: &mut Vec<u8>) -> io::Result<Reply> {
    let mut decoder = ReplyDecoder::new(MAX_RESPONSE_BYTES);
    loop {
        wait(socket, PollFlags::IN, Interest::READABLE).await?;
        received.reserve(READ_BYTES);
        match recv(socket, spare_capacity(received), RecvFlags::empty()) {
            Ok((0, _)) => return Err(io::Error::other("the server has closed it")),
            Ok(_) | Err(Errno::AGAIN) => {}
            Err(error) => return Err(error.into()),
        }
        let decoded = decoder.decode(received);
        if let Some(reply) = decoded.map_err(|status| io::Error::other(status.message()))? {
            return Ok(reply);
        }
    }
}

/// Waits until the socket is ready or closed. `flags` and `interest` say the same.
async fn wait(socket: BorrowedFd<'_>, flags: PollFlags, interest: Interest) -> io::Result<()> {
    let until = MAY_BLOCK_UNTIL.get();
    let limit = until.and_then(|until| until.checked_duration_since(Instant::now()));
    if limit.is_some_and(|limit| is_ready(socket, flags, limit)) {
        return Ok(());
    }
    sys::ready(socket, interest).await
}

/// Waits for at most `limit`, or until a signal arrives.
fn is_ready(socket: BorrowedFd<'_>, flags: PollFlags, limit: Duration) -> bool {
    let limit = Timespec::try_from(limit).unwrap_or_default();
    poll(&mut [PollFd::new(&socket, flags)], Some(&limit)) == Ok(1)
}
