//! Automatic compaction: discards history that is too old or too large.
//!
//! The embedded default needs no configuration, so it bounds its history by itself. A member that has client
//! URLs or belongs to a cluster compacts only if it is configured to, like etcd, or if the store serves
//! ZooKeeper's clients, which never compact.

mod share;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_server_base::runtime::ticks;
use cfgstore_store::{Caller, Command, Compact, State};
use tokio::time::Instant;

use super::{LeaderTask, Tasks, Term};
use crate::config::compaction::{AutoCompaction, BOUNDED_REVISIONS, HOUR};
use crate::context::Context;
use share::Share;

const REVISIONS_EVERY: Duration = Duration::from_secs(300);
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Large writes can exceed the [`Share`] several times within a second.
const BUSY_CHECK_EVERY: Duration = Duration::from_millis(100);

/// Applies the configured policy.
pub(crate) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) {
    let expired = Arc::new(AtomicI64::new(0));
    match ctx.config.auto_compaction {
        AutoCompaction::Off => return,
        AutoCompaction::Periodic(retention) => {
            tasks.spawn(find_expired(ctx.clone(), retention, expired.clone()))
        }
        AutoCompaction::Revisions(_) | AutoCompaction::Bounded | AutoCompaction::BoundedWithZooKeeper => {}
    }
    tasks.lead(ctx, move |ctx| Compactor {
        ctx,
        expired: expired.clone(),
        share: Share::new(),
    });
}

struct Compactor {
    ctx: Arc<Context>,
    /// The revision that [`find_expired`] wants compacted, or 0.
    expired: Arc<AtomicI64>,
    share: Share,
}

impl LeaderTask for Compactor {
    fn interval(&self) -> Duration {
        match self.ctx.config.auto_compaction {
            AutoCompaction::Revisions(_) => REVISIONS_EVERY,
            _ if self.share.is_busy() => BUSY_CHECK_EVERY,
            _ => CHECK_EVERY,
        }
    }

    async fn run_round(&mut self, _: &Term) {
        let ctx = &*self.ctx;
        let policy = ctx.config.auto_compaction;
        match policy {
            AutoCompaction::Off => {}
            AutoCompaction::Revisions(keep) => compact(ctx, ctx.member.state().revision() - keep).await,
            AutoCompaction::Periodic(_) => compact(ctx, self.expired.swap(0, Relaxed)).await,
            AutoCompaction::Bounded | AutoCompaction::BoundedWithZooKeeper => {
                while policy.is_bounded(&ctx.member.state())
                    && let Some(revision) = beyond_bounds(&ctx.member.state(), max_history_bytes(ctx))
                    && compact_to_free_space(ctx, revision).await
                {}
            }
        }
        if policy == AutoCompaction::Bounded {
            self.share.enforce(ctx).await;
        }
    }
}

/// Periodically stores in `expired` the newest revision that is older than the retention. Every member does so, because
/// a new leader would otherwise have to wait for a whole retention period.
async fn find_expired(ctx: Arc<Context>, retention: Duration, expired: Arc<AtomicI64>) {
    let pause = retention.min(HOUR);
    let mut samples = Samples {
        retention,
        taken: VecDeque::new(),
    };
    let mut ticks = ticks(pause / 10);
    let mut found_at = Instant::now();
    loop {
        let now = ticks.tick().await;
        samples.add(now, ctx.member.state().revision());
        if now - found_at >= pause
            && let Some(revision) = samples.expired(now)
        {
            expired.store(revision, Relaxed);
            found_at = now;
        }
    }
}

/// History may use `1 / DISK_SHARE` of the available disk space. It is stored several times: in the log, in
/// snapshots and in the checkpoint.
const DISK_SHARE: u64 = 16;

/// Returns the size limit of history under [`AutoCompaction::Bounded`].
fn max_history_bytes(ctx: &Context) -> u64 {
    let mut quota = ctx.config.quota_backend_bytes;
    if ctx.config.auto_compaction == AutoCompaction::BoundedWithZooKeeper {
        // The leader keeps room, so that a write at a follower need not wait for a compaction.
        let state = ctx.member.state();
        quota = quota.saturating_sub(state.size_bytes() - state.history_bytes());
    }
    let quota = quota / 2;
    let status = ctx.member.status();
    match status.disk_free_bytes {
        Some(free) => quota.min((free + status.disk_usage.total_bytes()) / DISK_SHARE),
        None => quota,
    }
}

/// Returns the next revision to compact to, or `None` if history is within the limits of
/// [`AutoCompaction::Bounded`]. Several steps may be needed.
fn beyond_bounds(state: &State, max_history_bytes: u64) -> Option<i64> {
    if state.history_bytes() > max_history_bytes {
        return newer_half(state);
    }
    let kept = state.revision() - state.compact_revision().max(1);
    (kept > BOUNDED_REVISIONS + BOUNDED_REVISIONS / 10).then(|| state.revision() - BOUNDED_REVISIONS)
}

