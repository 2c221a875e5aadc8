//! Keeps the values that a restore of an older backup takes from the store, so that an administrator can get them back.
//!
//! Before the restored store replaces a saved copy, its values move to a displaced copy, which
//! `cfgctl env export --before-restore` reads. That file goes when it expires, or when the host may no longer have those
//! values.

use std::io::{self, ErrorKind};
use std::iter::successors;

use cfgstore_client::environment::Name;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_link_values::disk::survival::{Retention, Survival, SurvivalFacts};
use cfgstore_link_values::disk::{DiskCopy, Purpose, SavedFolder};
use cfgstore_proto::cfgstore::v1::{Restore, RestoredBackup};
use cfgstore_store::State;

/// Describes the restores from which a store comes, for its hosts. Returns `None` if there was none.
pub fn last_restore(state: &State, cluster_id: u64) -> Option<Restore> {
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
    pub facts: &'a SurvivalFacts<'a>,
    pub survival: &'a Survival,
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
        // After an error, the displaced values are unknown. Assume that they include secrets, which is the stricter
        // case.
        let has_secrets = true;
        self.try_preserve_values()
            .unwrap_or_else(|error| PreserveOutcome {
                displaced: None,
                error: Some(error),
                needs_old_copy: self.survival.displaces_old && !self.must_discard(has_secrets),
            })
    }

    fn try_preserve_values(&self) -> io::Result<PreserveOutcome> {
        let earlier = self.read_unexpired()?;
        let newly_displaced = match self.facts.old {
            Some(old) if self.survival.displaces_old => self.merge_displaced_values(old, earlier.as_ref())?,
            _ => None,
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
        if let Some(restored_copy) = self.facts.restored_copy() {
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
        if let Some(restored_copy) = self.facts.restored_copy() {
            displaced.clear_missing_if_equal(restored_copy);
            if let Some(backup) = self.facts.backups().last() {
                displaced.clear_missing_if_rewritten(restored_copy, backup.revision);
            }
        }
        displaced.missing.len() < before
    }

    /// Returns whether the folder's readers may no longer have the displaced values.
    fn must_discard(&self, has_secrets: bool) -> bool {
        match self.survival.retention {
            Retention::All => false,
            Retention::WithoutSecrets => has_secrets,
            Retention::Nothing => true,
        }
    }
}
