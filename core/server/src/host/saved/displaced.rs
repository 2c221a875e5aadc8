//! Keeps the values that a restore of an older backup takes from the store, so that an administrator can get them back.
//!
//! A host's saved copy of an environment may be the only place with the values that were written after the backup.
//! Before the restored store replaces that copy, its values move to a file of *displaced* values, which
//! `cfgctl env export --before-restore` reads. The file goes when it expires, or when the host may no longer have those
//! values.
//!
//! A *saved copy* is a file from which a host's PHP sites get an environment's variables while the server is down. It
//! normally follows a *mirror*, the host's copy of the store in shared memory, as the last [`HostSnapshot`] shows it. A
//! restore gives the store a new cluster id, and the stores that its backups came from are its *ancestors*.

use std::io::{self, ErrorKind};
use std::iter::successors;

use cfgstore_client::environment::Name;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_link_values::disk::{DiskCopy, FallbackReason, Purpose, SavedFolder};
use cfgstore_proto::cfgstore::v1::{Restore, RestoredBackup};
use cfgstore_store::State;

use super::{EnvironmentState, HostSnapshot, RightsSource};

/// Describes the restores from which a store comes, for its hosts. Returns `None` if there was none.
pub(crate) fn last_restore(state: &State, cluster_id: u64) -> Option<Restore> {
    let last = state.ancestors().last()?;
    let backups = state.ancestors().iter().map(|ancestor| RestoredBackup {
        cluster_id: ancestor.cluster_id,
        revision: ancestor.revision,
    });
    Some(Restore {
        cluster_id,
        backups: backups.collect(),
        has_later_redaction: has_requested_redaction(state, last.revision),
    })
}

/// Returns whether an administrator has redacted a key after `revision`. The automatic redaction of a new secret does not
/// count, because any writer can cause one, and must not thereby destroy the only copy of other values.
fn has_requested_redaction(state: &State, revision: i64) -> bool {
    if state.last_redaction() <= Some(revision) {
        return false;
    }
    let logged = successors(state.last_change(REDACTION_KEY), |change| {
        state.change_before(change)
    });
    let mut notes = logged
        .map(|change| &change.record)
        .chain(state.get(REDACTION_KEY));
    notes.any(|note| {
        note.mod_revision() > revision
            && matches!(RedactionNote::decode(note.value()), RedactionNote::Requested(_))
    })
}

/// The pending replacement or removal of one saved copy.
pub(super) struct CopyReplacement<'a> {
    pub folder: &'a SavedFolder,
    pub name: &'a Name,
    /// The copy that is on disk.
    pub old: Option<&'a DiskCopy>,
    /// The copy that is to take its place, or `None` if it is to be removed.
    pub wanted: Option<&'a DiskCopy>,
    /// The environment's state in the mirror.
    pub content: &'a EnvironmentState,
    pub snapshot: &'a HostSnapshot,
}

/// The displaced values of one environment in one folder.
#[derive(Default)]
pub(super) struct PreserveOutcome {
    /// The displaced values, or `None` if there are none.
    pub displaced: Option<DiskCopy>,
    pub error: Option<io::Error>,
    /// Whether the old copy must stay for now, because no other file has its values.
    pub needs_old_copy: bool,
}

