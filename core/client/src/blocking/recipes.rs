//! The recipes of a blocking client.

use std::time::Duration;

use super::{Client, Lock};
use crate::error::Result;
use crate::lock::LockOptions;
use crate::recipes::{DoubleBarrier, Job, LeaderLatch};

impl Client {
    /// See [`crate::Client::read_lock`].
    pub fn read_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        Lock::acquire(&self.driver, async |client| client.read_lock(name, options).await)
    }

    /// See [`crate::Client::write_lock`].
    pub fn write_lock(&self, name: &[u8], options: &LockOptions) -> Result<Lock> {
        Lock::acquire(&self.driver, async |client| {
            client.write_lock(name, options).await
        })
    }

    /// See [`crate::Client::semaphore`].
    pub fn semaphore(&self, name: &[u8], permits: i64, options: &LockOptions) -> Result<Lock> {
        Lock::acquire(&self.driver, async |client| {
            client.semaphore(name, permits, options).await
        })
    }

    /// See [`crate::Client::leader_latch`].
    pub fn leader_latch(&self, name: &[u8], id: &[u8], ttl: Duration) -> Result<(Lock, LeaderLatch)> {
        let (lock, latch) = self.run(async |client| client.leader_latch(name, id, ttl).await)?;
        Ok((Lock::new(self.driver.clone(), lock), latch))
    }

    /// See [`crate::Client::await_leadership`].
    pub fn await_leadership(&self, latch: &LeaderLatch, wait: Duration) -> Result<bool> {
        self.run(async |client| client.await_leadership(latch, wait).await)
    }

    /// See [`crate::Client::double_barrier`].
    pub fn double_barrier(
        &self,
        name: &[u8],
        parties: i64,
        options: &LockOptions,
    ) -> Result<(Lock, DoubleBarrier)> {
        let (lock, barrier) = self.run(async |client| client.double_barrier(name, parties, options).await)?;
        Ok((Lock::new(self.driver.clone(), lock), barrier))
    }

    /// See [`crate::Client::leave_barrier`].
    pub fn leave_barrier(&self, barrier: &DoubleBarrier, wait: Duration) -> Result<()> {
        self.run(async |client| client.leave_barrier(barrier, wait).await)
    }

    /// See [`crate::Client::take_job`].
    pub fn take_job(&self, queue: &[u8], options: &LockOptions) -> Result<Option<(Lock, Job)>> {
        let taken = self.run(async |client| client.take_job(queue, options).await)?;
        Ok(taken.map(|(lock, job)| (Lock::new(self.driver.clone(), lock), job)))
    }
}
