//! Limits the resources held by responses that clients do not read.
//!
//! Until it is read, a response holds its encoded bytes, and sometimes a version of the state or a thread.
//! Large responses are therefore sent in pieces, and dropped if the client stalls or reads too slowly. Large
//! messages also share a [`MemoryBudget`]. A read is rejected if its response does not fit, but the response
//! to a write is always sent.
//!
//! Endless streams such as watches may pause for any time. The HTTP/2 transport bounds their unread data.
//! It adds up their unsent messages of 16 KiB or more, separately for local and for remote clients. Above 512 MiB, it
//! resets every response whose client reads less than about 64 KiB in five seconds. Above 2 GiB, it resets a response
//! instead of sending another such message.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_server_base::errors;
use cfgstore_server_base::framing::trailers;
use http_body::{Body, Frame};
use prost::Message;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::{Code, Response, Status};

use crate::net::budget::{ConnectionBytes, MemoryBudget, Share};
use crate::net::http2::PIECE_BYTES;
use crate::net::{SMALL_DATA_BYTES, time_to_read};

/// Maximum size of a single response message.
pub const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Wraps a message in a response, or fails if it is too large. The gate may still reject a large read; see
/// [`LargeMessage`].
pub fn bounded<M: Message>(response: M, is_read: bool) -> Result<Response<M>, Status> {
    let bytes = response.encoded_len();
    if bytes > MAX_RESPONSE_BYTES {
        return Err(cause!(
            "cfgstore: the response has {bytes} bytes, and at most {MAX_RESPONSE_BYTES} are sent in one \
             message"
        )
        .hint_after(
            ": ",
            "ask for fewer keys at a time, or use RangeStream; writes of the same request were carried out",
        )
        .into_status(Code::ResourceExhausted));
    }
    let mut response = Response::new(response);
    if let Some(large) = LargeMessage::of(bytes, is_read) {
        response.extensions_mut().insert(large);
    }
    Ok(response)
}

/// Responses up to this size are not split, because a connection buffers that much anyway.
const MAX_WHOLE_BYTES: usize = 4 * PIECE_BYTES;

/// A response extension that announces a large message before it is encoded.
#[derive(Clone, Copy, Debug)]
pub struct LargeMessage {
    bytes: usize,
    is_read: bool,
}

/// The budget reserved for a large message until the client has read it.
#[derive(Debug)]
pub struct Reservation {
    message: LargeMessage,
    _share: Arc<Share>,
}

impl LargeMessage {
    /// Returns the extension for a message of this size, or `None` if the message is small.
    pub(crate) fn of(bytes: usize, is_read: bool) -> Option<LargeMessage> {
        (bytes >= SMALL_DATA_BYTES).then_some(LargeMessage { bytes, is_read })
    }

    /// Returns whether the message is sent in pieces. Encoding it would also delay other clients.
    pub fn is_split(self) -> bool {
        self.bytes > MAX_WHOLE_BYTES
    }

    /// Reserves memory for the message, at most half of the budget.
    ///
    /// # Errors
    /// Fails if the budget is exhausted and the call is a read. A write has already been applied, so it never
    /// fails here.
    pub fn reserve(
        self,
        budget: &MemoryBudget,
        connection: Arc<ConnectionBytes>,
    ) -> Result<Reservation, Status> {
        let share = budget.share(connection);
        if share.hold(self.bytes.min(budget.half())).is_err() && self.is_read {
            return Err(errors::too_many_large_responses());
        }
        Ok(Reservation {
            message: self,
            _share: share,
        })
    }
}

/// A response extension for a finite stream that holds significant resources. The stream is dropped if its
/// client stalls.
#[derive(Clone, Copy, Debug)]
pub struct Finite;

/// A response body that enforces read deadlines if it is large.
pub enum DeadlineBody<B> {
    /// It has no deadline.
    Small {
        /// The response.
        body: B,
        /// Counts the response against a budget until it is dropped.
        _taken: Option<Reservation>,
    },
    /// It must be read in time.
    Large(Watched<B>),
}

/// A body that a watchdog drops when the client stalls.
pub struct Watched<B> {
    source: Arc<Mutex<Source<B>>>,
    watchdog: JoinHandle<()>,
}