/// Returns the first revision of the newer half of history, or `None` if nothing is left to compact.
fn newer_half(state: &State) -> Option<i64> {
    let (oldest, newest) = (state.compact_revision(), state.revision());
    (oldest < newest).then(|| newest - (newest - oldest.max(1)) / 2)
}

/// Discards the oldest history until `fits` returns true or no history is left. Any member may do so for a write.
pub(crate) async fn compact_until(ctx: &Context, fits: impl Fn(&State) -> bool) {
    // Callers take turns, so that each benefits from the space that the previous one freed.
    let _compacting = ctx.quota_compaction.lock().await;
    loop {
        let state = ctx.member.state();
        if fits(&state) || state.history_bytes() == 0 {
            return;
        }
        let Some(revision) = newer_half(&state) else {
            return;
        };
        if !compact_to_free_space(ctx, revision).await {
            return;
        }
    }
}

/// Compacts towards `revision` and returns whether anything was compacted. If possible, stops at the last
/// revision that the hub has dispatched, so that synced watches are not cancelled.
async fn compact_to_free_space(ctx: &Context, revision: i64) -> bool {
    let before = ctx.member.state().compact_revision();
    let dispatched = ctx.hub.dispatched();
    let revision = if dispatched > before {
        revision.min(dispatched)
    } else {
        revision
    };
    compact(ctx, revision).await;
    ctx.member.state().compact_revision() > before
}

async fn compact(ctx: &Context, revision: i64) {
    if revision <= ctx.member.state().compact_revision().max(0) {
        return;
    }
    let compact = Command::Compact(Compact { revision });
    match ctx.propose_unchecked(&Caller::internal(), compact).await {
        Ok(applied) => match applied.result {
            Ok(_) => tracing::info!(revision, "compacted history"),
            Err(error) => tracing::debug!(revision, %error, "compaction was not needed"),
        },
        Err(error) => {
            tracing::warn!(revision, %error, "automatic compaction failed; it will be retried")
        }
    }
}

/// Records which revision was current at each tick of the retention period.
struct Samples {
    retention: Duration,
    taken: VecDeque<(Instant, i64)>,
}

impl Samples {
    fn add(&mut self, at: Instant, revision: i64) {
        self.taken.push_back((at, revision));
    }

    /// Removes the samples that are at least as old as the retention, and returns the newest of their
    /// revisions.
    fn expired(&mut self, now: Instant) -> Option<i64> {
        let count = self
            .taken
            .iter()
            .take_while(|(at, _)| now - *at >= self.retention)
            .count();
        self.taken
            .drain(..count)
            .next_back()
            .map(|(_, revision)| revision)
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Put, Store};

    use super::*;

    #[test]
    fn history_is_bounded_in_revisions_and_in_bytes() {
        let mut store = Store::new();
        let mut put = |count: i64, value_bytes: usize| {
            let value = "x".repeat(value_bytes);
            for _ in 0..count {
                let put = Put {
                    key: "k".into(),
                    value: value.clone().into(),
                    ..Put::default()
                };
                store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
            }
            store.state()
        };
        let state = put(11_000, 1);
        assert_eq!(
            (state.revision(), beyond_bounds(&state, u64::MAX)),
            (11_001, None)
        );
        let state = put(1, 1);
        assert_eq!(beyond_bounds(&state, u64::MAX), Some(1_002));
        // Each step keeps the newer half.
        assert_eq!(beyond_bounds(&state, 1_000_000), Some(5_502));
        let state = put(1, 100_000);
        let all = state.history_bytes();
        assert_eq!(beyond_bounds(&state, all), Some(1_003));
        assert_eq!(beyond_bounds(&state, all - 1), Some(5_502));
    }

    #[test]
    fn history_is_halved_until_nothing_is_left() {
        let mut store = Store::new();
        let mut steps = Vec::new();
        assert_eq!(newer_half(&store.state()), Some(1));
        for revision in 2..=9 {
            let put = Put {
                key: "k".into(),
                ..Put::default()
            };
            store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
            assert_eq!(store.state().revision(), revision);
        }
        while let Some(revision) = newer_half(&store.state()) {
            steps.push(revision);
            let compact = Command::Compact(Compact { revision });
            store.apply(0, &Caller::default(), &compact).unwrap();
        }
        assert_eq!(steps, [5, 7, 8, 9]);
        assert_eq!(store.state().history_bytes(), 0);
    }

    #[test]
    fn expired_revisions_are_compacted() {
        let start = Instant::now();
        let mut samples = Samples {
            retention: Duration::from_secs(10),
            taken: VecDeque::new(),
        };
        for second in 0..20 {
            samples.add(start + Duration::from_secs(second), 100 + second as i64);
        }
        assert_eq!(samples.expired(start + Duration::from_secs(9)), None);
        assert_eq!(samples.expired(start + Duration::from_secs(13)), Some(103));
        assert_eq!(samples.expired(start + Duration::from_secs(13)), None);
        assert_eq!(samples.taken.len(), 16);
    }
}
