//! The buffers between a connection's socket and its requests.
//!
//! Responses accumulate until the connection has to wait, and then leave with one system call. Requests are
//! read only when the earlier ones are served, so the socket's own buffer slows down a client that is too fast.
//! The exception is a request that takes long: the pings behind it must still keep the session alive.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{self, Poll, ready};
use std::time::{Duration, Instant};

use bytes::{Buf, BytesMut};
use cfgstore_host::listeners::Stream;
use cfgstore_zookeeper::{LENGTH_BYTES, frame_length};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::ZooKeeper;
use super::charge::Charge;
use super::end::End;
use super::link::Link;

/// The size of one read. No further request is served while the output has this size.
const CHUNK_BYTES: usize = 64 << 10;
/// The limits for a client that must still log in. They keep it from using up the budgets.
const ANONYMOUS_CHUNK_BYTES: usize = 1 << 10;
const MAX_ANONYMOUS_PACKET_BYTES: usize = 8 << 10;
/// A connection that has not read for this long reads up to [`AHEAD_BYTES`] while it waits.
const READ_AHEAD_AFTER: Duration = Duration::from_millis(300);
const AHEAD_BYTES: usize = ANONYMOUS_CHUNK_BYTES;
/// An empty buffer keeps at most this capacity.
const IDLE_BYTES: usize = 512;

/// Whether new events are sent while a connection waits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Events {
    Send,
    Hold,
}

/// A socket with its buffers.
pub(super) struct Transport<'a> {
    zk: &'a ZooKeeper,
    link: &'a Arc<Link>,
    socket: Box<dyn Stream>,
    /// Whether the client had a user or needed none at its last request.
    pub is_known: bool,
    input: BytesMut,
    /// Bytes that were read during a wait. They are the result of the next read.
    ahead: Vec<u8>,
    /// Whether the allocation of `input` has outgrown [`IDLE_BYTES`].
    is_input_large: bool,
    input_charge: Charge,
    output: Vec<u8>,
    written_bytes: usize,
    output_charge: Charge,
    last_read: Instant,
    /// The arrival of the newest request, until a renewal of the session covers it. Nothing is sent before.
    uncovered: Option<Instant>,
    /// The number of requests whose responses have not left, and of those responses that are in `output`.
    outstanding: u64,
    responses: u64,
}

