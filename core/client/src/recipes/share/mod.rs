//! Shared work: a fixed number of parts, which the live workers divide among themselves.
//!
//! Each part is a queue of keys on the workers' leases, ordered by create revision. The oldest key owns the part, as
//! its primary, and the next ones are its standbys, which are next in line. The owner's create revision is its fencing
//! token. A key only moves forward, and only its own worker or the end of its lease removes it. So a part has one owner
//! and growing tokens whatever the workers decide, and needs no coordinator.
//!
//! [`board`] reads the queues, [`rule`] decides which of its keys a worker changes, and [`worker`] turns that into
//! transactions and results. None of them does I/O, so the simulation runs the same code as this module.
//!
//! When a primary ends, its oldest standby owns the part in the same revision. Some of these parts then move again, to
//! restore the balance. A part without any standby becomes free, and is left to a worker that has too few parts. If it
//! is still free after a quarter of the lease's time to live, any worker takes it. Standbys are spread about evenly.
//!
//! A call writes only when something moves, in transactions of up to 122 operations. A seeded simulation checks the
//! guarantees against the store's state machine, with workers that are paused, killed and cut off, and with requests
//! that commit late or twice.

mod board;
mod rule;
#[cfg(test)]
mod tests;
mod worker;

use std::mem::take;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_vocabulary::StoreRevision;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::keys::Keys;
use super::participant::{Participant, admitted};
use super::requests::{Step, created_at, delete, single};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::{Error, ErrorKind, KEY_GONE, Result};
use crate::lock::{self, Lock, WeakLock};
use crate::sys::random;
use board::{STATE_PREFIX, ShareConfig, WORKERS_PREFIX};
use worker::{Decision, OwnedPart, Worker};

const RECIPE_KIND: &str = "share";
/// A worker that loses a race pauses for a random time, whose bound doubles with each loss within these limits.
const INITIAL_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_millis(320);

/// One worker's place in shared work. See [`Client::share`].
#[derive(Clone)]
pub struct Share(Arc<ShareState>);

struct ShareState {
    /// The worker's lease, and the names of its keys.
    participant: Participant,
    /// The lock that [`Client::share`] has returned. The locks of the parts end with it.
    lock: WeakLock,
    /// Never locked during a wait, so that signal handlers may use the share.
    worker: Mutex<Worker>,
    is_rebalancing: AtomicBool,
}

/// The result of [`Client::rebalance`].
#[derive(Debug)]
pub struct Assignment<L = Lock> {
    /// The worker's parts in ascending order, each with its number from 0 and its lock. Dropping such a lock has no
    /// effect, and releasing it gives the part up.
    pub parts: Vec<(i64, L)>,
    /// This revision includes everything that earlier owners of the parts wrote.
    pub revision: StoreRevision,
}

impl Client {
    /// Becomes a worker of the shared work `name`, which has `parts` parts with one owner and up to `standbys`
    /// standbys each. The worker lasts as long as the lock, and gets its parts from [`Client::rebalance`].
    ///
    /// Fails with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if the present workers use other numbers,
    /// with [`TooLarge`](crate::ErrorKind::TooLarge) above 1,024 parts or 4 standbys, and with
    /// [`Exhausted`](crate::ErrorKind::Exhausted) if there are 256 workers.
    pub async fn share(
        &self,
        name: &[u8],
        parts: i64,
        standbys: i64,
        ttl: Duration,
    ) -> Result<(Lock, Share)> {
        let config = ShareConfig::new(parts, standbys)?;
        let (mut lock, participant) =
            Participant::join(self, Keys::new(self, RECIPE_KIND, name)?, ttl, &[], b"").await?;
        let share = Share(Arc::new(ShareState {
            worker: Mutex::new(Worker::new(
                participant.keys.clone(),
                participant.lease,
                config,
                ttl,
            )),
            lock: lock.make_main_lock(),
            participant,
            is_rebalancing: AtomicBool::new(false),
        }));
        let entered = admitted(lock, Box::pin(share.register_worker(self))).await?;
        let (lock, ()) = entered.ok_or_else(|| share.0.participant.gone())?;
        Ok((lock, share))
    }

