//! Metrics of a host: its mirrors, and the writes and locks of its processes.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cfgstore_mirror::boot_ms;
use cfgstore_server_base::metrics::{Collector, Durations, Samples, catalog};

use super::shared::SharedHost;

/// See the [`catalog`] for the meaning of the counters.
#[derive(Default)]
pub struct HostMetrics {
    /// When the mirror was last known to be current, or was opened if it never was. 0 until it is opened.
    pub(crate) confirmed_boot_ms: AtomicU64,
    /// The highest revision of the mirrored store that this process has seen.
    pub known_revision: AtomicI64,
    pub(crate) reloads: AtomicU64,
    publish: Durations,
    pub(crate) write_visible: Durations,
    change_lag: Durations,
    pub(crate) locks_held: AtomicU64,
    pub(crate) locks_acquired: AtomicU64,
    pub(crate) locks_timed_out: AtomicU64,
    pub(crate) locks_lost: AtomicU64,
    pub(crate) lock_wait: Durations,
}

impl HostMetrics {
    /// Records the time that one generation took to publish.
    pub(crate) fn record_publish(&self, took: Duration) {
        self.publish.record(took);
    }

    /// Records the lag of one change. It counts as 0 if the leader's clock is too far ahead of this host's.
    pub(crate) fn record_change(&self, changed_unix_ms: i64, published: SystemTime) {
        let published = published.duration_since(UNIX_EPOCH).unwrap_or_default();
        let changed = Duration::from_millis(changed_unix_ms.unsigned_abs());
        self.change_lag.record(published.saturating_sub(changed));
    }
}

impl Collector for SharedHost {
    fn collect(&self, samples: &mut Samples) {
        let host = &self.metrics;
        samples.add(&catalog::LOCKS_HELD, &[], host.locks_held.load(Relaxed));
        samples.add(&catalog::LOCKS_ACQUIRED, &[], host.locks_acquired.load(Relaxed));
        samples.add(&catalog::LOCKS_TIMED_OUT, &[], host.locks_timed_out.load(Relaxed));
        samples.add(&catalog::LOCKS_LOST, &[], host.locks_lost.load(Relaxed));
        samples.add(&catalog::LOCK_WAIT, &[], host.lock_wait.read());

        let confirmed_boot_ms = host.confirmed_boot_ms.load(Relaxed);
        if confirmed_boot_ms == 0 {
            // This member keeps no mirror, and zeros would look like one that lags.
            return;
        }
        super::pools::collect(self, samples);
        let state = self.state.get();
        if let Some(usage) = &state.usage {
            usage.collect(samples);
        }
        let main = state.main.live.progress.get();
        samples.add(
            &catalog::MIRROR_AGE,
            &[],
            boot_ms().saturating_sub(confirmed_boot_ms) as f64 / 1e3,
        );
        samples.add(&catalog::MIRROR_FAILING, &[], state.fails_to_publish());
        samples.add(&catalog::MIRROR_RELOADS, &[], host.reloads.load(Relaxed));
        samples.add(&catalog::MIRROR_PUBLISH, &[], host.publish.read());
        samples.add(&catalog::WRITE_VISIBLE, &[], host.write_visible.read());
        samples.add(&catalog::CHANGE_LAG, &[], host.change_lag.read());
        if main.revision > 0 {
            let size_bytes: u64 = state.progress().map(|mirror| mirror.size_bytes).sum();
            samples.add(&catalog::MIRROR_REVISION, &[], main.revision);
            samples.add(&catalog::MIRROR_GENERATION, &[], main.generation);
            samples.add(
                &catalog::MIRROR_LAG,
                &[],
                (host.known_revision.load(Relaxed) - main.revision).max(0),
            );
            samples.add(&catalog::MIRROR_RESTORED, &[], main.is_restored);
            samples.add(&catalog::MIRROR_KEYS, &[], main.keys);
            samples.add(&catalog::MIRROR_SIZE, &[], size_bytes);
        }
    }
}
