//! Tells a [`ValueWatch`](super::ValueWatch) when to read its value again, and whether the last reading may be reused.
//!
//! The trigger follows the [hub's](super::hub) news about the keys that can hold the value, such as `app` and `app.port`
//! for the name `app.port`. Those only make the `ValueWatch` react sooner, so a failure of the hub never reaches the
//! program. While the server does not watch all the keys, a timer (the *tick*) causes a read each second.

use bytes::Bytes;
use cfgstore_client::{KeyNews, SetProgress};

use super::reading::{ReadReason, ValueReading};
use crate::Store;

/// What the server has announced since the last look.
pub(super) enum Delivered {
    Nothing,
    /// A write of the only key that has changed since the latest reading.
    One(AnnouncedWrite),
    /// Anything else, or the news that changes may have been missed.
    More,
}

pub(super) struct AnnouncedWrite {
    /// The position of the key among the watched ones.
    pub index: usize,
    pub value: Bytes,
    pub revision: i64,
}

#[derive(Default)]
pub(super) struct Trigger {
    /// The last stream on which the server has watched any of the keys, or 0.
    stream_number: u64,
    /// For each key, the revision after which that stream watches it.
    watched_after: Vec<Option<i64>>,
    /// The revision of the last change that may have affected the value.
    changed_at: i64,
    /// Whether the hub has reconnected, so that the store may be another one.
    has_lost_position: bool,
    /// Whether a change may have come between the latest reading and the start of the server's watch.
    has_gap: bool,
}

impl Trigger {
    /// Takes in the hub's news, and makes later reads of `store` include the changes.
    pub fn update(
        &mut self,
        store: &Store,
        latest: &ValueReading,
        news: (SetProgress, Vec<KeyNews>),
    ) -> Delivered {
        let (progress, keys) = news;
        let read_at = latest.position.revision;
        let watched_after: Vec<_> = keys.iter().map(|news| news.watched_after).collect();
        let mut delivered = Delivered::Nothing;

        let is_watched = watched_after.iter().any(Option::is_some);
        let is_new_stream = is_watched && progress.stream_number != self.stream_number;
        if is_new_stream {
            self.has_lost_position |= self.stream_number != 0;
            (self.stream_number, self.changed_at) = (progress.stream_number, 0);
        }
        if is_watched && (is_new_stream || watched_after != self.watched_after) {
            let start = watched_after.iter().flatten().max();
            self.has_gap |= start != Some(&read_at) || progress.cluster_id != latest.position.cluster_id;
            delivered = Delivered::More;
        }
        self.watched_after = watched_after;

        let newest = keys.iter().map(|news| news.changed_at).max().unwrap_or_default();
        if newest <= self.changed_at.max(read_at) {
            return delivered;
        }
        self.changed_at = newest;
        store.require_change(progress.cluster_id, newest);

        let mut changed = keys
            .into_iter()
            .enumerate()
            .filter(|(_, news)| news.changed_at > read_at);
        let is_seamless = self.watches_all_keys() && !self.has_gap && !self.has_lost_position;
        match (changed.next(), changed.next()) {
            (
                Some((
                    index,
                    KeyNews {
                        written: Some(value), ..
                    },
                )),
                None,
            ) if is_seamless => Delivered::One(AnnouncedWrite {
                index,
                value,
                revision: newest,
            }),
            _ => Delivered::More,
        }
    }

    pub fn watches_all_keys(&self) -> bool {
        !self.watched_after.is_empty() && self.watched_after.iter().all(Option::is_some)
    }

    pub fn has_reconnected(&self) -> bool {
        self.has_lost_position
    }

    pub fn stream_number(&self) -> u64 {
        self.stream_number
    }

    /// Returns the reason for the next read, which decides whether it may reuse the `latest` reading.
    pub fn read_reason(&self, latest: Option<&ValueReading>, is_tick: bool) -> ReadReason {
        let is_behind = latest.is_some_and(|latest| latest.position.revision < self.changed_at);
        if self.has_lost_position {
            ReadReason::ServerPosition
        } else if is_behind || self.has_gap || (is_tick && !self.watches_all_keys()) {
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
            self.has_gap = false;
        }
    }
}
