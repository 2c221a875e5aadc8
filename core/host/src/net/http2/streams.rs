//! Runs the streams of a connection inside the connection's task.
//!
//! With a task for each stream, the applier would make a system call for every write that it completes. Here it
//! wakes each connection once. `FuturesUnordered` does the same, but it cannot pause when the task has used its
//! time, and it does not show when every woken future has been polled.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::AcqRel;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker, ready};

use cfgstore_common::IgnorePoison;
use futures_util::future::BoxFuture;
use tokio::task::coop;

/// The future that serves one stream.
pub(super) type Serving<'a> = BoxFuture<'a, Result<(), h2::Error>>;

/// The futures of the open streams.
#[derive(Default)]
pub(super) struct Streams<'a> {
    slots: Vec<Slot<'a>>,
    /// The slots without a future.
    vacant: Vec<usize>,
    /// The slots that remain to be polled in this round.
    round: VecDeque<usize>,
    woken: Arc<Mutex<Woken>>,
}

/// A slot keeps its waker when it is reused. A late wakeup then causes one needless poll.
struct Slot<'a> {
    future: Option<Serving<'a>>,
    signal: Arc<Signal>,
    waker: Waker,
}

#[derive(Default)]
struct Woken {
    slots: Vec<usize>,
    /// The connection's task, while it waits for a stream to be woken.
    task: Option<Waker>,
}

struct Signal {
    slot: usize,
    is_queued: AtomicBool,
    woken: Arc<Mutex<Woken>>,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.is_queued.swap(true, AcqRel) {
            return;
        }
        let mut woken = self.woken.lock().ignore_poison();
        woken.slots.push(self.slot);
        let task = woken.task.take();
        drop(woken);
        if let Some(task) = task {
            task.wake();
        }
    }
}

impl<'a> Streams<'a> {
    /// Adds a stream, which is first polled in the next round.
    pub fn add(&mut self, future: Serving<'a>) {
        let slot = self.vacant.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            let signal = Arc::new(Signal {
                slot,
                is_queued: AtomicBool::new(false),
                woken: self.woken.clone(),
            });
            self.slots.push(Slot {
                future: None,
                waker: signal.clone().into(),
                signal,
            });
        }
        self.slots[slot].future = Some(future);
        self.round.push_back(slot);
    }

    /// Starts a round with the new and the woken streams. If there are none, returns `false` and wakes the task
    /// later.
    pub fn start_round(&mut self, cx: &Context<'_>) -> bool {
        let mut woken = self.woken.lock().ignore_poison();
        // The older streams come first, so that those that were reset free their resources for the new ones.
        for slot in woken.slots.drain(..).rev() {
            self.round.push_front(slot);
        }
        woken.task = self.round.is_empty().then(|| cx.waker().clone());
        !self.round.is_empty()
    }

    /// Polls each stream of the round. A long round pauses to let other tasks run.
    pub fn poll_round(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while let Some(&index) = self.round.front() {
            ready!(coop::poll_proceed(cx)).made_progress();
            self.round.pop_front();
            let slot = &mut self.slots[index];
            // Unlike a store, a swap makes the writes of all earlier wakers visible.
            slot.signal.is_queued.swap(false, AcqRel);
            let Some(future) = &mut slot.future else { continue };
            // A panic ends only its own stream, which is reset when the future is dropped.
            let poll = AssertUnwindSafe(|| future.as_mut().poll(&mut Context::from_waker(&slot.waker)));
            match catch_unwind(poll) {
                Ok(Poll::Pending) => continue,
                Ok(Poll::Ready(Err(error))) => {
                    tracing::debug!(%error, "a response was not completed")
                }
                Ok(Poll::Ready(Ok(()))) | Err(_) => {}
            }
            slot.future = None;
            self.vacant.push(index);
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    async fn run_round(streams: &mut Streams<'_>) {
        poll_fn(|cx| match streams.start_round(cx) {
            true => Poll::Ready(()),
            false => Poll::Pending,
        })
        .await;
        poll_fn(|cx| streams.poll_round(cx)).await;
    }

    #[tokio::test]
    async fn a_panic_ends_only_its_stream_and_slots_are_reused() {
        let mut streams = Streams::default();
        for _ in 0..3 {
            let (sender, receiver) = oneshot::channel::<()>();
            streams.add(Box::pin(async { panic!("injected") }));
            streams.add(receiver.map(|_| Ok(())).boxed());
            run_round(&mut streams).await;
            assert_eq!(streams.vacant.len(), 1);
            tokio::spawn(async { drop(sender) });
            run_round(&mut streams).await;
            assert_eq!((streams.vacant.len(), streams.slots.len()), (2, 2));
        }
    }

    #[tokio::test]
    async fn a_long_round_lets_other_tasks_run_and_ends_although_its_streams_are_busy() {
        let mut streams = Streams::default();
        for _ in 0..1_000 {
            streams.add(Box::pin(poll_fn(|cx| {
                cx.waker().wake_by_ref();
                cx.waker().wake_by_ref();
                Poll::Pending
            })));
        }
        let other = tokio::spawn(async {});
        run_round(&mut streams).await;
        assert!(other.is_finished());
        assert_eq!(streams.woken.lock().ignore_poison().slots.len(), 1_000);
    }
}
