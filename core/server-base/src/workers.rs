//! Bounded thread pools for CPU-intensive requests.
//!
//! One runtime thread serves all clients, so no call may occupy it for long. Work whose size a client
//! controls (scanning many keys, validating values, converting megabytes of JSON) runs here instead, and long
//! work stops when its call is cancelled. A worker must never wait for a client, because that would block its
//! thread for all others. Snapshots do wait, so they have a separate limit.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::errors;

/// How long work waits for a thread before its call is refused.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Threads for one kind of work.
#[derive(Clone, Debug)]
pub struct Workers {
    threads: Arc<Semaphore>,
}

/// Lets long work check whether its call was cancelled.
pub struct Cancellation(Weak<()>);

impl Cancellation {
    /// Returns a token that is already cancelled, for the tests of long work.
    pub fn cancelled() -> Cancellation {
        Cancellation(Weak::new())
    }

    /// Returns whether nobody waits for the result any more.
    #[inline]
    pub fn is_cancelled(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl Workers {
    /// Creates the pool for work that takes well under a second, with one thread per core (2 to 16).
    pub fn for_short_work() -> Workers {
        Workers::new(cores().clamp(2, 16))
    }

    /// Creates the pool for work that takes seconds. It uses half of the cores (1 to 8), so that short work
    /// can continue.
    pub fn for_long_work() -> Workers {
        Workers::new((cores() / 2).clamp(1, 8))
    }

    /// Creates a pool that runs at most `threads` pieces of work at a time.
    pub fn new(threads: usize) -> Workers {
        Workers {
            threads: Arc::new(Semaphore::new(threads)),
        }
    }

    /// Returns the number of threads that are idle.
    pub fn free_threads(&self) -> usize {
        self.threads.available_permits()
    }

    /// Runs `work` on another thread.
    ///
    /// # Errors
    /// Returns `ResourceExhausted` if no thread becomes free in time, and `Unavailable` during shutdown.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        self.run_cancellable(|_| work()).await
    }

    /// Like [`run`](Workers::run), for work that periodically checks for cancellation.
    pub async fn run_cancellable<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Cancellation) -> T + Send + 'static,
    ) -> Result<T, Status> {
        let thread = self.free_thread().await?;
        // Cancelling the call drops this future, and `waiting` with it.
        let waiting = Arc::new(());
        let cancellation = Cancellation(Arc::downgrade(&waiting));
        run_with(thread, move || work(&cancellation)).await
    }

    /// Like [`run`](Workers::run), but waits for a thread without a time limit. This is for work that must not be
    /// rejected, such as the response to a write that is already applied.
    pub async fn run_when_free<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let thread = self.threads.clone().acquire_owned().await;
        run_with(thread.map_err(|_| errors::stopped())?, work).await
    }

    async fn free_thread(&self) -> Result<OwnedSemaphorePermit, Status> {
        match tokio::time::timeout(WAIT_MAX, self.threads.clone().acquire_owned()).await {
            Ok(Ok(thread)) => Ok(thread),
            _ => Err(errors::too_many_requests()),
        }
    }
}

async fn run_with<T: Send + 'static>(
    thread: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let result = run_boxed(thread, Box::new(move || Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work returns a T"))
}

/// The boxes let tokio's code for a task be compiled once, and not again for each of a hundred callers.
async fn run_boxed(
    thread: OwnedSemaphorePermit,
    work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
) -> Result<Box<dyn Any + Send>, Status> {
    let result = tokio::task::spawn_blocking(move || {
        // The permit is held until the work ends, even if the call was cancelled.
        let _thread = thread;
        work()
    });
    result.await.map_err(|_| errors::stopped())
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn work_ends_when_its_call_is_cancelled_and_its_thread_is_free_then() {
        let workers = Workers::new(1);
        let (began, begun) = mpsc::channel();
        let call = tokio::spawn({
            let workers = workers.clone();
            async move {
                let work = move |call: &Cancellation| {
                    began.send(()).unwrap();
                    while !call.is_cancelled() {
                        std::thread::yield_now();
                    }
                };
                workers.run_cancellable(work).await
            }
        });
        tokio::task::spawn_blocking(move || begun.recv().unwrap())
            .await
            .unwrap();
        assert_eq!(workers.threads.available_permits(), 0);
        call.abort();
        assert_eq!(workers.run(|| 7).await.unwrap(), 7);
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_finds_no_thread_is_refused() {
        let workers = Workers::new(1);
        let _busy = workers.threads.acquire().await.unwrap();
        let refusal = workers.run(|| ()).await.unwrap_err();
        assert_eq!(refusal.code(), tonic::Code::ResourceExhausted);
    }
}