    /// Takes and hands over parts, and returns those on which the worker should work now. It returns as soon as
    /// these or its standby parts differ from the previous result, and otherwise after `wait`.
    ///
    /// A part that must move is first left out of a result, and stays held until the next call. Fails with
    /// [`LockLost`](crate::ErrorKind::LockLost) once the worker has ended. After any other error, the parts of the
    /// previous result are still held, and the call can be repeated.
    pub async fn rebalance(&self, share: &Share, wait: Duration) -> Result<Assignment> {
        let ShareState {
            participant, lock, ..
        } = &*share.0;
        participant.check_process()?;
        let _rebalance_guard = share.begin_rebalance()?;

        // The worker must be alive before, during and after the work.
        // A dependent lock without a part ends exactly when the worker's own lock does.
        let mut alive = lock.dependent(participant.keys.label(), None);
        alive.confirm().await?;
        let (roles, revision) = tokio::select! {
            biased;
            error = alive.lost() => return Err(error),
            settled = Box::pin(share.rebalance_until_settled(self, wait)) => settled.map_err(|error| share.end_locks_if_lost(error).without_effect())?,
        };
        alive.confirm().await?;

        // Nothing may wait or fail from here on, because the next call assumes that the caller saw this result.
        let parts = roles
            .primary
            .iter()
            .map(|owned| share.lock_for_part(self, owned))
            .collect();
        share.worker().report(roles);
        let cluster_id = self.cluster_id();
        Ok(Assignment {
            parts,
            revision: StoreRevision { cluster_id, revision },
        })
    }
}

impl Share {
    /// Returns the parts of which the worker was a standby when [`Client::rebalance`] last returned, in ascending
    /// order. Fails with [`LockLost`](crate::ErrorKind::LockLost) in a forked child.
    pub fn standby_parts(&self) -> Result<Vec<i64>> {
        self.0.participant.check_process()?;
        let worker = self.worker();
        Ok(worker
            .reported()
            .standby
            .iter()
            .map(|&part| part as i64)
            .collect())
    }

