//! Decides whether a request gets the new values of a gradual release.
//!
//! The canary group reads a release's new values (its candidates), and the stable group reads the stored ones. A
//! request is assigned its group once for each release, and keeps it to its end. A *sticky* step of a release derives
//! the group from the request's *subject*, usually a user's id, so that each user stays in one group.
//!
//! A release proceeds in *steps*, each with a larger canary group. Its *judge* compares the failures of both groups,
//! which the [`RequestCounter`] reports.
//!
//! An [`StepOnHost`] is the running step of one release, as it applies to this host.

use std::fmt::Write;
use std::path::PathBuf;

use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_flags::hash_of_subject;
use cfgstore_releases::subjects::Subject;
use cfgstore_releases::{Group, MAX_RELEASES, Share, StepOnHost};

use super::{RequestCounter, RunningSteps};
use crate::sys::coarse_now_ms;

/// A request that outlasts more releases forgets its oldest assignments.
const MAX_ASSIGNMENTS: usize = 8 * MAX_RELEASES;
/// The longest subject. Browsers have the same limit for a cookie.
pub const MAX_SUBJECT_BYTES: usize = 4_096;

/// Refuses a subject that is too long.
pub fn check_subject(subject: &[u8]) -> Result<()> {
    if subject.len() > MAX_SUBJECT_BYTES {
        let message =
            cause!("a subject has at most {MAX_SUBJECT_BYTES} bytes").hint("pass the id of the user");
        return Err(Error::new(ErrorKind::TooLarge, message));
    }
    Ok(())
}

/// How a program takes part in releases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReleaseMode {
    /// It reads stored values only.
    #[default]
    Off,
    /// Each request is assigned a group. Reads outside of requests see stored values.
    Request,
    /// It reads the candidates while the step includes its host.
    Host,
    /// It reads all candidates, and is not counted.
    Canary,
}

impl ReleaseMode {
    /// The names that [`ReleaseMode::parse`] accepts, for a message.
    pub const NAMES: &str = r#""off", "request", "host" or "canary""#;

    /// Reads the name of a mode.
    pub fn parse(name: &[u8]) -> Option<ReleaseMode> {
        match name {
            b"off" => Some(ReleaseMode::Off),
            b"request" => Some(ReleaseMode::Request),
            b"host" => Some(ReleaseMode::Host),
            b"canary" => Some(ReleaseMode::Canary),
            _ => None,
        }
    }
}

/// The groups of one request, one for each release. The default belongs to no request, and counts nothing.
#[derive(Default)]
pub struct GroupAssignments {
    /// The start of the running request, on the coarse monotonic clock. `None` outside of a request.
    began_ms: Option<u64>,
    /// The request's group in each release, which is identified by its cluster's id and its own.
    assigned: Vec<((u64, i64), Group)>,
    /// The id of the user who has made the request, or empty. It decides the group in a sticky step.
    pub subject: Vec<u8>,
    /// The steps that the request has missed for lack of a subject, each with the id and directory of its mirror.
    missed_sticky_steps: Vec<(StepOnHost, u64, PathBuf)>,
}

impl GroupAssignments {
    /// Returns the empty assignments of a request that began at this time of `CLOCK_MONOTONIC_COARSE`.
    pub fn for_request(began_ms: u64) -> GroupAssignments {
        GroupAssignments {
            began_ms: Some(began_ms),
            ..GroupAssignments::default()
        }
    }

    /// Returns whether the request still runs.
    pub fn is_open(&self) -> bool {
        self.began_ms.is_some()
    }

    /// Ends the request. A view that outlives it keeps the groups that were assigned.
    pub fn close(&mut self) {
        self.began_ms = None;
    }

    /// Sets the subject. A sticky step that the request has already met without one has put it into the stable group.
    /// Such steps get a note that the subject came too late, which the release's status shows.
    pub fn set_subject(&mut self, subject: &[u8], counter: &mut RequestCounter) {
        subject.clone_into(&mut self.subject);
        if subject.is_empty() {
            return;
        }
        for (step, mirror_id, mirror_dir) in self.missed_sticky_steps.drain(..) {
            if let Some(tally) = counter.slot_in_mirror(mirror_id, &mirror_dir) {
                tally.note_late_subject(&step);
            }
        }
    }

