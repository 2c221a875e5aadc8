//! Counts the requests that take part in a gradual release, so that the release can be judged by their failures.
//!
//! The counts go into a slot of shared memory (a [`WorkerTally`]) beside the mirror that the request has read. The
//! host's agent collects them from there. A request takes part once it has been assigned to the group with the new
//! values or to the one with the old.

use std::path::Path;

use cfgstore_mirror::boot_ms;
use cfgstore_mirror::releases::WorkerTally;

use super::{Class, RunningSteps};
use crate::services::Random;
use crate::sys::coarse_now_ms;

/// Between requests, only the slots in this many mirrors are kept. Replaced mirrors must not accumulate.
const MAX_MIRRORS: usize = 4;
/// The pause after a failure to claim a slot.
const CLAIM_RETRY_MS: u64 = 1_000;

/// Counts one request after the other. It claims its slot in a mirror when the first request is assigned a group in a
/// release, so it costs nothing until then.
#[derive(Default)]
pub struct RequestCounter {
    pub(super) random: Random,
    /// The mirror that was added last comes first.
    mirrors: Vec<SlotClaim>,
}

/// The attempt to get a slot in one mirror.
struct SlotClaim {
    mirror_id: u64,
    /// The slot or, after a failure, the time of the next attempt.
    tally: Result<WorkerTally, u64>,
}

impl RequestCounter {
    /// Begins to count a request that has run for `age_ms`. `record` gets the slot and the time of the request's start.
    /// Returns false if there is no slot, so that the request is not counted.
    pub(super) fn begin_request(
        &mut self,
        steps: &RunningSteps,
        age_ms: u64,
        record: impl FnOnce(&mut WorkerTally, u64),
    ) -> bool {
        let Some(tally) = self.slot_in_mirror(steps.mirror_id, &steps.mirror_dir) else {
            return false;
        };
        record(tally, boot_ms().saturating_sub(age_ms));
        true
    }

    /// Returns the slot in a mirror, and claims it at the first use.
    pub(super) fn slot_in_mirror(&mut self, mirror_id: u64, mirror_dir: &Path) -> Option<&mut WorkerTally> {
        self.drop_unusable_claims();
        let known = self.mirrors.iter().position(|claim| claim.mirror_id == mirror_id);
        if known.is_none() {
            let claim = SlotClaim {
                mirror_id,
                tally: WorkerTally::claim(mirror_dir).map_err(|_| coarse_now_ms() + CLAIM_RETRY_MS),
            };
            self.mirrors.insert(0, claim);
        }
        // A new claim has just been inserted at index 0.
        self.mirrors[known.unwrap_or(0)].tally.as_mut().ok()
    }

    /// Records the HTTP response of the request, just before its end.
    pub fn record_response(&mut self, class: Class) {
        for tally in self.mirrors.iter_mut().flat_map(|claim| &mut claim.tally) {
            tally.record_response(class);
        }
    }

    /// Counts the end of the request. If the request was assigned no group, this makes no system call.
    pub fn end_request(&mut self, has_failed: bool) {
        for tally in self.mirrors.iter_mut().flat_map(|claim| &mut claim.tally) {
            tally.end(has_failed);
        }
        self.drop_unusable_claims();
        self.mirrors.truncate(MAX_MIRRORS);
    }

    /// Drops the slots that were inherited from a parent process, and the failed claims that are due for a retry.
    fn drop_unusable_claims(&mut self) {
        self.mirrors.retain(|claim| match &claim.tally {
            Ok(tally) => tally.is_own(),
            Err(retry_at_ms) => coarse_now_ms() < *retry_at_ms,
        });
    }
}
