//! A watch that runs on the client's background thread.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_os::EventFd;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::blocking::pollable::no_descriptor;
use crate::calls::watch::{Backlog, ChangeBatch, Decoder, Watch};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::options::LONGEST_WAIT;

pub(super) struct BackgroundWatch {
    shared: Arc<Shared>,
    /// Decrypts sealed values on the caller's thread. Loading a keyring can be slow, and must not delay lease
    /// renewals on the background thread.
    decoder: Decoder,
    task: AbortHandle,
}

struct Shared {
    queue: Mutex<Queue>,
    /// Revision to resume from. It is written under the queue's lock but read without it, because a forked
    /// child may inherit the mutex in the locked state.
    resume_at: AtomicI64,
    /// Cluster id that `resume_at` refers to.
    cluster_id: AtomicU64,
    arrived: Condvar,
    taken: Notify,
    /// Set while the queue has changes or an unreported error.
    pending: EventFd,
}

#[derive(Default)]
struct Queue {
    received: Backlog,
    failed: Option<Error>,
    /// The error was returned once. Later calls return it again, but it no longer sets `pending`.
    failure_seen: bool,
    /// Position of the watch after the changes in `received`.
    position: i64,
}

impl BackgroundWatch {
    pub fn new(watch: Watch, runtime: &Handle) -> Result<BackgroundWatch> {
        let pending = EventFd::new().map_err(no_descriptor)?;
        let queue = Queue {
            position: watch.position(),
            ..Queue::default()
        };
        let shared = Arc::new(Shared {
            resume_at: AtomicI64::new(queue.position),
            cluster_id: AtomicU64::new(watch.position_cluster_id()),
            queue: Mutex::new(queue),
            arrived: Condvar::new(),
            taken: Notify::new(),
            pending,
        });
        let decoder = watch.decoder().clone();
        let task = runtime.spawn(run(watch, shared.clone())).abort_handle();
        Ok(BackgroundWatch {
            shared,
            decoder,
            task,
        })
    }

    pub fn fd(&self) -> BorrowedFd<'_> {
        self.shared.pending.as_fd()
    }

    pub fn position(&self) -> i64 {
        self.shared.resume_at.load(Ordering::Relaxed)
    }

    pub fn position_cluster_id(&self) -> u64 {
        self.shared.cluster_id.load(Ordering::Relaxed)
    }

    pub fn next(&mut self, timeout: Option<Duration>) -> Result<Option<ChangeBatch>> {
        let deadline = Instant::now() + timeout.unwrap_or(LONGEST_WAIT).min(LONGEST_WAIT);
        let mut queue = self.shared.lock();
        loop {
            if let Some(received) = queue.received.pop() {
                self.shared.update_resume_at(&queue);
                self.shared.update_pending(&queue);
                self.shared.taken.notify_one();
                drop(queue);
                return Ok(Some(self.decoder.decode(received)));
            }
            if let Some(error) = queue.failed.clone() {
                queue.failure_seen = true;
                if !is_fatal(&error) {
                    queue.failed = None;
                    self.shared.taken.notify_one();
                }
                self.shared.update_pending(&queue);
                return Err(error);
            }
            let now = Instant::now();
            if now >= deadline {
                return Ok(None);
            }
            let waited = self.shared.arrived.wait_timeout(queue, deadline - now);
            queue = waited.ignore_poison().0;
        }
    }
}

impl Drop for BackgroundWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().ignore_poison()
    }

    fn update_resume_at(&self, queue: &Queue) {
        let resume_at = queue.received.first_revision().unwrap_or(queue.position);
        self.resume_at.store(resume_at, Ordering::Relaxed);
    }

    /// Updates `pending`. The caller holds the queue's lock, so the two are always consistent.
    fn update_pending(&self, queue: &Queue) {
        self.pending
            .set(!queue.received.is_empty() || (queue.failed.is_some() && !queue.failure_seen));
    }
}

fn is_fatal(error: &Error) -> bool {
    error.kind != ErrorKind::Unavailable
}

async fn run(mut watch: Watch, shared: Arc<Shared>) {
    loop {
        std::future::poll_fn(|cx| {
            let arrived = watch.poll_received(cx);
            // The position also advances on the first response and on progress notifications. It is updated
            // under the same lock as the queue, so that resuming from it never skips a change.
            let mut queue = shared.lock();
            queue.position = watch.position();
            shared
                .cluster_id
                .store(watch.position_cluster_id(), Ordering::Relaxed);
            let arrived = arrived.map(|arrived| {
                match arrived {
                    Ok(received) => queue.received.push(received),
                    Err(error) => {
                        queue.failure_seen = false;
                        queue.failed = Some(error);
                    }
                }
                shared.update_pending(&queue);
                shared.arrived.notify_all();
            });
            shared.update_resume_at(&queue);
            arrived
        })
        .await;
        loop {
            // Subscribe before checking, so that no notification is lost.
            let taken = shared.taken.notified();
            let (full, failed) = {
                let queue = shared.lock();
                (queue.received.is_full(), queue.failed.clone())
            };
            match failed {
                Some(error) if is_fatal(&error) => return,
                None if !full => break,
                _ => taken.await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::watch::WatchOptions;
    use crate::{Address, Client, Options};

    /// A forked child can inherit the queue in the locked state.
    #[test]
    fn the_position_is_known_while_the_queue_is_locked() {
        let runtime = crate::blocking::driver::new_runtime().unwrap();
        let options = Options {
            address: Address::Unix("/nonexistent/cfgstore.sock".into()),
            ..Options::default()
        };
        let watch = Client::new(options)
            .unwrap()
            .watch(WatchOptions::prefix("").from_revision(7))
            .unwrap();
        // The runtime never runs, so the queue does not change.
        let watch = BackgroundWatch::new(watch, runtime.handle()).unwrap();
        let shared = watch.shared.clone();
        let locked = shared.lock();
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(watch.position()));
        assert_eq!(receiver.recv_timeout(Duration::from_secs(20)), Ok(7));
        drop(locked);
    }
}
