//! Tells a [`ValueWatch`](super::ValueWatch) when to read its value again, and whether the last reading may be reused.
//!
//! For that, the trigger opens a watch at the server on the keys that can hold the value, such as `app` and `app.port`
//! for the name `app.port`. In this file, "the watch" is always that one. It only makes the `ValueWatch` react sooner,
//! so its failures never reach the program. If the watch fails, the trigger closes it and reopens it later. Meanwhile
//! a timer (the *tick*) causes a full read each second.

use std::time::{Duration, Instant};

use cfgstore_client::{Change, Error, ErrorKind};

use super::TICK_INTERVAL;
use super::reading::{ReadReason, ValueReading, WatchedName, is_transient};
use super::wakeups::Wakeups;
use crate::{Store, Watch};

/// The pause after the server has refused the watch. A watch of `app.port` covers the keys `app` and `app.port`, and a
/// process may have the permission for only the first. That seldom changes.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(60);
/// The most revisions that are taken from the watch at once. Beyond that, a new read and a new watch are cheaper.
const MAX_BACKLOG: usize = 1_024;

/// The changes that the watch has delivered.
pub(super) enum Delivered {
    Nothing,
    /// The only change since the latest reading.
    One(Box<Change>),
    /// Several changes, or the news that some may have been missed.
    More,
}

#[derive(Default)]
pub(super) struct Trigger {
    /// `None` while the watch is not open.
    watch: Option<Watch>,
    open_not_before: Option<Instant>,
    /// The revision of the last change that may have affected the value.
    changed_at: i64,
    /// Whether the watch has lost its position: to a compaction, a restore or a reconnect.
    has_lost_position: bool,
    /// Whether no full read has happened since the watch was opened. A watch connects in the background, so until such
    /// a read, an older copy may have replaced the store unnoticed.
    is_new: bool,
}

impl Trigger {
    /// Takes the changes that have arrived since the `latest` reading.
    pub fn drain_changes(&mut self, latest: Option<&ValueReading>, wakeups: &Wakeups) -> Delivered {
        let (Some(latest), Some(watch)) = (latest, &mut self.watch) else {
            return Delivered::Nothing;
        };
        let read_at = latest.position.revision;
        let mut delivered = Delivered::Nothing;

        for _ in 0..MAX_BACKLOG {
            let batch = match watch.next(Some(Duration::ZERO)) {
                Ok(Some(batch)) => batch,
                Ok(None) => return delivered,
                Err(error) if error.kind == ErrorKind::Compacted => break,
                Err(error) => {
                    self.close_after_error(&error, wakeups);
                    return Delivered::Nothing;
                }
            };
            for change in batch.changes {
                if change.revision <= read_at {
                    continue;
                }
                // `changed_at` is still at or below the reading's revision only if no change has arrived since that
                // reading.
                let is_first = self.changed_at <= read_at;
                self.changed_at = self.changed_at.max(change.revision);
                delivered = if is_first {
                    Delivered::One(Box::new(change))
                } else {
                    Delivered::More
                };
            }
        }

        // The history is compacted, or the backlog is too long. Either way, only a read can catch up.
        self.close(wakeups);
        self.has_lost_position = true;
        Delivered::More
    }

    /// Returns the reason for the next read, which decides whether it may reuse the `latest` reading.
    pub fn read_reason(&self, latest: Option<&ValueReading>, is_tick: bool) -> ReadReason {
        let is_behind = latest.is_some_and(|latest| latest.position.revision < self.changed_at);
        if self.has_lost_position {
            ReadReason::ServerPosition
        } else if is_behind || (is_tick && (self.watch.is_none() || self.is_new)) {
            ReadReason::MayHaveChanged
        } else if is_tick {
            ReadReason::Tick
        } else {
            ReadReason::Unchanged
        }
    }

    /// Clears the flags that a successful read for this reason has dealt with.
    pub fn mark_read_done(&mut self, reason: ReadReason) {
        if reason == ReadReason::ServerPosition {
            self.has_lost_position = false;
        }
        if matches!(reason, ReadReason::MayHaveChanged | ReadReason::ServerPosition) {
            self.is_new = false;
        }
    }

    /// Opens the watch after the `latest` reading, unless it is open or has failed a moment ago.
    pub fn open_if_due(
        &mut self,
        store: &Store,
        name: &WatchedName,
        latest: &ValueReading,
        wakeups: &Wakeups,
    ) {
        let now = Instant::now();
        if self.watch.is_some() || self.open_not_before.is_some_and(|time| now < time) {
            return;
        }
        self.open_not_before = Some(now + TICK_INTERVAL / 2);

        let mut options = name
            .watched_keys()
            .only_as_signal()
            .from_revision(latest.position.revision + 1)
            .of_cluster(latest.position.cluster_id);
        if let Some(layered) = &store.shared.layered {
            options = options.in_layers(&layered.layers);
        }
        // After a failure, a later call tries again.
        if let Ok(mut watch) = store.watch_as_is(options)
            && watch.fd().is_ok_and(|fd| wakeups.add(fd).is_ok())
        {
            self.watch = Some(watch);
            self.is_new = true;
        }
    }

    pub fn close(&mut self, wakeups: &Wakeups) {
        // The descriptor is removed from the epoll set explicitly. Closing it would not suffice while a forked child
        // has a copy.
        if let Some(mut watch) = self.watch.take()
            && let Ok(fd) = watch.fd()
        {
            wakeups.remove(fd);
        }
        self.changed_at = 0;
    }

    fn close_after_error(&mut self, error: &Error, wakeups: &Wakeups) {
        self.close(wakeups);
        if !is_transient(error) {
            self.open_not_before = Some(Instant::now() + RETRY_AFTER_REFUSAL);
        }
    }
}
