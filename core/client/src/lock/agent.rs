//! A lock that the host's agent keeps alive while a connection stays open.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::hold_request::Request;
use cfgstore_proto::cfgstore::v1::hold_response::Response;
use cfgstore_vocabulary::StoreRevision;
use cfgstore_vocabulary::etcd::EtcdError;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::in_use_marker::InUseMarker;
use super::keeper::{HoldStream, Keeper, LockEnd, LockStatus, RESUME_TIMED_OUT};
use super::{Hold, LockOptions, LockOutcome, LockRefusal, Taken, millis};
use crate::client::Client;
use crate::error::{Error, ErrorKind, Result, lock_lost};
use crate::transport::call::Call;
use crate::transport::connection::Connection;
use crate::transport::refusal::{Effect, Failure};

/// The pause before a caller asks again whose agent could not reach the cluster.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long a client with a thread waits for the agent after its own process was paused.
const PATIENCE_AFTER_PAUSE: Duration = Duration::from_secs(1);

/// How long the keeper may take to read an answer that arrived while this process was paused.
const CATCHING_UP: Duration = Duration::from_millis(250);

const SILENT: &str = "the agent that keeps it has been silent for so long that its lease may have expired";

pub(super) struct AgentHold {
    pub lease: i64,
    client: Client,
    /// How long a client without a thread waits for the agent.
    patience: Duration,
    knowledge: Arc<watch::Sender<LockStatus>>,
    keeper: AbortHandle,
    mark: InUseMarker,
}

impl AgentHold {
    pub async fn acquire(
        client: &Client,
        name: &str,
        key: Bytes,
        holder: Bytes,
        options: &LockOptions,
    ) -> Result<LockOutcome<Taken>> {
        let (stream, response) = ask(client, name, &key, &holder, options).await?;
        match response {
            Some(Response::Acquired(held)) => {
                let hold = AgentHold::keep(client, stream, key, &held, options.ttl);
                hold.confirm().await.map_err(|reason| lock_lost(name, &reason))?;
                let pb::Acquired {
                    cluster_id, revision, ..
                } = held;
                Ok(Ok(Taken {
                    hold: Hold::Agent(Box::new(hold)),
                    key: held.key,
                    token: held.token,
                    granted_at: (revision > 0).then_some(StoreRevision { cluster_id, revision }),
                }))
            }
            Some(Response::TimedOut(refused)) => {
                stream.recycle_connection(client);
                Ok(Err(LockRefusal::from_response(refused.holders)))
            }
            Some(Response::Lost(lost)) => Err(lock_lost(name, &lost.reason)),
            _ => {
                let message = format!(
                    "lock {name}: the agent at {} sent no valid response",
                    client.connections().endpoints()[0]
                );
                Err(Error::new(ErrorKind::Internal, message))
            }
        }
    }

    fn keep(
        client: &Client,
        stream: HoldStream,
        name: Bytes,
        held: &pb::Acquired,
        ttl: Duration,
    ) -> AgentHold {
        // A lease lasts at least one second.
        let ttl = ttl.max(Duration::from_secs(1));
        let can_check = held.valid_ms > 0;
        let valid_ms = if can_check { held.valid_ms } else { millis(ttl) };
        let knowledge = Arc::new(watch::Sender::new(stream.initial_status(valid_ms)));
        let keeper = Keeper {
            client: client.clone(),
            lock: pb::Resume {
                name,
                token: held.token,
                lease: held.lease,
            },
            cluster_id: held.cluster_id,
            can_check,
            mark: InUseMarker::set(client, held),
            knowledge: knowledge.clone(),
        };
        AgentHold {
            lease: held.lease,
            client: client.clone(),
            patience: ttl.min(client.options().call_timeout),
            knowledge,
            mark: keeper.mark.clone(),
            keeper: tokio::spawn(Box::pin(keeper.run(stream))).abort_handle(),
        }
    }