impl CopyReplacement<'_> {
    /// Creates, updates or removes the file of displaced values. This comes before the copy changes, so that a crash
    /// neither loses values nor misses a revocation.
    pub fn preserve_values(&self) -> PreserveOutcome {
        let at_risk = self.old.filter(|old| self.loses_values_of(old));
        // After an error, the displaced values are unknown. Assume that they include secrets, which is the stricter
        // case.
        let has_secrets = true;
        self.try_preserve_values(at_risk)
            .unwrap_or_else(|error| PreserveOutcome {
                displaced: None,
                error: Some(error),
                needs_old_copy: at_risk.is_some() && !self.must_discard(has_secrets),
            })
    }

    /// Does the work of [`CopyReplacement::preserve_values`]. `at_risk` is the old copy if this replacement would lose
    /// its values.
    fn try_preserve_values(&self, at_risk: Option<&DiskCopy>) -> io::Result<PreserveOutcome> {
        let earlier = self.read_unexpired()?;
        let newly_displaced = match at_risk {
            Some(old) => self.merge_displaced_values(old, earlier.as_ref())?,
            None => None,
        };
        let is_new = newly_displaced.is_some();
        let Some(mut displaced) = newly_displaced.or(earlier) else {
            return Ok(PreserveOutcome::default());
        };
        if self.must_discard(displaced.has_secrets()) {
            self.folder.remove_file(Purpose::Displaced, self.name)?;
            return Ok(PreserveOutcome::default());
        }

        let has_changed = self.remove_recovered_from_missing(&mut displaced);
        let mut outcome = PreserveOutcome::default();
        if is_new {
            let written = self.folder.write(&displaced);
            // If the write has failed, keep the old copy only while it has values that the store lacks. Otherwise it is
            // more important that a reboot finds the store's newer values.
            outcome.needs_old_copy = written.is_err() && !displaced.missing.is_empty();
            outcome.error = written.err();
        } else if has_changed {
            // A failure does no harm: the file still has all values, and the next snapshot repeats this.
            let _ = self.folder.write(&displaced);
        }
        outcome.displaced = Some(displaced);
        Ok(outcome)
    }

    /// Merges the old copy with the values from an `earlier` restore. Returns `None` if the store has all of them.
    fn merge_displaced_values(
        &self,
        old: &DiskCopy,
        earlier: Option<&DiskCopy>,
    ) -> io::Result<Option<DiskCopy>> {
        let mut displaced = old.to_displaced(earlier).map_err(io::Error::other)?;
        // A variable that has the same value in the restored store is not `missing`.
        if let Some(restored_copy) = self.restored_copy() {
            displaced.clear_missing_if_equal(restored_copy);
        }
        if displaced.missing.is_empty() {
            return Ok(None);
        }
        Ok(Some(displaced))
    }

    /// Reads the file, or removes it if it has expired. A damaged one is removed too, or its secrets would stay for
    /// good.
    fn read_unexpired(&self) -> io::Result<Option<DiskCopy>> {
        let found = self.folder.read_file(Purpose::Displaced, self.name);
        let is_obsolete = match &found {
            Ok(Some(displaced)) => displaced.until_unix_ms <= cfgstore_os::now_unix_ms(),
            Ok(None) => false,
            Err(error) => error.kind() == ErrorKind::InvalidData,
        };
        if is_obsolete {
            self.folder.remove_file(Purpose::Displaced, self.name)?;
            return Ok(None);
        }
        found
    }

    /// Takes those variables off the list `missing` that have their displaced value again, or that somebody has written
    /// since the restore. Returns whether the list has become shorter.
    fn remove_recovered_from_missing(&self, displaced: &mut DiskCopy) -> bool {
        let before = displaced.missing.len();
        if let Some(restored_copy) = self.restored_copy() {
            displaced.clear_missing_if_equal(restored_copy);
            if let Some(backup) = self.restore().and_then(|restore| restore.backups.last()) {
                displaced.clear_missing_if_rewritten(restored_copy, backup.revision);
            }
        }
        displaced.missing.len() < before
    }

    fn restore(&self) -> Option<&Restore> {
        self.snapshot.restore.as_ref()
    }

    fn is_from_before_restore(&self, copy: &DiskCopy) -> bool {
        self.restore()
            .is_some_and(|restore| restore.cluster_id != copy.cluster_id)
    }

    /// Returns whether a copy comes from an ancestor of the restored store, or from another restore of one. Otherwise
    /// it is from an unrelated store, which the host has left.
    fn is_related(&self, copy: &DiskCopy) -> bool {
        // A container has a separate folder for each join token, so all copies in it come from one cluster. The test
        // below would not work there, because an exported copy names no ancestors.
        if self.snapshot.is_container {
            return true;
        }

        let backups = self.restore().map_or(&[][..], |restore| &restore.backups);
        let mut ancestors = backups
            .iter()
            .map(|backup| backup.cluster_id)
            .filter(|id| *id != 0);
        if ancestors.any(|id| id == copy.cluster_id || copy.ancestors.contains(&id)) {
            return true;
        }

        // A backup with the cluster id 0 does not name its store. Assume that the copy is related, unless it is marked
        // as left over from an earlier store (`FallbackReason::Environment`).
        let is_unknown = backups.last().is_some_and(|backup| backup.cluster_id == 0);
        is_unknown && copy.stands_in != Some(FallbackReason::Environment)
    }

    /// Returns the environment as the restored store has it, or `None` until the mirror shows that store.
    fn restored_copy(&self) -> Option<&DiskCopy> {
        match self.content {
            EnvironmentState::Present(copy) if self.restore()?.cluster_id == copy.cluster_id => Some(copy),
            _ => None,
        }
    }

    /// Returns whether this replacement drops an old copy whose values may be newer than the restored backup.
    fn loses_values_of(&self, old: &DiskCopy) -> bool {
        if !self.is_from_before_restore(old) || !self.is_related(old) {
            return false;
        }
        // If a backup is at least as new as the copy, as when the host was down at the time, the copy has nothing to
        // lose.
        let mut backups = self.restore().into_iter().flat_map(|restore| &restore.backups);
        if backups.any(|backup| old.is_not_newer_than(backup.cluster_id, backup.revision)) {
            return false;
        }

        // The old values are lost if the copy is removed, or replaced with one from another store. They are also lost
        // if it becomes unusable: an agent gets the restored store's encryption keys before its values, and those keys
        // may not decrypt the old secrets.
        let is_replacement = |wanted: &DiskCopy| wanted.cluster_id != old.cluster_id || !wanted.is_usable();
        self.wanted.is_none_or(is_replacement) && old.is_usable()
    }

    /// Returns whether the folder's readers may no longer have the displaced values.
    fn must_discard(&self, has_secrets: bool) -> bool {
        // A redaction erases old values on purpose, and these may be among them.
        let has_redaction = self.restore().is_some_and(|restore| restore.has_later_redaction);
        if self.snapshot.authority == RightsSource::Refusal || has_redaction {
            return true;
        }

        // Discard displaced secrets if the restored store gives the readers no encryption keys. The grant may merely be
        // missing from the backup, but a host cannot tell that from a revocation.
        if let Some(wanted) = self.wanted {
            return has_secrets && wanted.keys.is_empty() && !self.is_from_before_restore(wanted);
        }
        // The copy is being removed. Discard if the environment was deleted after the restore, or may no longer be
        // read.
        let is_deleted_since_restore = self.old.is_some_and(|old| !self.is_from_before_restore(old));
        is_deleted_since_restore || matches!(self.content, EnvironmentState::Denied)
    }
}
