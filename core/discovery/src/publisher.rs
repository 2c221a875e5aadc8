//! Publishes this host's instances of services: keeps their keys in the store equal to the host's [`Registry`].
//!
//! The keys are attached to a lease of the host, so they disappear if it dies. Each pass renews that lease if it is
//! due, and writes the keys that differ. If somebody else may have changed a key, it is marked as stale, and read again
//! first. The host's mirror reveals most such changes.
//!
//! Two machines may have the same name by mistake, and then want the same keys. So a key belongs to the host on whose
//! lease it is, and each write is conditional. The second host waits until the first leaves, and logs the clash. If
//! both also have the same address, the second looks like the first after a reboot, and is listed for a moment.
//!
//! A leader election or the end of an outage gives every lease its full TTL again, so the host keeps its lease and
//! writes only the keys that have changed. The same holds if the daemon restarts within the TTL without a reboot. After
//! a restore from a backup, instances on a lease that no host renews disappear when that lease expires.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::services::Instance;
use cfgstore_client::{Client, Error, ErrorKind, Message, Result, Txn, cause};
use cfgstore_common::printable;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::host_keys::HostKeyReader;
use crate::registry::{Registry, WantedKeys};
use crate::settings::{ServerHandles, Settings};

/// The interval at which the keys are compared with the mirror, because somebody else may have changed them.
const MIRROR_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the keys are compared with the store itself, because the mirror may fail.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);
/// A refused write is repeated after this time.
const REFUSED_WRITE_RETRY_DELAY: Duration = Duration::from_secs(5);
/// The pause after a failed pass. It is random, so that all hosts do not retry at the same moment.
const RETRY_DELAY_MS: std::ops::Range<u64> = 250..750;

/// How far the store has followed the registry.
#[derive(Clone, Default)]
pub(crate) struct PublishProgress {
    /// The version of the registry that the last complete pass wrote.
    pub version: u64,
    /// Why the last pass failed.
    pub failure: Option<Error>,
    /// The keys that the store refuses, for example by a schema, or that another host holds.
    pub refused: BTreeMap<Bytes, Error>,
    /// The number of keys that were written or deleted.
    pub writes: u64,
}

pub(crate) struct Publisher {
    registry: Arc<Registry>,
    settings: Arc<Settings>,
    client: Client,
    /// The client for the calls about the lease.
    leases: Client,
    /// Reads the keys with this host's name from the mirror.
    host_keys: HostKeyReader,
    progress: watch::Sender<PublishProgress>,
    /// The host's lease, or 0 while it has no instance.
    lease: i64,
    next_renewal: Instant,
    /// When the keys are next compared with the mirror.
    next_mirror_check: Instant,
    /// When the keys are next compared with the store.
    next_verification: Instant,
    /// The store that the mirror last showed, or 0 before the first comparison.
    cluster_id: u64,
    keys: BTreeMap<Bytes, KnownKey>,
    /// The lease that another host with this name has had last, or 0.
    duplicate_host_lease: i64,
}

/// The last known state of a key with the host's name.
#[derive(Default)]
struct KnownKey {
    /// 0 if it does not exist.
    revision: i64,
    lease: i64,
    value: Bytes,
    /// Whether somebody else may have changed the key, so that it must be read before the next decision.
    is_stale: bool,
    /// Whether this host has taken the key from another lease.
    was_taken_over: bool,
    /// The write that the store has refused, and when to try it again. The inner `None` is a deletion.
    refused: Option<(Option<Bytes>, Instant)>,
}