    pub fn valid_until(&self) -> Instant {
        self.knowledge.borrow().valid_until
    }

    /// Returns the reason unless the messages received so far show that the lock is held.
    pub fn lost(&self) -> Option<String> {
        let known = self.knowledge.borrow();
        match (&known.end, &known.link) {
            (Some(LockEnd::Lost(reason) | LockEnd::Crashed(reason)), _) => Some(reason.clone()),
            (Some(LockEnd::Released), _) => Some("it was released".to_owned()),
            (None, _) if Instant::now() < known.valid_until => None,
            (None, Some(_)) => Some(SILENT.to_owned()),
            (None, None) => Some(RESUME_TIMED_OUT.to_owned()),
        }
    }

    /// Like [`AgentHold::lost`], but first lets the keeper catch up if it could not run in time.
    pub async fn confirm(&self) -> std::result::Result<(), String> {
        let is_driven = self.client.always_driven();
        let patience = if is_driven {
            PATIENCE_AFTER_PAUSE
        } else {
            self.patience
        };
        let is_settled = |known: &LockStatus| {
            let is_valid = Instant::now() < known.valid_until;
            if is_driven {
                // If the keeper asked in time, then it is the agent that is late.
                let asked_in_time = known.waiting_since.is_some_and(|since| since < known.valid_until);
                known.end.is_some() || is_valid || asked_in_time
            } else {
                // Nothing renews the lease after this call unless an agent has taken it over.
                known.end.is_some() || (is_valid && known.link.is_some())
            }
        };
        if is_driven && Instant::now() > self.valid_until() + CATCHING_UP {
            let asked_at = self.knowledge.borrow().waiting_since;
            let answered = self.wait_for(|known| {
                known.end.is_some() || asked_at.is_none() || known.waiting_since != asked_at
            });
            let _ = timeout(CATCHING_UP, answered).await;
        }
        if !is_settled(&self.knowledge.borrow()) {
            let start_agent = async {
                self.wait_for(|known| !is_driven && known.link.is_none()).await;
                // The keeper reports the outcome.
                let _ = Box::pin(self.client.shared_connection(Instant::now() + patience)).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                _ = timeout(patience, self.wait_for(is_settled)) => {}
                () = start_agent => {}
            }
        }
        self.lost().map_or(Ok(()), Err)
    }

    /// This method is cancel-safe.
    pub async fn wait_until_lost(&self) -> String {
        loop {
            if let Err(reason) = self.confirm().await {
                return reason;
            }
            let valid_until = self.valid_until();
            let changed = self.wait_for(|known| known.end.is_some() || known.valid_until != valid_until);
            // Both outcomes lead to another confirmation.
            let _ = timeout_at(valid_until, changed).await;
        }
    }

    async fn wait_for(&self, condition: impl Fn(&LockStatus) -> bool) {
        // The sender lives as long as `self`.
        let _ = self.knowledge.subscribe().wait_for(condition).await;
    }

    pub async fn release(&self, name: &str) -> Result<()> {
        let link = self.knowledge.borrow().link.clone();
        if let Some(link) = link {
            link.send(Request::Release(pb::Release {}));
            let answered = self.wait_for(|known| known.end.is_some() || known.link.is_none());
            if timeout_at(self.client.deadline(), answered).await.is_err() {
                self.give_up();
                let message = format!(
                    "lock {name}: the agent did not confirm its release; closing the connection releases it"
                );
                return Err(Error::new(ErrorKind::Timeout, message));
            }
        }
        let end = self.knowledge.borrow().end.clone();
        match end {
            Some(LockEnd::Released) => Ok(()),
            Some(LockEnd::Lost(reason) | LockEnd::Crashed(reason)) => Err(lock_lost(name, &reason)),
            None => {
                // The agent has stopped and left the lease to this client.
                self.keeper.abort();
                let revoked = Box::pin(self.client.lease_revoke(self.lease)).await;
                revoked.map_err(|error| with_lock_name(name, error))
            }
        }
    }

