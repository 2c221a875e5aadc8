//! The double barrier.
//!
//! A party waits first in [`WAITING`] and later in [`LEAVING`]. The party that finds the condition fulfilled
//! empties the set. Each party passes when its own entry is gone, so a slow party cannot miss its turn, even if
//! others have already begun the next round.

use std::time::Duration;

use super::keys::{Keys, WAITING};
use super::participant::{Participant, admitted};
use super::requests::{Step, delete, none_written_after, put, single, written_at};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::{Error, Result};
use crate::lock::{Lock, LockOptions};

/// The parties that have not begun to leave. Those that are not also waiting are at work.
const UNFINISHED: &str = "unfinished/";
const LEAVING: &str = "leaving/";

/// A party that has entered a barrier. See [`Client::double_barrier`].
#[derive(Debug, Clone)]
pub struct DoubleBarrier(Participant);

impl Client {
    /// Enters the barrier `name` once `parties` callers wait for it, or at once while another party is at
    /// work. Fails with [`Timeout`](crate::ErrorKind::Timeout) after [`LockOptions::wait`].
    ///
    /// If the lock ends before [`Client::leave_barrier`], the others do not wait for this party.
    pub async fn double_barrier(
        &self,
        name: &[u8],
        parties: i64,
        options: &LockOptions,
    ) -> Result<(Lock, DoubleBarrier)> {
        if parties < 1 {
            return Err(Error::invalid(format!(
                "parties is {parties}; a barrier needs at least 1"
            )));
        }
        let keys = Keys::new(self, "barrier", name)?;
        let (lock, me) = Participant::join(self, keys, options.ttl, &[WAITING, UNFINISHED], b"").await?;
        let entered = admitted(lock, Box::pin(enter(self, &me, parties, options.wait))).await?;
        match entered {
            Some((lock, ())) => Ok((lock, DoubleBarrier(me))),
            None => Err(me.keys.timed_out(
                &format!("fewer than {parties} parties have arrived"),
                options.wait,
            )),
        }
    }

    /// Declares this party's work finished, and waits until no party is at work. Drop the lock afterwards.
    /// Fails with [`Timeout`](crate::ErrorKind::Timeout) after `wait`, and can then be called again.
    pub async fn leave_barrier(&self, barrier: &DoubleBarrier, wait: Duration) -> Result<()> {
        let (me, keys) = (&barrier.0, &barrier.0.keys);
        let finish = Step {
            conditions: vec![written_at(me.entry(UNFINISHED), me.ticket)],
            writes: vec![
                delete(single(me.entry(UNFINISHED))),
                put(me.entry(LEAVING), "", me.lease),
            ],
            reads: Vec::new(),
        };
        me.send(self, finish).await?;
        let mut waiter = Waiter::new(self, me, wait);
        loop {
            let reads = [
                single(me.entry(LEAVING)),
                keys.oldest(LEAVING),
                keys.count(UNFINISHED),
                keys.count(WAITING),
            ];
            let [own, mut oldest, unfinished, waiting] = waiter.read(reads).await?;
            let Some(own) = own.kvs.first() else {
                return Ok(());
            };
            if unfinished.count <= waiting.count {
                let close = Step {
                    conditions: vec![
                        written_at(own.key.clone(), own.mod_revision),
                        // A newer entry would belong to the next round.
                        none_written_after(keys.all(LEAVING), waiter.revision),
                    ],
                    writes: vec![delete(keys.all(LEAVING))],
                    reads: Vec::new(),
                };
                return me.send(self, close).await.map(drop);
            }
            // The last party may die instead of leaving. The oldest leaver watches for that on behalf of all.
            oldest.kvs.retain(|oldest| oldest.key != own.key);
            if !waiter.changed_in_turn(&oldest, UNFINISHED).await? {
                return Err(me.keys.timed_out("other parties are still at work", wait));
            }
        }
    }
}

async fn enter(client: &Client, me: &Participant, parties: i64, wait: Duration) -> Result<Option<()>> {
    let (keys, entry) = (&me.keys, me.entry(WAITING));
    let mut waiter = Waiter::new(client, me, wait);
    loop {
        let reads = [
            single(entry.clone()),
            keys.count(WAITING),
            keys.oldest(UNFINISHED),
            single(me.entry(UNFINISHED)),
        ];
        let [own, waiting, unfinished, party] = waiter.read(reads).await?;
        if own.kvs.is_empty() {
            return Ok((!party.kvs.is_empty()).then_some(()));
        }
        if waiting.count >= parties || unfinished.count > waiting.count {
            // If a round is in progress, the oldest party is at work. The round lasts while its entry exists.
            let witnesses = own.kvs.iter().chain(&unfinished.kvs);
            let open = Step {
                conditions: witnesses
                    .map(|kv| written_at(kv.key.clone(), kv.mod_revision))
                    .collect(),
                writes: vec![delete(keys.all(WAITING))],
                reads: Vec::new(),
            };
            me.send(client, open).await?;
        } else if !waiter.changed(single(entry.clone())).await? {
            // A caller that arrived after the last read may have counted this one, which must then enter too.
            let withdraw = Step {
                conditions: vec![
                    written_at(entry.clone(), me.ticket),
                    none_written_after(keys.all(WAITING), waiter.revision),
                ],
                writes: [WAITING, UNFINISHED]
                    .map(|set| delete(single(me.entry(set))))
                    .into(),
                reads: Vec::new(),
            };
            me.send(client, withdraw).await?;
        }
    }
}
