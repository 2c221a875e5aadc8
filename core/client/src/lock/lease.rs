//! A lock whose lease this client renews. Where [`take_lock`] is not offered, it uses etcd's Lock service, so it works
//! with any etcd v3 server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::v3lockpb::lock_client::LockClient;
use cfgstore_proto::{etcdserverpb as pb, v3lockpb};
use cfgstore_vocabulary::StoreRevision;
use tokio::sync::watch;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tonic::Status;

use super::revocation::revoke_later;
use super::take::take_lock;
use super::{Hold, LockKind, LockOptions, LockOutcome, LockRefusal, RESTORED, Taken};
use crate::calls::leases::renew;
use crate::calls::watch::Watch;
use crate::client::Client;
use crate::error::{Error, ErrorKind, Result, lock_lost};
use crate::settings::options::LONGEST_WAIT;
use crate::transport::call::{Call, on};
use crate::transport::refusal::Effect;

/// Maximum number of keys read when searching for a lock's queue entries. Unrelated keys can share the lock's
/// prefix.
const MAX_KEYS_READ: i64 = 300;

pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The first pause before a client that does not wait looks whether it has lost a race. Each further one doubles.
const FIRST_LOOK: Duration = Duration::from_millis(1);

pub(super) struct LeaseHold {
    client: Client,
    lease: i64,
    state: Arc<watch::Sender<LeaseState>>,
    renewal_task: AbortHandle,
}

struct LeaseState {
    /// The lease cannot expire before this time.
    alive_until: Instant,
    /// Why the latest renewal failed.
    last_error: Option<String>,
    ended: Option<String>,
    /// Whether this hold still has to see to the end of the lease.
    must_revoke: bool,
}

const TOO_LATE: &str = "its lease could not be kept alive in time";

impl LeaseState {
    fn lost(&self) -> Option<String> {
        if let Some(reason) = &self.ended {
            return Some(reason.clone());
        }
        (Instant::now() >= self.alive_until).then(|| match &self.last_error {
            Some(error) => format!("{TOO_LATE}: {error}"),
            None => TOO_LATE.to_owned(),
        })
    }
}

impl LeaseHold {
    pub async fn acquire(
        client: &Client,
        name: &str,
        key: Bytes,
        holder: Bytes,
        options: &LockOptions,
    ) -> Result<LockOutcome<Taken>> {
        check_renewable(client, name)?;
        match take_lock(client, name, &key, &holder, options).await {
            Err(error) if error.kind == ErrorKind::Unsupported => {
                let taken = Box::pin(LeaseHold::acquire_like_etcd(client, name, key, options)).await?;
                Ok(taken.ok_or_else(LockRefusal::by_unknown_holder))
            }
            taken => taken,
        }
    }

    /// Returns `None` if another client still holds the lock after the wait.
    async fn acquire_like_etcd(
        client: &Client,
        name: &str,
        key: Bytes,
        options: &LockOptions,
    ) -> Result<Option<Taken>> {
        let deadline = client.deadline_after(options.wait);
        if options.wait.is_zero() && first_in_queue(client, &key).await?.is_some() {
            return Ok(None);
        }
        let mut hold = LeaseHold::begin(client, options.ttl).await?;
        let wait_deadline = match options.wait {
            Duration::ZERO => deadline,
            wait => Instant::now() + wait.min(LONGEST_WAIT),
        };
        let wait_deadline = wait_deadline.min(deadline);
        let rivals = LockKind::rivals_of_exclusive(&key);
        let Some(key) = hold.wait_for(name, key, options, wait_deadline).await? else {
            // A release that fails goes on in the background.
            let _ = hold.release().await;
            return Ok(None);
        };
        // The create revision is the token. Reading it also proves that the key still exists.
        let (Some(token), read_at) = create_revision(client, &key).await? else {
            return Err(ended_during_wait(name));
        };
        if let Some(kind) = find_older_rival(client, rivals, token).await? {
            let _ = hold.release().await;
            return Err(Error::invalid(kind.in_use_message()).explained(&format!("lock {name}")));
        }
        if hold.lost().is_some() {
            return Err(ended_during_wait(name));
        }
        Ok(Some(Taken {
            hold: Hold::Lease(hold),
            key,
            token,
            granted_at: Some(read_at),
        }))
    }

    /// Grants a lease and starts renewing it. The lease is revoked on drop.
    pub async fn begin(client: &Client, ttl: Duration) -> Result<LeaseHold> {
        let granted = Instant::now();
        let lease = client.lease_grant(ttl).await?;
        Ok(LeaseHold::renewing(client, lease, granted, ttl, None))
    }

