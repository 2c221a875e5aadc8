//! The thread on which a member performs handshakes.
//!
//! A handshake reads files and computes signatures, and anybody who reaches the port can request one. On a
//! thread of their own, a flood of handshakes delays only other handshakes, and uses at most one core.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Maximum number of concurrent DNS queries, each of which blocks a thread.
const MAX_LOOKUPS: usize = 16;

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
                // Sockets stay registered with the runtime that created them, so this one needs no I/O driver.
                match Builder::new_current_thread()
                    .enable_time()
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
