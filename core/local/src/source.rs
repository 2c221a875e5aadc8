//! The mirror of one store, and the connections to its agent.

mod follow;
mod outage;
mod saved;
#[cfg(test)]
mod tests;

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::host::{HostPaths, explain_denial};
use cfgstore_client::{
    Address, AgentStatus, Error, ErrorKind, LiveKeyring, Options, RequireEndpoints, SecuritySettings, cause,
    join_token, on_spare_stack, trust,
};
use cfgstore_mirror::{GenerationChanges, ReadError, Reader, Snapshot};

use crate::error::from_mirror;
use outage::Outage;
pub use outage::{Dependency, is_outage};

/// An agent counts as dead after this many milliseconds without a heartbeat. It sends one every second.
pub const SILENT_MS: u64 = 3_000;
/// Interval between staleness checks. It equals the interval between an agent's heartbeats.
pub(crate) const CHECK_EVERY_MS: u64 = 1_000;
/// Timeout for a status request to an agent that this process cannot start or does not depend on.
const STATUS_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum number of cached connections, one for each timeout.
const MAX_CLIENTS: usize = 4;

/// Settings for opening a [`Source`].
pub struct Settings {
    /// The store's address, in the syntax of [`Address::parse`]. Members are reached through an agent.
    pub endpoints: String,
    /// The settings for TLS and the login.
    pub security: SecuritySettings,
    /// The data directory. If `None`, the client core chooses it.
    pub data_dir: Option<PathBuf>,
    /// The mirror's directory, or a link to it. If `None`, it is `mirror` next to the socket.
    pub mirror_dir: Option<PathBuf>,
    /// The server binary to start. If `None`, the client core searches for it.
    pub cfgstored: Option<PathBuf>,
    /// The seed that an agent serves until a member responds. If `None`, the agent's environment decides.
    pub seed: Option<PathBuf>,
    /// The keyring that seals written values and opens read values.
    pub keyring: Option<Arc<LiveKeyring>>,
    /// The name of this process in the store's history and logs.
    pub client_name: String,
    /// Whether to start the embedded store or the agent if it is not running.
    pub autostart: bool,
    /// Whether a start of the embedded store logs a warning.
    pub require_endpoints: RequireEndpoints,
}

/// Follows the mirror of one store on behalf of one thread at a time. It starts no thread.
#[derive(Clone)]
pub struct Source {
    /// One client for each call timeout. The most recently used one is last.
    clients: Vec<Client>,
    options: Options,
    /// The options for the agent that publishes the mirror, if that is not the server of `options`.
    private_agent: Option<Options>,
    mode: Mode,
    /// The directory of the mirror that was last located, or a link to it.
    mirror_path: PathBuf,
    reader: Option<Reader>,
    /// `None` before the first read, and while the source is parked.
    snapshot: Option<Arc<Snapshot>>,
    may_park: bool,
    is_parked: bool,
    /// Whether to wait for a running agent to replace a missing mirror, because reads have no other source.
    waits_for_mirror: bool,
    /// The mirror that the agent kept reporting during such a wait. It is not awaited again.
    invisible_mirror: Option<PathBuf>,
    view: u64,
    next_check_ms: u64,
    /// Whether that check looks for another mirror, although the open one has not fallen silent yet.
    expects_successor: bool,
    stale_ms: u64,
    restart_not_before: Option<Instant>,
    /// When a process that reads a saved copy may ask the server again.
    next_attempt: Option<Instant>,
    /// Why the newest generation could not be read.
    last_error: Option<String>,
    /// The error that the agent last reported, or the reason why it could not be restarted.
    agent_error: Option<String>,
    data_dir: PathBuf,
    socket: PathBuf,
    outage: Outage,
    is_shared: bool,
}

/// Describes the current snapshot, so that a caller can check cheaply whether it is still the newest.
pub struct View {
    /// The mirror's word that announces changes, to be loaded atomically. It is valid until the next [`Source::advance`],
    /// even one that fails.
    pub word: *const u64,
    /// The value of `word` when the view was taken.
    pub seen: u64,
    /// Sequence number of the snapshot. Within one source, equal numbers mean the same snapshot.
    pub number: u64,
    /// Revision of the snapshot.
    pub revision: i64,
    /// The store that the snapshot belongs to.
    pub cluster_id: u64,
    /// The time at which to advance again even if `word` is unchanged, in milliseconds of the caller's clock.
    pub check_at_ms: u64,
    /// Milliseconds since the snapshot was last known to be current, as of the last check. It is `u64::MAX`
    /// if that was never known.
    pub stale_ms: u64,
    /// Whether the withdrawal of a release would have reached this view. Otherwise reads must not use candidates.
    pub is_confirmed: bool,
}

