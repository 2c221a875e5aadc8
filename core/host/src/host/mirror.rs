//! The thread that keeps the host's mirror up to date, in a member as well as in an agent.
//!
//! The thread opens the mirror, writes its heartbeat and closes it at shutdown. A [`Source`] supplies the
//! data. The thread has its own runtime, so publishing and serving clients do not delay each other. Only the
//! member's shortcut publishes on another thread.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cfgstore_client::Message;
use cfgstore_mirror::{PublishError, Reader};
use cfgstore_proto::cfgstore::v1::StatusResponse;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_releases::Host;
use cfgstore_server_base::metrics::Registry;
use cfgstore_server_base::start_error::StartError;
use cfgstore_store::State;
use futures_util::future::OptionFuture;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, oneshot, watch};
use tonic::{Code, Status};

use super::lender::Lender;
use super::member_changes::are_mirrored_keys_unchanged_since;
use super::metrics::HostMetrics;
use super::mirror_writer::MirrorProgress;
use super::mirrors::Mirrors;
use super::rules::{LocalAccess, NO_RULE, Rules};
use super::shared::SharedHost;
use super::state::HostState;
use super::sync::Watcher;
use super::{pools, releases};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum number of queued calls of [`Mirror::ensure_open`]. Further callers wait.
const MAX_OPEN_REQUESTS: usize = 16;

type OpenRequest = oneshot::Sender<Result<(), String>>;

/// Supplies the data of the mirror. All methods run on the mirror thread and may block.
pub trait Source {
    /// What the source waits for.
    type Event;

    /// Creates the thread's runtime, with the drivers that this source needs.
    fn runtime() -> io::Result<Runtime>;

    /// Waits for the next event. Returning `None` stops the thread. Must be cancel-safe.
    fn next_event(&mut self) -> impl Future<Output = Option<Self::Event>>;

    /// Handles an event, usually by publishing changes.
    fn handle(&mut self, event: Self::Event, mirrors: &mut Mirrors);

    /// Returns whether the published data is known to be up to date.
    fn is_current(&self) -> bool;

    /// Does periodic work, such as retrying a failed publish. If `was_removed` is true, the mirror directory
    /// has disappeared and the source must publish a full copy.
    fn after_heartbeat(&mut self, was_removed: bool, mirrors: &mut Mirrors);

    /// Sets the keys and the rights again, because the users of sites have changed.
    fn sites_changed(&mut self, mirrors: &mut Mirrors);

    /// Completes pending work before the mirror is closed.
    fn finish(self, mirrors: &mut Mirrors);
}

/// The part of the mirror that a local process is known to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Reads {
    /// Only the files, as in release 0.6.0.
    #[default]
    Files,
    /// The journal too, as every client that sends frames does.
    Journal,
}

/// A handle through which services observe the mirror. Cheap to clone.
#[derive(Clone)]
pub struct Mirror {
    /// That of the main mirror.
    progress: Watcher<MirrorProgress>,
    host: Arc<SharedHost>,
    open_requests: mpsc::Sender<OpenRequest>,
}

impl Mirror {
    fn new(host: Arc<SharedHost>, open_requests: mpsc::Sender<OpenRequest>) -> Mirror {
        Mirror {
            progress: host.state.get().main.live.progress.watch(),
            host,
            open_requests,
        }
    }

    /// Returns the host's present state. This does no I/O, so what the scans have found may be a few seconds old.
    pub fn state(&self) -> Arc<HostState> {
        self.host.state.get()
    }

    /// Returns the counters of the host.
    #[inline]
    pub fn metrics(&self) -> &Arc<HostMetrics> {
        &self.host.metrics
    }

    /// Adds the metrics of the host to `registry`.
    pub fn register(&self, registry: &Registry) {
        registry.register(&self.host);
    }

    /// Returns the rules for local processes.
    #[inline]
    pub fn rules(&self) -> &Rules {
        &self.host.rules
    }

    /// Returns the roles of the host's access rules.
    pub fn rule_roles(&self) -> Vec<String> {
        self.host.rules.roles()
    }

