//! Translates the running steps of gradual releases for one host's mirror, its copy of the store in shared memory.
//!
//! The store has one record of each step for the whole cluster. A mirror instead has what the step means on its host,
//! such as the share of the host's requests that get the new values. All other keys pass unchanged.

use std::collections::HashMap;

use cfgstore_common::namespace::RELEASE_PREFIX;
use cfgstore_releases::{Host, RunningStep};

use crate::{Change, Entry};

/// Maps the stored value of each step to its value in the mirror. A step that is void or unreadable has none.
pub struct HostSteps<'a>(HashMap<&'a [u8], Vec<u8>>);

impl<'a> HostSteps<'a> {
    /// Converts the steps among `entries`, which come from the store `cluster_id`.
    pub fn new(host: &Host, cluster_id: u64, entries: impl Iterator<Item = Entry<'a>>) -> HostSteps<'a> {
        let convert = |entry: Entry<'a>| {
            let step = RunningStep::decode(entry.value)?.on_host(host, cluster_id)?;
            Some((entry.value, step.encode()))
        };
        let steps = entries.filter(|entry| entry.key.starts_with(RELEASE_PREFIX));
        HostSteps(steps.filter_map(convert).collect())
    }

    /// Returns the entry that a mirror holds for a stored one, or `None` for a step that does not apply.
    pub fn entry<'b>(&'b self, stored: Entry<'b>) -> Option<Entry<'b>> {
        let value = if stored.key.starts_with(RELEASE_PREFIX) {
            self.0.get(stored.value)?
        } else {
            stored.value
        };
        Some(Entry { value, ..stored })
    }

    /// Translates a change of the store for a mirror. The put of a step that does not apply becomes a deletion.
    pub fn change<'b>(&'b self, stored: Change<'b>) -> Change<'b> {
        let Change::Put(entry) = stored else {
            return stored;
        };
        let deletion = Change::Delete {
            key: entry.key,
            mod_revision: entry.mod_revision,
        };
        self.entry(entry).map_or(deletion, Change::Put)
    }
}