/// The last heartbeat of a mirror's publisher.
pub struct Heartbeat {
    /// The process id that the publisher reports, or 0 if there is no publisher.
    pub publisher_pid: u32,
    /// Milliseconds since the heartbeat, or `u64::MAX` if there has been no heartbeat.
    pub silent_ms: u64,
}

impl Heartbeat {
    fn of(reader: &Reader) -> Heartbeat {
        Heartbeat {
            publisher_pid: reader.publisher_pid(),
            silent_ms: millis(reader.silence()),
        }
    }
}

impl Source {
    /// Validates the settings. The mirror and the connections are opened on first use. The source can
    /// [park](Source::park), so it must stay on one thread.
    pub fn new(settings: Settings) -> Result<Source, Error> {
        let (tls, credentials) = on_spare_stack(|| settings.security.resolve())?;
        let address = match Address::parse_with(&settings.endpoints, &tls)? {
            // Reads come from this host's memory, so members are always reached through an agent.
            Address::Members(members) => Address::Agent(members),
            address => address,
        };
        let options = Options {
            address,
            tls,
            credentials,
            data_dir: settings.data_dir,
            mirror_dir: settings.mirror_dir,
            autostart: settings.autostart,
            require_endpoints: settings.require_endpoints,
            cfgstored: settings.cfgstored,
            seed: settings.seed,
            keyring: settings.keyring,
            client_name: settings.client_name,
            ..Options::default()
        };
        Ok(Source {
            waits_for_mirror: true,
            may_park: true,
            ..on_spare_stack(|| Source::with_options(options, Mode::NoThread))?
        })
    }

    /// Creates a source for a client's options. `mode` applies to the connections to the agent.
    pub fn with_options(options: Options, mode: Mode) -> Result<Source, Error> {
        let socket = match &options.address {
            Address::Unix(socket) => socket.clone(),
            _ => options.host_paths().socket(),
        };
        // The mirrors of a shared server are those of unix users, not those of the store's users.
        let needs_agent =
            options.credentials.is_some() && matches!(options.address, Address::Embedded | Address::Unix(_));
        let private_agent = needs_agent.then(|| Options {
            address: Address::SocketAgent(std::path::absolute(&socket).unwrap_or_else(|_| socket.clone())),
            ..options.clone()
        });
        // Report invalid options now, not on first use.
        Client::new(options.clone(), mode)?;
        Ok(Source {
            socket,
            is_shared: options.address != Address::Embedded
                || RequireEndpoints::is_met_by_joining(options.host_paths().data_dir()),
            data_dir: options.host_paths().data_dir().to_path_buf(),
            clients: Vec::new(),
            options,
            mode,
            private_agent,
            mirror_path: PathBuf::new(),
            reader: None,
            snapshot: None,
            may_park: false,
            is_parked: false,
            waits_for_mirror: false,
            invisible_mirror: None,
            view: 0,
            next_check_ms: 0,
            expects_successor: false,
            stale_ms: 0,
            restart_not_before: None,
            next_attempt: None,
            last_error: None,
            agent_error: None,
            outage: Outage::default(),
        })
    }

    /// Returns the options of its clients.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns a client whose calls are bounded by `timeout`.
    pub fn client(&mut self, timeout: Duration) -> Result<Client, Error> {
        let found = self
            .clients
            .iter()
            .position(|client| client.options().call_timeout == timeout);
        let client = match found {
            Some(index) => self.clients.remove(index),
            None => {
                let options = Options {
                    call_timeout: timeout,
                    ..self.options.clone()
                };
                Client::new(options, self.mode)?
            }
        };
        if self.clients.len() == MAX_CLIENTS {
            self.clients.remove(0);
        }
        self.clients.push(client.clone());
        Ok(client)
    }

    /// Returns a client of the server that publishes the mirror.
    fn publisher(&mut self, timeout: Duration) -> Result<Client, Error> {
        match &self.private_agent {
            Some(agent) => Client::new(
                Options {
                    call_timeout: timeout,
                    autostart: self.options.autostart,
                    ..agent.clone()
                },
                self.mode,
            ),
            None => self.client(timeout),
        }
    }

    /// Sets `mirror_path` to the mirror that is meant for this process.
    fn locate(&mut self) {
        self.mirror_path = match self.private_agent.as_ref().unwrap_or(&self.options) {
            agent if agent.has_private_agent() => agent.host_paths().mirror_link(),
            _ => {
                // An agent's socket and the links to its mirrors are in the same directory.
                let paths = HostPaths::new(self.socket.with_file_name(""));
                paths
                    .own_link(self.options.mirror_dir.as_deref())
                    .or_else(|| rule_link_beside(self.options.mirror_dir.as_deref()?))
                    .or_else(|| self.options.mirror_dir.clone())
                    .unwrap_or_else(|| paths.mirror_link())
            }
        };
    }

