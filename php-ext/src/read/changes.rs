//! Remembers which keys have changed in a store's latest views (the snapshots that it has read, numbered in order).
//!
//! A cached value that depends on none of these keys is still current, so a write does not make a process look up all
//! its keys again.

use std::collections::VecDeque;

use cfgstore_mirror::releases::is_release_record;
use cfgstore_mirror::{GenerationChanges, GenerationId};

const MAX_TRACKED_KEYS: usize = 512;

#[derive(Default)]
pub struct RecentChanges {
    /// The number of the newest view.
    view: u64,
    /// Identifies that view in the mirror (the host's copy of the store), which can list the keys that have changed
    /// since. `None` before the first view.
    generation_id: Option<GenerationId>,
    /// All changes after this view are known.
    known_since: u64,
    /// Each key with the view in which it changed, oldest first.
    keys: VecDeque<(u64, Box<[u8]>)>,
}

impl RecentChanges {
    /// Moves to a newer view of the store, and records the keys that have changed on the way.
    #[inline(always)]
    pub fn advance_to(&mut self, view: u64, changed: &GenerationChanges) {
        if view == self.view {
            return;
        }
        self.view = view;
        let before = self.generation_id.replace(changed.generation_id());
        let Some(keys) = before.and_then(|before| changed.keys_since(before)) else {
            return self.clear_history();
        };
        for key in keys {
            if self.keys.len() == MAX_TRACKED_KEYS {
                self.known_since = self.keys.pop_front().map_or(view, |(oldest_view, _)| oldest_view);
            }
            // Give up if this view alone has too many changes, or if a gradual release has changed, which gives other
            // keys other values.
            if self.known_since == view || is_release_record(key) {
                return self.clear_history();
            }
            self.keys.push_back((view, key.into()));
        }
    }

    /// Gives up the list, so that nothing is known about the changes up to the newest view.
    fn clear_history(&mut self) {
        self.keys.clear();
        self.known_since = self.view;
    }

    /// Returns whether all changes after a view are known. None of them concerns a release then.
    pub fn are_known_since(&self, view: u64) -> bool {
        self.known_since <= view
    }

    pub fn view(&self) -> u64 {
        self.view
    }

    /// Returns the oldest view, from `oldest` on, after which no key that `matters` can have changed. It examines at
    /// most `limit` changes, newest first, and assumes that the next one matters.
    pub fn unchanged_since(&self, oldest: u64, limit: usize, matters: impl Fn(&[u8]) -> bool) -> u64 {
        let later = self.keys.iter().rev().take_while(|(view, _)| *view > oldest);
        let mut numbered = (0..).zip(later);
        match numbered.find(|(examined, (_, key))| *examined == limit || matters(key)) {
            Some((_, (changed_in, _))) => *changed_in,
            None => oldest.max(self.known_since),
        }
    }
}
