//! The leases of copied keys.

use std::collections::HashMap;
use std::time::Duration;

use cfgstore_client::{Client, ErrorKind, cause};
use tokio::time::{Instant, sleep_until};

use super::source::Source;
use crate::arguments::Migrate;
use crate::failure::Failure;

/// Maximum interval between lease renewals.
const MAX_RENEW_INTERVAL: Duration = Duration::from_secs(30);

/// Recreates the source's leases at the target, keeping their ids where possible.
pub struct Leases<'a> {
    source: &'a Source,
    target: Client,
    dry_run: bool,
    follow: bool,
    prefix: String,
    /// Maps source lease ids to target lease ids.
    copied: HashMap<i64, i64>,
    renamed: u64,
    /// Renewal interval: a third of the shortest time to live.
    interval: Duration,
    next: Instant,
}

impl<'a> Leases<'a> {
    pub fn new(source: &'a Source, target: &Client, migrate: &Migrate) -> Leases<'a> {
        Leases {
            source,
            target: target.clone(),
            dry_run: migrate.dry_run,
            follow: migrate.follow,
            prefix: migrate.prefix.clone(),
            copied: HashMap::new(),
            renamed: 0,
            interval: MAX_RENEW_INTERVAL,
            next: Instant::now() + MAX_RENEW_INTERVAL,
        }
    }

    /// Returns the number of leases copied.
    pub fn count(&self) -> u64 {
        self.copied.len() as u64
    }

    /// Returns the number of leases that got a new id.
    pub fn renamed(&self) -> u64 {
        self.renamed
    }

    /// Returns the target lease for source lease `id`, granting it if necessary. 0 maps to 0. Returns `None`
    /// if the source lease has expired.
    pub async fn for_key(&mut self, id: i64) -> Result<Option<i64>, Failure> {
        if id == 0 {
            return Ok(Some(0));
        }
        if let Some(copied) = self.copied.get(&id) {
            return Ok(Some(*copied));
        }
        let Some(ttl) = self.ttl(id).await? else {
            return Ok(None);
        };
        let copied = if self.dry_run {
            id
        } else {
            self.grant(id, ttl).await?
        };
        self.copied.insert(id, copied);
        Ok(Some(copied))
    }

    /// Returns the time to live for the copy. This is normally the remaining time. It is the granted time
    /// when following, which renews leases, and for a file, which does not record the remaining time.
    async fn ttl(&self, id: i64) -> Result<Option<Duration>, Failure> {
        match self.source {
            Source::Server { client, .. } => {
                let lease = client.lease_time(id, false).await?;
                Ok(lease.map(|lease| {
                    if self.follow {
                        lease.granted
                    } else {
                        lease.remaining
                    }
                }))
            }
            Source::File(state) => {
                let lease = state.lease(id);
                Ok(lease.map(|lease| Duration::from_secs(lease.ttl_secs.unsigned_abs())))
            }
        }
    }

    async fn grant(&mut self, id: i64, ttl: Duration) -> Result<i64, Failure> {
        let ttl = ttl.max(Duration::from_secs(1));
        let copied = match self.target.lease_grant_as(id, ttl).await {
            Ok((id, granted)) => {
                self.note_ttl(granted);
                return Ok(id);
            }
            Err(error) if error.kind == ErrorKind::Conflict => self.ttl_from_earlier_run(id).await?,
            Err(error) => return Err(error.into()),
        };
        if let Some(granted) = copied {
            // The lease may have much less than its granted time left.
            self.renew(id).await?;
            self.note_ttl(granted);
            return Ok(id);
        }
        let (other, granted) = self.target.lease_grant_as(0, ttl).await?;
        self.note_ttl(granted);
        self.renamed += 1;
        Ok(other)
    }

    /// Returns the time to live of target lease `id` if an earlier run created it. That is assumed if all of
    /// its keys have the migrated prefix.
    async fn ttl_from_earlier_run(&self, id: i64) -> Result<Option<Duration>, Failure> {
        let lease = self.target.lease_time(id, true).await?;
        let ours = lease.filter(|lease| {
            let keys = &lease.keys;
            !keys.is_empty()
                && keys
                    .iter()
                    .all(|key| crate::prefixes::selects(self.prefix.as_bytes(), key))
        });
        Ok(ours.map(|lease| lease.granted))
    }

    fn note_ttl(&mut self, ttl: Duration) {
        self.interval = self.interval.min(ttl / 3);
        self.next = self.next.min(Instant::now() + self.interval);
    }

    /// Returns whether a renewal is due. A dry run has no leases to renew.
    pub fn is_due(&self) -> bool {
        !self.dry_run && Instant::now() >= self.next
    }

    /// Waits until the next renewal is due.
    pub async fn wait(&self) {
        sleep_until(self.next).await;
    }

    /// Renews each lease that still exists at the source. The others expire, together with their keys.
    pub async fn keep_alive(&mut self) -> Result<(), Failure> {
        let started = Instant::now();
        let mut expired = Vec::new();
        for (&id, &copied) in &self.copied {
            if self.ttl(id).await?.is_none() {
                expired.push(id);
            } else {
                self.renew(copied).await?;
            }
        }
        for id in expired {
            self.copied.remove(&id);
        }
        // Slow renewals must still leave some time for copying.
        self.next = (started + self.interval).max(Instant::now() + self.interval / 4);
        Ok(())
    }

    /// Renews a target lease. Fails if it has expired, because the target has then deleted copied keys.
    async fn renew(&self, id: i64) -> Result<(), Failure> {
        if self.target.lease_renew(id).await?.is_some() {
            return Ok(());
        }
        let message =
            cause!("lease {id:x} expired at the target during the migration, so its keys are missing there")
                .hint("run the migration again with --force");
        Err(cfgstore_client::Error::new(ErrorKind::Unavailable, message).into())
    }
}
