//! Measures how long changes take from the leader to this host.
//!
//! A watch event carries no time, so the agent asks the members for the time of one change now and then.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cfgstore_client::{ChangeBatch, ChangeKind, Client, ErrorKind};
use tokio::sync::Semaphore;

use crate::host::metrics::HostMetrics;
use crate::host::mirror_writer::is_mirrored;

/// Minimum time between two requests.
const INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct ChangeLag {
    /// Has a permit while the next sample is due. It is closed if the members keep no history, like etcd.
    due: Arc<Semaphore>,
}

impl ChangeLag {
    pub fn new() -> ChangeLag {
        ChangeLag {
            due: Arc::new(Semaphore::new(1)),
        }
    }

    /// Takes a sample of the changes that were just published, if one is due.
    pub fn sample(&self, published: &[ChangeBatch], client: &Client, metrics: &Arc<HostMetrics>) {
        let Ok(permit) = self.due.clone().try_acquire_owned() else {
            return;
        };
        // The history omits leased keys, and a delete does not show whether its key had a lease.
        let mut changes = published.iter().flat_map(|batch| &batch.changes);
        let logged = changes.find(|change| {
            change.kind == ChangeKind::Put && change.lease == 0 && is_mirrored(&change.key, false)
        });
        let Some(change) = logged else { return };
        let (key, revision, now) = (
            Bytes::copy_from_slice(&change.key),
            change.revision,
            SystemTime::now(),
        );
        let (client, metrics) = (client.clone(), metrics.clone());
        tokio::spawn(async move {
            match client.change_time_unix_ms(&key, revision).await {
                Ok(Some(changed_unix_ms)) => metrics.record_change(changed_unix_ms, now),
                Ok(None) => {}
                Err(error) if error.kind == ErrorKind::Unsupported => permit.semaphore().close(),
                Err(error) => tracing::debug!(%error, "cannot measure the lag of a change"),
            }
            tokio::time::sleep(INTERVAL).await;
        });
    }
}
