//! Consul's sessions, which hold locks on keys: the calls below `session/`.
//!
//! A session is a record in the store, usually with a lease. No client's permissions cover that record, so this daemon
//! writes it with its own rights. It applies the store's rule for leases to its callers: whoever uses a session must be
//! able to write all keys that the session holds.
//!
//! The reads `info`, `node` and `list` may be *blocking queries*, which are long polls. Each response has an *index*,
//! the revision at which a session last began or ended. A client that sends it back as `?index=N` gets its answer once
//! the index is higher, or after a timeout.

pub(crate) mod definition;
mod ending;
mod table;
mod wording;

use std::collections::HashSet;
use std::sync::Arc;

use cfgstore_client::{Error, ErrorKind, StoreRevision, Txn};
use cfgstore_discovery::{Caller, Discovery};
use cfgstore_proto::etcdserverpb::RangeRequest;
use hyper::{Method, StatusCode};
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tonic::Status;

use crate::blocking::wait_if_blocking;
use crate::kv::calls::{CALL_TIMEOUT, NO_RESPONSE, check_writable, no_leader_error};
use crate::kv::layout::{KeyRange, Layout, prefix_range, single_key_range};
use crate::kv::read::MAX_WATCH_LAG;
use crate::kv::store_watcher::StoreWatcher;
use crate::request::Request;
use crate::response::{ApiError, Response, sanitize};
use definition::{Session, SessionDefinition, is_session_id, new_session_id};
pub(crate) use ending::is_lock_delayed;
use table::MAX_SESSIONS;
pub(crate) use table::SessionTable;

/// The limit on concurrent reads of all sessions.
const MAX_CONCURRENT_LISTS: usize = 2;

pub(crate) struct Sessions {
    discovery: Arc<Discovery>,
    layout: Arc<Layout>,
    /// The host's watch of the store. It knows which session holds which key.
    watcher: Arc<StoreWatcher>,
    /// The permits for reads of all sessions.
    list_permits: Semaphore,
}

impl Sessions {
    pub fn new(discovery: Arc<Discovery>, layout: Arc<Layout>, watcher: Arc<StoreWatcher>) -> Sessions {
        Sessions {
            discovery,
            layout,
            watcher,
            list_permits: Semaphore::new(MAX_CONCURRENT_LISTS),
        }
    }

    pub async fn respond(&self, request: &Request) -> Result<Response, ApiError> {
        let call = request.path.strip_prefix("session/").unwrap_or_default();
        let (call, argument) = call.split_once('/').unwrap_or((call, ""));
        let method = match (call, argument) {
            ("renew" | "destroy" | "info", "") => return Err(ApiError::bad_request("Missing session")),
            ("node", "") => return Err(ApiError::bad_request("Missing node name")),
            ("create", "") | ("renew" | "destroy", _) => Method::PUT,
            ("list", "") | ("info" | "node", _) => Method::GET,
            _ => return Err(ApiError::unknown_call(&request.path)),
        };
        request.check_method_and_parameters(method, &[])?;

        // An async fn is as large as the largest future that it awaits. `Box::pin` moves the large ones to the heap, so
        // that a blocking query takes little memory while it waits.
        match call {
            "create" => Box::pin(self.create(request)).await,
            "renew" => Box::pin(self.renew(&*request.caller, argument)).await,
            "destroy" => Box::pin(self.destroy(&*request.caller, argument)).await,
            _ => {
                // `observe` returns the present index, and a future that ends when the index changes.
                let observe = || async {
                    let mut changes = self.watcher.sessions_index.subscribe();
                    let index = *changes.borrow_and_update();
                    Ok((index, async move { drop(changes.changed().await) }))
                };
                wait_if_blocking(request, observe).await?;
                Box::pin(self.list(&*request.caller, call, argument)).await
            }
        }
    }

    async fn create(&self, request: &Request) -> Result<Response, ApiError> {
        let settings = self.discovery.settings();
        let client = self.discovery.client();
        let definition = SessionDefinition::parse(request.fields()?, &settings.host)?;
        // `writable()` returns the keys that the caller may write, or `None` if it may write all.
        let may_write_nothing = request
            .caller
            .writable()
            .await?
            .is_some_and(|keys| keys.is_empty());
        if may_write_nothing {
            return Err(Status::permission_denied("a session needs the permission to write some key").into());
        }
        self.watcher.session_table.borrow().check_capacity(&definition)?;

        // Consul ends a session after twice its TTL, and its clients count on that.
        let ttl = definition.ttl().map(|ttl| 2 * ttl);
        // Without a TTL and without the host's check, the session has no lease, and lasts until it is destroyed.
        let lease = match ttl.or(definition.ends_with_host().then_some(settings.host_ttl)) {
            Some(ttl) => call_with_timeout(client.lease_grant(ttl)).await?,
            None => 0,
        };

        let id = new_session_id();
        let record = Txn::new().put_with_lease(self.layout.session_key(&id), definition.encode(), lease);
        call_with_timeout(client.txn(record)).await?;
        Ok(Response::json(&json!({ "ID": id })))
    }

    async fn renew(&self, caller: &dyn Caller, id: &str) -> Result<Response, ApiError> {
        let unknown = || ApiError::not_found(format!("Session id '{}' not found", sanitize(id)));
        let session = self.find_permitted(caller, id).await?.ok_or_else(unknown)?;
        if session.definition.ttl().is_some() {
            let renewal = self.discovery.leases().lease_renew(session.lease);
            call_with_timeout(renewal).await?.ok_or_else(unknown)?;
        }
        Ok(Response::json(&[session.to_json()]))
    }

