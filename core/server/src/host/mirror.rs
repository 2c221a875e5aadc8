//! The thread that keeps the host's mirror up to date, in a member as well as in an agent.
//!
//! The thread opens the mirror, writes its heartbeat and closes it at shutdown. A [`Source`] supplies the
//! data. The thread has its own runtime, so publishing and serving clients do not delay each other.

use std::io;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cfgstore_mirror::{PublishError, PublisherOptions};
use cfgstore_proto::cfgstore::v1::StatusResponse;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot, watch};

use super::mirror_writer::{MirrorProgress, MirrorWriter};
use crate::start_error::StartError;

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of queued calls of [`Mirror::ensure_open`]. Further callers wait.
const MAX_OPEN_REQUESTS: usize = 16;

type OpenRequest = oneshot::Sender<Result<(), String>>;

/// Supplies the data of the mirror. All methods run on the mirror thread and may block.
pub(crate) trait Source {
    type Event;

    /// Creates the thread's runtime, with the drivers that this source needs.
    fn runtime() -> io::Result<Runtime>;

    /// Waits for the next event. Returning `None` stops the thread. Must be cancel-safe.
    async fn next_event(&mut self) -> Option<Self::Event>;

    /// Handles an event, usually by publishing changes.
    fn handle(&mut self, event: Self::Event, writer: &mut MirrorWriter);

    /// Returns whether the published data is known to be up to date.
    fn is_current(&self) -> bool;

    /// Does periodic work, such as retrying a failed publish. If `was_removed` is true, the mirror directory
    /// has disappeared and the source must publish a full copy.
    fn after_heartbeat(&mut self, was_removed: bool, writer: &mut MirrorWriter);

    /// Completes pending work before the mirror is closed.
    fn finish(self, writer: &mut MirrorWriter);
}

/// A handle through which services observe the mirror. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Mirror {
    progress: watch::Receiver<MirrorProgress>,
    dir: watch::Receiver<Option<PathBuf>>,
    open_requests: mpsc::Sender<OpenRequest>,
}

impl Mirror {
    pub fn progress(&self) -> &watch::Receiver<MirrorProgress> {
        &self.progress
    }

    /// Returns the mirror directory, or `None` if it has not been created yet. The path can change if the
    /// directory is removed.
    pub fn dir(&self) -> Option<PathBuf> {
        self.dir.borrow().clone()
    }

    /// Opens a mirror that is kept on demand, and waits until it is published or publishing has failed.
    pub async fn ensure_open(&self) -> Result<(), String> {
        if self.dir.borrow().is_some() {
            return Ok(());
        }
        let exited = || "the mirror thread has exited".to_owned();
        let (request, response) = oneshot::channel();
        self.open_requests.send(request).await.map_err(|_| exited())?;
        response.await.unwrap_or_else(|_| Err(exited()))
    }

    /// Returns the response to `Agent/Status`, without the details that only a member or only an agent knows.
    pub fn status(&self, data_dir: &Path) -> StatusResponse {
        let progress = *self.progress.borrow();
        StatusResponse {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            data_dir: data_dir.display().to_string(),
            mirror_dir: self.dir().unwrap_or_default().display().to_string(),
            revision: progress.revision,
            mirror_generation: progress.generation,
            member_id: 0,
            pid: std::process::id(),
            mirror_revision: progress.revision,
            last_error: progress.last_error().unwrap_or_default(),
            publish_failed: progress.publish_failed,
        }
    }
}

/// The running thread.
pub(crate) struct MirrorThread {
    mirror: Mirror,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl MirrorThread {
    /// Starts the thread, which opens the mirror and then calls `new_source`. Waits for both steps, unless
    /// `on_demand` defers them until the first call of [`Mirror::ensure_open`].
    ///
    /// A lack of space for the mirror is not an error here, because publishing is retried.
    pub async fn start<S: Source>(
        options: PublisherOptions,
        on_demand: bool,
        new_source: impl FnOnce(&mut MirrorWriter) -> S + Send + 'static,
    ) -> Result<MirrorThread, StartError> {
        let failed = |source| StartError::Thread {
            what: "the mirror thread",
            source,
        };
        let (progress_sender, progress) = watch::channel(MirrorProgress::default());
        let (dir_sender, dir) = watch::channel(None);
        let (open_requests, requests) = mpsc::channel(MAX_OPEN_REQUESTS);
        let (stop, stopped) = oneshot::channel();
        let (started, starting) = oneshot::channel();
        let body = move || {
            // Created on this thread, because a runtime must not be dropped inside another runtime.
            let runtime = match S::runtime() {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(Err(failed(error)))),
            };
            let open = || MirrorWriter::open(options.clone(), progress_sender.clone(), dir_sender.clone());
            let mut inbox = Inbox { requests, stopped };
            runtime.block_on(async {
                if on_demand {
                    let _ = started.send(Ok(()));
                    if let Some((writer, request)) = inbox.open_on_request(open).await {
                        run(inbox, writer, new_source, |writer| respond(request, writer)).await;
                    }
                } else {
                    match open() {
                        Ok(writer) => run(inbox, writer, new_source, |_| drop(started.send(Ok(())))).await,
                        Err(error) => drop(started.send(Err(error.into()))),
                    }
                }
            });
            // A pending DNS lookup must not delay the shutdown.
            runtime.shutdown_background();
        };
        let thread = std::thread::Builder::new()
            .name("cfgstore-mirror".to_owned())
            .spawn(body)
            .map_err(failed)?;
        starting
            .await
            .map_err(|_| failed(io::Error::other("it exited during startup")))??;
        Ok(MirrorThread {
            mirror: Mirror {
                progress,
                dir,
                open_requests,
            },
            stop,
            thread,
        })
    }

    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Lets the source finish, closes the mirror and joins the thread.
    pub async fn stop(self) {
        // An error means that the thread has already exited.
        let _ = self.stop.send(());
        let joined = tokio::task::spawn_blocking(move || self.thread.join()).await;
        if !matches!(joined, Ok(Ok(()))) {
            tracing::error!("the mirror thread did not exit cleanly");
        }
    }
}

