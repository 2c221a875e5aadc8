//! The thread on which a member performs handshakes.
//!
//! A handshake reads files and computes signatures, and anybody who reaches the port can request one. On a
//! thread of their own, a flood of handshakes delays only other handshakes, and uses at most one core.

use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::task::Poll;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinSet;

/// Maximum number of concurrent DNS queries, each of which blocks a thread.
const MAX_LOOKUPS: usize = 16;
/// Number of queues over which the addresses are distributed.
const QUEUES: usize = 256;

/// A handle that stops the thread when it is dropped.
#[derive(Debug)]
pub(crate) struct HandshakeThread {
    runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl HandshakeThread {
    pub fn start() -> io::Result<HandshakeThread> {
        let (stop, stopped) = oneshot::channel();
        let (started, starting) = std::sync::mpsc::channel();
        std::thread::Builder::new()
            .name("cfgstore-tls".to_owned())
            .spawn(move || {
                match Builder::new_current_thread()
                    .enable_all()
                    .max_blocking_threads(MAX_LOOKUPS)
                    .build()
                {
                    Ok(runtime) => {
                        drop(started.send(Ok(runtime.handle().clone())));
                        let _closed = runtime.block_on(stopped);
                    }
                    Err(error) => drop(started.send(Err(error))),
                }
            })?;
        Ok(HandshakeThread {
            runtime: starting.recv().map_err(io::Error::other)??,
            _stop: stop,
        })
    }

    /// Runs `work` until the thread stops.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(work);
    }

    /// Runs `work` and returns its result. Dropping the returned future cancels the work.
    pub fn run<T, F>(&self, work: F) -> impl Future<Output = io::Result<T>> + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = io::Result<T>> + Send + 'static,
    {
        let mut task = JoinSet::new();
        task.spawn_on(work, &self.runtime);
        async move { task.join_next().await.expect("the set has one task")? }
    }
}

/// Lets addresses take turns, so that a client does not wait for all handshakes of a flooding host. A
/// handshake that waits for the network holds no turn.
#[derive(Debug)]
pub(crate) struct Turns {
    queues: Vec<Queue>,
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct Queue {
    /// Admits one new handshake at a time to `turn`, so that those that have begun do not wait for all new ones.
    /// Otherwise no handshake of a burst would finish before all had begun, and all could time out together.
    entrance: Mutex<()>,
    turn: Mutex<()>,
}

impl Turns {
    pub fn new() -> Turns {
        Turns {
            queues: (0..QUEUES).map(|_| Queue::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    fn queue(&self, address: Option<IpAddr>) -> &Queue {
        &self.queues[self.hasher.hash_one(address) as usize % QUEUES]
    }

    /// Runs `work`, and waits for the turn of `address` before each of its steps.
    pub async fn run<T>(&self, address: Option<IpAddr>, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let queue = self.queue(address);
        let mut entrance = Some(queue.entrance.lock().await);
        loop {
            let mut turn = Some((queue.turn.lock().await, entrance.take()));
            // Other tasks of this address now join the queue instead of running one after the other.
            tokio::task::yield_now().await;
            let step = poll_fn(|cx| match turn.take() {
                Some(_turn) => work.as_mut().poll(cx).map(Some),
                // The work has woken this task and needs another turn.
                None => Poll::Ready(None),
            });
            if let Some(done) = step.await {
                return done;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use super::*;

    #[tokio::test]
    async fn a_handshake_that_has_begun_overtakes_the_new_ones_of_its_address() {
        let (turns, begun) = (Arc::new(Turns::new()), Arc::new(AtomicUsize::new(0)));
        let start = |_| {
            let (turns, begun) = (turns.clone(), begun.clone());
            let two_steps = async move {
                begun.fetch_add(1, Relaxed);
                tokio::task::yield_now().await;
                begun.load(Relaxed)
            };
            tokio::spawn(async move { turns.run(None, two_steps).await })
        };
        let mut burst: Vec<_> = (0..1_000).map(start).collect();
        assert!(burst.remove(0).await.unwrap() < 10);
    }

    #[tokio::test]
    async fn another_address_overtakes_a_flood() {
        let (turns, finished) = (Arc::new(Turns::new()), Arc::new(AtomicUsize::new(0)));
        let start = |address| {
            let (turns, finished) = (turns.clone(), finished.clone());
            tokio::spawn(async move { turns.run(address, async { finished.fetch_add(1, Relaxed) }).await })
        };
        let _flood: Vec<_> = (0..1_000).map(|_| start(None)).collect();
        let mut others = (0..=255).map(|host| IpAddr::from([10, 0, 0, host]));
        let other = others.find(|&other| !std::ptr::eq(turns.queue(Some(other)), turns.queue(None)));
        assert!(start(other).await.unwrap() < 10);
    }
}
