//! Counters of one member since it was opened, for metrics.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;

/// A Prometheus-style histogram. The extra last element of `counts` is for values above the last bound.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// Upper bounds, ascending. Durations are in seconds.
    pub bounds: &'static [f64],
    /// Number of observations in each bucket (not cumulative).
    pub counts: Vec<u64>,
    /// Sum of all observations.
    pub sum: f64,
}

impl Histogram {
    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }
}

/// Counters of one member since it was opened.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MemberStats {
    /// Number of leader changes observed.
    pub leader_changes: u64,
    /// Number of proposed commands that wait for their result.
    pub proposals_pending: u64,
    /// Number of commands that failed in Raft. Errors of the state machine are not counted.
    pub proposals_failed: u64,
    /// Number of failed read index requests.
    pub read_indexes_failed: u64,
    /// Number of read index requests that took longer than a second.
    pub read_indexes_slow: u64,
    /// Entries whose application took longer than 100 ms.
    pub slow_applies: u64,
    /// Heartbeats that this member sent late.
    pub heartbeat_send_failures: u64,
    /// Learners promoted while this member led.
    pub learner_promotions: u64,
    /// Promotions of learners that failed while this member led.
    pub learner_promotions_failed: u64,
    /// Snapshots being installed now.
    pub snapshot_installs_in_progress: u64,
    /// Number of snapshots installed from a leader.
    pub snapshots_installed: u64,
    /// Number of lease grants applied.
    pub leases_granted: u64,
    /// Number of lease revocations applied.
    pub leases_revoked: u64,
    /// Number of leases renewed while this member led.
    pub leases_renewed: u64,
    /// Number of leases that expired while this member led.
    pub leases_expired: u64,
    /// Time of the last compaction that was applied, or 0.
    pub last_compaction_unix_ms: u64,
    /// TTLs of the granted leases.
    pub lease_ttl: Histogram,
    /// Duration of log syncs.
    pub wal_fsync: Histogram,
    /// Time to apply an entry and publish the state, in the buckets of etcd's backend commit metric.
    pub backend_commit: Histogram,
    /// Duration of checkpoint updates.
    pub checkpoint: Histogram,
    /// Time to write a snapshot file.
    pub snapshot_save: Histogram,
    /// Time to apply an entry.
    pub apply: Histogram,
    /// One element per other member.
    pub peers: Vec<PeerStats>,
}

/// Counters of the connection to one other member.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PeerStats {
    /// Id of the peer.
    pub id: u64,
    /// Whether the peer responded to the last call.
    pub active: bool,
    /// Round-trip time of a request that the peer serves from memory.
    pub round_trip: Histogram,
    /// Bytes of requests and responses sent to the peer.
    pub sent_bytes: u64,
    /// Bytes of requests and responses received from the peer.
    pub received_bytes: u64,
    /// Calls that failed.
    pub sent_failures: u64,
    /// Messages from the peer that were cut off by an error.
    pub received_failures: u64,
    /// Number of times that the peer stopped responding.
    pub disconnects: u64,
    /// Snapshots sent to the peer.
    pub snapshots_sent: TransferStats,
    /// Snapshots received from the peer.
    pub snapshots_received: TransferStats,
}

/// Counters of snapshot transfers in one direction.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TransferStats {
    /// Number of successful transfers, including those that the receiver did not need to install.
    pub succeeded: u64,
    /// Number of failed or cancelled transfers. They are retried.
    pub failed: u64,
    /// Number of transfers in progress.
    pub in_progress: u64,
    /// Duration of the successful transfers.
    pub took: Histogram,
}

/// Returns bucket bounds that double from `first`, as in etcd's histograms.
const fn doubling<const N: usize>(first: f64) -> [f64; N] {
    let mut bounds = [first; N];
    let mut bucket = 1;
    while bucket < N {
        bounds[bucket] = bounds[bucket - 1] * 2.0;
        bucket += 1;
    }
    bounds
}

/// Buckets for disk operations: 1 ms to 8.192 s.
pub(crate) static DISK_BOUNDS: [f64; 14] = doubling(0.001);
/// Buckets for network round trips: 0.1 ms to 3.2768 s.
pub(crate) static ROUND_TRIP_BOUNDS: [f64; 16] = doubling(0.0001);
/// Buckets for applying an entry: 0.1 ms to 52.4288 s.
pub(crate) static APPLY_BOUNDS: [f64; 20] = doubling(0.0001);