impl<'a> Transport<'a> {
    pub fn new(zk: &'a ZooKeeper, link: &'a Arc<Link>, socket: Box<dyn Stream>) -> Transport<'a> {
        Transport {
            zk,
            link,
            socket,
            is_known: link.lock().identity.is_known(&zk.ctx.member.state()),
            input: BytesMut::new(),
            ahead: Vec::new(),
            is_input_large: false,
            input_charge: Charge::new(&zk.requests),
            output: Vec::new(),
            written_bytes: 0,
            output_charge: Charge::new(&zk.hub.response_budget),
            last_read: Instant::now(),
            uncovered: None,
            outstanding: 0,
            responses: 0,
        }
    }

    /// Removes the next request from the input, if it is complete.
    pub fn next_frame(&mut self) -> Result<Option<BytesMut>, End> {
        let max_bytes = if self.is_known {
            self.zk.ctx.config.zookeeper.max_packet_bytes
        } else {
            MAX_ANONYMOUS_PACKET_BYTES
        };
        let length = frame_length(&self.input, max_bytes)?;
        let Some(length) = length.filter(|length| LENGTH_BYTES + length <= self.input.len()) else {
            return Ok(None);
        };
        self.count_request();
        self.input.advance(LENGTH_BYTES);
        Ok(Some(self.input.split_to(length)))
    }

    /// Records a request that arrived with the last read.
    pub fn count_request(&mut self) {
        self.uncovered = Some(self.last_read);
        self.outstanding += 1;
        self.link.received.fetch_add(1, Relaxed);
        self.zk.traffic.received.fetch_add(1, Relaxed);
        self.zk.traffic.outstanding.fetch_add(1, Relaxed);
    }

    /// Moves the queued events to the output.
    pub fn append_events(&mut self) {
        let events = self.link.lock().take_events();
        if let Err(reason) = self.zk.ctx.check_open(self.link.closed_reason) {
            self.link.lock().close(reason.into());
        } else if let Some((bytes, count)) = events {
            self.output.extend_from_slice(&bytes);
            self.link.count_sent(self.zk, count);
        }
    }

    /// Returns the buffer to which the caller must append one response.
    pub fn response(&mut self) -> &mut Vec<u8> {
        self.responses += 1;
        &mut self.output
    }

    pub fn is_full(&self) -> bool {
        self.output.len() >= self.chunk_bytes()
    }

    fn chunk_bytes(&self) -> usize {
        if self.is_known {
            CHUNK_BYTES
        } else {
            ANONYMOUS_CHUNK_BYTES
        }
    }

    /// Sends output and events until more input has arrived.
    pub async fn receive(&mut self) -> Result<(), End> {
        if self.is_input_large && self.input.len() < self.input_charge.held_bytes().max(IDLE_BYTES) {
            self.input = BytesMut::from(&self.input[..]);
            self.is_input_large = self.input.len() > IDLE_BYTES;
            self.input_charge.set(self.input.len())?;
        }
        poll_fn(|cx| {
            // Newer requests need newer renewals, and could delay the waiting responses indefinitely. A single
            // response may belong to a ping, whose renewal the next request makes urgent.
            if self.poll_send(cx, Events::Send)?.is_pending()
                && self.uncovered.is_some()
                && self.outstanding > 1
            {
                return Poll::Pending;
            }
            self.poll_read(cx)
        })
        .await
    }

    /// Sends the whole output.
    pub async fn flush(&mut self) -> Result<(), End> {
        poll_fn(|cx| {
            let written_bytes = self.written_bytes;
            let sent = self.poll_send(cx, Events::Hold);
            if sent.is_pending() {
                // A client whose pings are behind a long pipeline can only show that it reads.
                if self.written_bytes > written_bytes {
                    self.zk.hub.renewals.note_activity(self.link, false);
                }
                self.read_ahead(cx);
            }
            sent
        })
        .await
    }

    /// Sends output until `work` completes.
    pub async fn during<T>(&mut self, events: Events, work: impl Future<Output = T>) -> Result<T, End> {
        let mut work = pin!(work);
        poll_fn(|cx| {
            if let Poll::Ready(result) = work.as_mut().poll(cx) {
                return Poll::Ready(Ok(result));
            }
            self.read_ahead(cx);
            ready!(self.poll_send(cx, events))?;
            Poll::Pending
        })
        .await
    }

    /// Renews the session if the client sends something during a long wait.
    fn read_ahead(&mut self, cx: &mut task::Context<'_>) {
        if self.last_read.elapsed() < READ_AHEAD_AFTER {
            self.link.wants_wake.store(true, Relaxed);
            return;
        }
        let mut bytes = [0; AHEAD_BYTES];
        while self.ahead.len() < AHEAD_BYTES {
            let mut read = ReadBuf::new(&mut bytes[self.ahead.len()..]);
            // The requests before the end of the stream must still be served. A later read finds the end again.
            let _ = Pin::new(&mut self.socket).poll_read(cx, &mut read);
            if read.filled().is_empty() {
                return;
            }
            self.ahead.extend_from_slice(read.filled());
            self.zk.hub.renewals.note_activity(self.link, false);
        }
    }

    // Inlining would give the large stack frame to callers that do not read.
    #[inline(never)]
    fn poll_read(&mut self, cx: &mut task::Context<'_>) -> Poll<Result<(), End>> {
        let mut bytes = [const { MaybeUninit::uninit() }; CHUNK_BYTES];
        let mut read = ReadBuf::uninit(&mut bytes[..self.chunk_bytes()]);
        if self.ahead.is_empty() {
            ready!(Pin::new(&mut self.socket).poll_read(cx, &mut read))?;
        } else {
            read.put_slice(&std::mem::take(&mut self.ahead));
        }
        if read.filled().is_empty() {
            return Poll::Ready(Err(End::Left));
        }
        self.last_read = Instant::now();
        self.input.extend_from_slice(read.filled());
        self.is_input_large |= self.input.len() > IDLE_BYTES;
        Poll::Ready(self.input_charge.set(self.input.len()))
    }

    fn poll_send(&mut self, cx: &mut task::Context<'_>, events: Events) -> Poll<Result<(), End>> {
        // The output may have been read after `auth disable`, when no role restricts it.
        self.zk.ctx.check_open(self.link.closed_reason)?;
        {
            let mut link = self.link.lock();
            link.subscribe(cx.waker())?;
            self.uncovered.take_if(|arrival| link.liveness.covers(*arrival));
        }
        let sent = match self.uncovered {
            Some(_) => Poll::Pending,
            None => self.poll_write(cx, events)?,
        };
        self.output_charge.set(self.output.len())?;
        sent.map(Ok)
    }

    fn poll_write(&mut self, cx: &mut task::Context<'_>, events: Events) -> Poll<io::Result<()>> {
        loop {
            if events == Events::Send && self.output.is_empty() {
                self.append_events();
            }
            if self.output.is_empty() {
                return Poll::Ready(Ok(()));
            }
            while self.written_bytes < self.output.len() {
                match ready!(Pin::new(&mut self.socket).poll_write(cx, &self.output[self.written_bytes..]))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    count => self.written_bytes += count,
                }
            }
            ready!(Pin::new(&mut self.socket).poll_flush(cx))?;
            self.finish_output();
        }
    }

    fn finish_output(&mut self) {
        self.written_bytes = 0;
        self.output.clear();
        if self.output.capacity() > IDLE_BYTES {
            self.output = Vec::new();
        }
        let responses = std::mem::take(&mut self.responses);
        if responses > 0 {
            self.outstanding -= responses;
            self.link.count_sent(self.zk, responses);
            let stats = &self.zk.traffic;
            stats.outstanding.fetch_sub(responses, Relaxed);
            stats.record_latency(self.last_read.elapsed(), responses);
        }
    }
}

impl Drop for Transport<'_> {
    fn drop(&mut self) {
        self.zk.traffic.outstanding.fetch_sub(self.outstanding, Relaxed);
    }
}
