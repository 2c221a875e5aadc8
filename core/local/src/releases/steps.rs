//! Finds the gradual releases that run in one snapshot of the mirror, and their candidates.
//!
//! A *candidate* is the value that a release proposes for a key. The mirror has it under that key with
//! [`CANARY_PREFIX`] in front, and has each release's current step below [`RELEASE_PREFIX`]. A request that moves to a
//! newer snapshot must not see half of a release, which [`RunningSteps::after_move`] prevents.

use std::path::PathBuf;
use std::sync::Arc;

use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use cfgstore_mirror::{Entry, ReadError, Snapshot};
use cfgstore_releases::{Candidate, MAX_RELEASES, StepOnHost, canary_key};

use crate::{Source, View};

/// The running step of each release in a snapshot. Its methods must be given that snapshot.
pub struct RunningSteps {
    releases: Vec<Release>,
    pub(super) cluster_id: u64,
    pub(super) mirror_id: u64,
    pub(super) mirror_dir: PathBuf,
    /// Whether the snapshot is recent enough for its candidates to be used. See [`View::is_confirmed`].
    pub(super) is_confirmed: bool,
}

#[derive(Clone)]
struct Release {
    step: StepOnHost,
    stage: Stage,
    /// The last snapshot that had the release's candidates.
    snapshot: Arc<Snapshot>,
}

impl Release {
    /// Returns whether the candidates of an ended release are still valid in a later snapshot. They are not if the
    /// process may no longer read them, or if one of their keys has been written, as happens at a publication.
    fn still_applies_to(&self, later: &Snapshot) -> bool {
        let is_own = |record: &Entry<'_>| {
            Candidate::decode(record.value).is_some_and(|candidate| candidate.release == self.step.id)
        };
        let mut own_records = self.snapshot.iter_prefix(CANARY_PREFIX).flatten().filter(is_own);
        let is_unchanged = |record: Entry<'_>| {
            let key = &record.key[CANARY_PREFIX.len()..];
            let written_at = |snapshot: &Snapshot| Some(snapshot.get(key).ok()??.mod_revision);
            written_at(&self.snapshot) == written_at(later)
        };
        !self.snapshot.is_withdrawn() && own_records.all(is_unchanged)
    }
}

/// How a release relates to a request. It is always `Running`, unless the request has moved to a newer snapshot.
#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Running,
    /// The release began after the request's first read, which may have returned a stable value.
    BeganMidRequest,
    /// The release has ended, but the request keeps its candidates.
    Ended,
}

/// The candidate for one key.
pub struct CandidateEntry<'a> {
    /// The running step of its release.
    pub step: &'a StepOnHost,
    /// The real key.
    pub key: &'a [u8],
    /// The proposed value, or `None` if the release deletes the key.
    value: Option<&'a [u8]>,
    revision: i64,
}

impl<'a> CandidateEntry<'a> {
    /// Returns the entry that requests with the new values (the canary group) read in place of `stored`, or `None` for
    /// a deletion. The entry has the candidate's revision, which the stored key never has. So a compare-and-swap that
    /// is based on this entry fails.
    pub fn replace(&self, stored: Option<Entry<'_>>) -> Option<Entry<'a>> {
        Some(Entry {
            key: self.key,
            value: self.value?,
            create_revision: stored.map_or(self.revision, |stored| stored.create_revision),
            mod_revision: self.revision,
            version: stored.map_or(1, |stored| stored.version.saturating_add(1)),
        })
    }
}

impl RunningSteps {
    /// Returns the steps of the source's snapshot, which `view` describes, or `None` if no release runs.
    pub fn of(source: &Source, view: &View) -> Option<RunningSteps> {
        let snapshot = source.snapshot()?;
        let records = snapshot.iter_prefix(RELEASE_PREFIX).flatten();
        let steps = records.filter_map(|record| StepOnHost::decode(record.value));
        let releases = steps.take(MAX_RELEASES).map(|step| Release {
            step,
            stage: Stage::Running,
            snapshot: snapshot.clone(),
        });
        let releases: Vec<Release> = releases.collect();
        if releases.is_empty() {
            return None;
        }

        Some(RunningSteps {
            releases,
            cluster_id: snapshot.cluster_id(),
            mirror_id: snapshot.mirror_id(),
            mirror_dir: source.mirror_dir()?.to_owned(),
            is_confirmed: view.is_confirmed,
        })
    }

