//! Saves the mirror to disk, so that an agent can serve data after a reboot while no member is reachable.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cfgstore_mirror::{KeyRanges, PublishError, Snapshot};

/// Minimum interval between saves.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// The interval is at least this multiple of the duration of the last save, to leave disk bandwidth for other
/// programs.
const PAUSE_FACTOR: u32 = 20;
/// Maximum backoff after failed saves.
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// Runs each save on a separate thread, so that publishing never waits for an fsync.
pub(crate) struct LastCopy {
    path: PathBuf,
    /// The version that this process saved last.
    saved: Option<Version>,
    begun_at: Instant,
    /// Time from the start of one save to the start of the next.
    pause: Duration,
    running: Option<JoinHandle<Attempt>>,
}

/// A mirror id and a generation. The revision would not do, because it stays the same when rights change.
type Version = (u64, u64);

fn version(snapshot: &Snapshot) -> Version {
    (snapshot.mirror_id(), snapshot.generation())
}

/// The result of a save.
struct Attempt {
    result: Result<Version, PublishError>,
    took: Duration,
}

impl Attempt {
    fn run(snapshot: &Snapshot, path: &Path) -> Attempt {
        let began = Instant::now();
        let result = snapshot.save_to(path).map(|()| version(snapshot));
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
            begun_at: Instant::now(),
            // A short job may be killed before an interval has passed.
            pause: Duration::ZERO,
            running: None,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns `published` if it needs saving. Data that no member has confirmed is skipped: it is either the
    /// last copy itself, or a seed, which must not become the last copy.
    fn unsaved<'a>(&self, published: Option<&'a Arc<Snapshot>>) -> Option<&'a Arc<Snapshot>> {
        published.filter(|snapshot| !snapshot.is_restored() && Some(version(snapshot)) != self.saved)
    }

    /// Starts saving `published`, unless it is already saved, a save is running or the interval has not
    /// elapsed.
    pub fn save_if_due(&mut self, published: Option<&Arc<Snapshot>>) {
        if self.running.as_ref().is_some_and(|thread| !thread.is_finished()) {
            return;
        }
        self.collect();
        let Some(snapshot) = self.unsaved(published) else {
            return;
        };
        if self.begun_at.elapsed() < self.pause {
            return;
        }
        self.begun_at = Instant::now();
        let (snapshot, path) = (snapshot.clone(), self.path.clone());
        let thread = std::thread::Builder::new()
            .name("cfgstore-copy".to_owned())
            .spawn(move || Attempt::run(&snapshot, &path));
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
        let covered = Snapshot::open_file(&self.path).map(|saved| saved.ranges());
        if covered.is_ok_and(|covered| covered.intersection(readable) != covered) {
            if let Err(error) = std::fs::remove_file(&self.path) {
                tracing::error!(%error, "the last copy has keys that are no longer readable and cannot be removed");
            }
            (self.saved, self.pause) = (None, Duration::ZERO);
        }
    }

    /// Saves `published` if needed and waits for the disk. Called at shutdown.
    pub fn finish(mut self, published: Option<&Arc<Snapshot>>) {
        self.collect();
        if let Some(snapshot) = self.unsaved(published) {
            self.record(Attempt::run(snapshot, &self.path));
        }
    }

    fn collect(&mut self) {
        // If the thread panicked, the panic hook has already reported it.
        if let Some(Ok(attempt)) = self.running.take().map(JoinHandle::join) {
            self.record(attempt);
        }
    }

    fn record(&mut self, attempt: Attempt) {
        match attempt.result {
            Ok(version) => {
                self.saved = Some(version);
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
    use super::*;

    #[test]
    fn a_slow_or_full_disk_increases_the_interval() {
        let mut copy = LastCopy::new("copy".into());
        let mut pause_after = |result, took| {
            copy.record(Attempt { result, took });
            copy.pause
        };
        assert_eq!(pause_after(Ok((1, 1)), Duration::from_millis(1)), SAVE_EVERY);
        assert_eq!(pause_after(Ok((1, 2)), SAVE_EVERY), SAVE_EVERY * PAUSE_FACTOR);
        let mut fails = || {
            let error = PublishError::NoSpace {
                path: "copy".into(),
                needed_bytes: 1,
            };
            pause_after(Err(error), Duration::ZERO)
        };
        assert!(fails() > SAVE_EVERY * PAUSE_FACTOR);
        assert_eq!((0..9).map(|_| fails()).max(), Some(MAX_BACKOFF));
        assert_eq!(pause_after(Ok((1, 3)), Duration::ZERO), SAVE_EVERY);
    }
}
