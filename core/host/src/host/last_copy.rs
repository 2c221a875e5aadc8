//! Saves the mirror to disk, so that an agent can serve data after a reboot while no member is reachable.
//!
//! A save usually appends the keys that have changed, and a revision that changes none costs nothing.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cfgstore_client::ChangeBatch;
use cfgstore_mirror::{AppendableCopy, KeyRanges, PublishError, Snapshot};

use super::mirror_writer::is_mirrored;
use super::mirrors::Rights;

/// Minimum interval between saves.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// The interval is at least this multiple of the duration of the last save, to leave disk bandwidth for other
/// programs.
const PAUSE_FACTOR: u32 = 20;
/// Maximum backoff after failed saves.
const MAX_BACKOFF: Duration = Duration::from_secs(300);
/// Changes are merged into the base after this time. Until then, the file keeps replaced values.
const MERGE_AFTER: Duration = Duration::from_secs(3600);
/// A copy up to this size is always written whole, which costs the disk little more than a sync does.
const SMALL_BYTES: u64 = 16 << 10;
/// Limit on the memory for the names of unsaved keys.
const MAX_CHANGED_BYTES: usize = 8 << 20;

/// Runs each save on a separate thread, so that publishing never waits for an fsync.
pub(crate) struct LastCopy {
    path: PathBuf,
    /// What this process has saved. `None` during a save, and after a failed one.
    saved: Option<AppendableCopy>,
    /// The keys that have changed since the last save began, or `None` if any key may have.
    changed: Option<BTreeSet<Vec<u8>>>,
    changed_bytes: usize,
    first_appended_at: Option<Instant>,
    begun_at: Instant,
    /// Time from the start of one save to the start of the next.
    pause: Duration,
    running: Option<JoinHandle<Attempt>>,
    pub has_failed: bool,
    /// The file has all that was published before this time.
    pub complete_at: Instant,
}

/// The result of a save.
struct Attempt {
    result: Result<AppendableCopy, PublishError>,
    took: Duration,
}

impl Attempt {
    fn run(
        snapshot: &Snapshot,
        path: &Path,
        extended: Option<(AppendableCopy, BTreeSet<Vec<u8>>)>,
    ) -> Attempt {
        let began = Instant::now();
        let appended =
            extended.and_then(|(saved, keys)| saved.append(snapshot, keys.iter().map(Vec::as_slice)));
        let result = appended.map_or_else(|| AppendableCopy::create(snapshot, path), Ok);
        Attempt {
            result,
            took: began.elapsed(),
        }
    }
}

impl LastCopy {
    pub fn new(path: PathBuf) -> LastCopy {
        LastCopy {
            path,
            saved: None,
            changed: None,
            changed_bytes: 0,
            first_appended_at: None,
            begun_at: Instant::now(),
            // A short job may be killed before an interval has passed.
            pause: Duration::ZERO,
            running: None,
            has_failed: false,
            complete_at: Instant::now(),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Notes that the mirror was replaced.
    pub fn note_full_copy(&mut self) {
        self.changed = None;
    }

    /// Notes changes that were published.
    pub fn note_changes(&mut self, batches: &[ChangeBatch]) {
        for key in batches.iter().flat_map(|it| &it.changes).map(|it| &it.key) {
            if is_mirrored(key, false) && self.changed.as_mut().is_some_and(|it| it.insert(key.to_vec())) {
                self.changed_bytes += key.len() + size_of::<Vec<u8>>();
                self.changed.take_if(|_| self.changed_bytes > MAX_CHANGED_BYTES);
            }
        }
    }

    /// Returns `published` unless it is the base. Data that no member has confirmed is skipped: it is either the
    /// last copy itself, or a seed, which must not become the last copy.
    fn unsaved<'a>(&self, published: Option<&'a Arc<Snapshot>>) -> Option<&'a Arc<Snapshot>> {
        published.filter(|snapshot| {
            !snapshot.is_restored() && !self.saved.as_ref().is_some_and(|it| it.is_base(snapshot))
        })
    }

