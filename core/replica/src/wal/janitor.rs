//! The worker that prepares the next segment file and removes purged segments. The writer then does not wait
//! for either, and a full disk is detected one segment in advance.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::platform::Worker;
use crate::wal::log::{LogSettings, Spare, prepare_spare, remove_segments};
use crate::wal::writer::WalStats;

/// Retry interval after a full disk or a failed removal.
const RETRY: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Work {
    spare: Option<Spare>,
    /// Segments to remove, oldest first, so that the remaining segments stay consecutive.
    remove: Vec<u64>,
    /// The writer waits for a segment.
    is_awaited: bool,
    /// The writer has filled a segment since the start.
    has_rotated: bool,
    closed: bool,
}

impl Work {
    fn check_open(&self) -> io::Result<()> {
        if self.closed {
            return Err(io::Error::new(
                io::ErrorKind::NotConnected,
                "the log was closed while waiting for space",
            ));
        }
        Ok(())
    }
}

struct Shared {
    settings: LogSettings,
    stats: Arc<WalStats>,
    work: Mutex<Work>,
    /// Wakes the worker.
    wake: Notify,
    /// Wakes the writer, which waits for a segment.
    ready: Notify,
    /// Number of the last file prepared.
    prepared: AtomicU64,
}

/// Handle of the worker.
pub(crate) struct Janitor {
    shared: Arc<Shared>,
    worker: Worker,
}

impl Janitor {
    pub(crate) fn start(
        settings: LogSettings,
        stats: Arc<WalStats>,
        remove: Vec<u64>,
        spare: Option<Spare>,
    ) -> io::Result<Janitor> {
        let work = Mutex::new(Work {
            remove,
            spare,
            ..Work::default()
        });
        let shared = Arc::new(Shared {
            settings,
            stats,
            work,
            wake: Notify::new(),
            ready: Notify::new(),
            prepared: AtomicU64::new(0),
        });
        if shared.lock().spare.is_none() {
            shared.foresee_shortage();
        }
        let working = shared.clone();
        let worker = Worker::start("cfgstore-files", async move { working.run().await })?;
        Ok(Janitor { shared, worker })
    }

    /// Removes these segments, oldest first, in the background.
    pub(crate) fn remove(&self, ids: Vec<u64>) {
        self.shared.lock().remove.extend(ids);
        self.shared.wake.notify_one();
    }

    /// Takes an allocated file of at least `size_bytes`, waiting for disk space if necessary. Calls must not
    /// overlap.
    pub(crate) async fn take(&self, size_bytes: u64) -> io::Result<Spare> {
        let shared = &self.shared;
        let is_large = size_bytes > shared.settings.segment_size_bytes;
        loop {
            // A frame that exceeds the normal segment size is rare, so its file is prepared on demand.
            if is_large
                && let Ok(spare) = prepare_spare(&shared.settings, shared.next_number(), size_bytes, false)
            {
                return Ok(spare);
            }
            if !is_large && shared.lock().spare.is_some() {
                shared.foresee_shortage();
            }
            {
                let mut work = shared.lock();
                if !is_large && let Some(spare) = work.spare.take() {
                    work.is_awaited = false;
                    work.has_rotated = true;
                    shared.wake.notify_one();
                    return Ok(spare);
                }
                work.check_open()?;
                work.is_awaited = !is_large;
            }
            shared.wake.notify_one();
            let _ = timeout(RETRY, shared.ready.notified()).await;
        }
    }

    /// Takes the next segment if it is ready.
    pub(crate) fn try_take(&self) -> Option<Spare> {
        let spare = self.shared.lock().spare.take()?;
        self.shared.wake.notify_one();
        Some(spare)
    }

    /// Records that a write failed on a full disk, and waits until it should be retried.
    pub(crate) async fn wait_for_space(&self, error: &io::Error) -> io::Result<()> {
        self.shared.report_no_space(error);
        let _ = timeout(RETRY, self.shared.ready.notified()).await;
        self.shared.lock().check_open()
    }

    /// Records that a retried write succeeded.
    pub(crate) fn found_space(&self) {
        self.shared.report_space();
    }

