//! Keeps the old revisions of a default store about as small as its live data.
//!
//! Some readers need recent revisions: a watch that lags or reconnects, a listing between two pages, a plan before it
//! is applied. So a revision stays until [`GRACE`] has passed, or until later puts have filled most of the share. A
//! deletion takes no further memory, so even the largest one leaves those readers their time. Each leader begins that
//! time anew, because an election disconnects them.

use std::collections::VecDeque;
use std::time::Duration;

use cfgstore_store::{Record, State};
use tokio::time::Instant;

use super::{Samples, compact_to_free_space, newer_half};
use crate::context::{Context, PUT_COST_BYTES};

/// Old revisions may take this much, however little is live.
const MIN_SHARE_BYTES: u64 = 64 << 20;
/// Enough for an election and a reconnect, and for a quiet watch to learn of the progress.
const GRACE: Duration = Duration::from_secs(10);
/// The puts between two rounds beyond which the store counts as busy.
const BUSY_BYTES: u64 = 1 << 20;

/// What one leader has seen of the store's growth.
pub(super) struct Share {
    samples: Samples,
    /// The newest revision that was current at least [`GRACE`] ago, or 0.
    settled: i64,
    put_bytes: u64,
    is_busy: bool,
}

impl Share {
    pub fn new() -> Share {
        Share {
            samples: Samples {
                retention: GRACE,
                taken: VecDeque::new(),
            },
            settled: 0,
            put_bytes: 0,
            is_busy: false,
        }
    }

    /// Returns whether much was put before the last round, so that the next one should follow soon.
    pub fn is_busy(&self) -> bool {
        self.is_busy
    }

    /// Compacts until the old revisions fit into their share, or only recent ones are left.
    pub async fn enforce(&mut self, ctx: &Context) {
        let state = ctx.member.state();
        self.observe(Instant::now(), &state);
        let share_bytes = MIN_SHARE_BYTES.max(state.size_bytes() - state.history_bytes());
        if state.history_bytes() <= share_bytes {
            return;
        }

        // The last quarter is freed, so that not every round compacts.
        let search = move || overtaken_by(&state, share_bytes / 4 * 3);
        // If all workers are busy, the next round tries again.
        let Ok(overtaken) = ctx.short_work.run(search).await else {
            return;
        };
        let next = || self.next_step(&ctx.member.state(), share_bytes, overtaken);
        while let Some(revision) = next()
            && compact_to_free_space(ctx, revision).await
        {}
    }

    fn observe(&mut self, now: Instant, state: &State) {
        self.samples.add(now, state.revision());
        self.settled = self.samples.expired(now).unwrap_or(self.settled);

        // The counter starts again when a snapshot is installed.
        let put_bytes = state.written().put_bytes;
        self.is_busy = put_bytes.abs_diff(self.put_bytes) > BUSY_BYTES;
        self.put_bytes = put_bytes;
    }

    /// Returns the next revision to compact to, or `None` if the old revisions fit or are all recent.
    fn next_step(&self, state: &State, share_bytes: u64, overtaken: i64) -> Option<i64> {
        let revision = newer_half(state)?.min(self.settled.max(overtaken));
        let is_due = state.history_bytes() > share_bytes && revision > state.compact_revision().max(0);
        is_due.then_some(revision)
    }
}

/// Returns the newest revision whose puts, together with all later ones, have at least `bytes`, or else 0. It visits
/// all retained records.
fn overtaken_by(state: &State, bytes: u64) -> i64 {
    let cost_bytes = |put: &Record| (PUT_COST_BYTES + put.key().len() + put.value().len()) as u64;
    let puts = || {
        let records = state.changes(state.compact_revision()).into_iter().flatten();
        records.filter(|record| !record.is_tombstone())
    };
    let mut later_bytes: u64 = puts().map(|put| cost_bytes(&put)).sum();
    let mut overtaken = 0;
    for put in puts() {
        if later_bytes < bytes {
            break;
        }
        overtaken = put.mod_revision();
        later_bytes -= cost_bytes(&put);
    }
    overtaken
}

#[cfg(test)]
mod tests {
    use cfgstore_store::{Caller, Command, Compact, DeleteRange, Put, Store};

    use super::*;

    const SHARE_BYTES: u64 = 100_000;

    fn apply(store: &mut Store, command: &Command) {
        store.apply(0, &Caller::default(), command).unwrap();
    }

    /// Puts a value that counts a tenth of the share.
    fn put(store: &mut Store, key: u8) {
        let put = Put {
            key: vec![key].into(),
            value: vec![0_u8; 10_000 - 1 - PUT_COST_BYTES].into(),
            ..Put::default()
        };
        apply(store, &Command::Put(put));
    }

    /// Does what a round does, and returns the compact revision.
    fn round(share: &mut Share, now: Instant, store: &mut Store) -> i64 {
        share.observe(now, &store.state());
        let overtaken = overtaken_by(&store.state(), SHARE_BYTES / 4 * 3);
        while let Some(revision) = share.next_step(&store.state(), SHARE_BYTES, overtaken) {
            apply(store, &Command::Compact(Compact { revision }));
        }
        store.state().compact_revision()
    }

    #[test]
    fn rewrites_displace_old_revisions_at_once_except_the_newest() {
        let (mut share, now, mut store) = (Share::new(), Instant::now(), Store::new());
        for _ in 0..100 {
            put(&mut store, b'k');
            let oldest = round(&mut share, now, &mut store);
            assert!(store.state().history_bytes() <= SHARE_BYTES);
            assert!(oldest == -1 || oldest <= store.state().revision() - 7, "{oldest}");
        }
    }

    #[test]
    fn the_revisions_before_a_deletion_stay_for_the_grace_period_of_each_leader() {
        let (mut share, start, mut store) = (Share::new(), Instant::now(), Store::new());
        for key in b'a'..=b'z' {
            put(&mut store, key);
        }
        let before = store.state().revision();
        round(&mut share, start, &mut store);
        let all = DeleteRange {
            key: "a".into(),
            range_end: "~".into(),
            ..DeleteRange::default()
        };
        apply(&mut store, &Command::DeleteRange(all));
        assert!(round(&mut share, start + GRACE / 2, &mut store) < before);
        assert_eq!(round(&mut share, start + GRACE, &mut store), before);

        let mut successor = Share::new();
        assert_eq!(round(&mut successor, start + GRACE * 2, &mut store), before);
        assert_eq!(round(&mut successor, start + GRACE * 3, &mut store), before + 1);
        assert!(store.state().history_bytes() <= SHARE_BYTES);
    }

    #[test]
    fn revisions_that_fit_stay_however_old_they_are() {
        let (mut share, start, mut store) = (Share::new(), Instant::now(), Store::new());
        for step in 0..10 {
            put(&mut store, b'k');
            assert_eq!(round(&mut share, start + GRACE * step, &mut store), -1);
        }
    }
}
