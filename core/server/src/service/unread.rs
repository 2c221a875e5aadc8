//! Answers that their client does not take.
//!
//! An answer that has begun holds memory until it is taken: what is encoded, a version of the state, sometimes a thread. So large
//! answers leave in pieces, and one of which nothing is taken for some time is dropped, with all that it holds. Large messages share a
//! [`Room`]: a read is refused when there is none for its answer, and an answer that is taken too slowly is dropped.

use std::pin::Pin;
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use http_body::{Body, Frame, SizeHint};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::Status;
use tonic::codegen::http::HeaderMap;

use crate::errors;
use crate::net::budget::{ConnectionBytes, MemoryBudget, Share};

/// What leaves at once. A piece is a copy, so that the whole does not stay in memory for as long as its last byte waits
/// to be sent.
const PIECE_BYTES: usize = 64 * 1024;
/// Answers up to this size are not cut: connections hold as much anyway.
const MAX_WHOLE_BYTES: usize = 4 * PIECE_BYTES;
/// How fast a client has to take a large message.
const MIN_BYTES_PER_SECOND: usize = 256 << 10;

/// Among a response's extensions: that its message will be large when it is encoded.
#[derive(Clone, Copy, Debug)]
pub(super) struct LargeMessage {
    bytes: usize,
    is_read: bool,
}

/// What a large message takes, from before it is encoded until its client has it.
#[derive(Debug)]
pub(super) struct Reservation {
    message: LargeMessage,
    _share: Arc<Share>,
}

impl LargeMessage {
    /// What the gate has to know of a message of so many bytes, which answers a read or a write.
    pub fn of(bytes: usize, is_read: bool) -> Option<LargeMessage> {
        (bytes > MAX_WHOLE_BYTES).then_some(LargeMessage { bytes, is_read })
    }

    /// Takes room for the message. One that is larger than a connection's half of the room counts as that half.
    ///
    /// # Errors
    /// If there is none, and the message answers a read. What a write answers is sent all the same: it was carried out.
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

    /// How long the client may take for all of it.
    fn time(self, idle_timeout: Duration) -> Duration {
        idle_timeout + Duration::from_secs((self.bytes / MIN_BYTES_PER_SECOND) as u64)
    }
}

/// Among a response's extensions: a stream that ends by itself, and holds much until then. It is dropped when its client takes
/// nothing.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finite;

/// The body of an answer.
pub(super) enum DeadlineBody<B> {
    /// Nothing is known to be large about it.
    Small {
        body: Option<B>,
        idle_timeout: Duration,
    },
    Large(Watched<B>),
}

/// A body that is dropped when its client takes nothing of it.
pub(super) struct Watched<B> {
    source: Arc<Mutex<Source<B>>>,
    watchdog: JoinHandle<()>,
}