    /// Closes the connection, at which the agent releases the lock.
    pub fn give_up(&self) {
        self.mark.clear();
        self.keeper.abort();
        if let Some(link) = &self.knowledge.borrow().link {
            link.shut_down();
        }
    }
}

impl Drop for AgentHold {
    fn drop(&mut self) {
        self.give_up();
    }
}

/// Asks the agent for a lock, and returns its first response.
///
/// An agent gives up on its cluster at a time of its own. The request is therefore repeated until this client's timeout,
/// as any other call is. The agent removes whatever a failed request has left in the queue.
async fn ask(
    client: &Client,
    name: &str,
    key: &Bytes,
    holder: &Bytes,
    options: &LockOptions,
) -> Result<(HoldStream, Option<Response>)> {
    let retry_until = client.deadline();
    let mut spare = client.spare_connection(retry_until).await;
    let mut first_sent_at = None;
    let mut outage: Option<Error> = None;
    loop {
        let is_reused = spare.is_some();
        let connection = match spare.take() {
            Some(connection) => connection,
            None => match client.dedicated_connection(retry_until).await {
                Ok(connection) => connection,
                Err(error) => return Err(outage.unwrap_or(error)),
            },
        };
        let now = Instant::now();
        let elapsed = now - *first_sent_at.get_or_insert(now);
        let acquire = Request::Acquire(pb::Acquire {
            name: key.clone(),
            ttl_ms: millis(options.ttl),
            wait_ms: millis(options.wait.saturating_sub(elapsed)),
            holder: holder.clone(),
        });

        // The agent enforces the wait timeout. This deadline only guards against an agent that hangs.
        let deadline = client.deadline_after(options.wait) - elapsed;
        let opening = HoldStream::open(client, connection.clone(), acquire);
        let Ok(opened) = timeout_at(deadline, opening).await else {
            return Err(outage.unwrap_or_else(|| no_response_from(&connection, name)));
        };
        let error = match opened {
            Ok((stream, response)) => match outage.take() {
                Some(error) if is_refused_for(response.as_ref(), holder) => error,
                _ => return Ok((stream, response)),
            },
            Err(status) => {
                let failure = Failure::of(&status);
                // An agent that is stopping accepts no further stream.
                if is_reused && failure.effect == Effect::NotDone {
                    continue;
                }
                let error = with_lock_name(name, Call::read("lock", b"").error(&connection, &failure));
                if !is_outage_of_cluster(&failure) {
                    return Err(error);
                }
                error
            }
        };

        if Instant::now() + RETRY_DELAY >= retry_until {
            return Err(error);
        }
        outage = Some(error);
        sleep(RETRY_DELAY).await;
    }
}

/// Returns whether an agent that goes on running has failed for a reason that may pass.
fn is_outage_of_cluster(failure: &Failure) -> bool {
    let has_agent_ended = failure.broken || failure.is(EtcdError::Stopped);
    failure.kind == ErrorKind::Unavailable && failure.effect != Effect::Refused && !has_agent_ended
}

/// Returns whether a response is a refusal that names `holder`. For the caller's own description, the obstacle is what
/// an earlier attempt of the same call has left.
fn is_refused_for(response: Option<&Response>, holder: &Bytes) -> bool {
    let Some(Response::TimedOut(pb::TimedOut {
        holders: Some(holders),
    })) = response
    else {
        return false;
    };
    holders.values.contains(holder)
}

fn no_response_from(agent: &Connection, name: &str) -> Error {
    let advice = "run `cfgctl doctor`";
    let message = cause!(
        "lock {name}: the agent at {} does not respond, or its cluster has no leader",
        agent.endpoint()
    )
    .hint(advice);
    Error::new(ErrorKind::Timeout, message).ending_in_advice(advice)
}

fn with_lock_name(name: &str, error: Error) -> Error {
    error.explained(&format!("lock {name}"))
}
