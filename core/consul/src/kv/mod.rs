//! Consul's key-value API: the calls below `kv/`, and `txn`.
//!
//! Consul's keys are the store's keys, and are read and written with the caller's rights. A second key, the *side
//! record*, holds what the store does not know of: flags, the lock index and the holder. Most keys need none.
//!
//! The record is `/_cfgstore/lock/KEY##consul/entry`, so only a permission on a prefix covers it. With a permission on
//! one exact key, reads and writes work without flags and locks, and a read shows none. The permission to write alone
//! allows a plain put, a deletion and a recursive deletion. A put of an equal value with equal flags makes no revision.
//!
//! Concurrent reads share one request to the cluster for its present revision, and may wait 1 to 2 ms for each other. A
//! host keeps up to 4 MiB of answers until their keys change, and a read with `?stale` gets those even while the
//! cluster does not respond.
//!
//! A blocking query (a long poll) is woken by the host's watch, which runs as the daemon's own user. If that user may
//! not read the keys in question, the query polls every second instead.

pub(crate) mod calls;
pub(crate) mod entry;
#[cfg(test)]
mod fuzz;
pub(crate) mod layout;
#[cfg(test)]
mod model;
mod operation;
mod overlay;
mod query;
mod query_cache;
pub(crate) mod read;
mod revision_batcher;
pub(crate) mod snapshot;
pub(crate) mod store_watcher;
mod transaction;
mod wording;
mod write;

use std::sync::Arc;

use cfgstore_discovery::Discovery;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::Method;
use tokio::sync::Semaphore;

use crate::budget::MemoryBudget;
use crate::request::Request;
use crate::response::{ApiError, Response};
use crate::session::Sessions;
use layout::Layout;
use operation::Operation;
use revision_batcher::RevisionBatcher;
use store_watcher::StoreWatcher;

/// The limits on concurrent reads of single keys and of lists. They bound the memory in use when one change wakes
/// thousands of queries.
const MAX_CONCURRENT_LOOKUPS: usize = 64;
const MAX_CONCURRENT_LISTS: usize = 8;

pub(crate) struct Kv {
    layout: Arc<Layout>,
    /// The host's watch of the store, which also keeps the cached answers.
    watcher: Arc<StoreWatcher>,
    pub sessions: Sessions,
    /// Lets concurrent reads share one request for the present revision.
    revision_batcher: RevisionBatcher,
    /// The permits for reads of single keys.
    lookup_permits: Semaphore,
    /// The permits for lists and for large transactions.
    list_permits: Semaphore,
    response_budget: MemoryBudget,
}

impl Kv {
    pub fn new(prefix: &str, discovery: Arc<Discovery>, response_budget: MemoryBudget) -> Kv {
        let layout = Arc::new(Layout::new(prefix));
        let client = discovery.client().clone();
        let host = discovery.settings().host.clone();
        let watcher = Arc::new(StoreWatcher::new(layout.clone(), client, host));
        Kv {
            sessions: Sessions::new(discovery, layout.clone(), watcher.clone()),
            revision_batcher: RevisionBatcher::default(),
            lookup_permits: Semaphore::new(MAX_CONCURRENT_LOOKUPS),
            list_permits: Semaphore::new(MAX_CONCURRENT_LISTS),
            layout,
            watcher,
            response_budget,
        }
    }

    pub async fn run(&self) {
        tokio::join!(self.watcher.run().boxed(), self.sessions.run().boxed());
    }

    /// Answers a call below `kv/`, or `txn`. Reads and writes are boxed separately, so that a waiting query does not
    /// take the memory that a transaction needs.
    pub fn respond<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Response, ApiError>> {
        match request.path.strip_prefix("kv/") {
            Some(name) if request.method == Method::GET => self.handle_get(request, name).boxed(),
            name => self.handle_change(request, name).boxed(),
        }
    }

    /// Handles a write or a transaction. `name` is the path below `kv/`, or `None` for any other path.
    async fn handle_change(&self, request: &Request, name: Option<&str>) -> Result<Response, ApiError> {
        let operation = match (name, &request.method) {
            (None, _) if request.path == "txn" => return self.handle_txn(request).await,
            (None, _) => return Err(ApiError::unknown_call(&request.path)),
            (Some(name), &Method::PUT) => Operation::from_put(name, &request.query, request.body.clone())?,
            (Some(name), &Method::DELETE) => Operation::from_delete(name, &request.query)?,
            (_, other) => return Err(ApiError::method_not_allowed(other, "GET, PUT or DELETE")),
        };
        self.handle_write(request, operation).await
    }
}
