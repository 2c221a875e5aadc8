//! Decides when a follower learns of a commit.
//!
//! openraft announces each commit with an append request without entries, which doubles the messages of a
//! write. During a run of writes the next entry carries the same information a moment later, so the notice is
//! deferred and usually dropped. It is never deferred after an isolated write, or while the follower has a
//! client that waits for a write or a linearizable read.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::task::AtomicWaker;
use futures_util::{Stream, StreamExt};
use openraft::raft::AppendEntriesRequest;
use openraft::{EntryPayload, LogIdOptionExt};
use tokio::time::{Instant, Sleep};

use crate::raft::types::{Entry, TypeConfig};

/// How long a notice waits for the next entry. The timer rounds its deadline up to a whole millisecond.
const MAX_DELAY: Duration = Duration::from_millis(2);
/// Number of consecutive notices that an entry must follow within [`MAX_DELAY`] before notices are deferred.
const RUN_LENGTH: u32 = 8;
/// If the first deferral ends a run, its writer probably waits for a watcher on the follower. The next run must then be
/// four times as long, up to this length, so that such a writer is rarely delayed.
const MAX_RUN_LENGTH: u32 = 512;

type Request = AppendEntriesRequest<TypeConfig>;

/// The entries whose commit a follower waits for. It is used on the Raft thread only.
#[derive(Default)]
pub(crate) struct Awaited {
    end_index: AtomicU64,
    waker: AtomicWaker,
}

impl Awaited {
    /// Records that the follower waits for the entries up to `index`.
    pub(crate) fn raise(&self, index: u64) {
        if self.end_index.fetch_max(index + 1, Relaxed) <= index {
            self.waker.wake();
        }
    }
}

/// The requests to one follower, without the notices that a later request replaces. openraft needs no response
/// to those, because it matches responses by log id.
pub(crate) struct DeferNotices<S> {
    requests: futures_util::stream::Fuse<S>,
    follower: u64,
    awaited: Arc<Awaited>,
    /// The index after the last entry whose commit was sent.
    announced_end: u64,
    /// The time of the first notice since the last entry.
    noticed_at: Option<Instant>,
    run_length: u32,
    /// The length from which notices are deferred.
    required_length: u32,
    deferred: Option<Request>,
    timer: Pin<Box<Sleep>>,
}

impl<S: Stream<Item = Request>> DeferNotices<S> {
    pub(crate) fn new(requests: S, follower: u64, awaited: Arc<Awaited>) -> Self {
        Self {
            requests: requests.fuse(),
            follower,
            awaited,
            announced_end: 0,
            noticed_at: None,
            run_length: 0,
            required_length: RUN_LENGTH,
            deferred: None,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
        }
    }

    fn note_entries(&mut self, entries: &[Entry]) {
        if let Some(noticed_at) = self.noticed_at.take() {
            if noticed_at.elapsed() < MAX_DELAY {
                self.run_length = self.run_length.saturating_add(1);
            } else {
                self.end_run();
            }
        }
        let is_awaited = |entry: &&Entry| match &entry.payload {
            EntryPayload::Normal(batches) => batches
                .0
                .batches
                .iter()
                .any(|batch| batch.0.origin.member == self.follower),
            EntryPayload::Blank | EntryPayload::Membership(_) => true,
        };
        if let Some(entry) = entries.iter().rfind(is_awaited) {
            self.awaited.raise(entry.log_id.index);
        }
    }

    fn end_run(&mut self) {
        if self.run_length == self.required_length {
            self.required_length = (self.required_length * 4).min(MAX_RUN_LENGTH);
        } else if self.run_length > self.required_length {
            self.required_length = RUN_LENGTH;
        }
        self.run_length = 0;
    }

    /// Returns whether the deferred notice must be sent now. Otherwise the task is woken when it must.
    fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        let deadline = *self.noticed_at.get_or_insert_with(Instant::now) + MAX_DELAY;
        let is_awaited = self.awaited.end_index.load(Relaxed) > self.announced_end;
        if is_awaited || self.run_length < self.required_length || self.requests.is_done() {
            return true;
        }
        self.awaited.waker.register(cx.waker());
        if self.timer.deadline() != deadline {
            self.timer.as_mut().reset(deadline);
        }
        self.timer.as_mut().poll(cx).is_ready()
    }

    fn send(&mut self, request: Request) -> Poll<Option<Request>> {
        self.deferred = None;
        self.announced_end = request.leader_commit.next_index();
        Poll::Ready(Some(request))
    }
}