    /// Starts saving `published`, unless it is already saved, a save is running or the interval has not
    /// elapsed.
    pub fn save_if_due(&mut self, published: Option<&Arc<Snapshot>>, rights: &Rights) {
        if self.running.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        self.collect();
        let Some(snapshot) = self.unsaved(published) else {
            self.complete_at = Instant::now();
            return;
        };
        // With members that do not report redactions, no replaced value may stay.
        let is_clean = |saved: &AppendableCopy| {
            rights.is_etcd || (1..=saved.base_revision()).contains(&rights.redacted_before)
        };
        let may_append = self.saved.as_ref().is_some_and(is_clean)
            && snapshot.size_bytes() > SMALL_BYTES
            && self.first_appended_at.is_none_or(|it| it.elapsed() < MERGE_AFTER);
        let is_saved = self.saved.is_some() && self.changed.as_ref().is_some_and(BTreeSet::is_empty);
        if is_saved {
            self.complete_at = Instant::now();
        }
        let must_merge = self.first_appended_at.is_some() && !may_append;
        if (is_saved && !must_merge) || self.begun_at.elapsed() < self.pause {
            return;
        }
        (self.begun_at, self.changed_bytes) = (Instant::now(), 0);
        let changed = self.changed.replace(BTreeSet::new());
        let extended = self.saved.take().zip(changed).filter(|_| may_append);
        self.first_appended_at = (extended.as_ref()).and(self.first_appended_at.or(Some(self.begun_at)));
        let (snapshot, path) = (snapshot.clone(), self.path.clone());
        let thread = std::thread::Builder::new()
            .name("cfgstore-copy".to_owned())
            .spawn(move || Attempt::run(&snapshot, &path, extended));
        match thread {
            Ok(thread) => self.running = Some(thread),
            Err(error) => {
                tracing::warn!(%error, "no thread to save the mirror's last copy; it will be retried")
            }
        }
    }

    /// Removes the copy if it covers keys outside `readable`. The next save is then due immediately.
    pub fn limit_to(&mut self, readable: &KeyRanges) {
        self.collect();
        self.note_full_copy();
        let covered = Snapshot::open_file(&self.path).map(|saved| saved.ranges());
        if covered.is_ok_and(|covered| covered.intersection(readable) != covered) {
            if let Err(error) = AppendableCopy::remove(&self.path) {
                tracing::error!(%error, "the last copy has keys that are no longer readable and cannot be removed");
            }
            (self.saved, self.pause) = (None, Duration::ZERO);
        }
    }

    /// Leaves `published` as a base alone, which every release can read, and waits for the disk. Called at shutdown.
    pub fn finish(mut self, published: Option<&Arc<Snapshot>>) {
        self.collect();
        if let Some(snapshot) = self.unsaved(published) {
            self.record(Attempt::run(snapshot, &self.path, None));
        }
    }

    fn collect(&mut self) {
        // If the thread panicked, the panic hook has already reported it.
        if let Some(Ok(attempt)) = self.running.take().map(JoinHandle::join) {
            self.record(attempt);
        }
    }

    fn record(&mut self, attempt: Attempt) {
        self.has_failed = attempt.result.is_err();
        match attempt.result {
            Ok(saved) => {
                self.saved = Some(saved);
                self.complete_at = self.begun_at;
                self.pause = SAVE_EVERY.max(attempt.took * PAUSE_FACTOR);
            }
            Err(error) => {
                self.pause = (self.pause * 2).clamp(SAVE_EVERY, MAX_BACKOFF.max(self.pause));
                tracing::warn!(%error, "the mirror's last copy could not be saved; it will be retried");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_mirror::{Origin, Publisher, PublisherOptions};

    use super::*;

    #[test]
    fn a_slow_or_full_disk_increases_the_interval() {
        let dir = tempfile::tempdir().unwrap();
        let mut publisher = Publisher::open(PublisherOptions::directory(dir.path().join("mirror"))).unwrap();
        let origin = Origin {
            cluster_id: 1,
            revision: 1,
            restored: false,
        };
        publisher.publish_full(origin, []).unwrap();
        let saved = || AppendableCopy::create(publisher.current().unwrap(), &dir.path().join("copy"));
        let mut copy = LastCopy::new("copy".into());
        let mut pause_after = |result, took| {
            copy.record(Attempt { result, took });
            copy.pause
        };
        assert_eq!(pause_after(saved(), Duration::from_millis(1)), SAVE_EVERY);
        assert_eq!(pause_after(saved(), SAVE_EVERY), SAVE_EVERY * PAUSE_FACTOR);
        let mut fails = || {
            let error = PublishError::NoSpace {
                path: "copy".into(),
                needed_bytes: 1,
            };
            pause_after(Err(error), Duration::ZERO)
        };
        assert!(fails() > SAVE_EVERY * PAUSE_FACTOR);
        assert_eq!((0..9).map(|_| fails()).max(), Some(MAX_BACKOFF));
        assert_eq!(pause_after(saved(), Duration::ZERO), SAVE_EVERY);
    }
}
