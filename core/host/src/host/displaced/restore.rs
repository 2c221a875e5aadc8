//! Describes a store's restores to its hosts.

use std::iter::successors;

use cfgstore_client::environment::Name;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_proto::cfgstore::v1::{Restore, RestoreRecord, RestoredBackup};
use cfgstore_store::{Caller, KeyRange, State};

/// Describes the restores from which a store comes, for the host with this `user`. A member's own host may have none.
/// Returns `None` if there was no restore.
pub fn last_restore(state: &State, cluster_id: u64, user: Option<&str>) -> Option<Restore> {
    let last = state.ancestors().last()?;
    let backups = state.ancestors().iter().map(|ancestor| RestoredBackup {
        cluster_id: ancestor.cluster_id,
        revision: ancestor.revision,
    });
    let to_record = |(scope, revision)| RestoreRecord { scope, revision };
    let revoked = user.map(|user| state.revoked_environments(user));
    Some(Restore {
        cluster_id,
        backups: backups.collect(),
        has_later_redaction: has_requested_redaction(state, last.revision),
        released: state.released_variables().into_iter().map(to_record).collect(),
        revoked: revoked.into_iter().flatten().map(to_record).collect(),
    })
}

/// Like [`last_restore`], for an agent. It learns of no environment or variable that it may not read.
pub fn last_restore_for(state: &State, cluster_id: u64, caller: &Caller) -> Option<Restore> {
    let mut restore = last_restore(state, cluster_id, caller.user.as_deref())?;
    let access = state.auth().access(caller).ok()?;
    restore.released.retain(|record| {
        let key = record.scope.as_bytes();
        Name::of_key(key).is_none() || access.may_read(KeyRange::Single(key))
    });
    Some(restore)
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
