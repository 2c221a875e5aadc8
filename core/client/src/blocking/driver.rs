//! Runs the asynchronous client on behalf of the blocking client.

use std::sync::Arc;
use std::thread::JoinHandle;

use cfgstore_os::effective_user_id;
use futures_util::future::LocalBoxFuture;
use tokio::runtime::{Builder, EnterGuard, Handle, Runtime};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::{Mode, refuse_inside_a_runtime};
use crate::client::Client;
use crate::data::keyspace::Keyspace;
use crate::error::{Error, ErrorKind, Result};
use crate::fork::Identity;
use crate::settings::address::Address;
use crate::settings::options::Options;
use crate::settings::trust;
use crate::sys::{self, ForkLocal, on_spare_stack};
use crate::transport::{frames, interrupt};

#[derive(Debug)]
pub(super) struct Driver {
    options: Options,
    mode: Mode,
    /// The user id of the process when it created the client.
    opened_by: u32,
    session: ForkLocal<Session>,
}

/// Per-process state. A forked child creates a new session.
struct Session {
    /// Declared before `runner`, so that connections are dropped before their runtime.
    client: Client,
    runner: Runner,
    owner: Identity,
}

enum Runner {
    OnCall(Runtime),
    Background(Background),
}

impl Runner {
    fn enter(&self) -> EnterGuard<'_> {
        match self {
            Runner::OnCall(runtime) => runtime.enter(),
            Runner::Background(background) => background.handle.enter(),
        }
    }
}

impl Driver {
    pub fn new(options: Options, mode: Mode) -> Result<Driver> {
        Keyspace::new(options.prefix.clone())?;
        Ok(Driver {
            options: options.anchored(),
            mode,
            opened_by: effective_user_id(),
            session: ForkLocal::new(),
        })
    }

    pub fn options(&self) -> &Options {
        &self.options
    }

    pub fn mode(&self) -> Mode {
        self.mode
    }

    fn session(&self) -> Result<&Session> {
        self.session.get_or_try_init(|| {
            let mut options = self.options.clone();
            if self.mode == Mode::BackgroundThread {
                // An inherited keyring may be locked by a thread that does not exist in this process.
                options.keyring = options.keyring.map(|keyring| Arc::new(keyring.renewed()));
                if let Address::Agent(members) = &options.address
                    && self.has_lost_private_agent()
                {
                    options.address = Address::Members(members.clone());
                }
            }
            let client = Client::with_driver(options, self.mode == Mode::BackgroundThread)?;
            let runner = match self.mode {
                Mode::NoThread => Runner::OnCall(new_runtime()?),
                Mode::BackgroundThread => Runner::Background(Background::start()?),
            };
            let owner = Identity::current();
            Ok(Session {
                client,
                runner,
                owner,
            })
        })
    }

    /// Returns whether this process has changed its user, as a server's worker does, and can neither use the
    /// private agent of the former user nor start its own.
    fn has_lost_private_agent(&self) -> bool {
        if !self.options.has_private_agent() || effective_user_id() == self.opened_by {
            return false;
        }
        let paths = self.options.host_paths();
        trust::check_private(paths.data_dir()).is_err() || !sys::may_create_in(paths.data_dir())
    }

    pub fn client(&self) -> Result<Client> {
        Ok(self.session()?.client.clone())
    }

    /// Runs a call to completion.
    pub fn run<T>(&self, call: impl AsyncFnOnce(Client) -> Result<T>) -> Result<T> {
        let session = self.session()?;
        let client = session.client.clone();
        session.block_on(async || call(client).await)
    }

    /// Runs a future to completion. In mode `NoThread`, this also runs other ready tasks. Inside
    /// [`interruptible`](super::interruptible), the program's signal handlers can run during the wait.
    pub fn block_on<T>(&self, call: impl AsyncFnOnce() -> Result<T>) -> Result<T> {
        self.session()?.block_on(call)
    }

    /// Returns the runtime that keeps running between calls, if this mode has one.
    pub fn background(&self) -> Result<Option<Handle>> {
        match &self.session()?.runner {
            Runner::OnCall(_) => Ok(None),
            Runner::Background(background) => Ok(Some(background.handle.clone())),
        }
    }
}

