//! Turns the running steps of the store into what they mean for one host.

use std::collections::HashMap;

use cfgstore_common::namespace::RELEASE_PREFIX;
use cfgstore_releases::{Host, Running};

use crate::{Change, Entry};

/// The form in the mirror of each stored step, unless that is void or unreadable.
pub struct HostSteps<'a>(HashMap<&'a [u8], Vec<u8>>);

impl<'a> HostSteps<'a> {
    /// Converts the steps among `entries`, which come from the store `cluster_id`.
    pub fn new(host: &Host, cluster_id: u64, entries: impl Iterator<Item = Entry<'a>>) -> HostSteps<'a> {
        let convert = |entry: Entry<'a>| {
            let step = Running::decode(entry.value)?.on_host(host, cluster_id)?;
            Some((entry.value, step.encode()))
        };
        let steps = entries.filter(|entry| entry.key.starts_with(RELEASE_PREFIX));
        HostSteps(steps.filter_map(convert).collect())
    }

    /// Returns what a mirror holds for a stored entry.
    pub fn entry<'b>(&'b self, stored: Entry<'b>) -> Option<Entry<'b>> {
        let value = match stored.key.starts_with(RELEASE_PREFIX) {
            true => self.0.get(stored.value)?,
            false => stored.value,
        };
        Some(Entry { value, ..stored })
    }

    /// Returns what a change of the store changes in a mirror.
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