    fn worker(&self) -> MutexGuard<'_, Worker> {
        self.0.worker.lock().ignore_poison()
    }

    /// Admits one call of [`Client::rebalance`] at a time.
    fn begin_rebalance(&self) -> Result<RebalanceGuard<'_>> {
        if self.0.is_rebalancing.swap(true, SeqCst) {
            let label = self.0.participant.keys.label();
            return Err(Error::invalid(
                cause!("{label}: another call is rebalancing this worker").hint("wait until it returns"),
            ));
        }
        Ok(RebalanceGuard(&self.0.is_rebalancing))
    }

    /// Ends the worker's locks if an error says that the worker has ended. The server can report that before the hold
    /// of the lease notices anything.
    fn end_locks_if_lost(&self, error: Error) -> Error {
        if error.kind == ErrorKind::LockLost {
            self.0.lock.end(KEY_GONE);
        }
        error
    }

    /// Registers the worker, and tries again if another worker was faster. The `Option` is there only for [`admitted`],
    /// which takes `None` for a refusal. This function always returns `Some`.
    async fn register_worker(&self, client: &Client) -> Result<Option<()>> {
        let participant = &self.0.participant;
        let mut waiter = Waiter::new(client, participant, Duration::ZERO);
        let mut backoff = INITIAL_BACKOFF;
        loop {
            let [workers] = waiter
                .read([board::range_with_values(&participant.keys, WORKERS_PREFIX)])
                .await?;
            let Some(step) = self.worker().registration_step(&workers.kvs, waiter.revision)? else {
                return Ok(Some(()));
            };
            self.send_step(client, step, &mut backoff).await?;
        }
    }

    /// Reads and writes until the worker has nothing to change, and waits for a change of its roles. Returns the roles,
    /// and the revision at which it has them.
    async fn rebalance_until_settled(&self, client: &Client, wait: Duration) -> Result<(worker::Roles, i64)> {
        let participant = &self.0.participant;
        let mut waiter = Waiter::new(client, participant, wait);
        let mut backoff = INITIAL_BACKOFF;
        let mut is_store_full = false;
        loop {
            let [state] = waiter
                .read([board::range_with_values(&participant.keys, STATE_PREFIX)])
                .await?;

            // A claim is a write that asks for more work, and can wait for a later call. So claims are left out in two
            // cases: the store is full and has just refused one, or the worker keeps losing races although `wait` is
            // over.
            let was_refused = take(&mut is_store_full);
            let has_lost_too_often = || backoff >= MAX_BACKOFF && waiter.is_over();
            let may_claim = !was_refused && !has_lost_too_often();
            let next = self
                .worker()
                .decide(&state.kvs, waiter.revision, Instant::now(), may_claim)?;
            match next {
                Decision::Write(step) => match self.send_step(client, step, &mut backoff).await {
                    Ok(()) => {}
                    Err(error) if error.kind == ErrorKind::Exhausted && may_claim => is_store_full = true,
                    Err(error) => waiter.retry_after(error.without_effect()).await?,
                },
                Decision::Settled(roles) => {
                    // New roles are returned at once. Otherwise `changed` waits for a write to the keys, and is false
                    // if the time runs out first.
                    let is_new = roles != *self.worker().reported();
                    if is_new || !waiter.changed(participant.keys.all(STATE_PREFIX)).await? {
                        return Ok((roles, waiter.revision));
                    }
                }
            }
        }
    }

    /// Sends a step of [`Worker`], and pauses if another worker was faster.
    async fn send_step(&self, client: &Client, step: Step, backoff: &mut Duration) -> Result<()> {
        let participant = &self.0.participant;
        let found = participant.send(client, step).await?;
        // The step's only read returns a key that was written after the worker's decision, if there is one.
        if found
            .first(0)
            .is_some_and(|newer| newer.lease != participant.lease)
        {
            // Pause for a random 0 to 99 % of the backoff.
            sleep(*backoff * (random()? % 100) as u32 / 100).await;
            *backoff = MAX_BACKOFF.min(*backoff * 2);
        }
        Ok(())
    }

    /// Returns the number of a part, and the lock through which the caller holds it.
    fn lock_for_part(&self, client: &Client, owned: &OwnedPart) -> (i64, Lock) {
        let part = Part {
            client: client.clone(),
            share: self.clone(),
            owned: owned.clone(),
        };
        let name = format!("{}, part {},", self.0.participant.keys.label(), owned.part);
        let mut lock = self.0.lock.dependent(name, Some(Box::new(part)));
        lock.set_fence(owned.key.clone(), owned.token);
        (owned.part as i64, lock)
    }
}

impl std::fmt::Debug for Share {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Share").field(&self.0.participant).finish()
    }
}

/// Admits the next call of [`Client::rebalance`] when it is dropped.
struct RebalanceGuard<'a>(&'a AtomicBool);

impl Drop for RebalanceGuard<'_> {
    fn drop(&mut self) {
        self.0.store(false, SeqCst);
    }
}

/// The state behind the lock of one part. Releasing that lock deletes the part's key, and keeps the worker's lease.
struct Part {
    client: Client,
    share: Share,
    owned: OwnedPart,
}

impl lock::Part for Part {
    fn is_given_up(&self) -> bool {
        self.owned.is_given_up()
    }

    /// Deletes the worker's entry in the part's queue. If the request fails, the next call of [`Client::rebalance`]
    /// removes the key.
    fn give_up(&self) -> BoxFuture<'_, Result<()>> {
        let OwnedPart { key, token, .. } = &self.owned;
        self.owned.give_up();
        let step = Step {
            conditions: vec![created_at(key.clone(), *token)],
            writes: vec![delete(single(key.clone()))],
            reads: Vec::new(),
        };
        Box::pin(async move {
            let sent = self.share.0.participant.send(&self.client, step).await;
            sent.map(drop)
                .map_err(|error| self.share.end_locks_if_lost(error))
        })
    }
}
