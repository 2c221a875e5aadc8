//! The asynchronous client.

mod attempts;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::v1::FencingLock;
use cfgstore_proto::etcdserverpb as pb;
use tokio::time::Instant;
use tonic::codegen::http::HeaderMap;

use crate::data::keyspace::Keyspace;
use crate::error::{Error, Result};
use crate::fork::SocketFd;
use crate::settings::options::{LONGEST_WAIT, Options};
use crate::transport::connection::Connection;
use crate::transport::connections::Connections;
use crate::transport::pin::ClusterPin;
use crate::violations::Violations;

const NAMES_CALL_RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// An asynchronous client. Cheap to clone; clones share one connection. Nothing is connected before the first
/// call. Every call ends within [`Options::call_timeout`].
///
/// A read is retried until its deadline, on another member if there is one. A write is retried only if the
/// earlier attempt definitely had no effect. Otherwise its error has
/// [`maybe_committed`](Error::maybe_committed) set.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    metadata: Option<Arc<HeaderMap>>,
    keyspace: Arc<Keyspace>,
    fence: Option<Arc<[FencingLock]>>,
}

struct Shared {
    options: Options,
    connections: Connections,
    /// Cluster id in the last write response, or 0 before the first.
    cluster_id: AtomicU64,
    /// Set by [`Client::store_revision`], so that it causes only one refusal in the audit log.
    revision_key_is_denied: AtomicBool,
    /// When a server last lacked the call for writes by name.
    names_call_missing_at: Mutex<Option<Instant>>,
    /// Whether the runtime keeps running between calls, which lease renewal requires.
    always_driven: bool,
    /// The file in which all held locks are marked, so that they need only one descriptor for it.
    lock_holders: Mutex<Weak<SocketFd>>,
    /// Has a receiver for each lease that is being revoked in the background. It never sends a value.
    revocations: tokio::sync::watch::Sender<()>,
}

impl Client {
    /// Creates a client for a continuously running tokio runtime. Fails only if the options are invalid.
    pub fn new(options: Options) -> Result<Client> {
        Client::with_driver(options, true)
    }

    /// Like [`Client::new`], but treats servers outside `cluster` as unreachable. A call fails immediately if
    /// no member is reachable, so the caller must retry.
    pub fn pinned_to(options: Options, cluster: ClusterPin) -> Result<Client> {
        let connections = Connections::new(&options, true)
            .pinned_to(cluster)
            .without_retries();
        Client::with_connections(options, connections, true)
    }

    pub(crate) fn with_driver(options: Options, always_driven: bool) -> Result<Client> {
        let connections = Connections::new(&options, always_driven);
        Client::with_connections(options, connections, always_driven)
    }

    fn with_connections(options: Options, connections: Connections, always_driven: bool) -> Result<Client> {
        let keyspace = Keyspace::new(options.prefix.clone())?.with_keyring(options.keyring.clone());
        if options.has_private_agent() {
            crate::settings::trust::check_private(options.host_paths().data_dir())?;
        }
        if connections.endpoints().is_empty() {
            return Err(Error::invalid("the address names no member"));
        }
        Ok(Client {
            shared: Arc::new(Shared {
                options,
                connections,
                cluster_id: AtomicU64::new(0),
                revision_key_is_denied: AtomicBool::new(false),
                names_call_missing_at: Mutex::default(),
                always_driven,
                lock_holders: Mutex::default(),
                revocations: tokio::sync::watch::Sender::new(()),
            }),
            metadata: None,
            keyspace: Arc::new(keyspace),
            fence: None,
        })
    }

    /// Returns a client that shares this one's connection and login, and adds `metadata` to its calls, watches
    /// and locks. A token in `metadata` replaces the client's own, and is not renewed.
    pub fn with_metadata(&self, metadata: HeaderMap) -> Client {
        Client {
            metadata: Some(Arc::new(metadata)),
            ..self.clone()
        }
    }

    /// Returns a client that shares this one's connection and options, but neither seals nor decrypts values.
    pub fn as_stored(&self) -> Client {
        Client {
            keyspace: Arc::new(self.keyspace().clone().with_keyring(None)),
            ..self.clone()
        }
    }