    /// Returns whether the store met `require_endpoints` when this source was created.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Until the host has joined the token's cluster, a mirror can only be that of another store.
    fn awaits_join(&self) -> bool {
        self.options.address == Address::Embedded && join_token::is_set() && {
            let paths = HostPaths::new(&self.data_dir);
            !paths.has_joined() || join_token::of_other_cluster(&paths).is_some()
        }
    }

    /// Returns whether the server has access rules. Only root and the server's user can find that out.
    pub fn has_rules(&self) -> bool {
        let dir = match &self.options.address {
            // The socket may be outside the data directory.
            Address::Unix(_) => self
                .without_autostart()
                .client(STATUS_TIMEOUT)
                .and_then(|client| client.agent_status())
                .ok()
                .flatten()
                .map(|agent| agent.data_dir),
            _ => None,
        };
        !HostPaths::new(dir.unwrap_or_else(|| self.socket.with_file_name("")))
            .rule_links()
            .is_empty()
    }

    /// Returns the snapshot that reads see, or `None` before the first [`Source::advance`] and while parked. After
    /// [`Source::preview`], call [`Source::resume`] first.
    pub fn snapshot(&self) -> Option<&Arc<Snapshot>> {
        self.snapshot.as_ref()
    }

    /// Lets the agent free the snapshot once it is outdated, unless the caller keeps a reference to it. The word of the
    /// last [`View`] stays valid. Returns whether the source is parked; that of a small mirror never is.
    pub fn park(&mut self) -> bool {
        if self.follows_reader() && self.reader.as_mut().is_some_and(Reader::park) {
            (self.snapshot, self.is_parked) = (None, true);
        }
        self.is_parked
    }

    /// After an error, or if it is not the reader's, the snapshot is the last good one, and nothing could replace it.
    #[inline]
    fn follows_reader(&self) -> bool {
        let both = self
            .reader
            .as_ref()
            .and_then(Reader::held)
            .zip(self.snapshot.as_ref());
        self.last_error.is_none() && both.is_some_and(|(held, own)| Arc::ptr_eq(held, own))
    }

    /// Moves to the newest view without making its snapshot, if that is [possible](Reader::preview). Returns the view's
    /// number, its [`View::seen`] and its changes. It must follow [`Source::hold`].
    #[inline]
    pub fn preview(&mut self) -> Option<(u64, u64, GenerationChanges<'_>)> {
        self.follows_reader().then_some(())?;
        let (seen, changed) = self.reader.as_mut()?.preview()?;
        self.view += 1;
        Some((self.view, seen, changed))
    }

    /// Like [`Source::hold`], and makes the view's snapshot available.
    #[inline]
    pub fn resume(&mut self) -> Option<u64> {
        self.hold()?;
        if let Some(opened) = self.reader.as_mut().and_then(Reader::open_previewed) {
            self.snapshot = opened.ok();
        }
        self.snapshot.is_some().then_some(self.view)
    }

    /// Ends the parking. Returns the number of the view, or `None` if the caller must advance to get one.
    #[inline]
    pub fn hold(&mut self) -> Option<u64> {
        if std::mem::take(&mut self.is_parked) {
            self.snapshot = self.reader.as_mut().and_then(Reader::resume).cloned();
        }
        self.snapshot.is_some().then_some(self.view)
    }

    /// Makes the next [`Source::advance`] check the mirror's age, even if that is not due yet.
    pub fn check_early(&mut self) {
        self.next_check_ms = 0;
    }

    /// Makes the next [`Source::advance`] leave a deleted mirror at once. Nobody retires that of a killed server.
    pub fn expect_successor(&mut self) {
        self.check_early();
        self.expects_successor = true;
    }

    /// Returns the mirror's directory, once the mirror is open.
    pub fn mirror_dir(&self) -> Option<&Path> {
        self.reader.as_ref().map(Reader::dir)
    }

    /// Returns the data directory and the agent's socket.
    pub fn paths(&self) -> (&Path, &Path) {
        (&self.data_dir, &self.socket)
    }

    /// Opens the mirror if it exists and is readable. This never starts an agent or waits, so the interrupt
    /// check does not run.
    pub fn peek(&mut self) {
        self.resume();
        // The first read of a client with a password checks it, which may wait.
        if self.reader.is_none() && self.options.credentials.is_none() && !self.awaits_join() {
            self.locate();
            match open(&self.mirror_path) {
                Ok(reader) => self.reader = Some(reader),
                Err(error) => self.last_error = Some(error.message),
            }
        }
        if self.snapshot.is_none() && self.reader.as_ref().is_some_and(|reader| reader.generation() > 0) {
            let _ = self.show_newest();
        }
    }

