//! One caller's part in a recipe.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use futures_util::future::BoxFuture;

use super::keys::{HOLDS, Keys, PARTICIPANTS, random_name};
use super::requests::{Found, Step, put, single, written_at};
use crate::client::Client;
use crate::error::{Error, ErrorKind, KEY_GONE, Result, lock_lost};
use crate::fork::Identity;
use crate::lock::{self, Lock, LockOutcome};

/// Maximum number of times that a step with an unknown outcome is sent.
const MAX_SENDS: usize = 3;

/// Identifies a participant. It owns nothing: the [`Lock`] from [`Participant::join`] keeps it alive.
#[derive(Debug, Clone)]
pub(super) struct Participant {
    pub keys: Keys,
    pub lease: i64,
    pub ttl: Duration,
    /// The revision at which it joined, which orders the participants.
    pub ticket: i64,
    /// The store that it joined.
    pub cluster_id: u64,
    owner: Identity,
}

impl Participant {
    /// Joins [`PARTICIPANTS`] with `value`, and `sets` in the same revision. The lock's token is the ticket. A
    /// failure ends the participant, and with it the effects of its writes.
    pub async fn join(
        client: &Client,
        keys: Keys,
        ttl: Duration,
        sets: &[&str],
        value: &[u8],
    ) -> Result<(Lock, Participant)> {
        Participant::join_tagged(client, &keys, ttl, sets, value, "")
            .await?
            .map_err(|_| keys.no_response())
    }

    /// Like [`Participant::join`], with a [tag](super::hold) for the server, which may then refuse the hold.
    pub async fn join_tagged(
        client: &Client,
        keys: &Keys,
        ttl: Duration,
        sets: &[&str],
        value: &[u8],
        tag: &str,
    ) -> Result<LockOutcome<(Lock, Participant)>> {
        let hold = keys.entry(HOLDS, [tag, &random_name()?].concat());
        // Only with a tag does the server write the participant's key.
        let holder = match tag {
            "" => Bytes::new(),
            _ => Bytes::copy_from_slice(value),
        };
        // The box keeps the futures of all recipes small.
        let lock = Box::pin(Lock::for_lease(client, keys.label(), hold, &holder, ttl)).await;
        let mut lock = match lock.map_err(Error::without_effect)? {
            Ok(lock) => lock,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let mut me = Participant {
            keys: keys.clone(),
            lease: lock.lease(),
            ttl,
            ticket: 0,
            cluster_id: 0,
            owner: Identity::current(),
        };
        let key = me.entry(PARTICIPANTS);
        let mut writes = vec![put(key.clone(), value.to_vec(), me.lease)];
        writes.extend(sets.iter().map(|set| put(me.entry(set), "", me.lease)));
        let step = Step {
            conditions: vec![written_at(key.clone(), 0)],
            writes,
            reads: vec![single(key.clone())],
        };
        let joined = async {
            // Only the lock of an agent has a token yet.
            if !tag.is_empty() && lock.token() != 0 {
                let found = Step::reading(step.reads.clone()).send(client, &me.keys).await?;
                if found.first(0).is_some() {
                    return Ok(found);
                }
            }
            me.send(client, step).await
        };
        let found = joined.await.map_err(Error::without_effect)?;
        me.ticket = found.first(0).ok_or_else(|| me.gone())?.create_revision;
        me.cluster_id = found.cluster_id;
        lock.cluster_id = found.cluster_id;
        lock.set_fence(key, me.ticket);
        Ok(Ok((lock, me)))
    }

    /// Returns this participant's key in a set. Members index keys of this form by their create revision.
    pub fn entry(&self, set: &str) -> Bytes {
        self.keys.entry(set, format!("{:x}", self.lease))
    }

    /// Selects up to `limit` older entries of a set, nearest first, and the size of the whole set.
    pub fn ahead(&self, set: &str, limit: i64) -> RangeRequest {
        RangeRequest {
            sort_target: SortTarget::Create.into(),
            sort_order: SortOrder::Descend.into(),
            max_create_revision: self.ticket - 1,
            limit,
            ..self.keys.all(set)
        }
    }

    /// Sends a step, and fails with [`ErrorKind::LockLost`] unless this participant exists afterwards.
    ///
    /// The step is repeated if its outcome is unknown. Its writes must therefore falsify its conditions for
    /// good, and the caller must learn the outcome from the reads.
    pub async fn send(&self, client: &Client, mut step: Step) -> Result<Found> {
        self.check_process()?;
        step.reads.push(single(self.entry(PARTICIPANTS)));
        let mut sends = 0;
        let mut error = loop {
            sends += 1;
            match step.clone().send(client, &self.keys).await {
                // The renewal of the lease may notice this only later.
                Ok(found) if ![0, found.cluster_id].contains(&self.cluster_id) => {
                    break lock_lost(&self.keys.label(), lock::RESTORED);
                }
                Ok(mut found) => match found.ranges.pop() {
                    Some(own) if !own.kvs.is_empty() => return Ok(found),
                    _ => break self.gone(),
                },
                Err(error) if error.kind == ErrorKind::NotFound => break self.gone(),
                Err(error) if error.maybe_committed && sends < MAX_SENDS => {}
                Err(error) => break error,
            }
        };
        if sends > 1 && !error.maybe_committed {
            // Every language reports an unknown outcome with this kind, but not with all others.
            error = error.with_hint("an earlier attempt of this call may have taken effect");
            (error.kind, error.code, error.maybe_committed) = (ErrorKind::Unavailable, None, true);
        }
        Err(error)
    }

    /// Fails in a forked child.
    pub fn check_process(&self) -> Result<()> {
        if self.owner != Identity::current() {
            return Err(lock::inherited(&self.keys.label()));
        }
        Ok(())
    }

    pub fn gone(&self) -> Error {
        lock_lost(&self.keys.label(), KEY_GONE)
    }
}

/// Runs `admission` while `lock` is alive. If that returns `None`, the participant has left on return.
pub(super) async fn admitted<T>(
    lock: Lock,
    admission: BoxFuture<'_, Result<Option<T>>>,
) -> Result<Option<(Lock, T)>> {
    Ok(admitted_or(lock, admission, Box::pin(async {})).await?.ok())
}

/// Like [`admitted`], but runs `inquiry` while a refused participant leaves, and returns its result.
pub(super) async fn admitted_or<T, Reason>(
    mut lock: Lock,
    admission: BoxFuture<'_, Result<Option<T>>>,
    inquiry: BoxFuture<'_, Reason>,
) -> Result<std::result::Result<(Lock, T), Reason>> {
    let outcome = tokio::select! {
        outcome = admission => outcome.map_err(Error::without_effect),
        error = lock.lost() => return Err(error),
    };

    // A refused caller waits until it has left, so that it is not in the way of its own next call. If that fails, it
    // leaves in the background.
    let outcome = match outcome {
        Ok(Some(outcome)) => outcome,
        Ok(None) => {
            let (_, reason) = tokio::join!(lock.release(), inquiry);
            return Ok(Err(reason));
        }
        Err(error) => {
            if error.kind == ErrorKind::InvalidArgument {
                let _ = Box::pin(lock.release()).await;
            }
            return Err(error);
        }
    };
    lock.confirm().await?;
    Ok(Ok((lock, outcome)))
}