struct Source<B> {
    /// With the room it takes. `None` once it was dropped.
    body: Option<(B, Option<Reservation>)>,
    /// What is left of a large piece of the body.
    rest: Bytes,
    /// How often something was given out.
    frames_sent: u64,
    /// Whether nothing was asked for since something was given out, or at all: it is the client that takes its time.
    waits_for_client: bool,
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> DeadlineBody<B> {
    /// `patience` is how long a client may take nothing.
    pub fn new(
        body: B,
        taken: Option<Reservation>,
        finite: Option<Finite>,
        idle_timeout: Duration,
    ) -> DeadlineBody<B> {
        if finite.is_some() || taken.is_some() {
            return DeadlineBody::Large(Watched::new((body, taken), Bytes::new(), idle_timeout));
        }
        DeadlineBody::Small {
            body: Some(body),
            idle_timeout,
        }
    }
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> Watched<B> {
    fn new(body: (B, Option<Reservation>), rest: Bytes, idle_timeout: Duration) -> Watched<B> {
        let time = match &body.1 {
            Some(taken) => taken.message.time(idle_timeout),
            None => Duration::MAX,
        };
        let source = Arc::new(Mutex::new(Source {
            body: Some(body),
            rest,
            frames_sent: 0,
            waits_for_client: true,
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

/// Drops the body when its client has taken nothing of it for `patience`, or not all of it within `time`.
async fn watch<B>(source: Weak<Mutex<Source<B>>>, idle_timeout: Duration, time: Duration) {
    // Whichever comes first.
    let _ = timeout(time, stalled(&source, idle_timeout)).await;
    let Some(source) = source.upgrade() else { return };
    let mut source = source.lock().ignore_poison();
    source.rest = Bytes::new();
    let body = source.body.take();
    drop(source);
    drop(body);
    tracing::info!("a client took its answer too slowly, and it was dropped");
}

/// Returns once nothing was taken between two looks.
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
                return Poll::Ready(self.timeout_trailers());
            };
            let frame = ready!(Pin::new(body).poll_frame(cx));
            match frame.map(|frame| frame.map(Frame::into_data)) {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(frame))) => return Poll::Ready(Some(Ok(frame))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        self.frames_sent += 1;
        self.waits_for_client = true;
        Poll::Ready(Some(Ok(Frame::data(self.next_piece()))))
    }

    fn next_piece(&mut self) -> Bytes {
        if self.rest.len() <= PIECE_BYTES {
            return std::mem::take(&mut self.rest);
        }
        Bytes::copy_from_slice(&self.rest.split_to(PIECE_BYTES))
    }

    /// The end of an answer whose body was dropped.
    fn timeout_trailers(&self) -> Option<Result<Frame<Bytes>, B::Error>> {
        let mut trailers = HeaderMap::new();
        // Unavailable, as etcd's clients open a watch again that ends so, where it was.
        let status = Status::unavailable(
            "cfgstore: the client took this answer too slowly, and it was given up; ask again",
        );
        status.add_header(&mut trailers).ok()?;
        Some(Ok(Frame::trailers(trailers)))
    }
}

impl<B: Body<Data = Bytes> + Send + Unpin + 'static> Body for DeadlineBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = &mut *self;
        let (body, idle_timeout) = match this {
            DeadlineBody::Large(watched) => return watched.source.lock().ignore_poison().poll(cx),
            DeadlineBody::Small { body, idle_timeout } => (body, *idle_timeout),
        };
        let Some(small) = body else {
            return Poll::Ready(None);
        };
        let frame = ready!(Pin::new(small).poll_frame(cx));
        let is_large =
            |frame: &Frame<Bytes>| frame.data_ref().is_some_and(|data| data.len() > MAX_WHOLE_BYTES);
        match (frame, body.take()) {
            (Some(Ok(frame)), Some(small)) if is_large(&frame) => {
                let data = frame.into_data().unwrap_or_default();
                let watched = Watched::new((small, None), data, idle_timeout);
                let first = watched.source.lock().ignore_poison().poll(cx);
                *this = DeadlineBody::Large(watched);
                first
            }
            (frame, small) => {
                *body = small;
                Poll::Ready(frame)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            DeadlineBody::Small { body, .. } => body.as_ref().is_none_or(Body::is_end_stream),
            DeadlineBody::Large(watched) => {
                let source = watched.source.lock().ignore_poison();
                source.rest.is_empty() && source.body.as_ref().is_some_and(|(body, _)| body.is_end_stream())
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            DeadlineBody::Small { body: Some(body), .. } => body.size_hint(),
            _ => SizeHint::default(),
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

    /// A body of these pieces that holds something until it is dropped.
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
    async fn a_large_answer_leaves_in_pieces_and_whole() {
        let sent: Vec<u8> = (0..1_000_000_u32).map(|number| number as u8).collect();
        let (whole, _) = body(vec![
            Bytes::from_static(b"first"),
            sent.clone().into(),
            Bytes::from_static(b"last"),
        ]);
        let mut unread = DeadlineBody::new(whole, None, None, IDLE_TIMEOUT);
        let mut read = Vec::new();
        while let Some(frame) = next(&mut unread).await {
            let data = frame.into_data().unwrap();
            assert!(data.len() <= PIECE_BYTES);
            read.extend_from_slice(&data);
            // Slow, but not too slow.
            tokio::time::sleep(IDLE_TIMEOUT / 2).await;
        }
        assert_eq!(read, [b"first", &sent[..], b"last"].concat());
    }

    #[tokio::test(start_paused = true)]
    async fn what_nobody_takes_is_dropped_with_all_it_holds() {
        let piece = || Bytes::from(vec![7; 2 * MAX_WHOLE_BYTES]);
        for finite in [None, Some(Finite)] {
            let (whole, holds) = body(vec![piece(), piece()]);
            let mut unread = DeadlineBody::new(whole, None, finite, IDLE_TIMEOUT);
            next(&mut unread).await.unwrap();
            tokio::time::sleep(IDLE_TIMEOUT * 3).await;
            assert_eq!(holds.strong_count(), 0);
            let trailers = next(&mut unread).await.unwrap().into_trailers().unwrap();
            assert_eq!(trailers["grpc-status"], "14");
        }
    }

    fn take(budget: &MemoryBudget, bytes: usize, is_read: bool) -> Result<Reservation, Status> {
        let message = LargeMessage::of(bytes, is_read).unwrap();
        message.reserve(budget, Arc::default())
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_is_taken_too_slowly_gives_its_room_back() {
        const BYTES: usize = 5 << 20;
        let budget = MemoryBudget::new(2 * BYTES);
        let other = take(&budget, BYTES, true).unwrap();
        let (whole, holds) = body(vec![vec![7; BYTES].into()]);
        let taken = take(&budget, BYTES, true).unwrap();
        let mut unread = DeadlineBody::new(whole, Some(taken), None, IDLE_TIMEOUT);
        assert!(take(&budget, BYTES, true).is_err());
        // Some of it again and again, but never enough.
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
    fn only_a_read_is_refused_for_want_of_room() {
        let budget = MemoryBudget::new(1 << 20);
        // Larger than the room, and so half of it.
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
    async fn an_answer_that_is_not_ready_is_waited_for() {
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