    /// Makes this handle's transactions, writes by name, expiries, counters, rollbacks and publications depend on locks.
    /// After the loss of one, they store nothing and fail with [`ErrorKind::LockLost`](crate::ErrorKind::LockLost).
    pub fn fenced(self, locks: Vec<FencingLock>) -> Client {
        Client {
            fence: (!locks.is_empty()).then(|| locks.into()),
            ..self
        }
    }

    pub(crate) fn fence(&self) -> &[FencingLock] {
        self.fence.as_deref().unwrap_or_default()
    }

    /// Returns the client's options.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Returns the id of the cluster that served the last write, or 0 if unknown. The cluster behind an
    /// address can change, and revisions of different clusters are not comparable.
    pub fn cluster_id(&self) -> u64 {
        self.shared.cluster_id.load(Ordering::Relaxed)
    }

    pub(crate) fn record_cluster_id(&self, header: Option<&pb::ResponseHeader>) {
        let id = header.map_or(0, |header| header.cluster_id);
        self.shared.cluster_id.store(id, Ordering::Relaxed);
    }

    pub(crate) fn revision_key_is_denied(&self) -> &AtomicBool {
        &self.shared.revision_key_is_denied
    }

    /// Returns false for a while after a server has lacked the call for writes by name. It may be upgraded meanwhile.
    pub(crate) fn may_have_names_call(&self) -> bool {
        let missing_at = self.shared.names_call_missing_at.lock().ignore_poison();
        missing_at.is_none_or(|missing_at| missing_at.elapsed() >= NAMES_CALL_RETRY_INTERVAL)
    }

    pub(crate) fn note_missing_names_call(&self) {
        *self.shared.names_call_missing_at.lock().ignore_poison() = Some(Instant::now());
    }

    /// Returns a client for calls that need no user. They work while no member is available for a login.
    pub(crate) fn without_login(&self) -> Result<Client> {
        if self.options().credentials.is_none() {
            return Ok(self.clone());
        }
        let connections = Connections::new(self.options(), self.always_driven()).without_login();
        Client::with_connections(self.options().clone(), connections, self.always_driven())
    }

    pub(crate) fn keyspace(&self) -> &Keyspace {
        &self.keyspace
    }

    pub(crate) fn connections(&self) -> &Connections {
        &self.shared.connections
    }

    /// See [`Connections::shared`].
    pub(crate) async fn shared_connection(&self, deadline: Instant) -> Result<Connection> {
        let connection = self.connections().shared(deadline).await?;
        Ok(connection.with_metadata(self.metadata.clone()))
    }

    /// See [`Connections::dedicated`].
    pub(crate) async fn dedicated_connection(&self, deadline: Instant) -> Result<Connection> {
        let connection = self.connections().dedicated(deadline).await?;
        Ok(connection.with_metadata(self.metadata.clone()))
    }

    /// See [`Connections::take_spare`].
    pub(crate) async fn spare_connection(&self, deadline: Instant) -> Option<Connection> {
        let connection = self.connections().take_spare(deadline).await?;
        Some(connection.with_metadata(self.metadata.clone()))
    }

    pub(crate) fn lock_holders(&self) -> &Mutex<Weak<SocketFd>> {
        &self.shared.lock_holders
    }

    pub(crate) fn revocations(&self) -> &tokio::sync::watch::Sender<()> {
        &self.shared.revocations
    }

    pub(crate) fn always_driven(&self) -> bool {
        self.shared.always_driven
    }

    /// Returns the deadline of a call that starts now.
    pub(crate) fn deadline(&self) -> Instant {
        self.deadline_after(Duration::ZERO)
    }

    /// Like `deadline`, for a call that may also block on the server for `wait`.
    pub(crate) fn deadline_after(&self, wait: Duration) -> Instant {
        Instant::now()
            + self
                .shared
                .options
                .call_timeout
                .saturating_add(wait)
                .min(LONGEST_WAIT)
    }

    /// Connects and checks the credentials now instead of at the first call. Fails with
    /// [`ErrorKind::Unauthenticated`](crate::ErrorKind::Unauthenticated) if the server rejects them.
    pub async fn login(&self) -> Result<()> {
        if self.options().credentials.is_some() {
            self.connections().shared_for_stream(self.deadline()).await?;
        }
        Ok(())
    }

    /// Removes the client's prefix from the keys.
    pub(crate) fn below_prefix(&self, mut violations: Violations) -> Violations {
        for violation in &mut violations.list {
            violation.key = self.keyspace().strip(std::mem::take(&mut violation.key));
        }
        violations
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}
