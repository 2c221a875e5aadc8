//! Chooses the ephemeral hosts to forget. Each finished job leaves one, and together they must not block joins.

use std::collections::HashSet;
use std::time::Instant;

use cfgstore_join::now;
use cfgstore_releases::release_key;
use cfgstore_store::State;

use super::Join;
use super::enrollment::MAX_HOSTS;
use super::records::{Identity, Records};
use crate::features::status::processes::Processes;

/// After an outage, ephemeral hosts have this long to report before they are forgotten.
const GRACE_SECS: u64 = 600;
/// The number of hosts to keep that have signed off and could join again. Every record slows down every join.
const MAX_DISPENSABLE: usize = 500;
/// Keeps a round short, because a chosen host may start again meanwhile.
const MAX_EARLY_PER_ROUND: usize = 200;

/// Returns whether `--forget-after` has passed. No host can report during an alarm.
pub(super) fn is_overdue(it: &Identity, state: &State, leading_secs: u64) -> bool {
    let is_over = |secs: u64| it.seen + secs * 3 / 2 < now() && leading_secs > secs.min(GRACE_SECS);
    it.forget_after_secs.is_some_and(is_over) && state.alarms().is_empty()
}

impl Join {
    /// Returns the keys of the hosts that are overdue, and of the oldest absent containers if there are too many.
    pub(super) fn hosts_to_forget(
        &self,
        records: &Records,
        state: &State,
        leading_secs: u64,
    ) -> HashSet<String> {
        let entries = self.hosts.entries(Instant::now());
        let processes = Processes::new(&self.ctx, &entries);
        let (mut gone, mut absent) = (HashSet::new(), Vec::new());
        for (key, it) in records.nodes().filter(|it| it.1.forget_after_secs.is_some()) {
            let machines = processes.of_node(&it.name);
            let silence = machines.iter().map(|it| it.received.elapsed().as_secs()).min();
            let silence = silence.filter(|_| machines.iter().all(|it| it.report.container != 0));
            let has_signed_off = machines.iter().all(|it| it.report.stopped);
            let can_rejoin = (records.tokens.get(&it.token)).is_some_and(|it| it.check_usable().is_ok());
            // A release would lose the failures of a forgotten host, and overlook its crash.
            let mut counts = machines.iter().flat_map(|it| &it.report.releases);
            let is_counted = counts.any(|it| state.get(&release_key(it.id)).is_some());
            if is_overdue(it, state, leading_secs) && !is_counted {
                gone.insert(key.clone());
            } else if let Some(secs) = silence
                && (has_signed_off || secs.min(leading_secs) > GRACE_SECS)
            {
                absent.push(([can_rejoin, !is_counted, has_signed_off], secs, key));
            }
        }
        let present = records.nodes().count() - gone.len() - absent.len();
        gone.extend(surplus(absent, present).cloned());
        gone
    }
}

/// Takes each absent host with the reasons why forgetting it is harmless, the weightiest first, and with its silence.
/// A host that lacks a reason is chosen only if absent hosts fill half of the room that the `present` ones leave.
fn surplus<K: Ord>(mut absent: Vec<([bool; 3], u64, K)>, present: usize) -> impl Iterator<Item = K> {
    absent.sort_unstable();
    let dispensable = absent.iter().filter(|it| it.0 == [true; 3]).count();
    let kept = (absent.len() - dispensable + MAX_DISPENSABLE).min(MAX_HOSTS.saturating_sub(present) / 2);
    let chosen = absent.into_iter().skip(kept).rev();
    chosen.take(MAX_EARLY_PER_ROUND).map(|it| it.2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_jobs_go_first_and_other_hosts_only_for_lack_of_room() {
        let chosen = |jobs: u64, without_token: u64, present| {
            let jobs = (1..=jobs).map(|secs| ([true; 3], secs, secs));
            let others = (1..=without_token).map(|secs| ([false, true, true], secs, secs));
            Vec::from_iter(surplus(jobs.chain(others).collect(), present))
        };
        assert!(chosen(500, 2_000, 0).is_empty());
        assert_eq!(chosen(502, 1_000, 10), [502, 501]);
        assert_eq!(chosen(2, 101, MAX_HOSTS - 200), [2, 1, 101]);
        assert_eq!(chosen(4_000, 0, 0).len(), MAX_EARLY_PER_ROUND);
    }
}
