//! A lock held by a blocking client.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1::FencingLock;
use cfgstore_vocabulary::StoreRevision;
use tokio::time::{Instant, timeout};

use super::Mode;
use super::driver::Driver;
use crate::client::Client;
use crate::error::{ErrorKind, Result};
use crate::fork::Identity;
use crate::lock;
use crate::settings::options::Options;

/// Maximum time that `drop` waits for the server to release a lock.
const RELEASE_ON_DROP_TIMEOUT: Duration = Duration::from_secs(1);

/// A held lock, released on drop. It belongs to the process that acquired it: a forked child does not hold it
/// and cannot release it.
#[derive(Debug)]
pub struct Lock {
    name: String,
    token: i64,
    key: Vec<u8>,
    /// `None` only during `drop`.
    inner: Option<lock::Lock>,
    driver: Arc<Driver>,
    owner: Identity,
}

impl Lock {
    pub(super) fn acquire(
        driver: &Arc<Driver>,
        call: impl AsyncFnOnce(Client) -> Result<lock::Lock>,
    ) -> Result<Lock> {
        Ok(Lock::new(driver.clone(), driver.run(call)?))
    }

    pub(super) fn new(driver: Arc<Driver>, inner: lock::Lock) -> Lock {
        Lock {
            name: inner.name().to_owned(),
            token: inner.token(),
            key: inner.key().to_vec(),
            inner: Some(inner),
            driver,
            owner: Identity::current(),
        }
    }

    /// See [`crate::Lock::token`].
    pub fn token(&self) -> i64 {
        self.token
    }

    /// See [`crate::Lock::granted_at`].
    pub fn granted_at(&self) -> Option<StoreRevision> {
        self.inner.as_ref()?.granted_at()
    }

    /// See [`crate::Lock::key`].
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the name that errors give the lock.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the options of the client that acquired the lock.
    pub fn client_options(&self) -> &Options {
        self.driver.options()
    }

    /// Describes the lock for [`crate::Client::fenced`].
    pub fn for_fence(&self) -> FencingLock {
        FencingLock {
            key: Bytes::copy_from_slice(&self.key),
            token: self.token,
            cluster_id: self.inner.as_ref().map_or(0, |inner| inner.cluster_id),
        }
    }

    /// See [`crate::Lock::valid_until`]. In a forked child, that time has passed.
    pub fn valid_until(&mut self) -> std::time::Instant {
        let valid_until = self.own().map(|inner| inner.valid_until());
        valid_until.unwrap_or_else(|_| Instant::now()).into_std()
    }

    /// Returns whether [`Lock::check`] succeeds.
    pub fn is_held(&mut self) -> bool {
        self.check().is_ok()
    }

    /// Fails with [`LockLost`](crate::ErrorKind::LockLost) if the lock is no longer held, or if its lease
    /// may have expired. See [`crate::Lock::confirm`] for when this waits.
    pub fn check(&mut self) -> Result<()> {
        let driver = self.driver.clone();
        let inner = self.own()?;
        // Without a thread, the runtime must run to notice a message from the agent or a closed connection.
        if driver.mode() == Mode::BackgroundThread && Instant::now() < inner.valid_until() {
            return inner.check();
        }
        driver.block_on(async || inner.confirm().await)
    }

    /// Releases the lock and waits for confirmation. Fails with [`LockLost`](crate::ErrorKind::LockLost) if the
    /// lock was already lost. A second call does nothing.
    pub fn release(&mut self) -> Result<()> {
        let driver = self.driver.clone();
        let inner = self.own()?;
        driver.block_on(async || inner.release().await)
    }

    /// See [`crate::Lock::upgrade`].
    pub fn upgrade(&mut self, wait: Duration) -> Result<()> {
        let driver = self.driver.clone();
        let inner = self.own()?;
        let upgraded = driver.block_on(async || inner.upgrade(wait).await);
        if upgraded
            .as_ref()
            .is_err_and(|error| error.kind == ErrorKind::Canceled)
        {
            let _ = self
                .own()
                .map(|inner| driver.block_on(async || inner.withdraw_upgrade().await));
        }
        upgraded
    }

    /// See [`crate::Lock::downgrade`].
    pub fn downgrade(&mut self) -> Result<()> {
        let driver = self.driver.clone();
        let inner = self.own()?;
        driver.block_on(async || inner.downgrade().await)
    }

    fn own(&mut self) -> Result<&mut lock::Lock> {
        match &mut self.inner {
            Some(inner) if self.owner == Identity::current() => Ok(inner),
            _ => Err(lock::inherited(&self.name)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let Some(mut inner) = self.inner.take() else {
            return;
        };
        if self.owner != Identity::current() {
            // A forked child must not touch the parent's connection or lease.
            std::mem::forget(inner);
            return;
        }
        if self.driver.mode() == Mode::BackgroundThread && Arc::strong_count(&self.driver) == 1 {
            // This is the last user of the background thread, so a release in the background would not
            // finish.
            let _ = self
                .driver
                .block_on(async || Ok(timeout(RELEASE_ON_DROP_TIMEOUT, inner.release()).await.is_ok()));
            return;
        }
        let background = self.driver.background();
        let _context = background
            .as_ref()
            .ok()
            .and_then(Option::as_ref)
            .map(tokio::runtime::Handle::enter);
        drop(inner);
    }
}
