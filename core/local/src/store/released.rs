//! Lets the reads of a [`Store`] take part in [gradual releases](crate::releases).
//!
//! A key that a release changes has two values: the stored one, and the release's *candidate*. Each unit of work (a
//! request or a job) is assigned a group, which decides which of them it reads. A unit's reads see one revision, its
//! *pin*, which may move to a newer one, for example after it takes a lock.
//!
//! The fast reads, which borrow values from shared memory, refuse a key with a candidate, and its results are never
//! cached. Only a [`Lookup`](super::lookup) chooses between its two values. Other keys are read as usual.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use arc_swap::ArcSwapOption;
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::{Entry, KeyPrefix, ReadError};

use super::state::State;
use super::{ReadGuard, Store};
use crate::environment::is_variable;
use crate::releases::{
    CandidateEntry, Group, GroupAssignments, ReleaseMode, RequestCounter, RunningSteps, check_subject,
};
use crate::sys::coarse_now_ms;

/// The state of one pin in gradual releases: its running unit of work, and the counter that reports the outcome of each
/// unit.
#[derive(Default)]
pub(super) struct ReleaseTracking {
    running: ArcSwapOption<Request>,
    counter: OnceLock<Arc<Mutex<RequestCounter>>>,
}

/// The state of one unit of work in releases. The default stands for the time between units.
#[derive(Default)]
pub(super) struct Request {
    assignments: Mutex<GroupAssignments>,
    counter: Arc<Mutex<RequestCounter>>,
    /// `None` before the first read.
    last_view: Mutex<Option<LastView>>,
}

/// The releases that a unit has seen so far, as input for [`RunningSteps::after_move`].
struct LastView {
    steps: Option<Arc<RunningSteps>>,
    /// Whether the next move drops the candidates of ended releases.
    wants_newest: bool,
}

impl ReadGuard {
    /// Returns whether a key has a candidate, or may have one that is damaged.
    #[inline(always)]
    pub(super) fn is_released(&self, prefix: &KeyPrefix, key: &[u8]) -> bool {
        self.0.steps.is_some() && !matches!(self.candidate(prefix, key), Ok(None))
    }

    #[inline(never)]
    pub(super) fn candidate(
        &self,
        prefix: &KeyPrefix,
        key: &[u8],
    ) -> Result<Option<CandidateEntry<'_>>, ReadError> {
        match (&self.0.steps, &self.0.snapshot) {
            (Some(steps), Some(snapshot)) => steps.candidate(snapshot, &[prefix.bytes(), key].concat()),
            _ => Ok(None),
        }
    }
}

impl Store {
    /// Lets a new unit of work be assigned its own groups.
    pub(super) fn begin_assignments(&self) {
        if self.shared.release != ReleaseMode::Off {
            let requests = &self.pin.requests;
            requests.running.store(Some(Arc::new(Request {
                assignments: Mutex::new(GroupAssignments::for_request(coarse_now_ms())),
                counter: requests.counter.get_or_init(Arc::default).clone(),
                last_view: Mutex::default(),
            })));
        }
    }

    /// Names the user of the running unit of work, for the releases that follow users. Without a unit, this does
    /// nothing.
    pub fn set_subject(&self, subject: &[u8]) -> cfgstore_client::Result<()> {
        check_subject(subject)?;
        let request = self.running_request();
        let mut assignments = request.assignments.lock().ignore_poison();
        assignments.set_subject(subject, &mut request.counter.lock().ignore_poison());
        Ok(())
    }

    /// Ends the running unit's part in releases, and counts its result.
    pub(super) fn end_assignments(&self, has_failed: bool) {
        if self.shared.release != ReleaseMode::Off
            && let Some(request) = self.pin.requests.running.swap(None)
        {
            request.assignments.lock().ignore_poison().close();
            request.last_view.lock().ignore_poison().take();
            request.counter.lock().ignore_poison().end_request(has_failed);
        }
    }