impl<S: Stream<Item = Request> + Unpin> Stream for DeferNotices<S> {
    type Item = Request;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Request>> {
        while let Poll::Ready(Some(request)) = self.requests.poll_next_unpin(cx) {
            if !request.entries.is_empty() {
                self.note_entries(&request.entries);
                return self.send(request);
            }
            self.deferred = Some(request);
        }
        match self.deferred.take() {
            Some(notice) if self.is_due(cx) => self.send(notice),
            None if self.requests.is_done() => Poll::Ready(None),
            deferred => {
                self.deferred = deferred;
                Poll::Pending
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::mpsc;
    use tokio::task::unconstrained;
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::raft::codec::{BatchBuilder, decode_batch, merge};
    use crate::raft::types::{BatchOrigin, CommittedLeaderId, LogId, Vote};

    const LEADER: u64 = 1;
    const FOLLOWER: u64 = 2;

    struct Run {
        input: mpsc::UnboundedSender<Request>,
        output: DeferNotices<UnboundedReceiverStream<Request>>,
        last: Option<LogId>,
    }

    impl Run {
        /// Writes until a notice is deferred.
        fn start() -> Run {
            let (input, requests) = mpsc::unbounded_channel();
            let output = DeferNotices::new(requests.into(), FOLLOWER, Arc::default());
            let mut run = Run {
                input,
                output,
                last: None,
            };
            assert!((0..RUN_LENGTH).all(|_| run.announces_write_of(LEADER)));
            assert!(!run.announces_write_of(LEADER));
            run
        }

        fn pass(&mut self, entries: Vec<Entry>) -> Option<Request> {
            let request = Request {
                vote: Vote::new_committed(1, LEADER),
                prev_log_id: self.last,
                leader_commit: self.last,
                entries,
            };
            self.input.send(request).unwrap();
            // Otherwise the channel would make a long run yield to other tasks.
            unconstrained(self.output.next()).now_or_never().flatten()
        }

        /// Replicates and commits an entry. Returns whether its notice is sent at once.
        fn announces_write_of(&mut self, member: u64) -> bool {
            let origin = BatchOrigin {
                member,
                session: 1,
                sequence: 1,
            };
            let batch = decode_batch(BatchBuilder::new().finish(0, origin)).unwrap();
            let payload = EntryPayload::Normal(merge(vec![batch]));
            let log_id = LogId::new(
                CommittedLeaderId {
                    term: 1,
                    node_id: LEADER,
                },
                self.last.next_index(),
            );
            assert_eq!(
                self.pass(vec![Entry { log_id, payload }]).unwrap().entries.len(),
                1
            );
            self.last = Some(log_id);
            self.pass(Vec::new()).is_some()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_last_notice_of_a_run_is_sent() {
        let (mut run, started) = (Run::start(), Instant::now());
        assert!(!run.announces_write_of(LEADER));
        assert_eq!(run.output.next().await.unwrap().leader_commit, run.last);
        assert_eq!(started.elapsed(), MAX_DELAY);
        assert!(run.announces_write_of(LEADER), "the run has ended");
    }

    #[tokio::test(start_paused = true)]
    async fn a_writer_that_waits_for_each_notice_is_delayed_ever_more_rarely() {
        let mut run = Run::start();
        let mut undelayed_writes = Vec::new();
        for _ in 0..4 {
            run.output.next().await.unwrap();
            undelayed_writes.push((0..).take_while(|_| run.announces_write_of(LEADER)).count());
        }
        assert_eq!(undelayed_writes, [32, 128, 512, 512]);

        // This time the writer does not wait.
        assert!(!run.announces_write_of(LEADER));
        run.output.next().await.unwrap();
        let undelayed = (0..).take_while(|_| run.announces_write_of(LEADER)).count();
        assert_eq!(undelayed, RUN_LENGTH as usize);
    }

    #[tokio::test(start_paused = true)]
    async fn a_follower_that_waits_is_not_delayed() {
        let (mut run, started) = (Run::start(), Instant::now());
        assert!(run.announces_write_of(FOLLOWER));
        assert!(!run.announces_write_of(LEADER));
        let (awaited, index) = (run.output.awaited.clone(), run.last.unwrap().index);
        tokio::spawn(async move { awaited.raise(index) });
        assert_eq!(run.output.next().await.unwrap().leader_commit, run.last);
        assert_eq!(started.elapsed(), Duration::ZERO);
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_of_the_stream_releases_the_notice() {
        let Run { input, output, .. } = Run::start();
        drop(input);
        assert_eq!(output.count().now_or_never(), Some(1));
    }
}