impl Session {
    fn block_on<T>(&self, call: impl AsyncFnOnce() -> Result<T>) -> Result<T> {
        let mut result = None;
        let slot = &mut result;
        // A future may be larger than the caller's stack, so it is created and polled on the spare one.
        self.finish(on_spare_stack(move || {
            Box::pin(async move { *slot = Some(call().await) })
        }))?;
        result.expect("the future has finished")
    }

    /// This function is not generic, so that the runtime's code is not compiled again for each call.
    fn finish(&self, mut future: LocalBoxFuture<'_, ()>) -> Result<()> {
        refuse_inside_a_runtime()?;
        if !interrupt::is_possible() {
            self.drive(future);
            return Ok(());
        }
        loop {
            if self
                .drive(async { timeout(interrupt::CHECK_INTERVAL, &mut future).await })
                .is_ok()
            {
                return Ok(());
            }
            let checked = interrupt::check_interrupt();
            if Identity::current() != self.owner {
                // The connection belongs to the parent, which continues the call.
                std::mem::forget(future);
                return Err(interrupt::canceled(
                    "it belongs to the process that this one was forked from",
                ));
            }
            if let Err(canceled) = checked {
                // The future's destructors may need the runtime, for example to revoke a lease.
                let _context = self.runner.enter();
                drop(future);
                return Err(canceled);
            }
        }
    }

    fn drive<T>(&self, future: impl Future<Output = T>) -> T {
        let run = || match &self.runner {
            Runner::OnCall(runtime) => runtime.block_on(async {
                // A connection with frames has no task, and notices by itself that it is closed.
                if runtime.metrics().num_alive_tasks() > 0 {
                    settle().await;
                }
                future.await
            }),
            Runner::Background(background) => background.handle.block_on(future),
        };
        on_spare_stack(|| frames::with_blocking_waits(run))
    }
}

/// Processes I/O events that arrived since the runtime last ran. This detects closed connections, so the next
/// request uses a new one instead of failing with an unknown outcome.
///
/// The first yield polls the sockets, the second runs the woken tasks, and the third runs the tasks that
/// those woke.
pub(super) async fn settle() {
    for _ in 0..3 {
        run_woken().await;
    }
}

/// Runs the woken tasks, then polls the sockets.
pub(super) async fn run_woken() {
    tokio::task::yield_now().await;
}

/// Creates a runtime without a thread. It runs only inside `block_on`.
pub(super) fn new_runtime() -> Result<Runtime> {
    Builder::new_current_thread()
        .enable_io()
        .enable_time()
        .build()
        .map_err(|error| {
            Error::new(
                ErrorKind::Exhausted,
                cause!("cannot set up the client: {error}").hint("check the limit on open files"),
            )
        })
}

/// Starts a thread that never receives a signal, so that the program's handlers run on its own threads.
///
/// # Errors
/// Returns [`ErrorKind::Exhausted`] if the process may not have another thread.
pub fn spawn_thread(name: &str, body: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>> {
    let builder = std::thread::Builder::new().name(name.to_owned());
    sys::with_signals_blocked(|| builder.spawn(body)).map_err(|error| {
        Error::new(
            ErrorKind::Exhausted,
            format!("cannot start the client's thread: {error}"),
        )
    })
}

/// One thread that runs a runtime until it is dropped.
struct Background {
    handle: Handle,
    stop: Arc<Notify>,
    thread: Option<JoinHandle<()>>,
}

impl Background {
    fn start() -> Result<Background> {
        let runtime = new_runtime()?;
        let handle = runtime.handle().clone();
        let stop = Arc::new(Notify::new());
        let stopped = stop.clone();
        let thread = spawn_thread("cfgstore", move || {
            runtime.block_on(stopped.notified());
            // A pending DNS lookup must not delay the shutdown.
            runtime.shutdown_background();
        })?;
        Ok(Background {
            handle,
            stop,
            thread: Some(thread),
        })
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.stop.notify_one();
        if let Some(thread) = self.thread.take() {
            // The thread must exit before the library can be unloaded.
            let _ = thread.join();
        }
    }
}
