//! Decides when the values of a saved copy are kept because a restore replaces it, and when they are removed.

use std::io::{self, ErrorKind};

use cfgstore_client::environment::Name;
use cfgstore_link_fallback::{Displaced, Folder, Lack, SavedCopy};
use cfgstore_proto::cfgstore::v1::{Restore, RestoredBackup};
use cfgstore_store::State;

use super::{Authority, Content, Picture};

/// Tells a host about the restores from which a store comes. Returns `None` if there was none.
pub(crate) fn last_restore(state: &State, cluster_id: u64) -> Option<Restore> {
    let last = state.ancestors().last()?;
    let backups = state.ancestors().iter().map(|ancestor| RestoredBackup {
        cluster_id: ancestor.cluster_id,
        revision: ancestor.revision,
    });
    Some(Restore {
        cluster_id,
        backups: backups.collect(),
        has_later_redaction: state.last_redaction() > Some(last.revision),
    })
}

/// What is about to happen to one saved copy.
pub(super) struct Replacement<'a> {
    pub folder: &'a Folder,
    pub name: &'a Name,
    pub old: Option<&'a SavedCopy>,
    pub wanted: Option<&'a SavedCopy>,
    pub content: &'a Content,
    pub picture: &'a Picture,
}

/// The displaced values of one environment in one folder.
#[derive(Default)]
pub(super) struct Outcome {
    pub displaced: Option<Displaced>,
    pub error: Option<io::Error>,
    /// Whether the old copy must stay for now, because no other file has its values.
    pub needs_old_copy: bool,
}

impl Replacement<'_> {
    /// This comes before the copy changes, so that a crash neither loses values nor misses a revocation.
    pub fn follow(&self) -> Outcome {
        let losing = self.old.filter(|old| self.loses_values_of(old));
        self.try_follow(losing).unwrap_or_else(|error| Outcome {
            displaced: None,
            error: Some(error),
            needs_old_copy: losing.is_some() && !self.is_withdrawn(true),
        })
    }

    fn try_follow(&self, losing: Option<&SavedCopy>) -> io::Result<Outcome> {
        let earlier = self.read_unexpired()?;
        let mut added = None;
        if let Some(old) = losing {
            let mut all = Displaced::of(self.name, old, earlier.as_ref()).map_err(io::Error::other)?;
            if let Some(present) = self.present() {
                all.note_equal(self.name, present);
            }
            added = Some(all).filter(|all| !all.missing.is_empty());
        }

        let is_new = added.is_some();
        let Some(mut displaced) = added.or(earlier) else {
            return Ok(Outcome::default());
        };
        if self.is_withdrawn(displaced.has_secrets()) {
            self.folder.remove_displaced(self.name)?;
            return Ok(Outcome::default());
        }

        let has_changed = self.note_arrivals(&mut displaced);
        let mut outcome = Outcome::default();
        if is_new {
            let written = self.folder.write_displaced(self.name, &displaced);
            // Newer values in the store matter more for a reboot than those that nobody misses.
            outcome.needs_old_copy = written.is_err() && !displaced.missing.is_empty();
            outcome.error = written.err();
        } else if has_changed {
            // The file still has all values, and the next picture repeats this.
            let _ = self.folder.write_displaced(self.name, &displaced);
        }
        outcome.displaced = Some(displaced);
        Ok(outcome)
    }

    /// A file whose time cannot be read is removed too, or its secrets would stay for good.
    fn read_unexpired(&self) -> io::Result<Option<Displaced>> {
        match self.folder.read_displaced(self.name) {
            Ok(Some(displaced)) if displaced.until_unix_ms <= cfgstore_os::now_unix_ms() => {}
            Err(error) if error.kind() == ErrorKind::InvalidData => {}
            found => return found,
        }
        self.folder.remove_displaced(self.name)?;
        Ok(None)
    }

    /// Returns whether fewer values are missing now.
    fn note_arrivals(&self, displaced: &mut Displaced) -> bool {
        let before = displaced.missing.len();
        if let Some(present) = self.present() {
            displaced.note_equal(self.name, present);
            if let Some(backup) = self.restore().and_then(|restore| restore.backups.last()) {
                displaced.note_rewritten(self.name, present, backup.revision);
            }
        }
        displaced.missing.len() < before
    }

    fn restore(&self) -> Option<&Restore> {
        self.picture.restore.as_ref()
    }

    fn is_from_before_restore(&self, copy: &SavedCopy) -> bool {
        self.restore()
            .is_some_and(|restore| restore.cluster_id != copy.cluster_id)
    }

    /// Tells the copy of an ancestor, or of another restore of one, from that of a store which the host has left.
    fn is_related(&self, copy: &SavedCopy) -> bool {
        // A container has a folder for each token, and its exported copy names no ancestors.
        if self.picture.is_of_container {
            return true;
        }

        let backups = self.restore().map_or(&[][..], |restore| &restore.backups);
        let mut known = backups
            .iter()
            .map(|backup| backup.cluster_id)
            .filter(|id| *id != 0);
        if known.any(|id| id == copy.cluster_id || copy.ancestors.contains(&id)) {
            return true;
        }

        // A backup that does not name its store may be of any that the host has not left.
        let is_unknown = backups.last().is_some_and(|backup| backup.cluster_id == 0);
        is_unknown && copy.stands_in != Some(Lack::Environment)
    }

    /// Returns what the restored store has, once the mirror shows it.
    fn present(&self) -> Option<&SavedCopy> {
        match self.content {
            Content::Present(copy) if self.restore()?.cluster_id == copy.cluster_id => Some(copy),
            _ => None,
        }
    }

    fn loses_values_of(&self, old: &SavedCopy) -> bool {
        // A host that was down since before the backup has only older values.
        let mut backups = self.restore().into_iter().flat_map(|restore| &restore.backups);
        if !self.is_from_before_restore(old)
            || !self.is_related(old)
            || backups.any(|backup| old.is_reached_by(backup.cluster_id, backup.revision))
        {
            return false;
        }

        // An agent gets the keys of the restored store before its values.
        let is_replaced = |wanted: &SavedCopy| wanted.cluster_id != old.cluster_id || !wanted.is_usable();
        self.wanted.is_none_or(is_replaced) && old.is_usable()
    }

    /// A host cannot tell a grant that the backup lacks from one that was revoked since, so both count.
    fn is_withdrawn(&self, has_secrets: bool) -> bool {
        let has_redaction = self.restore().is_some_and(|restore| restore.has_later_redaction);
        if self.picture.authority == Authority::Refusal || has_redaction {
            return true;
        }

        if let Some(wanted) = self.wanted {
            return has_secrets && wanted.keys.is_empty() && !self.is_from_before_restore(wanted);
        }
        let is_deleted = self.old.is_some_and(|old| !self.is_from_before_restore(old));
        is_deleted || matches!(self.content, Content::Denied)
    }
}
