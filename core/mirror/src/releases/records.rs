//! The entries of a mirror (the host's copy of the store) that describe gradual releases. They are not keys of the
//! configuration.
//!
//! There are two kinds: the running *step* of each release, and its *candidates*, the new values that it proposes. A
//! candidate's key is the real key with [`CANARY_PREFIX`] in front.

use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use cfgstore_releases::{Candidate, MAX_RELEASES, StepOnHost};

use crate::{KeyRanges, Snapshot};

pub(crate) const PREFIXES: [&[u8]; 2] = [CANARY_PREFIX, RELEASE_PREFIX];

/// Returns whether `key` is that of a candidate or of a running step.
#[inline]
pub fn is_release_record(key: &[u8]) -> bool {
    key.starts_with(CANARY_PREFIX) || key.starts_with(RELEASE_PREFIX)
}

/// Returns whether `key` belongs in a mirror that covers `ranges`. A candidate goes where its key goes, whatever the
/// ranges say about its own name. A step names no key, so it goes everywhere.
pub(crate) fn belongs_in_mirror(ranges: &KeyRanges, key: &[u8]) -> bool {
    match key.strip_prefix(CANARY_PREFIX) {
        Some(real) => ranges.contains(real),
        None if key.starts_with(RELEASE_PREFIX) => !ranges.is_empty(),
        None => ranges.contains(key),
    }
}

impl Snapshot {
    /// Returns the steps of the running releases, each with whether this snapshot has one of its candidates.
    pub fn running_steps(&self) -> Vec<(StepOnHost, bool)> {
        let values = |prefix| self.iter_prefix(prefix).flatten().map(|entry| entry.value);
        let steps = values(RELEASE_PREFIX).filter_map(StepOnHost::decode);
        let mut steps = Vec::from_iter(steps.take(MAX_RELEASES).map(|step| (step, false)));

        // There may be many candidates, so the scan stops as soon as each step has one.
        let mut candidates = values(CANARY_PREFIX).filter_map(Candidate::decode);
        while steps.iter().any(|(_, has_candidate)| !has_candidate)
            && let Some(candidate) = candidates.next()
        {
            for (step, has_candidate) in &mut steps {
                *has_candidate |= step.id == candidate.release;
            }
        }
        steps
    }
}
