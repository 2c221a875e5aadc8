//! Counts the users with failed or slow requests during a gradual release, which tries new values on a share of the
//! users. Each user counts once, because reloading a broken page is no new evidence against the values.
//!
//! A user stays in one group, with the new values (canary) or without (stable). A [`Subject`] is such a user. The
//! release proceeds in *steps*, and each is counted alone.
//!
//! A host's worker processes report the subject and the outcome of each request. The host counts each distinct pair
//! once, and reports the lowest subjects as a sample. The subjects are hashes, so the union of all hosts' samples is a
//! fair sample without duplicates. The statistical test of the [judge](crate::judge) sees only that sample.
//!
//! The judge's limit on the failure rate adds up the hosts' totals instead. There, a subject outside the sample counts
//! once for each host that has served it. The status of a release counts every request.

use std::collections::BTreeSet;

use crate::judge::Tally;
use crate::records::Group;

/// The most subjects in a host's sample for each [`RequestOutcome`].
pub const MAX_SAMPLED_SUBJECTS: usize = 64;
/// The most subjects that a host counts for each [`RequestOutcome`] in one step.
const MAX_COUNTED_SUBJECTS: usize = 1 << 16;

/// A user in one release, and their group. The order of subjects is independent of their groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subject(pub u32);

impl Subject {
    /// Creates the subject for a user's `hash`. The hash's high bits have decided the group, so the lowest hashes would
    /// all be in one group. Reversing the bits makes the lowest subjects a fair sample of both. The lowest bit of the
    /// result is then replaced by the group.
    pub fn new(hash: u32, group: Group) -> Subject {
        Subject(hash.reverse_bits() & !1 | group as u32)
    }

    /// Returns the group.
    pub fn group(self) -> Group {
        [Group::Stable, Group::Canary][self.0 as usize & 1]
    }
}

/// The outcome of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    /// It has failed.
    Failed = 0,
    /// It has taken too long.
    Slow = 1,
    /// It has succeeded in time.
    None = 2,
    /// It has named its user only after reading a key of the release, and so did not take part.
    Late = 3,
}

/// The subject and the outcome of one request.
pub type SubjectOutcome = (Subject, RequestOutcome);

/// The distinct pairs of a subject and an outcome in one step.
#[derive(Clone, Debug, Default)]
pub struct SubjectOutcomes {
    /// The subjects at the index of each [`RequestOutcome`].
    subjects: [BTreeSet<Subject>; 4],
    /// Counts the subjects with failed and with slow requests, each as one request.
    tally: Tally,
}

impl SubjectOutcomes {
    /// Adds the outcome of a request. Returns whether it has changed the tally, which only a subject's first failed or
    /// first slow request does.
    pub fn add(&mut self, (subject, outcome): SubjectOutcome) -> bool {
        let subjects = &mut self.subjects[outcome as usize];
        let is_new = subjects.insert(subject);
        let is_counted = matches!(outcome, RequestOutcome::Failed | RequestOutcome::Slow);
        // The other subjects are only sampled and never counted, so a small set is enough.
        let limit = if is_counted {
            MAX_COUNTED_SUBJECTS
        } else {
            MAX_SAMPLED_SUBJECTS
        };
        // A full set keeps its lowest subjects, and the tally stops growing.
        if subjects.len() > limit {
            subjects.pop_last();
            return false;
        }
        if !is_new || !is_counted {
            return false;
        }

        let counts = match subject.group() {
            Group::Stable => &mut self.tally.stable,
            Group::Canary => &mut self.tally.canary,
        };
        if outcome == RequestOutcome::Failed {
            counts.requests += 1;
            counts.failed += 1;
        } else {
            counts.slow += 1;
        }
        true
    }

    /// Adds the result of a host's [`Self::samples`].
    pub fn add_samples(&mut self, samples: [&[u32]; 3]) {
        for (sample, outcome) in
            samples
                .into_iter()
                .zip([RequestOutcome::Failed, RequestOutcome::Slow, RequestOutcome::None])
        {
            for subject in sample.iter().take(MAX_SAMPLED_SUBJECTS) {
                self.add((Subject(*subject), outcome));
            }
        }
    }

    /// Returns the samples for a host's report: the lowest subjects with failed, with slow and with successful
    /// requests.
    pub fn samples(&self) -> [Vec<u32>; 3] {
        let [failed, slow, mut served, _] = (self.subjects.each_ref())
            .map(|all| Vec::from_iter(all.iter().take(MAX_SAMPLED_SUBJECTS).map(|subject| subject.0)));
        // A report has room for `2 * MAX_LISTED` subjects. The successful ones get the room that is left, because the
        // judge needs them only if there are few users.
        served.truncate(2 * MAX_SAMPLED_SUBJECTS - failed.len() - slow.len());
        [failed, slow, served]
    }

    /// Returns the number of subjects that have taken part, by [`Group`].
    pub fn users(&self) -> [u64; 2] {
        let mut users = [0; 2];
        // A subject can have several outcomes, so the sets are united. `Late`, the last one, is left out.
        for subject in BTreeSet::from_iter(self.subjects[..RequestOutcome::Late as usize].iter().flatten()) {
            users[subject.group() as usize] += 1;
        }
        users
    }

    /// Returns whether a request has set its subject too late.
    pub fn has_late(&self) -> bool {
        !self.subjects[RequestOutcome::Late as usize].is_empty()
    }

    /// Returns the numbers of subjects with failed and with slow requests, in the form of request counts.
    pub fn tally(&self) -> Tally {
        self.tally
    }
}