    /// Returns the steps for a request that has read with `before`, and moves to `snapshot`, whose own steps are `now`.
    ///
    /// The request must see all of a release's values or none, so:
    ///
    /// - A release that has begun since the request's first read is `BeganMidRequest`, and gives it no candidates.
    /// - A release that has ended keeps its candidates for the request, until one of its keys is written. With
    ///   `wants_newest`, they are dropped at once.
    pub fn after_move(
        before: Option<&RunningSteps>,
        now: Option<&RunningSteps>,
        snapshot: &Snapshot,
        wants_newest: bool,
    ) -> Option<RunningSteps> {
        let before = before.filter(|before| before.cluster_id == snapshot.cluster_id());
        let [known, running] = [before, now].map(|steps| steps.map_or(&[][..], |steps| &steps.releases));
        let with_stage = |release: &Release, stage| Release {
            stage,
            ..release.clone()
        };

        let mut releases = Vec::new();
        // Keep the ended releases whose candidates the request may already have read.
        for release in known {
            let has_ended = now.and_then(|now| now.stage(release.step.id)).is_none();
            if has_ended
                && release.stage != Stage::BeganMidRequest
                && !wants_newest
                && release.still_applies_to(snapshot)
            {
                releases.push(with_stage(release, Stage::Ended));
            }
        }
        // A running release is late for this request unless the request has known it from its first read on.
        for release in running {
            let stage = match before.and_then(|before| before.stage(release.step.id)) {
                Some(Stage::Running | Stage::Ended) => Stage::Running,
                Some(Stage::BeganMidRequest) | None => Stage::BeganMidRequest,
            };
            releases.push(with_stage(release, stage));
        }
        if releases.is_empty() {
            return None;
        }

        let newest = now.or(before)?;
        Some(RunningSteps {
            releases,
            mirror_dir: newest.mirror_dir.clone(),
            ..*newest
        })
    }

    /// Returns whether the request keeps the candidates of an ended release, which the snapshot lacks. Results must
    /// then not be shared with other requests.
    pub fn has_ended(&self) -> bool {
        self.ended_releases().next().is_some()
    }

    /// Returns whether a key has a candidate. A request that deletes such a key must then move with `wants_newest`. If
    /// the key exists only as a candidate, its deletion changes no stored key, and the request would go on reading the
    /// candidate.
    pub fn has_key(&self, key: &[u8]) -> bool {
        let record_key = canary_key(key);
        self.releases
            .iter()
            .any(|release| !matches!(release.snapshot.get(&record_key), Ok(None)))
    }

    /// Returns whether a request that has not been assigned a group in a release may still get its candidates.
    pub(super) fn may_join(&self, step: &StepOnHost) -> bool {
        self.is_confirmed && self.stage(step.id) == Some(Stage::Running)
    }

    /// Returns the candidate for a key, if it has one.
    pub fn candidate<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        key: &[u8],
    ) -> Result<Option<CandidateEntry<'a>>, ReadError> {
        let record_key = canary_key(key);
        let find = |searched: &'a Snapshot| {
            Ok(searched
                .get(&record_key)?
                .and_then(|record| self.decode_candidate(record)))
        };
        for release in self.ended_releases() {
            if let Some(kept) = find(&release.snapshot)?
                && kept.step.id == release.step.id
            {
                return Ok(Some(kept));
            }
        }
        find(snapshot)
    }

    /// Returns the candidates for the keys that begin with `start`, in ascending order.
    pub fn candidates<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        start: &[u8],
    ) -> Result<Vec<CandidateEntry<'a>>, ReadError> {
        let prefix = canary_key(start);
        let mut found = Vec::new();
        for searched in self
            .ended_releases()
            .map(|release| &*release.snapshot)
            .chain([snapshot])
        {
            for record in searched.iter_prefix(&prefix) {
                found.extend(self.candidate(snapshot, &record?.key[CANARY_PREFIX.len()..])?);
            }
        }
        found.sort_unstable_by_key(|candidate| candidate.key);
        found.dedup_by_key(|candidate| candidate.key);
        Ok(found)
    }

    /// Returns the steps of the releases that have a key below one of the prefixes, in the order of their ids.
    pub fn below<'a>(
        &self,
        snapshot: &Snapshot,
        prefixes: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Vec<StepOnHost>, ReadError> {
        let mut steps = Vec::new();
        for prefix in prefixes {
            steps.extend(
                self.candidates(snapshot, prefix)?
                    .iter()
                    .map(|candidate| *candidate.step),
            );
        }
        steps.sort_unstable_by_key(|step| step.id);
        steps.dedup();
        steps.shrink_to_fit();
        Ok(steps)
    }

    fn release(&self, id: i64) -> Option<&Release> {
        self.releases.iter().find(|release| release.step.id == id)
    }

    fn stage(&self, id: i64) -> Option<Stage> {
        self.release(id).map(|release| release.stage)
    }

    fn ended_releases(&self) -> impl Iterator<Item = &Release> {
        self.releases
            .iter()
            .filter(|release| release.stage == Stage::Ended)
    }

    fn decode_candidate<'a>(&'a self, record: Entry<'a>) -> Option<CandidateEntry<'a>> {
        let candidate = Candidate::decode(record.value)?;
        Some(CandidateEntry {
            step: &self.release(candidate.release)?.step,
            key: record.key.strip_prefix(CANARY_PREFIX)?,
            value: candidate.value,
            revision: record.mod_revision,
        })
    }
}
