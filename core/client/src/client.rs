//! The asynchronous client.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::etcdserverpb::lease_client::LeaseClient;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::codegen::http::HeaderMap;

use crate::blocking::LONGEST_WAIT;
use crate::call::{Call, attempt, on};
use crate::comment::Comment;
use crate::connection::Connection;
use crate::connections::Connections;
use crate::error::{Error, ErrorKind, Result};
use crate::keyspace::{Keyspace, after_reserved};
use crate::kv::{DeleteOptions, Deleted, KeyValue, PutOptions, Range, RangeResult};
use crate::lock::{Lock, LockOptions};
use crate::options::Options;
use crate::pin::ClusterPin;
use crate::txn::{Txn, TxnOutcome};
use crate::watch::{Ranges, Watch, WatchOptions};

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
}

struct Shared {
    options: Options,
    keyspace: Keyspace,
    connections: Connections,
    /// Cluster id in the last write response, or 0 before the first.
    cluster_id: AtomicU64,
    /// Set by [`Client::store_revision`], so that it causes only one refusal in the audit log.
    revision_key_is_denied: AtomicBool,
    /// Whether the runtime keeps running between calls, which lease renewal requires.
    always_driven: bool,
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
            crate::trust::check_private(options.host_paths().data_dir())?;
        }
        if connections.endpoints().is_empty() {
            return Err(Error::invalid("the address names no member"));
        }
        Ok(Client {
            shared: Arc::new(Shared {
                options,
                keyspace,
                connections,
                cluster_id: AtomicU64::new(0),
                revision_key_is_denied: AtomicBool::new(false),
                always_driven,
            }),
            metadata: None,
        })
    }

    /// Returns a client that shares this one's connection and login, and adds `metadata` to its calls, watches
    /// and locks. A token in `metadata` replaces the client's own, and is not renewed.
    pub fn with_metadata(&self, metadata: HeaderMap) -> Client {
        Client {
            shared: self.shared.clone(),
            metadata: Some(Arc::new(metadata)),
        }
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

    /// Returns a client for calls that need no user. They work while no member is available for a login.
    pub(crate) fn without_login(&self) -> Result<Client> {
        if self.options().credentials.is_none() {
            return Ok(self.clone());
        }
        let connections = Connections::new(self.options(), self.always_driven()).without_login();
        Client::with_connections(self.options().clone(), connections, self.always_driven())
    }

    pub(crate) fn keyspace(&self) -> &Keyspace {
        &self.shared.keyspace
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

    /// Returns the current value, or `None` if the key does not exist. Fails with [`ErrorKind::Sealed`] if
    /// the value cannot be decrypted.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        let key = key.as_ref();
        let request = pb::RangeRequest {
            key: self.keyspace().key(key)?,
            ..Default::default()
        };
        let response = self.read_range(Call::read("get", key), request).await?;
        let Some(kv) = response.kvs.into_iter().next() else {
            return Ok(None);
        };
        let kv = KeyValue::from_wire(kv, self.keyspace());
        match kv.unopened {
            Some(error) => Err(*error),
            None => Ok(Some(kv)),
        }
    }

    /// Reads a range of keys at one revision. A value that cannot be decrypted has [`KeyValue::unopened`] set
    /// and does not fail the call.
    pub async fn range(&self, range: &Range) -> Result<RangeResult> {
        let span = range.span(self.keyspace())?;
        let call = Call::read("range", &range.start);
        let request = range.to_wire(&span);
        let mut response = self.read_range(call, request.clone()).await?;
        let received = response.kvs.len();
        response.kvs.retain(|kv| span.wants(&kv.key));
        let hidden = received - response.kvs.len();
        response.count -= hidden as i64;
        if hidden > 0 && response.more {
            // Reserved keys used up part of the limit. Fetch the missing keys, which all sort after them.
            let shown = response.kvs.len() as i64;
            let behind = pb::RangeRequest {
                key: after_reserved(),
                limit: request.limit - shown,
                revision: match request.revision {
                    0 => revision(response.header),
                    past => past,
                },
                ..request
            };
            let rest = self.read_range(call, behind).await?;
            response.kvs.extend(rest.kvs);
            response.count = shown + rest.count;
            response.more = rest.more;
        }
        let kvs = response
            .kvs
            .into_iter()
            .map(|kv| {
                if range.keys_only {
                    KeyValue::without_value(kv, self.keyspace())
                } else {
                    KeyValue::from_wire(kv, self.keyspace())
                }
            })
            .collect();
        Ok(RangeResult {
            kvs,
            count: response.count,
            more: response.more,
            revision: revision(response.header),
            cluster_id: response.header.map_or(0, |header| header.cluster_id),
        })
    }

    /// Connects and checks the credentials now instead of at the first call. Fails with
    /// [`ErrorKind::Unauthenticated`] if the server rejects them.
    pub async fn login(&self) -> Result<()> {
        if self.options().credentials.is_some() {
            self.connections().shared_for_stream(self.deadline()).await?;
        }
        Ok(())
    }

    /// Sends a raw range request, without applying the prefix or hiding reserved keys. This is used to copy a
    /// whole store.
    pub async fn range_as_is(&self, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.read_range(Call::read("range", &request.key.clone()), request)
            .await
    }

    async fn read_range(&self, call: Call<'_>, request: pb::RangeRequest) -> Result<pb::RangeResponse> {
        self.call(call, attempt!(KvClient, range, request)).await
    }

    /// Writes a value, sealed according to [`Options::keyring`], and returns the new revision. Fails with
    /// [`ErrorKind::Conflict`] if [`PutOptions::if_revision`] does not match.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl Into<Bytes>,
        options: &PutOptions,
    ) -> Result<i64> {
        let key = key.as_ref();
        if options.if_revision.is_some() || options.ttl.is_some() {
            let mut txn = match options.ttl {
                None => Txn::new().put_with_lease(key, value, options.lease),
                ttl => Txn::new().put_expiring(key, value, ttl),
            };
            if let Some(if_revision) = options.if_revision {
                txn = txn.if_revision(key, if_revision);
            }
            return Ok(self
                .commit("put", key, txn.comment(&options.comment))
                .await?
                .revision);
        }
        let whole_key = self.keyspace().key(key)?;
        let request = pb::PutRequest {
            value: self.keyspace().seal(&whole_key, value.into())?,
            key: whole_key,
            lease: options.lease,
            ..Default::default()
        };
        let call = Call::write("put", key);
        let comment = Comment::new(&options.comment)?;
        let attempt = |connection: Connection| {
            let request = comment.on(request.clone());
            async move { on!(KvClient, connection).put(request).await }
        };
        let response = self.call(call, attempt).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(revision(response.header))
    }

    /// Deletes a key if it exists. Fails with [`ErrorKind::Conflict`] if [`DeleteOptions::if_revision`] does
    /// not match.
    pub async fn delete(&self, key: impl AsRef<[u8]>, options: &DeleteOptions) -> Result<Deleted> {
        let key = key.as_ref();
        if let Some(if_revision) = options.if_revision {
            let txn = Txn::new()
                .if_revision(key, if_revision)
                .delete(key)
                .comment(&options.comment);
            let revision = self.commit("delete", key, txn).await?.revision;
            return Ok(Deleted {
                revision,
                deleted: if_revision != 0,
            });
        }
        let request = pb::DeleteRangeRequest {
            key: self.keyspace().key(key)?,
            ..Default::default()
        };
        let call = Call::write("delete", key);
        let comment = Comment::new(&options.comment)?;
        let attempt = |connection: Connection| {
            let request = comment.on(request.clone());
            async move { on!(KvClient, connection).delete_range(request).await }
        };
        let response = self.call(call, attempt).await?;
        self.record_cluster_id(response.header.as_ref());
        Ok(Deleted {
            revision: revision(response.header),
            deleted: response.deleted > 0,
        })
    }

    /// Commits a transaction atomically, in one revision. Fails with [`ErrorKind::Conflict`] if a condition
    /// is false. [`Error::conflicts`] then lists the actual revisions.
    pub async fn txn(&self, txn: Txn) -> Result<TxnOutcome> {
        self.commit("transaction", b"", txn).await
    }

    pub(crate) async fn commit(&self, name: &str, about: &[u8], txn: Txn) -> Result<TxnOutcome> {
        let writes = txn.writes();
        let mut request = txn.to_wire(self.keyspace())?;
        let call = Call { name, about, writes };
        let comment = Comment::new(txn.reason())?;
        let mut leases = Vec::new();
        let outcome = async {
            if txn.expiring().next().is_some() {
                // The box keeps the futures of other writes small.
                Box::pin(self.attach_leases(call, &txn, &mut request, &mut leases)).await?;
            }
            let attempt = |connection: Connection| {
                let request = comment.on(request.clone());
                async move { on!(KvClient, connection).txn(request).await }
            };
            let response = self.call(call, attempt).await?;
            self.record_cluster_id(response.header.as_ref());
            txn.outcome(response)
        }
        .await;
        if leases.is_empty() {
            return outcome;
        }
        Box::pin(self.settle_leases(&leases, outcome)).await
    }

    /// Watches keys. Connects at the first [`Watch::next`].
    pub fn watch(&self, options: WatchOptions) -> Result<Watch> {
        Watch::new(self.clone(), options)
    }

    /// Watches several disjoint ranges, given in etcd's notation and without the client's prefix. It delivers
    /// whole revisions in order, at the cost of one more round trip for each change.
    ///
    /// Revisions that changed only other keys arrive as empty batches: twice a second, and without delay
    /// after `catch_up` is notified.
    pub fn watch_ranges(&self, pairs: Vec<(Bytes, Bytes)>, catch_up: Arc<Notify>) -> Result<Watch> {
        let catch_up = Some(catch_up);
        Watch::of_ranges(self.clone(), Ranges { pairs, catch_up })
    }

    /// Acquires the lock `name`, waiting for at most [`LockOptions::wait`].
    pub async fn lock(&self, name: impl AsRef<[u8]>, options: &LockOptions) -> Result<Lock> {
        Lock::acquire(self, name.as_ref(), options).await
    }

    /// Like [`Client::lock`], but uses `name` without any prefix, and this client renews the lease even over a
    /// unix socket. Returns `None` if another client still holds the lock after the wait.
    /// [`ErrorKind::Timeout`] means that the server did not respond.
    pub async fn lock_as_is(&self, name: Bytes, options: &LockOptions) -> Result<Option<Lock>> {
        Lock::acquire_as_is(self, name, options).await
    }

    /// Takes over a lock of [`Client::lock_as_is`] after [`Lock::leave`]. Returns `None` if it has ended.
    pub async fn resume_lock(&self, name: &[u8], token: i64, lease: i64) -> Result<Option<Lock>> {
        Lock::resume(self, name, token, lease).await
    }

    /// Grants a lease that expires after `ttl` unless renewed, and returns its id. Servers enforce a minimum
    /// `ttl`.
    pub async fn lease_grant(&self, ttl: Duration) -> Result<i64> {
        Ok(self.lease_grant_as(0, ttl).await?.0)
    }

    /// Revokes a lease and deletes its keys. An unknown lease is not an error.
    pub async fn lease_revoke(&self, id: i64) -> Result<()> {
        let request = pb::LeaseRevokeRequest { id };
        let call = Call::write("lease revoke", b"");
        let revoked = self
            .call(call, attempt!(LeaseClient, lease_revoke, request))
            .await;
        match revoked {
            Err(error) if error.kind != ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client")
            .field("options", &self.shared.options)
            .finish_non_exhaustive()
    }
}

pub(crate) fn revision(header: Option<pb::ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
