//! The part of a read that applies only while a gradual release runs.
//!
//! A release proposes other values, its *candidates*, for some keys. A request's [`GroupChoice`] says whether it is in
//! the canary group, which reads them, or in the stable group, which reads the stored values.

use cfgstore_local::from_mirror;
use cfgstore_local::releases::{CandidateEntry, Group, GroupAssignments};
use cfgstore_mirror::{Entry, Snapshot};

use super::Reader;
use super::groups::GroupChoice;
use crate::failure::Result;

impl GroupChoice {
    pub(super) fn candidate<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        key: &[u8],
    ) -> Result<Option<CandidateEntry<'a>>> {
        Ok(self
            .steps
            .candidate(snapshot, key)
            .map_err(|error| from_mirror(&error))?)
    }

    pub(super) fn candidates<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        start: &[u8],
    ) -> Result<Vec<CandidateEntry<'a>>> {
        Ok(self
            .steps
            .candidates(snapshot, start)
            .map_err(|error| from_mirror(&error))?)
    }

    /// Returns the entry that the request reads for a released key.
    pub(super) fn entry_for_group<'a>(
        &self,
        candidate: &CandidateEntry<'a>,
        stored: Option<Entry<'a>>,
    ) -> Option<Entry<'a>> {
        match self.group(candidate.step) {
            Group::Stable => stored,
            Group::Canary => candidate.replace(stored),
        }
    }
}

impl Reader {
    /// Returns a key under which an application can cache results that depend on the scope's values. It assigns the
    /// request to a group in each release of the scope, because a request that finds its result in a cache uses their
    /// values without reading them.
    pub fn cache_key(&self) -> Result<String> {
        let Some(choice) = self.choice() else {
            return Ok(GroupAssignments::cache_key(self.revision(), []));
        };

        // The scope caches the list of its releases under the number of the view (snapshot). If a release has ended
        // during the request, the list holds only for this request, so it is cached under the choice's own number, its
        // stamp.
        let (known_for, known_steps) = &mut *self.scope.releases.borrow_mut();
        let validity = if choice.steps.has_ended() {
            choice.stamp
        } else {
            self.view
        };
        if *known_for != validity {
            let layers = self.scope.layers.prefixes().iter().map(Vec::as_slice);
            let steps = choice.steps.below(&*self.snapshot()?, layers);
            *known_steps = steps.map_err(|error| from_mirror(&error))?;
            *known_for = validity;
        }

        let groups = known_steps.iter().map(|step| (step.id, choice.group(step)));
        Ok(GroupAssignments::cache_key(self.revision(), groups))
    }
}