    /// Takes over the lease of a lock, unless its key is no longer the one that was created at `token`, or
    /// only waits for the lock.
    pub async fn resume(
        client: &Client,
        name: &[u8],
        key: Bytes,
        token: i64,
        lease: i64,
    ) -> Result<Option<Taken>> {
        let (created, read_at) = create_revision(client, &key).await?;
        if created != Some(token) || has_older_entry(client, name, token).await? {
            return Ok(None);
        }
        let renewed = Instant::now();
        let ttl = client.lease_renew(lease).await?;
        Ok(ttl.map(|ttl| Taken {
            hold: Hold::Lease(LeaseHold::renewing(client, lease, renewed, ttl, None)),
            key,
            token,
            granted_at: Some(read_at),
        }))
    }

    /// Starts renewing a lease that is valid for `ttl` after `since`. Without `cluster_id`, the first renewal is
    /// sent at once, to learn which store has the lease.
    pub fn renewing(
        client: &Client,
        lease: i64,
        since: Instant,
        ttl: Duration,
        cluster_id: Option<u64>,
    ) -> LeaseHold {
        let state = Arc::new(watch::Sender::new(LeaseState {
            alive_until: since + ttl,
            last_error: None,
            ended: None,
            must_revoke: true,
        }));
        let renewals = keep_alive(client.clone(), lease, ttl, cluster_id, state.clone());
        let renewal_task = tokio::spawn(renewals).abort_handle();
        LeaseHold {
            client: client.clone(),
            lease,
            state,
            renewal_task,
        }
    }

    /// Returns the lock's key once it is acquired, or `None` if `wait_deadline` passes first. With a wait
    /// of zero, `None` means that another client is ahead, and reaching the deadline is an error.
    async fn wait_for(
        &mut self,
        name: &str,
        key: Bytes,
        options: &LockOptions,
        wait_deadline: Instant,
    ) -> Result<Option<Bytes>> {
        let call = Call::read("lock", b"");
        let mut backoff = Duration::from_millis(20);
        // The queue entries of earlier attempts remain until their leases are revoked.
        let mut own_leases = vec![self.lease];
        loop {
            let connection = self.client.shared_connection(self.client.deadline()).await?;
            let request = v3lockpb::LockRequest {
                name: key.clone(),
                lease: self.lease,
            };
            let mut service = on!(LockClient, connection.clone());
            let response = tokio::select! {
                response = timeout_at(wait_deadline, service.lock(request)) => response,
                Ok(()) = self.another_is_ahead(&key, &own_leases), if options.wait.is_zero() => return Ok(None),
            };
            let failure = match response {
                Err(_) if options.wait.is_zero() => return Err(super::no_response(name)),
                Err(_) => return Ok(None),
                Ok(Ok(response)) => return Ok(Some(response.into_inner().key)),
                Ok(Err(status)) => connection.failure(&status),
            };
            if failure.broken {
                self.client.connections().abandon(&connection);
            }
            if failure.kind == ErrorKind::NotFound {
                return Err(ended_during_wait(name));
            }
            if failure.effect == Effect::Refused || Instant::now() + backoff >= wait_deadline {
                return Err(call
                    .error(&connection, &failure)
                    .explained(&format!("lock {name}")));
            }
            sleep(backoff).await;
            backoff = (backoff * 2).min(Duration::from_millis(500));
            if failure.effect == Effect::Unknown || failure.needs_login() {
                // A member that ends the failed call may delete this lease's queue entry at any later
                // time, so the retry needs a new lease.
                *self = LeaseHold::begin(&self.client, options.ttl).await?;
                own_leases.push(self.lease);
            }
        }
    }

    /// Returns once another client is first in the lock's queue. The Lock service has no call that does not
    /// wait, so only the queue shows whether a late response means a lost race or a slow server.
    async fn another_is_ahead(&self, name: &Bytes, own_leases: &[i64]) -> Result<()> {
        let longest_pause = self.client.options().call_timeout.min(Duration::from_secs(1)) / 4;
        let mut pause = FIRST_LOOK;
        loop {
            sleep(pause).await;
            pause = (pause * 2).min(longest_pause);
            if first_in_queue(&self.client, name)
                .await?
                .is_some_and(|lease| !own_leases.contains(&lease))
            {
                return Ok(());
            }
        }
    }

    /// Returns the reason if the lock was lost.
    pub fn lost(&self) -> Option<String> {
        self.state.borrow().lost()
    }