impl Publisher {
    pub fn new(
        registry: Arc<Registry>,
        settings: Arc<Settings>,
        handles: &ServerHandles,
        progress: watch::Sender<PublishProgress>,
    ) -> Publisher {
        let saved = &registry.saved;
        let now = Instant::now();
        // The saved states of the checks are outdated if this host was down for longer than its TTL, or for an unknown
        // time. A living lease does not prove a short downtime: if the store was down too, it has renewed all leases.
        if saved
            .downtime()
            .is_none_or(|downtime| downtime > settings.host_ttl)
        {
            registry.fail_results_from_before_restart();
        }
        Publisher {
            lease: saved.lease(),
            host_keys: HostKeyReader::new(handles.mirror.clone(), &settings.host),
            client: handles.client.clone(),
            leases: handles.leases.clone(),
            registry,
            settings,
            progress,
            next_renewal: now,
            next_mirror_check: now,
            next_verification: now,
            cluster_id: 0,
            keys: BTreeMap::new(),
            duplicate_host_lease: 0,
        }
    }

    /// Makes a pass whenever the registry changes or a timer is due. It never returns.
    pub async fn run(mut self) {
        let mut changes = self.registry.version.subscribe();
        loop {
            changes.mark_unchanged();
            let result = self.sync_once().await;
            let failure = result.as_ref().err().cloned();
            self.progress.send_modify(|progress| {
                match (&progress.failure, &failure) {
                    (None, Some(error)) => {
                        tracing::warn!(%error, "this host's services cannot be published; retrying")
                    }
                    (Some(_), None) => tracing::info!("this host's services are published again"),
                    _ => {}
                }
                progress.failure = failure;
                if let Ok(wanted) = &result {
                    progress.version = wanted.version;
                }
            });

            let retry = Instant::now() + Duration::from_millis(rand::random_range(RETRY_DELAY_MS));
            let Ok(WantedKeys { until, .. }) = result else {
                sleep_until(retry).await;
                continue;
            };

            // Wait for a change of the registry, or for the next thing that is due. The pause of at least 20 ms
            // prevents a busy loop: if the removal of an instance cannot be saved, its due time stays in the past.
            let registry_due = until.map(|until| until.max(Instant::now() + Duration::from_millis(20)));
            let lease_due = (self.lease != 0).then_some(self.next_renewal.min(self.next_mirror_check));
            let due = registry_due.into_iter().chain(lease_due).min();
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep_until(due.unwrap_or(retry)), if due.is_some() => {}
            }
        }
    }

    /// Makes the store agree with the registry once.
    async fn sync_once(&mut self) -> Result<WantedKeys> {
        let renewed = self.renew_lease_if_due().await;
        // Advance the checks before a failed renewal is returned, because their TTLs must also expire during an outage.
        let wanted = self.registry.advance().await;
        renewed?;

        if self.lease == 0 && !wanted.values.is_empty() {
            let lease = self.leases.lease_grant(self.settings.host_ttl).await?;
            self.set_lease(lease).await;
        }
        if self.lease != 0 {
            self.mark_stale_keys().await?;
            for key in BTreeSet::from_iter(wanted.values.keys().chain(self.keys.keys()).cloned()) {
                let value = wanted.values.get(&key);
                // A conflict marks the key as stale, so the second attempt reads it first.
                match self.reconcile(&key, value).await {
                    Err(error) if error.kind == ErrorKind::Conflict => self.reconcile(&key, value).await?,
                    settled => settled?,
                }
            }
            self.warn_of_duplicate_host();
        }
        self.forget_unwanted(&wanted);

        // A host without instances needs no lease.
        if wanted.values.is_empty() && self.lease != 0 {
            if let Err(error) = self.leases.lease_revoke(self.lease).await
                && error.kind != ErrorKind::NotFound
            {
                return Err(error);
            }
            self.set_lease(0).await;
        }
        Ok(wanted)
    }

    /// Stops tracking the keys that are neither wanted nor stored, and drops the refusals that no longer matter.
    fn forget_unwanted(&mut self, wanted: &WantedKeys) {
        let is_wanted = |key: &Bytes| wanted.values.contains_key(key);
        self.keys.retain(|key, known| {
            // A key that is registered again later may be taken over once more.
            known.was_taken_over &= is_wanted(key);
            known.revision != 0 || is_wanted(key)
        });

        let is_own = |key: &Bytes| self.keys.get(key).is_some_and(|known| known.lease == self.lease);
        self.progress
            .send_modify(|progress| progress.refused.retain(|key, _| is_wanted(key) || is_own(key)));
    }

    /// Renews the lease if that is due. A lease that is lost leaves the host without one.
    async fn renew_lease_if_due(&mut self) -> Result<()> {
        if self.lease == 0 || self.next_renewal > Instant::now() {
            return Ok(());
        }
        let began = Instant::now();
        self.registry.saved.touch_lease_file();
        let reason = match self.leases.lease_renew(self.lease).await {
            Ok(Some(ttl)) => {
                self.next_renewal = began + ttl / 3;
                return Ok(());
            }
            Ok(None) => "it has ended".to_owned(),
            // A renewal needs the permission for every key on the lease, so losing one permission costs the lease. The
            // other keys move to a new lease before this one ends.
            Err(error) if error.kind == ErrorKind::Denied => error.message,
            Err(error) => return Err(error),
        };
        tracing::warn!(
            reason,
            "this host has lost its lease; its services are registered again"
        );
        self.set_lease(0).await;
        Ok(())
    }

    /// Switches to another lease, or with 0 to none, saves it, and forgets the state of all keys.
    async fn set_lease(&mut self, lease: i64) {
        let now = Instant::now();
        self.lease = lease;
        self.next_renewal = now + self.settings.host_ttl / 3;
        self.next_verification = now + VERIFY_INTERVAL;
        self.keys.clear();
        self.host_keys.close();
        if let Err(error) = self.registry.saved.set_lease(lease).await {
            tracing::warn!(%error, "the lease of this host cannot be saved, so a restart will register its services again");
        }
    }

    /// Renews the lease during a long pass, and fails if it is lost.
    async fn ensure_lease(&mut self) -> Result<()> {
        self.renew_lease_if_due().await?;
        if self.lease == 0 {
            return Err(Error::new(ErrorKind::Unavailable, "this host has lost its lease"));
        }
        Ok(())
    }

    /// Returns what is known of a key, and begins to track it if it is new.
    fn known_key_mut(&mut self, key: &Bytes) -> &mut KnownKey {
        self.keys.entry(key.clone()).or_default()
    }

    /// Marks as stale the keys that somebody else may have changed, if a comparison is due.
    async fn mark_stale_keys(&mut self) -> Result<()> {
        let now = Instant::now();
        if self.next_mirror_check <= now {
            self.next_mirror_check = now + MIRROR_CHECK_INTERVAL;
            self.compare_with_mirror(now).await;
        }
        if self.next_verification <= now {
            self.mark_all_keys_stale().await?;
            self.next_verification = now + VERIFY_INTERVAL;
        }
        Ok(())
    }

    /// Marks as stale the keys whose revision in the mirror is not the known one.
    async fn compare_with_mirror(&mut self, now: Instant) {
        let Some(mirrored) = self.host_keys.read_if_changed().await else {
            return;
        };

        // After a restore, revisions say nothing, so the lease and all keys are checked at once.
        let previous_cluster = std::mem::replace(&mut self.cluster_id, mirrored.cluster_id);
        if previous_cluster != 0 && previous_cluster != mirrored.cluster_id {
            self.next_renewal = now;
            self.next_verification = now;
        }

        for key in mirrored.revisions.keys() {
            self.known_key_mut(key);
        }
        for (key, known) in &mut self.keys {
            let shown = mirrored.revisions.get(key).copied().unwrap_or(0);
            known.is_stale |= shown != known.revision && mirrored.readable.contains(key);
        }
    }

    /// Marks as stale all known keys, and those that the store has on the host's lease.
    async fn mark_all_keys_stale(&mut self) -> Result<()> {
        let with_keys = true;
        let attached = match self.leases.lease_time(self.lease, with_keys).await {
            // Without the permission to list the lease's keys, only the known ones are checked.
            Err(error) if error.kind == ErrorKind::Denied => None,
            found => found?,
        };
        for key in attached.unwrap_or_default().keys {
            // Another client may have attached a key of its own.
            if self.host_keys.has_own_name(&key) {
                self.known_key_mut(&key);
            }
        }
        for known in self.keys.values_mut() {
            known.is_stale = true;
        }
        Ok(())
    }

    /// Refreshes the known state of a key from the store.
    async fn refresh_key(&mut self, key: &Bytes) -> Result<()> {
        self.ensure_lease().await?;
        let found = self.client.get(key).await;
        let known = self.known_key_mut(key);
        match found {
            // A user that may only write must still publish failures, so it goes on with the state that it knows.
            Err(error) if error.kind == ErrorKind::Denied => {}
            found => {
                let found = found?.map(|found| (found.mod_revision, found.lease, found.value));
                (known.revision, known.lease, known.value) = found.unwrap_or_default();
            }
        }
        known.is_stale = false;
        Ok(())
    }

    /// Gives a key the wanted value, or with `None` deletes it. Fails with `Conflict` if somebody has changed it
    /// meanwhile. A refusal by the store is no error here, and is recorded in the progress.
    async fn reconcile(&mut self, key: &Bytes, wanted: Option<&Bytes>) -> Result<()> {
        if self.known_key_mut(key).is_stale {
            self.refresh_key(key).await?;
        }

        // Nothing is to be done if the key is as wanted, or if the store has just refused this very value.
        let lease = self.lease;
        let known = self.known_key_mut(key);
        let is_own = known.lease == lease;
        // A key that is not on this host's lease counts as absent, so this host never deletes another one's key.
        let own_value = is_own.then_some(&known.value);
        if own_value == wanted {
            self.record_refusal(key, None);
            return Ok(());
        }
        let is_paused =
            |(value, until): &(Option<Bytes>, Instant)| value.as_ref() == wanted && *until > Instant::now();
        if known.refused.as_ref().is_some_and(is_paused) {
            return Ok(());
        }

        let old = known.value.clone();
        if let Some(address) = self.other_host_address(key) {
            self.record_refusal(
                key,
                Some(Error::new(
                    ErrorKind::Conflict,
                    self.duplicate_host_message(&address),
                )),
            );
            return Ok(());
        }

        let refusal = self.write_key(key, wanted).await?;
        let old_value_remains = refusal.is_some() && is_own;
        if old_value_remains && wanted.is_some_and(|new| !has_same_routing(key, &old, new)) {
            // The old value would mislead clients, so it is deleted. If that is refused, the next pass tries again.
            if let Some(error) = self.write_key(key, None).await? {
                return Err(error);
            }
        }
        self.known_key_mut(key).refused = refusal
            .is_some()
            .then(|| (wanted.cloned(), Instant::now() + REFUSED_WRITE_RETRY_DELAY));
        self.record_refusal(key, refusal);
        Ok(())
    }

    /// Returns the address of the other host that holds a key, or `None` if this host may write the key.
    ///
    /// A key on another lease, but with this host's name and address, is probably this host's own from before a reboot
    /// or a restore, so this host takes it over. It does so only once (`was_taken_over`). If the key moves to another
    /// lease again, a second host is alive, and keeps the key.
    fn other_host_address(&self, key: &Bytes) -> Option<String> {
        let known = self.keys.get(key)?;
        if known.lease == 0 || known.lease == self.lease {
            return None;
        }
        let address = Instance::read(key, &known.value)?.host_address;
        let is_other_host = known.was_taken_over
            || known.lease == self.duplicate_host_lease
            || address != self.settings.address;
        is_other_host.then_some(address)
    }

    fn duplicate_host_message(&self, address: &str) -> Message {
        cause!(
            "the host at {} also has the name \"{}\"",
            printable(address),
            self.settings.host
        )
        .hint("unless it has just stopped, give each its own --service-host")
    }

    /// Logs, once for each of its leases, that another host has this name. They clash in DNS even if they share no key.
    fn warn_of_duplicate_host(&mut self) {
        let holder = |(key, known): (&Bytes, &KnownKey)| Some((known.lease, self.other_host_address(key)?));
        if let Some((lease, address)) = self.keys.iter().find_map(holder)
            && std::mem::replace(&mut self.duplicate_host_lease, lease) != lease
        {
            tracing::warn!("{}", self.duplicate_host_message(&address));
        }
    }

    /// Records the refusal of a key in the progress, and logs it if it is new. `None` clears it.
    fn record_refusal(&self, key: &Bytes, refusal: Option<Error>) {
        self.progress.send_if_modified(|progress| {
            let Some(error) = refusal else {
                return progress.refused.remove(key).is_some();
            };
            let is_new = progress.refused.insert(key.clone(), error.clone()).is_none();
            if is_new {
                tracing::error!(?key, %error, "an instance of this host is not published");
            }
            is_new
        });
    }

    /// Writes a key, or with `None` deletes it, on the condition that it still has the known revision.
    ///
    /// Returns `Ok(None)` on success, and `Ok(Some(error))` if the store refuses this one key. Any other failure,
    /// including a conflict, is an `Err`.
    async fn write_key(&mut self, key: &Bytes, value: Option<&Bytes>) -> Result<Option<Error>> {
        self.ensure_lease().await?;
        let lease = self.lease;
        let revision = self.known_key_mut(key).revision;
        let txn = match value {
            Some(value) => Txn::new().put_with_lease(key, value.clone(), lease),
            None => Txn::new().delete(key),
        };
        let result = match self.client.txn(txn.clone().if_revision(key, revision)).await {
            // The condition needs the permission to read. A user that may only write goes without it.
            Err(error) if error.kind == ErrorKind::Denied => self.client.txn(txn).await,
            result => result,
        };

        let known = self.known_key_mut(key);
        match result {
            Ok(outcome) => {
                known.was_taken_over |= known.lease != 0 && known.lease != lease;
                let written = value.map(|value| (outcome.revision, lease, value.clone()));
                (known.revision, known.lease, known.value) = written.unwrap_or_default();
                self.progress.send_modify(|progress| progress.writes += 1);
                Ok(None)
            }
            Err(error) if error.kind == ErrorKind::Conflict => {
                known.is_stale = true;
                Err(error)
            }
            Err(error) if is_key_specific(&error) => {
                if error.kind == ErrorKind::Denied {
                    // A missing permission for another key of the lease may be the cause. A renewal finds that out.
                    self.next_renewal = Instant::now();
                    self.ensure_lease().await?;
                }
                Ok(Some(error))
            }
            Err(error) => {
                // The write may have happened, so the key counts as this host's, with an unknown value. The cause may
                // be an ended lease, so a renewal is due.
                known.lease = lease;
                known.value = Bytes::new();
                known.is_stale = true;
                self.next_renewal = Instant::now();
                Err(error)
            }
        }
    }
}

/// Returns whether the stored value may stay in place of a refused one. It must not send clients to an instance that
/// has failed or moved, but a full store must not take a working one out either.
fn has_same_routing(key: &[u8], old: &[u8], new: &[u8]) -> bool {
    let target = |value| {
        let instance = Instance::read(key, value)?;
        Some((
            instance.is_healthy(),
            instance.address,
            instance.port,
            instance.tags,
        ))
    };
    target(old) == target(new)
}

/// Returns whether an error concerns only one key, so that it must not keep the other instances from being published.
fn is_key_specific(error: &Error) -> bool {
    use ErrorKind::{Denied, Exhausted, InvalidArgument, Protected, SchemaViolation, TooLarge};
    matches!(
        error.kind,
        Denied | Exhausted | InvalidArgument | Protected | SchemaViolation | TooLarge
    )
}
