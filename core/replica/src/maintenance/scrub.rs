//! Replaces all files that a member wrote before a redaction.
//!
//! A redaction removes old values from the store, but the member's log and snapshots still have them on disk.
//!
//! To *scrub* is to write a new snapshot, and to delete the older snapshots and log segments. The store records the
//! revision of the last redaction. The file `scrubbed` records the revision of the last redaction that was scrubbed. A
//! member scrubs whenever the two differ, and so also after a crash, or after receiving the redaction in a snapshot.

use std::time::Duration;

use cfgstore_os::data_dir::{SCRUBBED, WAL};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::worker::Job;
use super::{Maintenance, POLL_INTERVAL, Retry, Shared, is_from, raft_has};
use crate::disk::{read_file, write_file_atomically};
use crate::platform;
use crate::raft::types::Raft;
use crate::wal::log::segment_name;

/// The work for one redaction.
pub(super) struct Scrub {
    /// The revision of the redaction.
    revision: i64,
    /// The newest log segment that may hold a redacted value.
    segment: u64,
    retry: Retry,
}

impl Shared {
    /// Returns the revision of the last redaction that was scrubbed. A missing or unreadable file gives `None`, which
    /// only makes the member scrub again.
    pub(super) fn read_scrubbed_revision(&self) -> Option<i64> {
        let file = self.snapshots.disk().open(&self.data_dir.join(SCRUBBED)).ok()?;
        Some(i64::from_le_bytes(read_file(&*file).ok()?.try_into().ok()?))
    }
}

impl Maintenance {
    /// Waits until the files from before the redaction at `revision` are gone.
    pub(crate) async fn wait_until_scrubbed(&self, revision: i64) {
        self.shared.wake.notify_one();
        // Waiting fails only if the sender is dropped, and `self` keeps it alive.
        let _ = self
            .shared
            .scrubbed
            .subscribe()
            .wait_for(|done| *done >= Some(revision))
            .await;
    }

    /// Makes one attempt to scrub if the last redaction still needs it. `pending` keeps the progress and the retry
    /// delay between calls.
    pub(super) async fn scrub_if_due(&self, raft: &Raft, pending: &mut Option<Scrub>) {
        let shared = &self.shared;
        let last_redaction = shared.published.state().last_redaction();
        let Some(revision) = last_redaction else { return };
        if last_redaction == *shared.scrubbed.borrow() {
            return;
        }

        // A newer redaction replaces the pending one.
        pending.take_if(|scrub| scrub.revision != revision);
        let scrub = pending.get_or_insert_with(|| Scrub {
            revision,
            segment: shared.log.writer().index().lock().newest_file(),
            retry: Retry::default(),
        });
        if !scrub.retry.is_due() {
            return;
        }
        if self.scrub(raft, scrub).await.is_some() {
            tracing::info!(revision, "replaced the files that held redacted values");
            shared.scrubbed.send_replace(last_redaction);
        } else {
            tracing::warn!(
                revision,
                "files still hold redacted values; trying again, which needs free disk space"
            );
            scrub.retry.failed();
        }
    }

    /// Writes a new snapshot, and removes the log before it. Returns `None` if any step fails or takes too long.
    async fn scrub(&self, raft: &Raft, scrub: &Scrub) -> Option<()> {
        let shared = &self.shared;
        let writer = shared.log.writer();
        if !shared.check_space().fits_snapshot() {
            return None;
        }

        // Make the log continue in a new segment, because the active one cannot be removed.
        poll_with_timeout(|| writer.leave_segment(scrub.segment)).await?;
        // A segment is removed only if the snapshot covers all its entries, so wait until the store has applied them.
        let next_index = writer.index().lock().next();
        poll_with_timeout(|| shared.published.position().index() + 1 >= next_index).await?;

        // Have the worker write the new snapshot, and delete the older ones.
        let position = shared.published.position();
        let (done, finished) = oneshot::channel();
        let index = position.index();
        self.send(Job::ReplaceFiles { position, done });
        let are_replaced = finished.await.ok()?;
        if !are_replaced {
            return None;
        }

        // Raft purges its log only up to a snapshot that it knows. So tell it of the new one, and wait until its
        // metrics show that snapshot.
        raft.trigger().snapshot().await.ok()?;
        raft_has(raft, |metrics| is_from(&metrics.snapshot, index)).await;
        let keeps_only_new_snapshot = true;
        self.purge(raft, keeps_only_new_snapshot).await;
        let segment = shared.data_dir.join(WAL).join(segment_name(scrub.segment));
        poll_with_timeout(|| self.disk().is_missing(&segment)).await?;

        let shared = shared.clone();
        let bytes = scrub.revision.to_le_bytes();
        let record_completion =
            move || write_file_atomically(shared.snapshots.disk(), &shared.data_dir, SCRUBBED, &bytes);
        platform::blocking(record_completion).await.ok()?.ok()
    }
}

/// Waits for a condition, but only briefly, because all other maintenance waits too. Returns `None` if it is not met.
async fn poll_with_timeout(condition: impl Fn() -> bool) -> Option<()> {
    let met = async {
        while !condition() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(POLL_INTERVAL, met).await.ok()
}