    pub fn lease(&self) -> i64 {
        self.lease
    }

    pub fn valid_until(&self) -> Instant {
        self.state.borrow().alive_until
    }

    /// Stops renewing the lease without revoking it.
    pub fn leave(&self) {
        self.state.send_modify(|state| {
            state.ended = Some("it was left to another client".to_owned());
            state.must_revoke = false;
        });
    }

    /// Waits until the key that was created at revision `token` is gone.
    pub async fn wait_for_deletion(&self, key: &Bytes, token: i64) -> Result<()> {
        let range = pb::RangeRequest {
            key: key.clone(),
            ..Default::default()
        };
        let mut seen_at = token;
        loop {
            match Watch::as_is(self.client.clone(), &range, seen_at + 1)?
                .next()
                .await
            {
                Err(error) if error.kind != ErrorKind::Compacted => return Err(error),
                _ => {}
            }
            seen_at = loop {
                match create_revision(&self.client, key).await {
                    Ok((created, read_at)) if created == Some(token) => break read_at.revision,
                    Ok(_) => return Ok(()),
                    Err(error) if error.retryable() => sleep(RETRY_DELAY).await,
                    Err(error) => return Err(error),
                }
            };
        }
    }

    pub async fn wait_until_lost(&self) -> String {
        let mut state = self.state.subscribe();
        loop {
            let alive_until = {
                let state = state.borrow_and_update();
                if let Some(reason) = state.lost() {
                    return reason;
                }
                state.alive_until
            };
            tokio::select! {
                // The sender lives as long as `self`.
                _ = state.changed() => {}
                () = sleep_until(alive_until) => {}
            }
        }
    }

    /// Revokes the lease, and returns whether it still existed. After a failure, that goes on in the background.
    pub async fn release(&self) -> Result<bool> {
        self.renewal_task.abort();
        let revoked = self.client.end_lease(self.lease).await;
        self.state.send_modify(|state| {
            state.ended = Some("it was released".to_owned());
            state.must_revoke &= revoked.is_err();
        });
        self.give_up();
        revoked
    }

    /// Stops renewing the lease, and revokes it in the background.
    pub fn give_up(&self) {
        self.renewal_task.abort();
        revoke_once(&self.client, self.lease, &self.state);
    }
}

impl Drop for LeaseHold {
    fn drop(&mut self) {
        self.give_up();
    }
}

fn revoke_once(client: &Client, lease: i64, state: &watch::Sender<LeaseState>) {
    if state.send_if_modified(|state| std::mem::take(&mut state.must_revoke)) {
        revoke_later(client, lease);
    }
}

/// Returns the first of these kinds whose queue has an entry from before `token`. A queue that the caller may not read
/// counts as empty.
async fn find_older_rival(
    client: &Client,
    rivals: Vec<(LockKind, Vec<u8>)>,
    token: i64,
) -> Result<Option<LockKind>> {
    for (kind, queue) in rivals {
        match client
            .read_range(Call::read("lock", b""), older_in_queue(&queue, token))
            .await
        {
            Ok(found) if !found.kvs.is_empty() => return Ok(Some(kind)),
            Err(error) if error.kind != ErrorKind::Denied => return Err(error),
            _ => {}
        }
    }
    Ok(None)
}

/// Selects one key below the name of a queue that was created before `token`.
pub(crate) fn older_in_queue(name: &[u8], token: i64) -> pb::RangeRequest {
    pb::RangeRequest {
        key: [name, b"/"].concat().into(),
        range_end: [name, b"0"].concat().into(),
        max_create_revision: token - 1,
        keys_only: true,
        limit: 1,
        ..Default::default()
    }
}

pub(super) fn ended_during_wait(name: &str) -> Error {
    lock_lost(name, "its lease ended during the wait")
}

/// Fails if nothing would renew a lease between the client's calls.
pub(super) fn check_renewable(client: &Client, name: &str) -> Result<()> {
    if client.always_driven() {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::Unsupported,
        cause!("lock {name}: a client without a background thread cannot keep a lock alive against members")
            .hint("use the agent of this host (a unix socket or the embedded store)"),
    ))
}

/// Returns the create revision of a key if it exists, and the revision at which that was read.
pub(super) async fn create_revision(client: &Client, key: &Bytes) -> Result<(Option<i64>, StoreRevision)> {
    let request = pb::RangeRequest {
        key: key.clone(),
        keys_only: true,
        ..Default::default()
    };
    let found = client.read_range(Call::read("lock", b""), request).await?;
    let pb::ResponseHeader {
        cluster_id, revision, ..
    } = found.header.unwrap_or_default();
    let created = found.kvs.first().map(|kv| kv.create_revision);
    Ok((created, StoreRevision { cluster_id, revision }))
}

