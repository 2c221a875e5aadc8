//! Makes a client's writes of keys conditional on locks.
//!
//! A member checks the locks as part of a write by name, a rollback or a publication. In any other transaction they
//! are ordinary conditions, of which a server allows only so many. The locks that find no room are confirmed by a read
//! just before.

use cfgstore_proto::cfgstore::v1::FencingLock;
use cfgstore_proto::etcdserverpb::ResponseHeader;

use crate::client::Client;
use crate::data::keyspace::printable;
use crate::data::txn::{MAX_COMPARISONS, Txn, TxnOutcome};
use crate::error::{ErrorKind, RESTORED, Result, lock_lost};

/// The locks on which a write depends, oldest first. See [`Client::fenced`].
pub type Fence = Vec<FencingLock>;

/// The limit on the locks that a member checks as part of one write.
pub const MAX_FENCING_LOCKS: usize = 2_048;
/// The limit on their keys together, which leaves a request room for the largest value.
pub const MAX_FENCE_BYTES: usize = 256 * 1024;

impl Client {
    /// Asks the store whether it still has all locks of [`Client::fenced`]. Without any, it makes no call.
    pub async fn confirm_fence(&self) -> Result<()> {
        self.confirm_locks(self.fence()).await
    }

    /// Returns the locks that a member is to check, after it has confirmed those beyond a member's limits.
    pub(crate) async fn fence_for_member(&self) -> Result<Fence> {
        let (older, newer) = self.split_at_member_limits();
        self.confirm_locks(older).await?;
        Ok(newer.to_vec())
    }

    /// Like [`Client::fence_for_member`], but confirms all locks, for a request whose locks a member of 0.6.0 ignores.
    pub(crate) async fn confirmed_fence(&self) -> Result<Fence> {
        self.confirm_fence().await?;
        Ok(self.split_at_member_limits().1.to_vec())
    }

    /// Returns the older locks, and the newest ones that are within a member's limits.
    fn split_at_member_limits(&self) -> (&[FencingLock], &[FencingLock]) {
        let mut size_bytes = 0;
        let newest = self.fence().iter().rev().take(MAX_FENCING_LOCKS);
        let fitting = newest.take_while(|lock| {
            size_bytes += lock.key.len();
            size_bytes <= MAX_FENCE_BYTES
        });
        self.fence().split_at(self.fence().len() - fitting.count())
    }

    /// Commits a transaction, with as many locks among its conditions as the server takes.
    pub(crate) async fn commit_fenced(&self, name: &str, about: &[u8], txn: Txn) -> Result<TxnOutcome> {
        let fence = self.fence();
        let mut room = MAX_COMPARISONS.saturating_sub(txn.compared_keys().count());
        loop {
            let (older, newer) = fence.split_at(fence.len().saturating_sub(room));
            self.confirm_locks(older).await?;
            match self.send_txn(name, about, if_held(txn.clone(), newer)).await {
                // The server's limits are lower than the default ones, or the value leaves no room.
                Err(error) if error.kind == ErrorKind::TooLarge && !newer.is_empty() => {
                    room = newer.len() / 2
                }
                outcome => return outcome,
            }
        }
    }

    /// Fails if a response comes from another store than the locks. A restored store can have their keys and tokens.
    pub(crate) fn check_fenced_store(&self, header: Option<&ResponseHeader>) -> Result<()> {
        check_store(self.fence(), header.map_or(0, |header| header.cluster_id))
    }

    async fn confirm_locks(&self, mut locks: &[FencingLock]) -> Result<()> {
        let mut room = MAX_COMPARISONS;
        while !locks.is_empty() {
            let (batch, rest) = locks.split_at(room.min(locks.len()));
            // The box keeps the futures of unfenced writes small.
            let read = Box::pin(self.send_txn("check of locks", b"", if_held(Txn::new(), batch)));
            match read.await {
                Err(error) if error.kind == ErrorKind::TooLarge && batch.len() > 1 => room = batch.len() / 2,
                confirmed => {
                    confirmed?;
                    check_store(batch, self.cluster_id())?;
                    locks = rest;
                }
            }
        }
        Ok(())
    }
}

fn if_held(txn: Txn, locks: &[FencingLock]) -> Txn {
    locks
        .iter()
        .fold(txn, |txn, lock| txn.if_held(&lock.key, lock.token))
}

fn check_store(locks: &[FencingLock], cluster_id: u64) -> Result<()> {
    let is_foreign = |lock: &&FencingLock| cluster_id != 0 && ![0, cluster_id].contains(&lock.cluster_id);
    match locks.iter().find(is_foreign) {
        Some(lock) => Err(lock_lost(&printable(&lock.key), RESTORED)),
        None => Ok(()),
    }
}