    /// See [`SharedHost::look_up_accounts`].
    pub fn look_up_accounts(&self) {
        self.host.look_up_accounts();
    }

    /// Returns what distinguishes this host in a release.
    pub(crate) fn release_host(&self) -> &Host {
        &self.host.layout.release_host
    }

    /// Waits until the counts of the running releases include the requests that have ended.
    pub(crate) async fn counted(&self) {
        let mut counts = self.host.releases_counted.subscribe();
        // The first scan may have begun before the last request ended.
        for _ in 0..2 {
            if !self.state().main.live.releases.shown.get().steps.is_empty() {
                let _ = counts.changed().await;
            }
        }
    }

    /// Returns a channel that signals when a report should not wait for the next regular one. It never closes.
    pub fn news(&self) -> watch::Receiver<()> {
        self.host.news.subscribe()
    }

    /// Returns the revision of the files, or 0 before the first.
    #[expect(
        clippy::misnamed_getters,
        reason = "a host reports no revision that only the journal has"
    )]
    pub fn revision(&self) -> i64 {
        self.progress.get().files_revision
    }

    /// Returns the cluster id, and the revision of that cluster which the files of all the host's mirrors have reached.
    pub(crate) fn shown_everywhere(&self) -> (u64, i64) {
        let cluster_id = self.progress.get().cluster_id;
        let revision = |mirror: MirrorProgress| {
            if mirror.cluster_id == cluster_id {
                mirror.files_revision
            } else {
                0
            }
        };
        (
            cluster_id,
            self.state().progress().map(revision).min().unwrap_or(0),
        )
    }

    /// Opens the main mirror for reading.
    pub async fn reader(&self) -> Result<Reader, Status> {
        self.ensure_open().await.map_err(Status::unavailable)?;
        let dir = self.dir();
        let dir = dir.ok_or_else(|| Status::unavailable("the host has no space for its mirror"))?;
        Reader::open(&dir)
            .map_err(|error| Message::ending_in(&error, error.hint()).into_status(Code::Unavailable))
    }

    /// Returns a future that completes when the main mirror next changes.
    pub(crate) fn next_publication(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut progress = self.progress.clone();
        progress.see();
        // The host's state owns the sender, so the channel stays open.
        async move { progress.changed().await.unwrap_or_default() }
    }

    /// Ends the delay of revisions that change no key of the mirror, because a reader may wait for `revision`. If that
    /// reads only the files, their delay ends too.
    pub fn hurry(&self, revision: i64, reads: Reads) {
        self.host.hurry.notify_one();
        if reads == Reads::Files {
            self.hurry_files(&self.progress.get(), revision);
        }
    }

    fn hurry_files(&self, progress: &MirrorProgress, revision: i64) {
        if progress.revision < revision {
            self.host.skips_journal.store(true, Relaxed);
        } else if progress.files_revision < revision {
            self.host.files_awaited.notify_one();
        }
    }

    /// Waits until a reader sees `revision` in a mirror that `is_of_store` accepts, or until `gives_up`.
    async fn wait_until_shown(
        &self,
        revision: i64,
        reads: Reads,
        is_of_store: impl Fn(&MirrorProgress) -> bool,
        gives_up: impl Fn(&MirrorProgress) -> bool,
    ) {
        self.host.hurry.notify_one();
        let is_over = |now: &MirrorProgress| {
            let shown = match reads {
                Reads::Files => now.files_revision,
                Reads::Journal => now.revision,
            };
            let is_over = gives_up(now) || (is_of_store(now) && shown >= revision);
            // A publish of earlier changes may have used up the last request.
            if !is_over && reads == Reads::Files {
                self.hurry_files(now, revision);
            }
            is_over
        };
        // The host's state owns the sender, so the channel stays open.
        self.progress.clone().wait_until(is_over).await;
    }

    /// Returns the revision that a reader must wait for to see the keys of `state`. After nothing but locks, the
    /// mirror shows them already, under an older revision.
    pub fn revision_with_keys_of(&self, cluster_id: u64, state: &State) -> i64 {
        let shown = self.progress.get();
        if shown.cluster_id == cluster_id && are_mirrored_keys_unchanged_since(state, shown.revision) {
            shown.revision
        } else {
            state.revision()
        }
    }

    /// Waits until the files of the main mirror show `revision`.
    pub async fn reached(&self, revision: i64) {
        self.wait_until_shown(revision, Reads::Files, |_| true, |_| false)
            .await;
    }

    /// Returns `false` for a mirror on demand that no process has requested.
    pub fn is_kept(&self) -> bool {
        self.metrics().confirmed_boot_ms.load(Relaxed) != 0
    }

    /// Returns whether any of the host's mirrors cannot be published.
    pub fn is_failing(&self) -> bool {
        self.state().fails_to_publish()
    }

    /// Waits until the mirror's files show the revision in `written`, the response header of a write. Waits at most a
    /// second, and not at all if the mirror is failing or has not been opened.
    pub async fn wait_for_write(&self, written: &ResponseHeader) {
        self.wait_for_write_in(written, Reads::Files).await;
    }

    /// Like [`Mirror::wait_for_write`], for the part of the mirror that the writer reads.
    pub async fn wait_for_write_in(&self, written: &ResponseHeader, reads: Reads) {
        const WAIT_MAX: Duration = Duration::from_secs(1);
        let began = Instant::now();
        let is_idle = |progress: &MirrorProgress| progress.failing || progress.generation == 0;
        let is_of_store = |progress: &MirrorProgress| progress.cluster_id == written.cluster_id;
        let shown = self.wait_until_shown(written.revision, reads, is_of_store, is_idle);
        // The write has succeeded even if the mirror is late.
        let _ = tokio::time::timeout(WAIT_MAX, shown).await;
        let now = self.progress.get();
        if now.cluster_id == written.cluster_id {
            self.metrics().known_revision.fetch_max(written.revision, Relaxed);
        }
        if !is_idle(&now) {
            self.metrics().write_visible.record(began.elapsed());
        }
    }

    /// Returns the mirror directory, or `None` if it has not been created yet. The path can change if the
    /// directory is removed.
    pub fn dir(&self) -> Option<PathBuf> {
        self.state().main.directory.clone()
    }

    /// Opens a mirror that is kept on demand, and waits until it is published or publishing has failed.
    pub async fn ensure_open(&self) -> Result<(), String> {
        if self.state().main.directory.is_some() {
            return Ok(());
        }
        let exited = || "the mirror thread has exited".to_owned();
        let (request, response) = oneshot::channel();
        self.open_requests.send(request).await.map_err(|_| exited())?;
        response.await.unwrap_or_else(|_| Err(exited()))
    }

    /// Returns the response to `Agent/Status`, without the details that only a member or only an agent knows.
    pub fn status(&self, data_dir: &Path, access: &LocalAccess) -> StatusResponse {
        let version = env!("CARGO_PKG_VERSION").to_owned();
        // The progress is read first, so that the main mirror's directory is not older than its revision.
        let main = self.progress.get();
        let state = self.state();
        let mirror = match access {
            LocalAccess::Owner | LocalAccess::Group => Some(&state.main),
            LocalAccess::Rule(rule) => state.mirror_of_rule(rule),
            LocalAccess::Refused => None,
        };
        let Some(mirror) = mirror else {
            return StatusResponse {
                version,
                last_error: NO_RULE.to_owned(),
                ..StatusResponse::default()
            };
        };
        let progress = match access {
            LocalAccess::Rule(_) => mirror.live.progress.get(),
            _ => main,
        };
        let sites = (*access == LocalAccess::Owner).then_some(&state.site_status);
        StatusResponse {
            is_never_restored: state.agent_rights.as_ref().is_some_and(|it| it.restore.is_none()),
            site_users_digest: sites.map(|sites| sites.digest),
            site_users_error: sites.and_then(|sites| sites.delay.clone()).unwrap_or_default(),
            version,
            data_dir: data_dir.display().to_string(),
            mirror_dir: mirror.directory.clone().unwrap_or_default().display().to_string(),
            revision: progress.revision,
            mirror_generation: progress.generation,
            member_id: 0,
            pid: std::process::id(),
            mirror_revision: progress.revision,
            last_error: mirror
                .refusal
                .clone()
                .or(progress.last_error())
                .or(main.last_error())
                .unwrap_or_default(),
            last_error_code: String::new(),
            publish_failed: progress.publish_failed || main.publish_failed,
        }
    }
}

