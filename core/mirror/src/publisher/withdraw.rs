//! Takes published keys away from readers.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use super::Publisher;
use crate::{KeyRanges, Location, PublishError, directory};

impl Publisher {
    /// Publishes the current revision again with only the keys in `kept`. All earlier generations are removed
    /// and [marked as withdrawn](crate::Snapshot::is_withdrawn).
    ///
    /// # Errors
    /// See [`Publisher::publish_full`]. The earlier generations are withdrawn even then, and readers have no
    /// data until the next full copy.
    pub fn withdraw(&mut self, kept: &KeyRanges) -> Result<(), PublishError> {
        // A former reader that has mapped the copy would see later generations there.
        self.copies.remove(&self.claimed.directory.path);
        self.rebase = None;
        let current = self.current.take();
        let published = current
            .map(|current| self.publish_part_of(&current, kept))
            .transpose();
        let control = &self.claimed.control;
        match self.generation() {
            0 => {}
            generation if self.current.is_some() => control.words().withdraw_before(generation),
            _ => {
                let without_file = self.next_generation();
                control.words().withdraw_before(without_file);
                // Readers that follow the newest generation check nothing but its number.
                control.set_generation(without_file, || ());
            }
        }
        // The same holds for the journal. Readers needed its last record until now.
        self.journal.remove(&self.claimed.directory.path);
        // The next publish or heartbeat retries failed removals.
        let _ = self.remove_all_but_current(None);
        published.map(drop)
    }

    /// Replaces the [encryption keys](crate::offered_keys) of the readers, given for each environment. If they lose one,
    /// this [withdraws](Publisher::withdraw) their generations, so that they drop what they have decrypted.
    pub fn offer_keys(&mut self, keys: &[(String, String)]) -> Result<(), PublishError> {
        self.check_still_here()?;
        let (is_loss, written) = crate::keys::replace_keys_file(self.dir(), keys, &self.options);
        if is_loss {
            self.withdraw(&KeyRanges::all())?;
        }
        written
    }

    /// Changes the mode of the directory. If that excludes readers, call [`Publisher::withdraw`] next.
    pub fn set_dir_mode(&mut self, mode: u32) -> Result<(), PublishError> {
        std::fs::set_permissions(self.dir(), Permissions::from_mode(mode))
            .map_err(|error| PublishError::io(self.dir(), "set the permissions of", error))
    }

    /// Withdraws all generations, retires the mirror, and removes its files and its link.
    pub fn remove(mut self) -> Result<(), PublishError> {
        self.current = None;
        self.withdraw(&KeyRanges::default())?;
        self.claimed.control.retire();
        directory::remove_our_files(self.dir());
        match &self.options.location {
            Location::Linked { link, .. } => directory::remove_if_exists(link),
            Location::Directory(_) => Ok(()),
        }
    }
}