/// Buckets for sending a snapshot: 0.1 s to 51.2 s.
pub(crate) static TRANSFER_BOUNDS: [f64; 10] = doubling(0.1);
/// Buckets for the TTLs of leases: 1 s to 97 days.
static TTL_BOUNDS: [f64; 24] = doubling(1.0);

/// Records a histogram of durations from any thread.
#[derive(Debug)]
pub struct Recorder {
    bounds: &'static [f64],
    counts: Box<[AtomicU64]>,
    /// The bits of an `f64`. A sum of nanoseconds would overflow with long TTLs.
    sum_secs: AtomicU64,
}

impl Recorder {
    /// Creates an empty histogram. `bounds` are in seconds, ascending.
    pub fn new(bounds: &'static [f64]) -> Self {
        Self {
            bounds,
            counts: (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect(),
            sum_secs: AtomicU64::new(0),
        }
    }

    /// Counts one observation.
    pub fn record(&self, took: Duration) {
        let secs = took.as_secs_f64();
        let bucket = self.bounds.partition_point(|bound| *bound < secs);
        self.counts[bucket].fetch_add(1, Relaxed);
        let add = |sum| Some((f64::from_bits(sum) + secs).to_bits());
        // The update cannot fail, because `add` always returns a value.
        let _ = self.sum_secs.fetch_update(Relaxed, Relaxed, add);
    }

    /// Returns the observations so far.
    pub fn read(&self) -> Histogram {
        Histogram {
            bounds: self.bounds,
            counts: self.counts.iter().map(|count| count.load(Relaxed)).collect(),
            sum: f64::from_bits(self.sum_secs.load(Relaxed)),
        }
    }
}

/// Live counters behind [`PeerStats`].
#[derive(Debug)]
pub(crate) struct PeerCounters {
    /// Whether the peer responded to the last call.
    pub(crate) active: AtomicBool,
    /// Whether the peer's last heartbeat response reported a full disk.
    pub(crate) no_space: AtomicBool,
    pub(crate) round_trip: Recorder,
    pub(crate) sent_bytes: AtomicU64,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_failures: AtomicU64,
    pub(crate) received_failures: AtomicU64,
    pub(crate) disconnects: AtomicU64,
    pub(crate) snapshots_sent: TransferCounters,
    pub(crate) snapshots_received: TransferCounters,
}

/// Live counters behind [`TransferStats`].
#[derive(Debug)]
pub(crate) struct TransferCounters {
    failed: AtomicU64,
    in_progress: AtomicU64,
    took: Recorder,
}

impl Default for TransferCounters {
    fn default() -> Self {
        Self {
            failed: AtomicU64::new(0),
            in_progress: AtomicU64::new(0),
            took: Recorder::new(&TRANSFER_BOUNDS),
        }
    }
}

impl TransferCounters {
    /// Records the start of a transfer.
    pub(crate) fn begin(&self) -> Transfer<'_> {
        Transfer {
            counters: self,
            _in_progress: InProgress::new(&self.in_progress),
            begun: Instant::now(),
            succeeded: false,
        }
    }

    fn read(&self) -> TransferStats {
        let took = self.took.read();
        TransferStats {
            succeeded: took.count(),
            failed: self.failed.load(Relaxed),
            in_progress: self.in_progress.load(Relaxed),
            took,
        }
    }
}

/// A transfer in progress. It counts as failed unless [`Transfer::succeeded`] is called.
pub(crate) struct Transfer<'a> {
    counters: &'a TransferCounters,
    _in_progress: InProgress<'a>,
    begun: Instant,
    succeeded: bool,
}

impl Transfer<'_> {
    pub(crate) fn succeeded(mut self) {
        self.succeeded = true;
    }
}

impl Drop for Transfer<'_> {
    fn drop(&mut self) {
        if self.succeeded {
            self.counters.took.record(self.begun.elapsed());
        } else {
            self.counters.failed.fetch_add(1, Relaxed);
        }
    }
}

impl Default for PeerCounters {
    fn default() -> Self {
        Self {
            active: AtomicBool::new(false),
            no_space: AtomicBool::new(false),
            round_trip: Recorder::new(&ROUND_TRIP_BOUNDS),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            sent_failures: AtomicU64::new(0),
            received_failures: AtomicU64::new(0),
            disconnects: AtomicU64::new(0),
            snapshots_sent: TransferCounters::default(),
            snapshots_received: TransferCounters::default(),
        }
    }
}

impl PeerCounters {
    /// Records a successful call.
    pub(crate) fn succeeded(&self) {
        self.active.store(true, Relaxed);
    }

