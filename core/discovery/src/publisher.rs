//! Keeps the store equal to the registry: it renews the host's lease, and writes the keys that differ.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{Client, DeleteOptions, Error, ErrorKind, PutOptions, Result};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::registry::{Registry, Wanted};

/// After this time the keys are compared with the store, because a client may have changed or deleted them.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);
/// Each host adds a random part, so that all do not return at the same moment.
const RETRY_MS: std::ops::Range<u64> = 250..750;

/// How far the store has followed the registry.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// The version of the registry that the last complete pass wrote.
    pub version: u64,
    /// Why the last pass failed.
    pub failure: Option<Error>,
    /// The keys that the store refuses, for example by a schema.
    pub refused: BTreeMap<Bytes, Error>,
    pub writes: u64,
}

pub(crate) struct Publisher {
    registry: Arc<Registry>,
    client: Client,
    leases: Client,
    ttl: Duration,
    progress: watch::Sender<Progress>,
    /// 0 while the host has no instance.
    lease: i64,
    renewal: Instant,
    verification: Instant,
    /// What the lease's keys hold, as far as this task knows. A refused value counts as written until the next
    /// verification, and an empty one stands for an unknown outcome.
    written: BTreeMap<Bytes, Bytes>,
}

impl Publisher {
    pub fn new(
        registry: Arc<Registry>,
        [client, leases]: [Client; 2],
        ttl: Duration,
        progress: watch::Sender<Progress>,
    ) -> Publisher {
        // The lease does not tell, because a store that was down too gives it its full TTL again.
        if registry.saved.absence().is_none_or(|absence| absence > ttl) {
            registry.forget_inherited();
        }
        Publisher {
            lease: registry.saved.lease(),
            registry,
            client,
            leases,
            ttl,
            progress,
            renewal: Instant::now(),
            verification: Instant::now(),
            written: BTreeMap::new(),
        }
    }

