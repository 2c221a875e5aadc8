//! The client for programs without an asynchronous runtime.
//!
//! [`Mode`] selects the thread that performs network I/O. Both modes are fork-safe: a child never uses or
//! shuts down inherited connections, and opens its own on first use. Locks stay with the parent.
//!
//! Calls from inside a tokio runtime fail with [`ErrorKind::Unsupported`].

mod driver;
mod lock;
mod pollable;
mod recipes;
mod share;
mod watch;

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_vocabulary::StoreRevision;

use crate::blocking::driver::Driver;
use crate::calls::status::{AgentStatus, Status};
use crate::calls::watch::WatchOptions;
use crate::data::kv::{DeleteOptions, Deleted, KeyValue, PutOptions, Range, RangeResult};
use crate::data::txn::{Txn, TxnOutcome};
use crate::error::{Error, ErrorKind, Result};
use crate::lock::LockOptions;
use crate::settings::options::Options;
pub use driver::spawn_thread;
pub use lock::Lock;
pub use share::Share;
pub use watch::Watch;

pub use crate::transport::interrupt::{check_interrupt, interruptible};

/// Selects the thread that performs network I/O.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// I/O runs on the calling thread, only during a call. This suits PHP and other programs that fork. Locks
    /// need an agent on a unix socket to keep them alive.
    NoThread,
    /// One background thread per client, started at first use, with every signal blocked. Leases stay alive
    /// between calls, so locks work against any server.
    BackgroundThread,
}

/// A client whose calls block. Cheap to create: nothing is connected, started or read before the first call.
///
/// The client can be shared between threads. Calls take turns in mode [`NoThread`](Mode::NoThread) and run
/// concurrently in mode [`BackgroundThread`](Mode::BackgroundThread).
#[derive(Debug, Clone)]
pub struct Client {
    driver: Arc<Driver>,
}

impl Client {
    /// Creates a client. Fails only if the options are invalid.
    pub fn new(options: Options, mode: Mode) -> Result<Client> {
        Ok(Client {
            driver: Arc::new(Driver::new(options, mode)?),
        })
    }

    /// Returns the client's options.
    pub fn options(&self) -> &Options {
        self.driver.options()
    }

    /// Returns the client's mode.
    pub fn mode(&self) -> Mode {
        self.driver.mode()
    }

    /// See [`crate::Client::cluster_id`]; a forked child starts with 0.
    pub fn cluster_id(&self) -> u64 {
        self.driver.client().map_or(0, |client| client.cluster_id())
    }

    /// Returns the keyring that this process uses. With a background thread, a forked child has its own.
    pub fn keyring(&self) -> Result<Option<Arc<cfgstore_seal::LiveKeyring>>> {
        if self.options().keyring.is_none() {
            return Ok(None);
        }
        Ok(self.driver.client()?.options().keyring.clone())
    }

    /// Runs a call of the asynchronous client to completion. Use it for every call that has no method here. A lock or
    /// a watch must not leave it, because only their blocking forms are safe in a forked child.
    pub fn run<T>(&self, call: impl AsyncFnOnce(crate::client::Client) -> Result<T>) -> Result<T> {
        self.driver.run(call)
    }

    /// See [`crate::Client::store_revision`].
    pub fn store_revision(&self) -> Result<StoreRevision> {
        self.run(async |client| client.store_revision().await)
    }

    /// Returns the revision that reads must include after a write with this result: the write's own, or after
    /// a conflict the current one, so that a retry reads the value that won. Fails only if it is canceled.
    pub fn revision_after(&self, written: std::result::Result<i64, &Error>) -> Result<Option<StoreRevision>> {
        match written {
            Ok(revision) => Ok(Some(StoreRevision {
                cluster_id: self.cluster_id(),
                revision,
            })),
            Err(error) if error.kind == ErrorKind::Conflict => match self.store_revision() {
                Err(error) if error.kind == ErrorKind::Canceled => Err(error),
                // If this fails, the retry merely conflicts again.
                current => Ok(current.ok()),
            },
            Err(_) => Ok(None),
        }
    }

    /// See [`crate::Client::get`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>> {
        self.run(async |client| client.get(key).await)
    }

    /// See [`crate::Client::range`].
    pub fn range(&self, range: &Range) -> Result<RangeResult> {
        self.run(async |client| client.range(range).await)
    }

    /// See [`crate::Client::put`].
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>, options: &PutOptions) -> Result<i64> {
        self.run(async |client| client.put(key, value, options).await)
    }

    /// See [`crate::Client::delete`].
    pub fn delete(&self, key: impl AsRef<[u8]>, options: &DeleteOptions) -> Result<Deleted> {
        self.run(async |client| client.delete(key, options).await)
    }

    /// See [`crate::Client::txn`].
    pub fn txn(&self, txn: Txn) -> Result<TxnOutcome> {
        self.run(async |client| client.txn(txn).await)
    }

    /// See [`crate::Client::status`].
    pub fn status(&self) -> Result<Status> {
        self.run(async |client| client.status().await)
    }

    /// See [`crate::Client::agent_status`].
    pub fn agent_status(&self) -> Result<Option<AgentStatus>> {
        self.run(async |client| client.agent_status().await)
    }

    /// Watches keys. Connects at the first [`Watch::next`], so it does not block.
    pub fn watch(&self, options: WatchOptions) -> Result<Watch> {
        Watch::new(self.driver.clone(), options)
    }

    /// Acquires the lock `name`, waiting for at most [`LockOptions::wait`].
    pub fn lock(&self, name: impl AsRef<[u8]>, options: &LockOptions) -> Result<Lock> {
        Lock::acquire(&self.driver, async |client| {
            client.lock(name.as_ref(), options).await
        })
    }
}

pub(crate) fn refuse_inside_a_runtime() -> Result<()> {
    if tokio::runtime::Handle::try_current().is_ok() {
        return Err(Error::new(
            ErrorKind::Unsupported,
            cause!("a blocking call was made inside a tokio runtime")
                .hint("use cfgstore_client::Client there"),
        ));
    }
    Ok(())
}