    /// Counts a call that failed.
    pub(crate) fn failed(&self) {
        if self.active.swap(false, Relaxed) {
            self.disconnects.fetch_add(1, Relaxed);
        }
        self.sent_failures.fetch_add(1, Relaxed);
    }

    fn read(&self, id: u64) -> PeerStats {
        PeerStats {
            id,
            active: self.active.load(Relaxed),
            round_trip: self.round_trip.read(),
            sent_bytes: self.sent_bytes.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            sent_failures: self.sent_failures.load(Relaxed),
            received_failures: self.received_failures.load(Relaxed),
            disconnects: self.disconnects.load(Relaxed),
            snapshots_sent: self.snapshots_sent.read(),
            snapshots_received: self.snapshots_received.read(),
        }
    }
}

/// Live counters behind [`MemberStats`].
#[derive(Debug)]
pub(crate) struct Counters {
    pub(crate) leader_changes: AtomicU64,
    pub(crate) proposals_pending: AtomicU64,
    pub(crate) proposals_failed: AtomicU64,
    pub(crate) read_indexes_failed: AtomicU64,
    pub(crate) read_indexes_slow: AtomicU64,
    pub(crate) slow_applies: AtomicU64,
    pub(crate) heartbeat_send_failures: AtomicU64,
    pub(crate) learner_promotions: AtomicU64,
    pub(crate) learner_promotions_failed: AtomicU64,
    pub(crate) snapshot_installs_in_progress: AtomicU64,
    pub(crate) snapshots_installed: AtomicU64,
    pub(crate) leases_granted: AtomicU64,
    pub(crate) leases_revoked: AtomicU64,
    pub(crate) leases_renewed: AtomicU64,
    pub(crate) leases_expired: AtomicU64,
    pub(crate) last_compaction_unix_ms: AtomicU64,
    pub(crate) lease_ttl: Recorder,
    pub(crate) wal_fsync: Recorder,
    pub(crate) backend_commit: Recorder,
    pub(crate) checkpoint: Recorder,
    pub(crate) snapshot_save: Recorder,
    pub(crate) apply: Recorder,
    peers: Mutex<BTreeMap<u64, Arc<PeerCounters>>>,
}

impl Default for Counters {
    fn default() -> Self {
        Self {
            leader_changes: AtomicU64::new(0),
            proposals_pending: AtomicU64::new(0),
            proposals_failed: AtomicU64::new(0),
            read_indexes_failed: AtomicU64::new(0),
            read_indexes_slow: AtomicU64::new(0),
            slow_applies: AtomicU64::new(0),
            heartbeat_send_failures: AtomicU64::new(0),
            learner_promotions: AtomicU64::new(0),
            learner_promotions_failed: AtomicU64::new(0),
            snapshot_installs_in_progress: AtomicU64::new(0),
            snapshots_installed: AtomicU64::new(0),
            leases_granted: AtomicU64::new(0),
            leases_revoked: AtomicU64::new(0),
            leases_renewed: AtomicU64::new(0),
            leases_expired: AtomicU64::new(0),
            last_compaction_unix_ms: AtomicU64::new(0),
            lease_ttl: Recorder::new(&TTL_BOUNDS),
            wal_fsync: Recorder::new(&DISK_BOUNDS),
            backend_commit: Recorder::new(&DISK_BOUNDS),
            checkpoint: Recorder::new(&DISK_BOUNDS),
            snapshot_save: Recorder::new(&DISK_BOUNDS),
            apply: Recorder::new(&APPLY_BOUNDS),
            peers: Mutex::default(),
        }
    }
}

/// Guard that increments a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct InProgress<'a>(&'a AtomicU64);

