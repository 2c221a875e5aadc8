//! The work queue.
//!
//! A job has a payload and a marker, both without a lease. Its first worker moves the marker from [`READY`] to
//! [`TAKEN`], and every worker adds a claim on its own lease. A taken job without a claim is abandoned.
//!
//! The n-th waiting worker claims the n-th available job, and leaves [`WAITING`] in the same revision. This does
//! not change the job of any other worker, so workers neither compete nor wait for each other.
//!
//! Handing on an abandoned job reads two keys for each job in progress. Taking a job is a write, which a full store
//! refuses, so servers keep half of the quota free of new jobs. Jobs are in the members' memory but in no mirror, and
//! an agent skips a backlog when it copies the store.

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;

use super::hold::WORKER_TAG;
use super::keys::{Keys, WAITING, random_name};
use super::participant::{Participant, admitted};
use super::requests::{Step, delete, put, single, written_at};
use super::waiter::Waiter;
use crate::client::Client;
use crate::error::Result;
use crate::lock::{Lock, LockOptions};

// Servers recognize the keys below `jobs/` with `cfgstore_store::jobs_prefix`.
const KIND: &str = "queue";
const PAYLOADS: &str = "jobs/payloads/";
const STATE: &str = "jobs/state/";
const READY: &str = "jobs/state/ready/";
/// The version of a marker in this set counts the job's attempts.
const TAKEN: &str = "jobs/state/taken/";
const CLAIMS: &str = "jobs/state/claims/";

/// The workers that have not completed their job. It shows the outcome of a repeated request without a put, which
/// a full store would refuse.
const WORKING: &str = "working/";
/// How many workers and jobs the first read asks for.
const FIRST_WINDOW: i64 = 8;

/// One attempt at a job. See [`Client::take_job`].
#[derive(Clone)]
pub struct Job {
    worker: Participant,
    id: Vec<u8>,
    attempts: i64,
    token: i64,
    payload: Result<Bytes>,
}

impl Job {
    /// Returns the id that [`Client::put_job`] returned.
    pub fn id(&self) -> String {
        String::from_utf8_lossy(&self.id).into_owned()
    }

    /// Returns how often the job has been taken, including this time.
    pub fn attempts(&self) -> i64 {
        self.attempts
    }

    /// Returns the payload. Fails with [`Sealed`](crate::ErrorKind::Sealed) if it cannot be decrypted. Such a
    /// job can still be completed, so that it does not block the queue.
    pub fn payload(&self) -> Result<&Bytes> {
        self.payload.as_ref().map_err(Clone::clone)
    }
}

/// Omits the payload, which may be a secret.
impl std::fmt::Debug for Job {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Job")
            .field("id", &self.id())
            .field("attempts", &self.attempts)
            .finish_non_exhaustive()
    }
}

impl Client {
    /// Appends a job to `queue` and returns its id. The payload is sealed if a key with the queue's name would
    /// be. After an error with [`maybe_committed`](crate::Error::maybe_committed), the job may exist.
    pub async fn put_job(&self, queue: &[u8], payload: Bytes) -> Result<String> {
        let keys = Keys::new(self, KIND, queue)?;
        let payload = self.keyspace().seal(&self.keyspace().key(queue)?, payload)?;
        // The current revision sorts this job after all earlier ones, without a counter to compete for.
        let now = Step::reading(vec![single(keys.entry(READY, ""))])
            .send(self, &keys)
            .await?;
        let id = format!("{:016x}-{}", now.revision, random_name()?);
        let step = Step {
            writes: vec![
                put(keys.entry(PAYLOADS, &id), payload, 0),
                put(keys.entry(READY, &id), "", 0),
            ],
            ..Step::default()
        };
        step.send(self, &keys).await?;
        Ok(id)
    }

    /// Returns the number of jobs in `queue` that are not completed, including those that workers hold.
    pub async fn count_jobs(&self, queue: &[u8]) -> Result<i64> {
        let keys = Keys::new(self, KIND, queue)?;
        let found = Step::reading(vec![keys.count(PAYLOADS)])
            .send(self, &keys)
            .await?;
        Ok(found.ranges[0].count)
    }

