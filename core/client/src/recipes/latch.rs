//! The leader latch. Its oldest participant leads.

use std::time::Duration;

use bytes::Bytes;

use super::keys::{Keys, PARTICIPANTS};
use super::participant::Participant;
use super::requests::Step;
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::Result;
use crate::lock::Lock;

const KIND: &str = "latch";

/// A candidacy in an election. See [`Client::leader_latch`].
#[derive(Debug, Clone)]
pub struct LeaderLatch(Participant);

impl Client {
    /// Becomes a candidate in the election `name`, without waiting. Others see the leader's `id`.
    ///
    /// The candidacy lasts as long as the lock. The lock proves leadership only after
    /// [`Client::await_leadership`] has returned true.
    pub async fn leader_latch(&self, name: &[u8], id: &[u8], ttl: Duration) -> Result<(Lock, LeaderLatch)> {
        let (lock, me) = Participant::join(self, Keys::new(self, KIND, name)?, ttl, &[], id).await?;
        Ok((lock, LeaderLatch(me)))
    }

    /// Waits until the candidate leads. After `wait` it returns false, and the candidate keeps its position.
    /// Fails with [`LockLost`](crate::ErrorKind::LockLost) if the candidacy has ended.
    pub async fn await_leadership(&self, latch: &LeaderLatch, wait: Duration) -> Result<bool> {
        Ok(Waiter::new(self, &latch.0, wait)
            .none_ahead(PARTICIPANTS)
            .await?
            .is_some())
    }

    /// Returns the id of the leader of the election `name`, or `None` if it has no candidate.
    pub async fn leader(&self, name: &[u8]) -> Result<Option<Bytes>> {
        let keys = Keys::new(self, KIND, name)?;
        let found = Step::reading(vec![keys.oldest(PARTICIPANTS)])
            .send(self, &keys)
            .await?;
        Ok(found.first(0).map(|leader| leader.value.clone()))
    }
}
