//! The blocking form of [`crate::Client::share`], with which workers divide a fixed number of parts among themselves.
//! Each call runs its asynchronous counterpart to its end.

use std::sync::Arc;
use std::time::Duration;

use super::driver::Driver;
use super::{Client, Lock};
use crate::error::Result;
use crate::recipes::{self, Assignment};

/// One worker's place in shared work. It lasts as long as the lock that [`Client::share`] returns with it.
#[derive(Debug, Clone)]
pub struct Share {
    inner: recipes::Share,
    /// The driver that keeps the worker's lock alive.
    driver: Arc<Driver>,
}

impl Client {
    /// See [`crate::Client::share`].
    pub fn share(&self, name: &[u8], parts: i64, standbys: i64, ttl: Duration) -> Result<(Lock, Share)> {
        let (lock, inner) = self.run(async |client| client.share(name, parts, standbys, ttl).await)?;
        let driver = self.driver.clone();
        Ok((Lock::new(driver.clone(), lock), Share { inner, driver }))
    }
}

impl Share {
    /// See [`crate::Client::rebalance`].
    pub fn rebalance(&self, wait: Duration) -> Result<Assignment<Lock>> {
        let Assignment { parts, revision } = self
            .driver
            .run(async |client| client.rebalance(&self.inner, wait).await)?;
        let parts = parts
            .into_iter()
            .map(|(part, lock)| (part, Lock::new(self.driver.clone(), lock)));
        Ok(Assignment {
            parts: parts.collect(),
            revision,
        })
    }

    /// See [`crate::Share::standby_parts`].
    pub fn standby_parts(&self) -> Result<Vec<i64>> {
        self.inner.standby_parts()
    }
}