    /// Signals the worker to stop. A write that waits for space fails.
    pub(crate) fn close(&self) {
        self.shared.lock().closed = true;
        self.shared.wake.notify_one();
        self.shared.ready.notify_one();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.lock().closed
    }

    /// Waits until the worker has stopped.
    pub(crate) async fn ended(&self) {
        // A panic has already been reported where it happened.
        let _ = self.worker.ended().await;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Work> {
        self.work.lock().ignore_poison()
    }

    /// Returns a unique number for a spare file.
    fn next_number(&self) -> u64 {
        self.prepared.fetch_add(1, Relaxed) + 1
    }

    /// Prepares the next segment first, because the writer may be waiting for it, and then removes old
    /// segments. A removal can free the space that the preparation lacked.
    async fn run(&self) {
        loop {
            let (oldest, has_spare) = {
                let work = self.lock();
                if work.closed {
                    return;
                }
                (work.remove.first().copied(), work.spare.is_some())
            };
            let prepared = if has_spare { Ok(()) } else { self.prepare() };
            match (prepared, oldest.map(|oldest| self.remove(oldest))) {
                (_, Some(true)) => continue,
                (Ok(()), None) => {
                    self.wake.notified().await;
                    continue;
                }
                (Ok(()), Some(false)) => {}
                (Err(error), _) => self.report_no_space(&error),
            }
            // A wake-up causes an immediate retry.
            let _ = timeout(RETRY, self.wake.notified()).await;
        }
    }

    /// Removes the oldest segment and returns whether that succeeded.
    fn remove(&self, oldest: u64) -> bool {
        match remove_segments(&*self.settings.disk, &self.settings.dir, &[oldest]) {
            Ok(()) => {
                self.lock().remove.remove(0);
                true
            }
            Err(error) => {
                tracing::warn!(segment = oldest, %error, "cannot remove a log segment, trying again");
                false
            }
        }
    }

    /// Returns the bytes that must be free for the next segment.
    fn needed_bytes(&self) -> u64 {
        // A waiting writer may use the reserve, because it also writes votes and the commands that free
        // space.
        let reserve = if self.lock().is_awaited {
            0
        } else {
            self.stats.reserve.load(Relaxed)
        };
        self.settings.segment_size_bytes.saturating_add(reserve)
    }

    /// Reports at once that another segment will not fit. On a busy machine, the writer could otherwise fill its
    /// segment before this thread runs, and use up the space for the commands that free space.
    ///
    /// No segment may be in preparation, because only the next preparation withdraws the report.
    fn foresee_shortage(&self) {
        let LogSettings {
            disk,
            dir,
            segment_size_bytes,
            ..
        } = &self.settings;
        let needed = segment_size_bytes.saturating_add(self.stats.reserve.load(Relaxed));
        if self.lock().remove.is_empty() && disk.free_bytes(dir).is_some_and(|free| free < needed) {
            self.report_no_space(&io::ErrorKind::StorageFull.into());
        }
    }

    /// Prepares the next segment. The file contains no log data yet, so any failure can be retried.
    fn prepare(&self) -> io::Result<()> {
        let LogSettings {
            disk,
            dir,
            segment_size_bytes,
            ..
        } = &self.settings;
        let needed = self.needed_bytes();
        if disk.free_bytes(dir).is_some_and(|free| free < needed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        // Many stores never fill a segment, and so would never gain from the zeros.
        let zeroed = self.lock().has_rotated;
        let spare = prepare_spare(&self.settings, self.next_number(), *segment_size_bytes, zeroed)?;
        self.report_space();
        self.lock().spare = Some(spare);
        self.ready.notify_one();
        Ok(())
    }

    fn report_space(&self) {
        if self.stats.no_space.swap(false, Relaxed) {
            tracing::info!("there is space for the log again");
        }
    }

    fn report_no_space(&self, error: &io::Error) {
        if !self.stats.no_space.swap(true, Relaxed) {
            tracing::error!(
                %error,
                directory = %self.settings.dir.display(),
                needed_bytes = self.needed_bytes(),
                "there is no space to grow the log: free some space and writes resume automatically"
            );
        }
    }
}