/// When the mirror is opened.
pub enum Opening {
    /// The thread's start waits for it.
    AtStart,
    /// At the first call of [`Mirror::ensure_open`].
    OnDemand,
    /// Each such call fails with this reason. The mirrors and the saved copies of an earlier server stay as they are.
    Never(String),
}

/// The running thread.
pub struct MirrorThread {
    mirror: Mirror,
    lender: Arc<Lender<Mirrors>>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl MirrorThread {
    /// Starts the thread, which opens the mirror and then calls `new_source`. `opening` says when.
    ///
    /// A lack of space for the mirror is not an error here, because publishing is retried.
    pub async fn start<S: Source>(
        host: Arc<SharedHost>,
        opening: Opening,
        new_source: impl FnOnce(&mut Mirrors) -> S + Send + 'static,
    ) -> Result<MirrorThread, StartError> {
        let failed = |source| StartError::Thread {
            what: "the mirror thread",
            source,
        };
        let opened = host.clone();
        let (open_requests, requests) = mpsc::channel(MAX_OPEN_REQUESTS);
        let (stop, stopped) = oneshot::channel();
        let (started, starting) = oneshot::channel();
        let lender = Arc::new(Lender::default());
        let lending = lender.clone();
        let body = move || {
            // Created on this thread, because a runtime must not be dropped inside another runtime.
            let runtime = match S::runtime() {
                Ok(runtime) => runtime,
                Err(error) => return drop(started.send(Err(failed(error)))),
            };
            runtime.spawn(pools::scan_periodically(opened.clone()));
            runtime.spawn(releases::count_requests(opened.clone()));
            let open = || Mirrors::open(&opened);
            let mut inbox = Inbox { requests, stopped };
            runtime.block_on(async {
                match opening {
                    Opening::AtStart => match open() {
                        Ok(mirrors) => {
                            run(inbox, mirrors, lending, new_source, |_| {
                                drop(started.send(Ok(())))
                            })
                            .await
                        }
                        Err(error) => drop(started.send(Err(error.into()))),
                    },
                    Opening::OnDemand => {
                        let _ = started.send(Ok(()));
                        if let Some((mirrors, request)) = inbox.open_on_request(open).await {
                            run(inbox, mirrors, lending, new_source, |mirrors| {
                                respond(request, mirrors)
                            })
                            .await;
                        }
                    }
                    Opening::Never(reason) => {
                        let _ = started.send(Ok(()));
                        while let Some(request) = inbox.next_request().await {
                            let _ = request.send(Err(reason.clone()));
                        }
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
            mirror: Mirror::new(host, open_requests),
            lender,
            stop,
            thread,
        })
    }

    /// Returns the handle through which other threads use the mirror.
    pub fn mirror(&self) -> &Mirror {
        &self.mirror
    }

    /// Returns the lender that has the mirrors while the thread is idle.
    pub fn lender(&self) -> &Arc<Lender<Mirrors>> {
        &self.lender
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
    mirrors: Mirrors,
    lender: Arc<Lender<Mirrors>>,
    new_source: impl FnOnce(&mut Mirrors) -> S,
    on_ready: impl FnOnce(&Mirrors),
) {
    let mut mirrors = Box::new(mirrors);
    let mut source = new_source(&mut mirrors);
    let mut heartbeat_due = heartbeat(&mut source, &mut mirrors);
    on_ready(&mirrors);
    let host = mirrors.host.clone();
    loop {
        let (files_due, next) = (
            mirrors.files_due(),
            inbox.next(source.next_event(), heartbeat_due),
        );
        let waiting = async {
            tokio::select! {
                biased;
                wakeup = next => wakeup,
                () = host.files_awaited.notified() => Wakeup::Files,
                Some(()) = OptionFuture::from(files_due.map(|due| tokio::time::sleep_until(due.into()))) => Wakeup::Files,
            }
        };
        let wakeup;
        (mirrors, wakeup) = lender.lend_while(mirrors, waiting).await;

        match wakeup {
            Wakeup::Event(event) => {
                source.handle(event, &mut mirrors);
                if mirrors.has_unsaved_rights {
                    mirrors.save(false);
                }
            }
            Wakeup::Files => mirrors.write_files(),
            Wakeup::Heartbeat if mirrors.is_displaced() => break,
            Wakeup::Heartbeat => {
                if mirrors.follow_sites() {
                    source.sites_changed(&mut mirrors);
                }
                heartbeat_due = heartbeat(&mut source, &mut mirrors);
            }
            // The request arrived while the mirror was being opened, or there is no space for the mirror.
            Wakeup::OpenRequest(request) => respond(request, &mirrors),
            Wakeup::Stop => break,
        }
        // Under constant events, the timer never gets its turn.
        if mirrors.files_due().is_some_and(|due| Instant::now() >= due) {
            mirrors.write_files();
        }
    }
    // An agent would save its last copy into the directory of its successor.
    if !mirrors.is_displaced() {
        let is_current = source.is_current();
        source.finish(&mut mirrors);
        mirrors.save(is_current);
    }
    mirrors.close();
}

/// Writes a heartbeat and returns the time of the next one.
fn heartbeat(source: &mut impl Source, mirrors: &mut Mirrors) -> Instant {
    let was_removed = !mirrors.heartbeat(source.is_current());
    source.after_heartbeat(was_removed, mirrors);
    mirrors.save(source.is_current());
    mirrors.scan_usage();
    // The interval starts after this work, so that slow heartbeats cannot starve events.
    Instant::now() + HEARTBEAT_INTERVAL
}

fn respond(request: OpenRequest, mirrors: &Mirrors) {
    // The client may have disconnected.
    let _ = request.send(mirrors.main.last_error().map_or(Ok(()), Err));
}

/// Receives the messages that other threads send to the mirror thread.
struct Inbox {
    requests: mpsc::Receiver<OpenRequest>,
    stopped: oneshot::Receiver<()>,
}

enum Wakeup<E> {
    Event(E),
    /// The files must get the journals' changes.
    Files,
    Heartbeat,
    OpenRequest(OpenRequest),
    Stop,
}

impl Inbox {
    /// Waits for a request to open the mirror. Returns `None` at shutdown.
    async fn next_request(&mut self) -> Option<OpenRequest> {
        tokio::select! {
            biased;
            _ = &mut self.stopped => None,
            request = self.requests.recv() => request,
        }
    }

    /// Tries to open the mirror for each request until that succeeds. Returns `None` at shutdown.
    async fn open_on_request(
        &mut self,
        open: impl Fn() -> Result<Mirrors, PublishError>,
    ) -> Option<(Mirrors, OpenRequest)> {
        loop {
            let request = self.next_request().await?;
            match open() {
                Ok(mirrors) => return Some((mirrors, request)),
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
    use crate::host::rules::Rules;
    use cfgstore_server_base::config::HostConfig;

    #[test]
    fn the_status_and_a_publish_do_not_wait_for_each_other() {
        const ROUNDS: i64 = 200_000;
        let dir = tempfile::tempdir().unwrap();
        let mut config = HostConfig::new(dir.path());
        config.mirror_dir = Some(dir.path().join("mirror"));
        let host = SharedHost::new(&config, &Rules::load(&config).unwrap());
        let mirror = Mirror::new(host, mpsc::channel(1).0);
        let main = mirror.state().main.live.clone();

        // The threads are not joined, so that a deadlock fails the test instead of hanging it.
        let (finished, result) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            while mirror.status(Path::new("/"), &LocalAccess::Owner).revision < ROUNDS {}
            finished.send(()).unwrap();
        });
        std::thread::spawn(move || {
            for revision in 1..=ROUNDS {
                main.progress.update(|progress| progress.revision = revision);
            }
        });

        assert_eq!(result.recv_timeout(Duration::from_secs(120)), Ok(()));
    }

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