    /// Takes the oldest available job of `queue`, or returns `None` after [`LockOptions::wait`]. If the lock
    /// ends before [`Client::complete_job`], the job returns to the front of the queue.
    pub async fn take_job(&self, queue: &[u8], options: &LockOptions) -> Result<Option<(Lock, Job)>> {
        let keys = Keys::new(self, KIND, queue)?;
        // Polling an empty queue causes no write.
        if options.wait.is_zero() && self.count_jobs(queue).await? == 0 {
            return Ok(None);
        }
        let (lock, me) = Participant::join_tagged(self, &keys, options.ttl, &[WAITING], b"", WORKER_TAG)
            .await?
            .map_err(|_| keys.no_response())?;
        let mut taken = admitted(lock, Box::pin(take(self, &me, options.wait))).await?;
        if let Some((lock, job)) = &mut taken {
            lock.set_fence(me.keys.entry(CLAIMS, &job.id), job.token);
        }
        Ok(taken)
    }

    /// Removes the job from its queue. Drop the lock afterwards. Fails with
    /// [`LockLost`](crate::ErrorKind::LockLost) if this worker no longer holds the job. After any other error,
    /// the call can be repeated.
    pub async fn complete_job(&self, job: &Job) -> Result<()> {
        let me = &job.worker;
        let remove = |set| delete(single(me.keys.entry(set, &job.id)));
        let step = Step {
            conditions: vec![written_at(me.keys.entry(CLAIMS, &job.id), job.token)],
            writes: vec![
                remove(PAYLOADS),
                remove(TAKEN),
                remove(CLAIMS),
                delete(single(me.entry(WORKING))),
            ],
            reads: vec![single(me.entry(WORKING))],
        };
        match me.send(self, step).await?.first(0) {
            None => Ok(()),
            Some(_) => Err(me.gone()),
        }
    }
}

async fn take(client: &Client, me: &Participant, wait: Duration) -> Result<Option<Job>> {
    let mut waiter = Waiter::new(client, me, wait);
    let (mut window, mut lists_taken) = (FIRST_WINDOW, false);
    loop {
        let ready = RangeRequest {
            limit: window,
            ..me.keys.all(READY)
        };
        // These sets are as large as the number of workers, so they are listed only if a job is abandoned.
        let [taken, claims] = [TAKEN, CLAIMS].map(|set| RangeRequest {
            count_only: !lists_taken,
            ..me.keys.all(set)
        });
        let [ahead, ready, taken, claims] = waiter
            .read([me.ahead(WAITING, window), ready, taken, claims])
            .await?;
        let abandoned = (taken.count - claims.count).max(0);
        let position = ahead.kvs.len() as i64;
        if position >= abandoned + ready.count {
            (window, lists_taken) = (FIRST_WINDOW, false);
            if !waiter.changed_in_turn(&ahead, STATE).await? {
                return Ok(None);
            }
        } else if position >= window {
            window *= 8;
        } else if abandoned > 0 && !lists_taken {
            lists_taken = true;
        } else {
            let claimed: HashSet<&[u8]> = claims.kvs.iter().map(id_of).collect();
            let abandoned = taken.kvs.iter().filter(|marker| !claimed.contains(id_of(marker)));
            if let Some(marker) = abandoned.chain(&ready.kvs).nth(ahead.kvs.len())
                && let Some(job) = claim(client, me, marker).await?
            {
                return Ok(Some(job));
            }
        }
    }
}

fn id_of(kv: &KeyValue) -> &[u8] {
    kv.key.rsplit(|&byte| byte == b'/').next().unwrap_or_default()
}

/// Returns `None` if another worker was faster.
async fn claim(client: &Client, me: &Participant, marker: &KeyValue) -> Result<Option<Job>> {
    let key = |set| me.keys.entry(set, id_of(marker));
    let step = Step {
        // Every claim deletes or rewrites the marker.
        conditions: vec![written_at(marker.key.clone(), marker.mod_revision)],
        writes: vec![
            delete(single(me.entry(WAITING))),
            delete(single(key(READY))),
            put(key(TAKEN), "", 0),
            put(key(CLAIMS), "", me.lease),
            put(me.entry(WORKING), "", me.lease),
        ],
        reads: [CLAIMS, TAKEN, PAYLOADS].map(|set| single(key(set))).into(),
    };
    let found = me.send(client, step).await?;
    let Some(claim) = found.first(0).filter(|claim| claim.lease == me.lease) else {
        return Ok(None);
    };
    let stored = found
        .first(2)
        .map(|payload| payload.value.clone())
        .unwrap_or_default();
    let (payload, unopened) = client
        .keyspace()
        .open(&client.keyspace().key(&me.keys.name)?, stored);
    Ok(Some(Job {
        worker: me.clone(),
        id: id_of(marker).to_vec(),
        attempts: found.first(1).map_or(1, |marker| marker.version),
        token: claim.create_revision,
        payload: unopened.map_or(Ok(payload), |error| Err(*error)),
    }))
}