    /// Adjusts the releases in `pinned`, the state to which the pin is moving, so that the running unit never sees half
    /// of one. See [`RunningSteps::after_move`].
    pub(super) fn carry_releases(&self, pinned: &mut State) {
        if self.shared.release != ReleaseMode::Off
            && let (Some(request), Some(snapshot)) = (&*self.pin.requests.running.load(), &pinned.snapshot)
        {
            let mut last_view = request.last_view.lock().ignore_poison();
            if let Some(LastView { steps, wants_newest }) = last_view.take() {
                let steps = RunningSteps::after_move(
                    steps.as_deref(),
                    pinned.steps.as_deref(),
                    snapshot,
                    wants_newest,
                );
                // Other units do not see the candidates of an ended release, so this state's results must not be
                // cached. Clearing its serial number says so.
                if steps.as_ref().is_some_and(RunningSteps::has_ended) {
                    pinned.serial = None;
                }
                pinned.steps = steps.map(Arc::new);
            }
            *last_view = Some(LastView {
                steps: pinned.steps.clone(),
                wants_newest: false,
            });
        }
    }

    /// Makes the next move of the pin drop the candidates of the releases that have ended.
    pub(super) fn want_newest_releases(&self) {
        self.with_last_view(|view| view.wants_newest |= view.steps.is_some());
    }

    /// Returns whether a release that the running unit has seen proposes a value for a whole key. See
    /// [`RunningSteps::has_key`].
    pub(super) fn has_candidate(&self, key: &[u8]) -> bool {
        let has_key = |steps: &RunningSteps| steps.has_key(key);
        self.with_last_view(|view| view.steps.as_deref().is_some_and(has_key)) == Some(true)
    }

    /// Calls `apply`, unless releases are off, no unit runs, or the unit has not read yet.
    fn with_last_view<T>(&self, apply: impl FnOnce(&mut LastView) -> T) -> Option<T> {
        if self.shared.release == ReleaseMode::Off {
            return None;
        }
        let request = self.pin.requests.running.load_full()?;
        request.last_view.lock().ignore_poison().as_mut().map(apply)
    }

    pub(super) fn running_request(&self) -> Arc<Request> {
        self.pin.requests.running.load_full().unwrap_or_default()
    }

    /// Returns the candidate or the stored entry, whichever this unit's group reads for a key in a release. The group
    /// is assigned if necessary.
    pub(super) fn entry_for_group<'a>(
        &self,
        guard: &ReadGuard,
        candidate: &CandidateEntry<'a>,
        stored: Option<Entry<'a>>,
    ) -> Option<Entry<'a>> {
        let request = guard.0.request.clone().unwrap_or_else(|| self.running_request());
        let group = |steps: &Arc<RunningSteps>| {
            let mut assignments = request.assignments.lock().ignore_poison();
            let mut counter = request.counter.lock().ignore_poison();
            assignments.group_for(steps, candidate.step, self.shared.release, &mut counter)
        };
        match guard.0.steps.as_ref().map(group) {
            Some(Group::Canary) => candidate.replace(stored),
            _ => stored,
        }
    }

    /// Returns the entries that begin with `start` as a guard reads them, or `None` if none of them is released.
    pub(super) fn range_with_candidates<'a>(
        &self,
        guard: &'a ReadGuard,
        start: &'a [u8],
    ) -> Result<Option<Vec<Entry<'a>>>, ReadError> {
        let (Some(steps), Some(snapshot)) = (&guard.0.steps, &guard.0.snapshot) else {
            return Ok(None);
        };
        let mut candidates = steps.candidates(snapshot, start)?;
        // The variables of environments are left out of listings, so their candidates are too.
        candidates.retain(|candidate| !is_variable(snapshot, candidate.key));
        if candidates.is_empty() {
            return Ok(None);
        }

        let stored = snapshot
            .iter_prefix(start)
            .map(|entry| entry.map(|entry| (entry.key, entry)));
        let mut entries = stored.collect::<Result<BTreeMap<_, _>, _>>()?;
        for candidate in &candidates {
            let chosen = self.entry_for_group(guard, candidate, entries.remove(candidate.key));
            entries.extend(chosen.map(|entry| (entry.key, entry)));
        }
        Ok(Some(entries.into_values().collect()))
    }
}