struct Source<B> {
    /// The body and its reservation, or `None` after the watchdog dropped them.
    body: Option<(B, Option<Reservation>)>,
    /// The unsent remainder of a large frame.
    rest: Bytes,
    frames_sent: u64,
    /// Whether the body has not been polled since its last frame or its creation. Any delay is then caused by
    /// the client.
    waits_for_client: bool,
    /// Whether the transport has all frames. It then keeps the reservation until they have left.
    is_complete: bool,
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> DeadlineBody<B> {
    /// `idle_timeout` is the time for which the client may read nothing.
    pub fn new(
        body: B,
        taken: Option<Reservation>,
        finite: Option<Finite>,
        idle_timeout: Duration,
    ) -> DeadlineBody<B> {
        if finite.is_some() || taken.as_ref().is_some_and(|taken| taken.message.is_split()) {
            return DeadlineBody::Large(Watched::new((body, taken), idle_timeout));
        }
        DeadlineBody::Small { body, _taken: taken }
    }
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> Watched<B> {
    fn new(body: (B, Option<Reservation>), idle_timeout: Duration) -> Watched<B> {
        let time = match &body.1 {
            Some(taken) => time_to_read(taken.message.bytes, idle_timeout),
            None => Duration::MAX,
        };
        let source = Arc::new(Mutex::new(Source {
            body: Some(body),
            rest: Bytes::new(),
            frames_sent: 0,
            waits_for_client: true,
            is_complete: false,
        }));
        let watchdog = tokio::spawn(watch(Arc::downgrade(&source), idle_timeout, time));
        Watched { source, watchdog }
    }
}

impl<B> Drop for Watched<B> {
    fn drop(&mut self) {
        self.watchdog.abort();
    }
}

/// Drops the body if the client reads nothing for `idle_timeout`, or does not finish within `time`.
async fn watch<B>(source: Weak<Mutex<Source<B>>>, idle_timeout: Duration, time: Duration) {
    // Both outcomes lead to dropping the body.
    let _ = timeout(time, stalled(&source, idle_timeout)).await;
    let Some(source) = source.upgrade() else { return };
    let mut source = source.lock().ignore_poison();
    if source.is_complete {
        return;
    }
    source.rest = Bytes::new();
    let body = source.body.take();
    drop(source);
    drop(body);
    tracing::info!("dropped a response that the client read too slowly");
}

/// Returns once the client has read nothing between two checks.
async fn stalled<B>(source: &Weak<Mutex<Source<B>>>, idle_timeout: Duration) {
    let mut seen = None;
    loop {
        tokio::time::sleep(idle_timeout).await;
        let Some(source) = source.upgrade() else { return };
        let source = source.lock().ignore_poison();
        if source.waits_for_client && seen == Some(source.frames_sent) {
            return;
        }
        seen = Some(source.frames_sent);
    }
}

impl<B: Body<Data = Bytes> + Unpin> Source<B> {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        self.waits_for_client = false;
        if self.rest.is_empty() {
            let Some((body, _)) = &mut self.body else {
                return Poll::Ready(trailers(&errors::read_too_slowly()).map(Ok));
            };
            let frame = ready!(Pin::new(body).poll_frame(cx));
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(trailers))) => {
                    self.is_complete = true;
                    return Poll::Ready(Some(Ok(trailers)));
                }
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        self.frames_sent += 1;
        self.waits_for_client = true;
        Poll::Ready(Some(Ok(Frame::data(self.next_piece()))))
    }