    pub async fn run(mut self) {
        let mut changes = self.registry.version.subscribe();
        loop {
            changes.mark_unchanged();
            let result = self.pass().await;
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
                progress.version = result.as_ref().map_or(progress.version, |wanted| wanted.version);
            });
            let retry = Instant::now() + Duration::from_millis(rand::random_range(RETRY_MS));
            let Ok(Wanted { until, .. }) = result else {
                sleep_until(retry).await;
                continue;
            };
            // A time in the past remains if a removal cannot be saved.
            let until = until.map(|until| until.max(Instant::now() + Duration::from_millis(20)));
            let due = until
                .into_iter()
                .chain((self.lease != 0).then_some(self.renewal))
                .min();
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep_until(due.unwrap_or(retry)), if due.is_some() => {}
            }
        }
    }

    async fn pass(&mut self) -> Result<Wanted> {
        let renewed = self.renew().await;
        // Time also passes for the checks during an outage.
        let wanted = self.registry.advance().await;
        renewed?;
        if wanted.values.is_empty() && self.lease == 0 {
            return Ok(wanted);
        }
        if self.lease == 0 {
            let lease = self.leases.lease_grant(self.ttl).await?;
            self.set_lease(lease).await;
        } else if self.verification <= Instant::now() {
            match self.verify().await {
                // A user that may only write must still publish failures.
                Err(error) if error.kind == ErrorKind::Denied => {
                    self.verification = Instant::now() + VERIFY_INTERVAL
                }
                verified => verified?,
            }
        }
        let is_wanted = |key: &Bytes| wanted.values.contains_key(key);
        let surplus = self
            .written
            .keys()
            .filter(|key| !is_wanted(key))
            .map(|key| (key.clone(), None));
        let differing = wanted
            .values
            .iter()
            .filter(|(key, value)| self.written.get(*key) != Some(value));
        let writes = Vec::from_iter(
            differing
                .map(|(key, value)| (key.clone(), Some(value.clone())))
                .chain(surplus),
        );
        for (key, value) in writes {
            self.write(key, value).await?;
        }
        let is_open = |key: &Bytes| is_wanted(key) || self.written.contains_key(key);
        self.progress
            .send_modify(|progress| progress.refused.retain(|key, _| is_open(key)));
        if wanted.values.is_empty() {
            self.leases
                .lease_revoke(self.lease)
                .await
                .or_else(|error| match error.kind {
                    ErrorKind::NotFound => Ok(()),
                    _ => Err(error),
                })?;
            self.set_lease(0).await;
        }
        Ok(wanted)
    }

    /// Renews the lease if that is due. A lease that has ended leaves the host without one.
    async fn renew(&mut self) -> Result<()> {
        if self.lease != 0 && self.renewal <= Instant::now() {
            let began = Instant::now();
            self.registry.saved.note_presence();
            match self.leases.lease_renew(self.lease).await? {
                Some(ttl) => self.renewal = began + ttl / 3,
                None => {
                    tracing::warn!("the lease of this host has ended; its services are published anew");
                    self.set_lease(0).await;
                }
            }
        }
        Ok(())
    }

    async fn set_lease(&mut self, lease: i64) {
        let now = Instant::now();
        (self.lease, self.renewal, self.verification) = (lease, now + self.ttl / 3, now + VERIFY_INTERVAL);
        self.written.clear();
        if let Err(error) = self.registry.saved.set_lease(lease).await {
            tracing::warn!(%error, "the lease of this host cannot be saved, so a restart will write its services anew");
        }
    }

    /// Renews the lease during a long pass, and fails if it has ended.
    async fn keep_lease(&mut self) -> Result<()> {
        self.renew().await?;
        match self.lease {
            0 => Err(Error::new(
                ErrorKind::Unavailable,
                "the lease of this host has ended",
            )),
            _ => Ok(()),
        }
    }

    async fn verify(&mut self) -> Result<()> {
        let keys = self
            .leases
            .lease_time(self.lease, true)
            .await?
            .unwrap_or_default()
            .keys;
        let mut found = BTreeMap::new();
        // Another client may have attached a key of its own.
        for key in keys
            .into_iter()
            .filter(|key| key.starts_with(cfgstore_client::services::PREFIX.as_bytes()))
        {
            self.keep_lease().await?;
            found.extend(self.client.get(&key).await?.map(|stored| (key, stored.value)));
        }
        (self.written, self.verification) = (found, Instant::now() + VERIFY_INTERVAL);
        Ok(())
    }

    async fn write(&mut self, key: Bytes, value: Option<Bytes>) -> Result<()> {
        self.keep_lease().await?;
        self.written.insert(key.clone(), Bytes::new());
        let with_lease = PutOptions {
            lease: self.lease,
            ..PutOptions::default()
        };
        let result = match &value {
            Some(value) => self.client.put(&key, value.clone(), &with_lease).await.map(drop),
            None => self
                .client
                .delete(&key, &DeleteOptions::default())
                .await
                .map(drop),
        };
        let refusal = match result {
            Err(error) if !is_refusal_of_key(&error) => {
                // The lease may be the cause.
                self.renewal = Instant::now();
                return Err(error);
            }
            result => result.err(),
        };
        // The previous value could call a failed instance healthy.
        if refusal.is_some() && value.is_some() {
            match self.client.delete(&key, &DeleteOptions::default()).await {
                Err(error) if !is_refusal_of_key(&error) => return Err(error),
                _ => {}
            }
        }
        let is_refused = refusal.is_some();
        self.progress.send_modify(|progress| match refusal {
            None => {
                progress.writes += 1;
                progress.refused.remove(&key);
            }
            Some(error) => {
                if progress.refused.insert(key.clone(), error.clone()).is_none() {
                    tracing::error!(%error, "the store refuses an instance of this host");
                }
            }
        });
        match value {
            Some(value) => self.written.insert(key, value),
            // The next pass tries again.
            None if is_refused => None,
            None => self.written.remove(&key),
        };
        Ok(())
    }
}

/// Such an error must not keep the other instances from being published.
fn is_refusal_of_key(error: &Error) -> bool {
    use ErrorKind::{Denied, InvalidArgument, Protected, SchemaViolation, TooLarge};
    matches!(
        error.kind,
        Denied | InvalidArgument | Protected | SchemaViolation | TooLarge
    )
}
