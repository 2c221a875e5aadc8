//! The part of a [`Reader`] that finds the variables of an environment, whatever the prefix of the reader's scope.
//!
//! Each variable is a key below the environment's *folder*. During a gradual release, a request in the canary group
//! reads the release's proposed values (its candidates) in place of the stored ones.

use std::collections::BTreeMap;

use cfgstore_local::releases::Group;
use cfgstore_local::{environment, from_mirror};
use cfgstore_mirror::Entry;

use super::Reader;
use super::reader::ViewContent;
use crate::failure::Result;

impl Reader {
    /// Returns the ids of the releases below `folder` whose candidates the request reads, or `None` if no release runs
    /// there. This assigns the request to a group in each, if it has none yet.
    pub fn canary_release_ids(&self, folder: &str) -> Result<Option<Vec<i64>>> {
        let Some(choice) = self.choice() else {
            return Ok(None);
        };
        let steps = choice.steps.below(&*self.snapshot()?, [folder.as_bytes()]);
        let steps = steps.map_err(|error| from_mirror(&error))?;
        if steps.is_empty() {
            return Ok(None);
        }
        let chosen = steps.iter().filter(|step| choice.group(step) == Group::Canary);
        Ok(Some(chosen.map(|step| step.id).collect()))
    }

    /// Returns whether nothing below `folder` has changed since the snapshot with the number `view`. This reads no key.
    pub fn is_folder_unchanged(&self, view: u64, folder: &str) -> bool {
        self.has_no_change_since(view, |key| key.starts_with(folder.as_bytes()))
    }

    /// Passes the entries that the request reads to `body`, in key order.
    pub fn with_folder_entries<T>(
        &self,
        folder: &str,
        body: impl FnOnce(&[Entry]) -> Result<T>,
    ) -> Result<T> {
        let ViewContent { snapshot, choice } = self.content()?;
        let stored = environment::environment_entries(&snapshot, folder)?;
        let Some(choice) = choice else {
            return body(&stored);
        };
        let mut entries = BTreeMap::from_iter(stored.into_iter().map(|entry| (entry.key, entry)));
        for candidate in choice.candidates(&snapshot, folder.as_bytes())? {
            let chosen = choice.entry_for_group(&candidate, entries.remove(candidate.key));
            entries.extend(chosen.map(|entry| (entry.key, entry)));
        }
        body(&Vec::from_iter(entries.into_values()))
    }
}