    /// Returns the publisher's last heartbeat.
    ///
    /// If the open mirror has been replaced, this also checks the replacement. It does not switch to it,
    /// because the caller's [`View`] points into the open mirror.
    pub fn heartbeat(&self) -> Heartbeat {
        let Some(current) = &self.reader else {
            return Heartbeat {
                publisher_pid: 0,
                silent_ms: u64::MAX,
            };
        };
        let is_retired = current.is_retired();
        let current = Heartbeat::of(current);
        let may_be_replaced = is_retired || current.silent_ms > CHECK_EVERY_MS;
        let successor = may_be_replaced.then(|| open(&self.mirror_path).ok()).flatten();
        match successor.as_ref().map(Heartbeat::of) {
            Some(successor) if successor.silent_ms < current.silent_ms => successor,
            _ => current,
        }
    }

    /// Returns why reads do not see the newest generation, or why the agent cannot publish one.
    pub fn last_error(&self) -> Option<&str> {
        self.last_error.as_deref().or(self.agent_error.as_deref())
    }

    /// Updates [`Source::last_error`] from the agent, because the mirror does not record publishing errors.
    ///
    /// A silent agent is skipped if the request would start it; only reads do that. A failed request is
    /// ignored.
    pub fn refresh_last_error(&mut self) {
        if self.starts_the_store() && self.is_silent() {
            return;
        }
        let agent = self.run_with_breaker(Dependency::Agent, STATUS_TIMEOUT, |source, limit| {
            source.publisher(limit)?.agent_status()
        });
        if let Ok(Some(agent)) = agent {
            self.record_agent_error(agent);
        }
    }

    fn is_silent(&mut self) -> bool {
        if self.reader.is_some() {
            return self.heartbeat().silent_ms >= SILENT_MS;
        }
        // A client with a password keeps no mirror open before its first read.
        self.locate();
        !open(&self.mirror_path).is_ok_and(|reader| Heartbeat::of(&reader).silent_ms < SILENT_MS)
    }

    fn record_agent_error(&mut self, agent: AgentStatus) {
        self.agent_error = (!agent.last_error.is_empty()).then_some(agent.last_error);
    }

    pub(crate) fn disconnect(&mut self) {
        self.clients.clear();
    }

    pub(crate) fn without_autostart(&self) -> Source {
        let mut source = self.clone();
        source.disconnect();
        source.options.autostart = false;
        source
    }

    #[inline]
    pub(crate) fn watched_word(&self) -> Option<u64> {
        self.reader.as_ref().map(Reader::watched_word)
    }

    pub(crate) fn staleness(&self) -> Option<Duration> {
        self.reader.as_ref()?.heartbeat_age()
    }

    fn revision(&self) -> i64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.revision())
    }

    /// Returns 0 if there is no snapshot.
    fn cluster_id(&self) -> u64 {
        self.snapshot.as_ref().map_or(0, |snapshot| snapshot.cluster_id())
    }
}

/// Searches for the link of this process's rule, if `mirror` is the main link of a data directory.
fn rule_link_beside(mirror: &Path) -> Option<PathBuf> {
    let paths = HostPaths::new(mirror.parent()?);
    (paths.mirror_link() == mirror).then(|| paths.own_link(None))?
}

/// Opens a mirror, unless an untrusted user could have created it.
fn open(path: &Path) -> Result<Reader, Error> {
    trust::check(path).map_err(|untrusted| {
        let message = format!("the mirror at {} is not trusted: {untrusted}", path.display());
        Error::new(ErrorKind::Denied, message)
    })?;
    Reader::open(path).map_err(|error| match error {
        ReadError::Denied { .. } => {
            let message = cause!("no permission to read {}", path.display()).because(explain_denial(path));
            Error::new(ErrorKind::Denied, message)
        }
        error => from_mirror(&error),
    })
}

/// Converts an age to milliseconds. An unknown age becomes `u64::MAX`.
fn millis(age: Option<Duration>) -> u64 {
    age.map_or(u64::MAX, |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX))
}

fn no_reader() -> Error {
    Error::new(
        ErrorKind::Internal,
        "a read came before the mirror was opened; please report it",
    )
}

/// Converts a setting to a path. An empty setting counts as not set.
pub fn path_setting(bytes: &[u8]) -> Option<PathBuf> {
    (!bytes.is_empty()).then(|| PathBuf::from(OsStr::from_bytes(bytes)))
}