/// Publishes until the thread is stopped. Calls `on_ready` after the first heartbeat.
async fn run<S: Source>(
    mut inbox: Inbox,
    mut writer: MirrorWriter,
    new_source: impl FnOnce(&mut MirrorWriter) -> S,
    on_ready: impl FnOnce(&MirrorWriter),
) {
    let mut source = new_source(&mut writer);
    let mut heartbeat_due = heartbeat(&mut source, &mut writer);
    on_ready(&writer);
    loop {
        match inbox.next(source.next_event(), heartbeat_due).await {
            Wakeup::Event(event) => source.handle(event, &mut writer),
            Wakeup::Heartbeat => heartbeat_due = heartbeat(&mut source, &mut writer),
            // The request arrived while the mirror was being opened, or there is no space for the mirror.
            Wakeup::OpenRequest(request) => respond(request, &writer),
            Wakeup::Stop => break,
        }
    }
    source.finish(&mut writer);
    writer.close();
}

/// Writes a heartbeat and returns the time of the next one.
fn heartbeat(source: &mut impl Source, writer: &mut MirrorWriter) -> Instant {
    let was_removed = !writer.heartbeat(source.is_current());
    source.after_heartbeat(was_removed, writer);
    // The interval starts after this work, so that slow heartbeats cannot starve events.
    Instant::now() + HEARTBEAT_INTERVAL
}

fn respond(request: OpenRequest, writer: &MirrorWriter) {
    // The client may have disconnected.
    let _ = request.send(writer.last_error().map_or(Ok(()), Err));
}

/// Receives the messages that other threads send to the mirror thread.
struct Inbox {
    requests: mpsc::Receiver<OpenRequest>,
    stopped: oneshot::Receiver<()>,
}

enum Wakeup<E> {
    Event(E),
    Heartbeat,
    OpenRequest(OpenRequest),
    Stop,
}

impl Inbox {
    /// Tries to open the mirror for each request until that succeeds. Returns `None` at shutdown.
    async fn open_on_request(
        &mut self,
        open: impl Fn() -> Result<MirrorWriter, PublishError>,
    ) -> Option<(MirrorWriter, OpenRequest)> {
        loop {
            let request = tokio::select! {
                biased;
                _ = &mut self.stopped => return None,
                request = self.requests.recv() => request?,
            };
            match open() {
                Ok(writer) => return Some((writer, request)),
                Err(error) => {
                    tracing::error!(%error, "cannot open the mirror that a local process requested");
                    let _ = request.send(Err(error.to_string()));
                }
            }
        }
    }

    /// Waits for work. A due heartbeat has priority: under constant writes an event is always ready, and
    /// readers treat a mirror without heartbeats as abandoned.
    async fn next<E>(&mut self, event: impl Future<Output = Option<E>>, heartbeat_due: Instant) -> Wakeup<E> {
        // Read the clock directly, because a timer fires only when this task yields to the runtime.
        if Instant::now() >= heartbeat_due {
            return Wakeup::Heartbeat;
        }
        tokio::select! {
            biased;
            _ = &mut self.stopped => Wakeup::Stop,
            Some(request) = self.requests.recv() => Wakeup::OpenRequest(request),
            event = event => event.map_or(Wakeup::Stop, Wakeup::Event),
            () = tokio::time::sleep_until(heartbeat_due.into()) => Wakeup::Heartbeat,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_heartbeat_does_not_wait_until_writes_pause() {
        let (_stop, stopped) = oneshot::channel();
        let (_open_requests, requests) = mpsc::channel(MAX_OPEN_REQUESTS);
        let mut inbox = Inbox { requests, stopped };
        let write = || std::future::ready(Some(()));
        let now = Instant::now();
        assert!(matches!(inbox.next(write(), now).await, Wakeup::Heartbeat));
        let later = now + Duration::from_secs(3600);
        assert!(matches!(inbox.next(write(), later).await, Wakeup::Event(())));
    }
}