    /// Pieces are copied, so that a pending piece does not keep the whole message in memory.
    fn next_piece(&mut self) -> Bytes {
        // The last piece takes the rest with it, so that an empty slice does not keep the message either.
        let piece = match self.rest.len() <= PIECE_BYTES {
            true => std::mem::take(&mut self.rest),
            false => self.rest.split_to(PIECE_BYTES),
        };
        Bytes::copy_from_slice(&piece)
    }
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> Body for DeadlineBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        match &mut *self {
            DeadlineBody::Small { body, .. } => Pin::new(body).poll_frame(cx),
            DeadlineBody::Large(watched) => watched.source.lock().ignore_poison().poll(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::future::poll_fn;
    use http_body_util::{BodyExt, StreamBody};

    use super::*;

    const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

    /// Returns a body with these frames, and a weak reference that shows whether the body was dropped.
    fn body(
        pieces: Vec<Bytes>,
    ) -> (
        impl Body<Data = Bytes, Error = Infallible> + Send + Unpin,
        Weak<()>,
    ) {
        let held = Arc::new(());
        let holds = Arc::downgrade(&held);
        let pieces = futures_util::stream::iter(pieces.into_iter().map(move |piece| {
            let _held = &held;
            Ok(Frame::data(piece))
        }));
        (StreamBody::new(pieces), holds)
    }

    async fn next(body: &mut (impl Body<Data = Bytes, Error = Infallible> + Unpin)) -> Option<Frame<Bytes>> {
        poll_fn(|cx| Pin::new(&mut *body).poll_frame(cx))
            .await
            .map(|frame| frame.unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_response_is_sent_completely_in_pieces() {
        let sent: Vec<u8> = (0..1_000_000_u32).map(|number| number as u8).collect();
        let (whole, _) = body(vec![
            Bytes::from_static(b"first"),
            sent.clone().into(),
            Bytes::from_static(b"last"),
        ]);
        let mut unread = DeadlineBody::new(whole, None, Some(Finite), IDLE_TIMEOUT);
        let mut read = Vec::new();
        while let Some(frame) = next(&mut unread).await {
            let data = frame.into_data().unwrap();
            assert!(data.len() <= PIECE_BYTES);
            read.extend_from_slice(&data);
            // The client is slow, but within the limit.
            tokio::time::sleep(IDLE_TIMEOUT / 2).await;
        }
        assert_eq!(read, [b"first", &sent[..], b"last"].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_response_is_dropped_with_its_resources() {
        let piece = || Bytes::from(vec![7; 2 * MAX_WHOLE_BYTES]);
        let (whole, holds) = body(vec![piece(), piece()]);
        let mut unread = DeadlineBody::new(whole, None, Some(Finite), IDLE_TIMEOUT);
        next(&mut unread).await.unwrap();
        tokio::time::sleep(IDLE_TIMEOUT * 3).await;
        assert_eq!(holds.strong_count(), 0);
        let trailers = next(&mut unread).await.unwrap().into_trailers().unwrap();
        assert_eq!(trailers["grpc-status"], "14");
    }

    #[tokio::test]
    async fn no_piece_keeps_the_whole_message_in_memory() {
        let message: Arc<[u8]> = vec![7; MAX_WHOLE_BYTES + 1].into();
        let (whole, _) = body(vec![Bytes::from_owner(message.clone())]);
        let mut unread = DeadlineBody::new(whole, None, Some(Finite), IDLE_TIMEOUT);
        let mut pieces = Vec::new();
        while let Some(piece) = next(&mut unread).await {
            pieces.push(piece);
        }
        assert_eq!((pieces.len(), Arc::strong_count(&message)), (5, 1));
    }

    fn take(budget: &MemoryBudget, bytes: usize, is_read: bool) -> Result<Reservation, Status> {
        let message = LargeMessage::of(bytes, is_read).unwrap();
        message.reserve(budget, Arc::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_response_that_is_read_too_slowly_frees_its_budget() {
        const BYTES: usize = 5 << 20;
        let budget = MemoryBudget::new(2 * BYTES);
        let other = take(&budget, BYTES, true).unwrap();
        let (whole, holds) = body(vec![vec![7; BYTES].into()]);
        let taken = take(&budget, BYTES, true).unwrap();
        let mut unread = DeadlineBody::new(whole, Some(taken), None, IDLE_TIMEOUT);
        assert!(take(&budget, BYTES, true).is_err());
        // The client keeps reading, but below the minimum rate.
        let started = tokio::time::Instant::now();
        while next(&mut unread).await.unwrap().is_data() {
            tokio::time::sleep(IDLE_TIMEOUT / 3).await;
        }
        assert!(started.elapsed() < 3 * IDLE_TIMEOUT);
        assert_eq!(holds.strong_count(), 0);
        take(&budget, BYTES, true).unwrap();
        drop(other);
    }

    #[test]
    fn only_reads_are_rejected_when_the_budget_is_exhausted() {
        let budget = MemoryBudget::new(1 << 20);
        // Each message exceeds the budget and therefore counts as half of it.
        let taken = [(); 2].map(|()| take(&budget, 5 << 20, true).unwrap());
        assert_eq!(
            take(&budget, 1 << 20, true).unwrap_err().code(),
            tonic::Code::Unavailable
        );
        take(&budget, 1 << 20, false).unwrap();
        drop(taken);
        take(&budget, 1 << 20, true).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_server_does_not_trigger_the_timeout() {
        let late = async {
            tokio::time::sleep(IDLE_TIMEOUT * 10).await;
            Ok::<_, Infallible>(Frame::data(Bytes::from_static(b"late")))
        };
        let late = StreamBody::new(Box::pin(futures_util::stream::once(late)));
        let collected = DeadlineBody::new(late, None, Some(Finite), IDLE_TIMEOUT)
            .collect()
            .await
            .unwrap();
        assert_eq!(collected.to_bytes(), "late");
    }
}
