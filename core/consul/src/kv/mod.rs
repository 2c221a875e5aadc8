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

mod barrier;
pub(crate) mod calls;
pub(crate) mod entry;
pub(crate) mod follower;
#[cfg(test)]
mod fuzz;
pub(crate) mod layout;
#[cfg(test)]
mod model;
mod operation;
mod overlay;
mod question;
pub(crate) mod read;
pub(crate) mod snapshot;
mod topics;
mod transaction;
mod wording;
mod write;

use std::sync::Arc;

use cfgstore_discovery::Discovery;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use hyper::Method;
use tokio::sync::Semaphore;

use crate::budget::Budget;
use crate::request::Request;
use crate::response::{Refusal, Response};
use crate::session::Sessions;
use barrier::Barrier;
use follower::Follower;
use layout::Layout;
use operation::Operation;

/// The limits on concurrent reads of single keys and of lists. They bound the memory in use when one change wakes
/// thousands of queries.
const MAX_LOOKUPS: usize = 64;
const MAX_LISTS: usize = 8;

pub(crate) struct Kv {
    layout: Arc<Layout>,
    /// The host's watch of the store, which also keeps the cached answers.
    follower: Arc<Follower>,
    pub sessions: Sessions,
    /// Lets concurrent reads share one request for the present revision.
    barrier: Barrier,
    /// The permits for reads of single keys.
    lookups: Semaphore,
    /// The permits for lists and for large transactions.
    lists: Semaphore,
    responses: Budget,
}

impl Kv {
    pub fn new(prefix: &str, discovery: Arc<Discovery>, responses: Budget) -> Kv {
        let layout = Arc::new(Layout::new(prefix));
        let client = discovery.client().clone();
        let host = discovery.settings().host.clone();
        let follower = Arc::new(Follower::new(layout.clone(), client, host));
        Kv {
            sessions: Sessions::new(discovery, layout.clone(), follower.clone()),
            barrier: Barrier::default(),
            lookups: Semaphore::new(MAX_LOOKUPS),
            lists: Semaphore::new(MAX_LISTS),
            layout,
            follower,
            responses,
        }
    }

    pub async fn run(&self) {
        tokio::join!(self.follower.run().boxed(), self.sessions.run().boxed());
    }

    /// Answers a call below `kv/`, or `txn`. Reads and writes are boxed separately, so that a waiting query does not
    /// take the memory that a transaction needs.
    pub fn respond<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Response, Refusal>> {
        match request.path.strip_prefix("kv/") {
            Some(name) if request.method == Method::GET => self.get(request, name).boxed(),
            name => self.change(request, name).boxed(),
        }
    }

    /// Handles a write or a transaction. `name` is the path below `kv/`, or `None` for any other path.
    async fn change(&self, request: &Request, name: Option<&str>) -> Result<Response, Refusal> {
        let operation = match (name, &request.method) {
            (None, _) if request.path == "txn" => return self.txn(request).await,
            (None, _) => return Err(Refusal::unknown_call(&request.path)),
            (Some(name), &Method::PUT) => Operation::of_put(name, &request.query, request.body.clone())?,
            (Some(name), &Method::DELETE) => Operation::of_delete(name, &request.query)?,
            (_, other) => return Err(Refusal::method(other, "GET, PUT or DELETE")),
        };
        self.write(request, operation).await
    }
}
