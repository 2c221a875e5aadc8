//! The releases that run in one snapshot, and their candidates.

use std::path::PathBuf;

use cfgstore_common::namespace::{CANARY_PREFIX, RELEASE_PREFIX};
use cfgstore_mirror::{Entry, ReadError, Snapshot};
use cfgstore_releases::{Candidate, MAX_RELEASES, OnHost, canary_key};

use crate::{Source, View};

/// The running step of each release in a snapshot. Its methods must be given that snapshot.
pub struct Steps {
    running: Vec<OnHost>,
    pub(super) cluster_id: u64,
    pub(super) mirror_id: u64,
    pub(super) mirror_dir: PathBuf,
    /// See [`View::is_confirmed`].
    pub(super) is_confirmed: bool,
}

/// The candidate for one key.
pub struct Proposed<'a> {
    /// The running step of its release.
    pub step: &'a OnHost,
    /// The real key.
    pub key: &'a [u8],
    value: Option<&'a [u8]>,
    revision: i64,
}

impl<'a> Proposed<'a> {
    /// Returns what the canary group reads in place of the `stored` entry. It has the revision of the candidate,
    /// which the stored key never has, so a write that is based on it fails.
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

impl Steps {
    /// Returns the steps of the source's snapshot, which `view` describes, or `None` if no release runs.
    pub fn of(source: &Source, view: &View) -> Option<Steps> {
        let snapshot = source.snapshot()?;
        let records = snapshot.iter_prefix(RELEASE_PREFIX).flatten();
        let steps = records.filter_map(|record| OnHost::decode(record.value));
        Some(Steps {
            running: Some(Vec::from_iter(steps.take(MAX_RELEASES))).filter(|steps| !steps.is_empty())?,
            cluster_id: snapshot.cluster_id(),
            mirror_id: snapshot.mirror_id(),
            mirror_dir: source.mirror_dir()?.to_owned(),
            is_confirmed: view.is_confirmed,
        })
    }

    /// Returns the candidate for a key, if it has one.
    pub fn candidate<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        key: &[u8],
    ) -> Result<Option<Proposed<'a>>, ReadError> {
        Ok((snapshot.get(&canary_key(key))?).and_then(|record| self.decode(record)))
    }

    /// Returns the candidates for the keys that begin with `start`, in ascending order.
    pub fn candidates<'a>(
        &'a self,
        snapshot: &'a Snapshot,
        start: &[u8],
    ) -> Result<Vec<Proposed<'a>>, ReadError> {
        let (prefix, mut found) = (canary_key(start), Vec::new());
        for record in snapshot.iter_prefix(&prefix) {
            // The iterator's entries live only as long as its prefix.
            found.extend((snapshot.get(record?.key)?).and_then(|record| self.decode(record)));
        }
        Ok(found)
    }

    /// Returns the steps of the releases that have a key below one of the prefixes, in the order of their ids.
    pub fn below<'a>(
        &self,
        snapshot: &Snapshot,
        prefixes: impl IntoIterator<Item = &'a [u8]>,
    ) -> Result<Vec<OnHost>, ReadError> {
        let mut steps = Vec::new();
        for prefix in prefixes {
            steps.extend(self.candidates(snapshot, prefix)?.iter().map(|found| *found.step));
        }
        steps.sort_unstable_by_key(|step| step.id);
        steps.dedup();
        steps.shrink_to_fit();
        Ok(steps)
    }

    fn decode<'a>(&'a self, record: Entry<'a>) -> Option<Proposed<'a>> {
        let candidate = Candidate::decode(record.value)?;
        Some(Proposed {
            step: self.running.iter().find(|step| step.id == candidate.release)?,
            key: record.key.strip_prefix(CANARY_PREFIX)?,
            value: candidate.value,
            revision: record.mod_revision,
        })
    }
}
