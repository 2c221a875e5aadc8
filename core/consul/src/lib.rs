//! Consul's HTTP API on the keys and services of cfgstore.
//!
//! A connection turns HTTP into a request with a known caller, and the router hands it to one part of the API. Whatever
//! a part does not support is refused with the reason, because ignoring it could send traffic to the wrong instances.
//!
//! A *blocking query* is a long poll, which waits until its result changes.
//!
//! # Limits on slow and large clients
//!
//! The numbers in parentheses are the HTTP statuses of the refusals.
//!
//! - All TCP ports together take nearly half of `ulimit -Hn` as connections, and on an agent at most 16,384. Further
//!   ones are closed after at most 5 s.
//! - Blocking queries take at most seven eighths of the connections, so that heartbeats find room. Further ones get
//!   429, and their connection is closed.
//! - The head of a request has at most 16 KiB (431) and 128 parameters (400). It must arrive within `--header-timeout`,
//!   which also ends an idle connection.
//! - A body has 10 s to arrive (408), and a response 10 s to be read.
//! - The bodies above 4 KiB that are in transit share 32 MiB for requests and 64 MiB for responses (429).
//! - A write whose keys keep changing is tried for 7 s, and a read waits 30 s behind other reads of keys (429).

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod blocking;
mod budget;
mod connection;
mod fields;
mod head;
mod kv;
mod request;
mod response;
mod router;
mod services;
mod session;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use cfgstore_discovery::{Discovery, PortAuthenticator};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;

use blocking::MAX_BLOCKING_QUERIES;
use budget::MemoryBudget;
use kv::Kv;
use services::Services;

const MAX_BUFFERED_REQUEST_BYTES: usize = 32 << 20;
const MAX_BUFFERED_RESPONSE_BYTES: usize = 64 << 20;

/// How the API is served.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Consul's key `a/b` is this prefix followed by `a/b`.
    pub prefix: String,
    /// Whether the port is on a loopback address. It then refuses unknown host names.
    pub is_loopback: bool,
    /// The names that a loopback port accepts besides `localhost` and addresses.
    pub other_hosts: Vec<String>,
    /// The time for the head of a request to arrive. It also ends an idle connection.
    pub head_timeout: Duration,
}

/// The API of one host. Its limits cover all connections together.
pub struct Consul {
    settings: Settings,
    discovery: Arc<Discovery>,
    /// One permit for each blocking query that may wait at the same time.
    blocking_permits: Arc<Semaphore>,
    /// The limit on the memory of request bodies. `response_budget` is its counterpart.
    request_budget: MemoryBudget,
    response_budget: MemoryBudget,
    services: Services,
    kv: Kv,
}

impl Consul {
    /// Prepares the API. It does no I/O.
    pub fn new(settings: Settings, discovery: Arc<Discovery>) -> Arc<Consul> {
        let response_budget = MemoryBudget::new(MAX_BUFFERED_RESPONSE_BYTES);
        Arc::new(Consul {
            services: Services::new(discovery.clone(), response_budget.clone()),
            kv: Kv::new(&settings.prefix, discovery.clone(), response_budget.clone()),
            blocking_permits: Arc::new(Semaphore::new(MAX_BLOCKING_QUERIES)),
            request_budget: MemoryBudget::new(MAX_BUFFERED_REQUEST_BYTES),
            response_budget,
            settings,
            discovery,
        })
    }

    /// Limits blocking queries to seven eighths of `max_connections`. The remaining connections serve heartbeats, and
    /// tell further blocking queries why they are refused. Call it once, before the first connection.
    pub fn limit_blocking_queries(&self, max_connections: usize) {
        let max_waiting = max_connections - max_connections.div_ceil(8);
        self.blocking_permits
            .forget_permits(MAX_BLOCKING_QUERIES.saturating_sub(max_waiting));
    }

    /// Does the background work, until the future is dropped.
    pub async fn run(&self) {
        self.kv.run().await;
    }

    /// Serves HTTP/1 until the connection ends. After `stopped`, it only completes the current request, and a blocking
    /// query gets the present result.
    ///
    /// `authenticator` authenticates the requests of this connection.
    pub async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        authenticator: Arc<dyn PortAuthenticator>,
        stopped: BoxFuture<'static, ()>,
    ) {
        connection::serve(self, Box::new(stream), &*authenticator, stopped).await;
    }
}