/// Returns the lease of the lock's oldest known queue entry. `None` does not guarantee that the lock is free.
async fn first_in_queue(client: &Client, name: &[u8]) -> Result<Option<i64>> {
    Ok(oldest_entry(client, name).await?.map(|kv| kv.lease))
}

async fn has_older_entry(client: &Client, name: &[u8], token: i64) -> Result<bool> {
    Ok(oldest_entry(client, name)
        .await?
        .is_some_and(|kv| kv.create_revision < token))
}

pub(super) async fn oldest_entry(
    client: &Client,
    name: &[u8],
) -> Result<Option<cfgstore_proto::mvccpb::KeyValue>> {
    let queue = [name, &b"/"[..]].concat();
    let end = [name, &b"0"[..]].concat();
    let request = pb::RangeRequest {
        key: queue.clone().into(),
        range_end: end.into(),
        keys_only: true,
        limit: MAX_KEYS_READ,
        ..Default::default()
    };
    let found = client.read_range(Call::read("lock", b""), request).await?;
    Ok(found
        .kvs
        .into_iter()
        .filter(|kv| kv.lease != 0 && is_queue_entry(&kv.key, &queue))
        .min_by_key(|kv| kv.create_revision))
}

/// Returns whether `key` is `queue` followed by a hexadecimal lease id. A key with a further slash belongs to
/// another lock.
pub(crate) fn is_queue_entry(key: &[u8], queue: &[u8]) -> bool {
    let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    key.strip_prefix(queue)
        .is_some_and(|lease| !lease.is_empty() && lease.iter().all(is_digit))
}

/// Renews a lease three times per time to live, until it is lost.
async fn keep_alive(
    client: Client,
    lease: i64,
    mut ttl: Duration,
    mut cluster_id: Option<u64>,
    state: Arc<watch::Sender<LeaseState>>,
) {
    let call = Call::read("lease keep-alive", b"");
    if cluster_id.is_some() {
        let due = state.borrow().alive_until - ttl + ttl / 3;
        sleep_until(due).await;
    }
    loop {
        let sent_at = Instant::now();
        // Leave time to try another member if this one hangs. A lease lasts at least one second.
        let attempt_timeout = ttl.max(Duration::from_secs(1)) / 3;
        let response = client
            .call(call, |connection| async move {
                let timed_out = |_| Err(Status::unavailable("the lease renewal timed out"));
                timeout(attempt_timeout, renew(connection, lease))
                    .await
                    .unwrap_or_else(timed_out)
            })
            .await;
        let ended = match response {
            Ok(pb::LeaseKeepAliveResponse {
                header: Some(header), ..
            }) if *cluster_id.get_or_insert(header.cluster_id) != header.cluster_id => RESTORED.to_owned(),
            Ok(response) if response.ttl > 0 => {
                ttl = Duration::from_secs(response.ttl.unsigned_abs());
                state.send_modify(|state| (state.alive_until, state.last_error) = (sent_at + ttl, None));
                sleep(ttl / 3).await;
                continue;
            }
            Ok(_) => {
                state.send_modify(|state| state.must_revoke = false);
                "its lease ended".to_owned()
            }
            Err(error) if error.kind == ErrorKind::Denied => error.message,
            // Other failures do not end the lease. A login, for example, may succeed once the password file
            // has been updated.
            Err(error) => {
                let pause = if error.retryable() {
                    RETRY_DELAY
                } else {
                    attempt_timeout / 2
                };
                state.send_modify(|state| state.last_error = Some(error.message));
                let lost = state.borrow().lost();
                let Some(reason) = lost else {
                    sleep(pause).await;
                    continue;
                };
                reason
            }
        };
        state.send_modify(|state| {
            state.ended = Some(ended);
            state.alive_until = state.alive_until.min(Instant::now());
        });
        revoke_once(&client, lease, &state);
        return;
    }
}

#[cfg(test)]
mod tests {
    use super::is_queue_entry;

    #[test]
    fn nested_lock_names_have_separate_queues() {
        assert!(is_queue_entry(b"orders/694d7a", b"orders/"));
        assert!(!is_queue_entry(b"orders/42/694d7a", b"orders/"));
        assert!(!is_queue_entry(b"orders/settings", b"orders/"));
    }
}
