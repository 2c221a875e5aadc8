//! The worker that prepares the next segment file and removes those no longer needed, so that the writer does not wait
//! for either, and a full disk is noticed a whole segment before it matters.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::platform::Worker;
use crate::wal::log::{Place, Spare, prepare_spare, remove_segments};
use crate::wal::writer::WalStats;

/// How often a full disk, or a file that could not be removed, is tried again.
const RETRY: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Work {
    spare: Option<Spare>,
    /// Oldest first; a segment is only removed after all before it, so that the rest stays consecutive.
    remove: Vec<u64>,
    /// The writer waits for a segment.
    is_awaited: bool,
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
    place: Place,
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
        place: Place,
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
            place,
            stats,
            work,
            wake: Notify::new(),
            ready: Notify::new(),
            prepared: AtomicU64::new(0),
        });
        let working = shared.clone();
        let worker = Worker::start("cfgstore-files", async move { working.run().await })?;
        Ok(Janitor { shared, worker })
    }

    /// Removes these segments, oldest first, in the background.
    pub(crate) fn remove(&self, ids: Vec<u64>) {
        self.shared.lock().remove.extend(ids);
        self.shared.wake.notify_one();
    }

    /// A file of at least `size_bytes`, allocated. Waits until there is space; one caller at a time.
    pub(crate) async fn take(&self, size_bytes: u64) -> io::Result<Spare> {
        let shared = &self.shared;
        let is_large = size_bytes > shared.place.segment_size_bytes;
        loop {
            // A frame too large for an ordinary segment: rare enough to be prepared on the spot.
            if is_large
                && let Ok(spare) = prepare_spare(&shared.place, shared.next_number(), size_bytes, false)
            {
                return Ok(spare);
            }
            {
                let mut work = shared.lock();
                if !is_large && let Some(spare) = work.spare.take() {
                    work.is_awaited = false;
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

    /// Takes note that the disk had no room for a write, and returns when it is time to try again.
    pub(crate) async fn wait_for_room(&self, error: &io::Error) -> io::Result<()> {
        self.shared.tell_no_space(error);
        let _ = timeout(RETRY, self.shared.ready.notified()).await;
        self.shared.lock().check_open()
    }

    /// A write that had to wait found room.
    pub(crate) fn found_room(&self) {
        self.shared.tell_space();
    }

    /// Ends the worker soon; a writer waiting for space gives up.
    pub(crate) fn close(&self) {
        self.shared.lock().closed = true;
        self.shared.wake.notify_one();
        self.shared.ready.notify_one();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.shared.lock().closed
    }

    /// Waits until the worker has ended.
    pub(crate) async fn ended(&self) {
        // A panic has already been reported where it happened.
        let _ = self.worker.ended().await;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, Work> {
        self.work.lock().ignore_poison()
    }

    /// A number that no file prepared before has.
    fn next_number(&self) -> u64 {
        self.prepared.fetch_add(1, Relaxed) + 1
    }

    /// The next segment comes before the removal of old ones, since the writer waits for it. Where there is no room for it, an old
    /// one that goes makes some.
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
                (Err(error), _) => self.tell_no_space(&error),
            }
            // Whoever wakes it has it try again at once.
            let _ = timeout(RETRY, self.wake.notified()).await;
        }
    }

    /// Removes the oldest segment; whether that succeeded.
    fn remove(&self, oldest: u64) -> bool {
        match remove_segments(&*self.place.disk, &self.place.dir, &[oldest]) {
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

    /// Bytes that must be free for the next segment.
    fn needed_bytes(&self) -> u64 {
        // A writer that waits has to go on: it writes votes, and what gives space back.
        let reserve = if self.lock().is_awaited {
            0
        } else {
            self.stats.reserve.load(Relaxed)
        };
        self.place.segment_size_bytes.saturating_add(reserve)
    }

    /// Prepares the next segment. Nothing of the log is in that file yet, so whatever went wrong, it can be tried again.
    fn prepare(&self) -> io::Result<()> {
        let Place {
            disk,
            dir,
            segment_size_bytes,
            ..
        } = &self.place;
        let needed = self.needed_bytes();
        if disk.free_bytes(dir).is_some_and(|free| free < needed) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let spare = prepare_spare(&self.place, self.next_number(), *segment_size_bytes, true)?;
        self.tell_space();
        self.lock().spare = Some(spare);
        self.ready.notify_one();
        Ok(())
    }

    fn tell_space(&self) {
        if self.stats.no_space.swap(false, Relaxed) {
            tracing::info!("there is space for the log again");
        }
    }

    fn tell_no_space(&self, error: &io::Error) {
        if !self.stats.no_space.swap(true, Relaxed) {
            tracing::error!(
                %error,
                folder = %self.place.dir.display(),
                needed_bytes = self.needed_bytes(),
                "there is no room for more of the log: free space there, writes resume by themselves"
            );
        }
    }
}
