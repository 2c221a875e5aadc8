//! Files from which an agent fills the mirror while no member is reachable: the last copy and the seed.

use std::path::{Path, PathBuf};

use cfgstore_client::trust;
use cfgstore_link_values::disk::source::{
    Candidate, Freshness, MirrorFacts, MirrorState, ValueSource, choose_source,
};
use cfgstore_mirror::{Entry, KeyRanges, Origin, ReadError, Snapshot};

use crate::host::last_copy::LastCopy;
use crate::host::mirrors::Mirrors;

pub(super) struct StoredCopies {
    pub last_copy: LastCopy,
    seed: Option<PathBuf>,
    /// The reason why the seed cannot be used.
    pub seed_error: Option<String>,
}

impl StoredCopies {
    pub fn new(last_copy: PathBuf, seed: Option<PathBuf>) -> StoredCopies {
        StoredCopies {
            last_copy: LastCopy::new(last_copy),
            seed,
            seed_error: None,
        }
    }

    /// Publishes the last copy or the seed if the mirror has no data. Returns whether it published one.
    pub fn publish_if_mirror_is_empty(&mut self, mirrors: &mut Mirrors, readable: &KeyRanges) -> bool {
        if mirrors.main.current().is_some() || !mirrors.main.may_try() {
            return false;
        }
        let Some(stored) = self.choose() else {
            return false;
        };
        let entries: Result<Vec<Entry<'_>>, _> = stored.iter().collect();
        let Ok(entries) = entries else {
            // This is unexpected, because the entries were just verified.
            return false;
        };
        let origin = Origin {
            cluster_id: stored.cluster_id(),
            revision: stored.revision(),
            restored: true,
        };
        tracing::warn!(
            revision = stored.revision(),
            "no member answers: a stored copy is served"
        );
        let published = mirrors.publish_full(origin, &stored.ranges().intersection(readable), &entries);
        mirrors.main.progress().update(|progress| progress.failing = true);
        published
    }

    /// Returns the last copy or the seed.
    fn choose(&mut self) -> Option<Snapshot> {
        let last = self.read_last_copy();
        let Some(seed) = self.read_seed() else {
            return last;
        };

        let mirror = last.as_ref().map_or(MirrorState::Absent, |last| {
            MirrorState::Readable(MirrorFacts::intact(
                last.cluster_id(),
                last.revision(),
                Freshness::Unconfirmed,
            ))
        });
        let candidate = Candidate::Seed {
            cluster_id: seed.cluster_id(),
            revision: seed.revision(),
        };
        match choose_source(mirror, candidate) {
            ValueSource::Mirror => last,
            ValueSource::Copy => Some(seed),
        }
    }

    fn read_last_copy(&self) -> Option<Snapshot> {
        match open_stored(self.last_copy.path()) {
            Ok(last) => Some(last),
            Err(ReadError::NotFound { .. }) => None,
            Err(error) => {
                tracing::warn!(%error, "the last copy is unreadable");
                None
            }
        }
    }

    fn read_seed(&mut self) -> Option<Snapshot> {
        match open_seed(self.seed.as_deref()?) {
            Ok(seed) => Some(seed),
            Err(reason) => {
                // An unusable seed is tried and logged only once.
                tracing::error!(%reason, "the seed is ignored");
                self.seed_error = Some(reason);
                self.seed = None;
                None
            }
        }
    }
}

/// Opens a stored copy and verifies that every entry is readable.
fn open_stored(path: &Path) -> Result<Snapshot, ReadError> {
    let stored = Snapshot::open_file(path)?;
    for entry in stored.iter() {
        entry?;
    }
    Ok(stored)
}

fn open_seed(path: &Path) -> Result<Snapshot, String> {
    trust::check(path).map_err(|error| format!("the seed is not trusted: {error}"))?;
    // Container orchestrators mount files as symbolic links.
    let file = std::fs::canonicalize(path)
        .map_err(|error| format!("the seed {} cannot be read: {error}", path.display()))?;
    open_stored(&file).map_err(|error| format!("the seed cannot be read: {error}"))
}