impl<'a> InProgress<'a> {
    pub(crate) fn new(gauge: &'a AtomicU64) -> Self {
        gauge.fetch_add(1, Relaxed);
        Self(gauge)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// Entries whose application takes longer than this are counted as slow.
const SLOW_APPLY: Duration = Duration::from_millis(100);

impl Counters {
    /// Returns the counters of a peer, creating them on first use.
    pub(crate) fn peer(&self, id: u64) -> Arc<PeerCounters> {
        self.lock().entry(id).or_default().clone()
    }

    /// Returns the counters of a peer that is calling this member. New counters start as active.
    pub(crate) fn calling_peer(&self, id: u64) -> Arc<PeerCounters> {
        let active = || {
            let peer = PeerCounters::default();
            peer.active.store(true, Relaxed);
            Arc::new(peer)
        };
        self.lock().entry(id).or_insert_with(active).clone()
    }

    /// Discards the counters of removed members after a change of the membership.
    ///
    /// A member that replays old memberships may already have a link to a peer that joins later in the log. Those
    /// counters stay, because the link would otherwise update a copy that nothing reads.
    pub(crate) fn prune_peers(&self, was_member: impl Fn(u64) -> bool, is_member: impl Fn(u64) -> bool) {
        self.lock()
            .retain(|&id, counters| is_member(id) || (!was_member(id) && Arc::strong_count(counters) > 1));
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<u64, Arc<PeerCounters>>> {
        self.peers.lock().ignore_poison()
    }

    /// Counts an entry that was applied.
    pub(crate) fn applied(&self, took: Duration) {
        self.apply.record(took);
        self.backend_commit.record(took);
        if took > SLOW_APPLY {
            self.slow_applies.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn read(&self) -> MemberStats {
        let get = |counter: &AtomicU64| counter.load(Relaxed);
        MemberStats {
            leader_changes: get(&self.leader_changes),
            proposals_pending: get(&self.proposals_pending),
            proposals_failed: get(&self.proposals_failed),
            read_indexes_failed: get(&self.read_indexes_failed),
            read_indexes_slow: get(&self.read_indexes_slow),
            slow_applies: get(&self.slow_applies),
            heartbeat_send_failures: get(&self.heartbeat_send_failures),
            learner_promotions: get(&self.learner_promotions),
            learner_promotions_failed: get(&self.learner_promotions_failed),
            snapshot_installs_in_progress: get(&self.snapshot_installs_in_progress),
            snapshots_installed: get(&self.snapshots_installed),
            leases_granted: get(&self.leases_granted),
            leases_revoked: get(&self.leases_revoked),
            leases_renewed: get(&self.leases_renewed),
            leases_expired: get(&self.leases_expired),
            last_compaction_unix_ms: get(&self.last_compaction_unix_ms),
            lease_ttl: self.lease_ttl.read(),
            wal_fsync: self.wal_fsync.read(),
            backend_commit: self.backend_commit.read(),
            checkpoint: self.checkpoint.read(),
            snapshot_save: self.snapshot_save.read(),
            apply: self.apply.read(),
            peers: self.lock().iter().map(|(id, peer)| peer.read(*id)).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observation_falls_into_the_bucket_whose_bound_it_does_not_exceed() {
        let recorder = Recorder::new(&DISK_BOUNDS);
        for (millis, bucket) in [(0, 0), (1, 0), (2, 1), (3, 2), (8192, 13), (8193, 14)] {
            let before = recorder.read().counts[bucket];
            recorder.record(Duration::from_millis(millis));
            assert_eq!(recorder.read().counts[bucket], before + 1, "{millis} ms");
        }
        let histogram = recorder.read();
        assert_eq!(histogram.counts.len(), histogram.bounds.len() + 1);
        assert!((histogram.sum - 16.391).abs() < 1e-9, "{}", histogram.sum);
    }

    #[test]
    fn a_gauge_counts_until_its_guard_is_dropped() {
        let counters = Counters::default();
        let one = InProgress::new(&counters.snapshot_installs_in_progress);
        assert_eq!(counters.read().snapshot_installs_in_progress, 1);
        drop(one);
        assert_eq!(counters.read().snapshot_installs_in_progress, 0);
    }

    #[test]
    fn a_cancelled_transfer_counts_as_failed() {
        let counters = TransferCounters::default();
        let transfer = counters.begin();
        assert_eq!(counters.read().in_progress, 1);
        transfer.succeeded();
        drop(counters.begin());
        let stats = counters.read();
        assert_eq!((stats.succeeded, stats.failed, stats.in_progress), (1, 1, 0));
    }

    #[test]
    fn peers_are_counted_separately_and_pruned_when_removed() {
        let counters = Counters::default();
        counters.peer(1).sent_bytes.fetch_add(5, Relaxed);
        counters.peer(2).active.store(true, Relaxed);
        let stats = counters.read();
        assert_eq!(stats.peers.len(), 2);
        assert_eq!((stats.peers[0].sent_bytes, stats.peers[1].sent_bytes), (5, 0));
        counters.prune_peers(|_| true, |id| id == 2);
        assert_eq!(counters.read().peers.len(), 1);
        let joins_later = counters.peer(3);
        counters.prune_peers(|id| id == 2, |id| id == 2);
        assert!(Arc::ptr_eq(&joins_later, &counters.peer(3)));
    }
}