    /// Returns the group for one of `steps`. The first call for a release decides it, and counts the request.
    pub fn group_for(
        &mut self,
        steps: &RunningSteps,
        step: &StepOnHost,
        mode: ReleaseMode,
        counter: &mut RequestCounter,
    ) -> Group {
        let release = (steps.cluster_id, step.id);
        let group = match self.assigned.iter().find(|(known, _)| *known == release) {
            Some((_, group)) => *group,
            None => {
                let group = self.assign_group(steps, step, mode, counter);
                if self.assigned.len() == MAX_ASSIGNMENTS {
                    self.assigned.remove(0);
                }
                self.assigned.push((release, group));
                group
            }
        };
        // If the snapshot may be outdated, the release may have been withdrawn meanwhile.
        if steps.is_confirmed { group } else { Group::Stable }
    }

    /// Chooses the request's group in a release for which it has none yet, and counts the request where that applies.
    fn assign_group(
        &mut self,
        steps: &RunningSteps,
        step: &StepOnHost,
        mode: ReleaseMode,
        counter: &mut RequestCounter,
    ) -> Group {
        // Outside of a request, there is no age.
        let age_ms = self
            .began_ms
            .map(|began_ms| coarse_now_ms().saturating_sub(began_ms));
        if !steps.may_join(step) {
            return Group::Stable;
        }

        match (mode, age_ms) {
            (ReleaseMode::Off, _) | (ReleaseMode::Request, None) => Group::Stable,
            (ReleaseMode::Canary, _) => Group::Canary,
            // A sticky step needs a subject. The step is remembered, so that a subject which comes later can be
            // reported.
            (ReleaseMode::Request, _) if step.is_sticky && self.subject.is_empty() => {
                self.missed_sticky_steps.truncate(MAX_ASSIGNMENTS - 1);
                self.missed_sticky_steps
                    .push((*step, steps.mirror_id, steps.mirror_dir.clone()));
                Group::Stable
            }
            (ReleaseMode::Request, Some(age_ms)) => {
                let subject = step
                    .is_sticky
                    .then(|| step.subject(hash_of_subject(step.id, &self.subject)));
                let group =
                    subject.map_or_else(|| step.choose_group(counter.random.next_u64()), Subject::group);
                let is_counted = counter.begin_request(steps, age_ms, |tally, began| match subject {
                    Some(subject) => tally.begin_sticky_request(step, subject, began),
                    None => tally.begin_request(step, group, began),
                });
                // A request that is not counted gets no candidate, because the release's judge would not see it fail.
                if is_counted { group } else { Group::Stable }
            }
            (ReleaseMode::Host, _) => {
                let (group, share) = if step.is_host_chosen {
                    (Group::Canary, Share::ALL)
                } else {
                    (Group::Stable, Share::NONE)
                };
                // The judge's statistics assume that each request got its group at random, but here the host decides
                // it. So the request is counted only if the step would give every request of this host that group
                // anyway: its share of canary requests here is all or none, and does not depend on the user.
                if let Some(age_ms) = age_ms
                    && step.share == share
                    && !step.is_sticky
                {
                    counter.begin_request(steps, age_ms, |tally, began| {
                        tally.begin_request(step, group, began)
                    });
                }
                group
            }
        }
    }

    /// Returns a cache key for the values that a request sees: the revision, followed by the id of each release in
    /// which the request is in the canary group, as in `17_3`.
    pub fn cache_key(revision: i64, groups: impl IntoIterator<Item = (i64, Group)>) -> String {
        let mut key = revision.to_string();
        for (release, _) in groups.into_iter().filter(|(_, group)| *group == Group::Canary) {
            let _ = write!(key, "_{release}");
        }
        key
    }
}
