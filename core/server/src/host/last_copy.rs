//! The mirror's last copy on a real disk, with which a host starts when no member answers.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cfgstore_mirror::{PublishError, Snapshot};

/// A disk that is fast enough has a copy that is at most this much older than the mirror.
const SAVE_EVERY: Duration = Duration::from_secs(5);
/// A save begins after this many times as long as the last one took: others need the disk too.
const PAUSE_FACTOR: u32 = 20;
/// The longest pause after saves that failed.
const MAX_BACKOFF: Duration = Duration::from_secs(300);

/// Saves the copy, each time on a thread of its own: a disk takes its time for an fsync, and publishing must not wait for it.
pub(crate) struct LastCopy {
    path: PathBuf,
    /// What is saved; `None`: nothing by this process.
    saved: Option<Version>,
    begun_at: Instant,
    /// From the begin of one save to that of the next.
    pause: Duration,
    running: Option<JoinHandle<Attempt>>,
}

/// A store, and its revision.
type Version = (u64, i64);

fn version(snapshot: &Snapshot) -> Version {
    (snapshot.cluster_id(), snapshot.revision())
}

/// What became of a save.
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
            pause: SAVE_EVERY,
            running: None,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// What of `published` is not saved yet. What no member has confirmed came from a file: from the last copy, or from a seed that must
    /// not become one.
    fn unsaved<'a>(&self, published: Option<&'a Arc<Snapshot>>) -> Option<&'a Arc<Snapshot>> {
        published.filter(|snapshot| !snapshot.is_restored() && Some(version(snapshot)) != self.saved)
    }

    /// Begins to save what is published, unless it is saved already, is being saved, or was a moment ago.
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
                tracing::warn!(%error, "no thread to save the mirror's last copy; it is tried again")
            }
        }
    }

    /// Saves what is published, if it is not saved already. Waits for the disk: for the end of the process.
    pub fn finish(mut self, published: Option<&Arc<Snapshot>>) {
        self.collect();
        if let Some(snapshot) = self.unsaved(published) {
            self.record(Attempt::run(snapshot, &self.path));
        }
    }

    fn collect(&mut self) {
        // A panic on the thread has been reported there.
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
                self.pause = (self.pause * 2).min(MAX_BACKOFF.max(self.pause));
                tracing::warn!(%error, "the mirror's last copy could not be saved; it is tried again");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_is_slow_or_full_is_left_alone_for_longer() {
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