    async fn destroy(&self, caller: &dyn Caller, id: &str) -> Result<Response, ApiError> {
        if let Some(session) = self.find_permitted(caller, id).await? {
            let client = self.discovery.client();
            let revision = call_with_timeout(client.txn(Txn::new().delete(self.layout.session_key(id))))
                .await?
                .revision;
            let cluster_id = client.cluster_id();

            // The session has ended. If the rest fails, its lease expires, and the background task frees its keys.
            if self
                .watcher
                .catch_up_to(StoreRevision { cluster_id, revision }, CALL_TIMEOUT)
                .await
            {
                let names = self.watcher.session_table.borrow().keys_held_by(id);
                let held = names
                    .into_iter()
                    .map(|name| (name, session.holder(self.layout.prefix())));
                let _ = self.release_all(held.collect()).await;
            }
            if session.lease != 0 {
                let _ = call_with_timeout(client.lease_revoke(session.lease)).await;
            }
        }
        Ok(Response::json(&true))
    }

    /// Answers `info`, `node` and `list`.
    async fn list(&self, caller: &dyn Caller, call: &str, argument: &str) -> Result<Response, ApiError> {
        let readable = caller.readable().await?;
        // Only the reads of all sessions are large enough to need a permit.
        let _permit = if call == "info" {
            None
        } else {
            Some(self.watcher.acquire_permit(&self.list_permits).await?)
        };
        let (at, mut sessions) = if call == "info" {
            let (at, session) = self.read_session(argument).await?;
            (at, Vec::from_iter(session))
        } else {
            self.read_sessions(prefix_range(&self.layout.session_key("")))
                .await?
        };
        if call == "node" {
            sessions.retain(|session| session.definition.node.eq_ignore_ascii_case(argument));
        }

        // `None` means that the caller may read all keys. A restricted caller sees no session that holds a key which it
        // may not read, and none at all if it may read nothing.
        if let Some(readable) = readable {
            self.wait_for_session_table(at).await?;
            let session_table = self.watcher.session_table.borrow();
            let unreadable = session_table
                .holders()
                .filter(|(name, _)| !readable.contains(&self.layout.key(name)));
            let hidden: HashSet<&str> = unreadable.map(|(_, holder)| &*holder.session).collect();
            sessions.retain(|session| !readable.is_empty() && !hidden.contains(&*session.id));
        }

        // Find the index of the response. Only the watch knows when a session last began or ended. If it lags, the
        // read's own revision is a safe substitute.
        let index = if self.watcher.catch_up_to(at, MAX_WATCH_LAG).await {
            at.revision.min(*self.watcher.sessions_index.borrow())
        } else {
            at.revision
        };
        Ok(Response::json(&Vec::from_iter(sessions.iter().map(Session::to_json))).with_index(index))
    }

    /// Returns a session unless it has ended. Fails if the caller may not use it.
    pub async fn find_permitted(&self, caller: &dyn Caller, id: &str) -> Result<Option<Session>, ApiError> {
        let (at, session) = self.read_session(id).await?;
        if session.is_some() && !caller.is_unrestricted() {
            self.wait_for_session_table(at).await?;
            let names = self.watcher.session_table.borrow().keys_held_by(id);
            let keys = Vec::from_iter(names.iter().map(|name| single_key_range(self.layout.key(name))));
            check_writable(caller, keys, "all keys that the session holds").await?;
        }
        Ok(session)
    }

    /// Waits until the table of sessions is at least as new as a read.
    async fn wait_for_session_table(&self, at: StoreRevision) -> Result<(), ApiError> {
        if !self.watcher.catch_up_to(at, CALL_TIMEOUT).await {
            return Err(no_leader_error(
                "this host does not know yet which keys the sessions hold",
            ));
        }
        Ok(())
    }

    /// Reads one session, and returns it with the position of the read.
    async fn read_session(&self, id: &str) -> Result<(StoreRevision, Option<Session>), ApiError> {
        // Even for a malformed id the response needs a revision. So the bare prefix of all sessions is read, which is
        // no session's key.
        let key = self.layout.session_key(if is_session_id(id) { id } else { "" });
        let (at, mut sessions) = self.read_sessions(single_key_range(key)).await?;
        Ok((at, sessions.pop()))
    }

    async fn read_sessions(
        &self,
        (key, range_end): KeyRange,
    ) -> Result<(StoreRevision, Vec<Session>), ApiError> {
        let request = RangeRequest {
            key,
            range_end,
            // The factor leaves a margin. Each host enforces `MAX_SESSIONS` from its own watch, which may lag, so the
            // store can hold more sessions than that.
            limit: 2 * MAX_SESSIONS as i64,
            ..RangeRequest::default()
        };
        let response = call_with_timeout(self.discovery.leases().range_as_is(request)).await?;
        let prefix = self.layout.session_key("");
        let sessions = response.kvs.iter().filter_map(|record| {
            let id = std::str::from_utf8(record.key.strip_prefix(&*prefix)?).ok();
            Some(Session {
                id: id.filter(|id| is_session_id(id))?.to_owned(),
                definition: SessionDefinition::decode(&record.value),
                lease: record.lease,
                index: record.create_revision,
            })
        });
        Ok((response.header.into(), sessions.collect()))
    }
}

/// Awaits a call that has the host's own rights, and turns its failure into Consul's.
async fn call_with_timeout<T>(call: impl Future<Output = Result<T, Error>>) -> Result<T, ApiError> {
    let outcome = timeout(CALL_TIMEOUT, call)
        .await
        .map_err(|_| no_leader_error(NO_RESPONSE))?;
    outcome.map_err(|error| match error.kind {
        ErrorKind::Unavailable | ErrorKind::Timeout => no_leader_error(&error.message),
        ErrorKind::Denied => Status::permission_denied(format!(
            "sessions need an agent whose user may read and write all of --consul-prefix: {error}"
        ))
        .into(),
        _ => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.message),
    })
}
