//! Describes a store's restores to its hosts.

use std::iter::successors;

use cfgstore_client::environment::Name;
use cfgstore_client::redaction::RedactionNote;
use cfgstore_common::namespace::REDACTION_KEY;
use cfgstore_proto::cfgstore::v1::{Restore, RestoreRecord, RestoredBackup, RevokedKeys};
use cfgstore_store::{Caller, KeyRange, RoleRevocation, State};

/// Describes the restores from which a store comes, for the host with this `user`, whose access rules have these `roles`.
/// A member's own host may have no user. Returns `None` if there was no restore.
pub fn last_restore(state: &State, cluster_id: u64, user: Option<&str>, roles: &[String]) -> Option<Restore> {
    let last = state.ancestors().last()?;
    let backups = state.ancestors().iter().map(|ancestor| RestoredBackup {
        cluster_id: ancestor.cluster_id,
        revision: ancestor.revision,
    });
    let to_record = |(scope, revision)| RestoreRecord { scope, revision };
    let revoked = user.map(|user| state.revoked_environments(user));
    let mut of_roles = state.role_revocations();
    of_roles.retain(|(it, _)| roles.contains(&it.role) && (it.user.is_empty() || user == Some(&it.user)));
    Some(Restore {
        revoked_from_roles: of_roles
            .into_iter()
            .map(|(it, revision)| to_wire(it, revision))
            .collect(),
        cluster_id,
        backups: backups.collect(),
        has_later_redaction: has_requested_redaction(state, last.revision),
        released: state.released_variables().into_iter().map(to_record).collect(),
        revoked: revoked.into_iter().flatten().map(to_record).collect(),
    })
}

fn to_wire(revocation: RoleRevocation, revision: i64) -> RevokedKeys {
    RevokedKeys {
        role: revocation.role,
        key: revocation.key,
        range_end: revocation.range_end,
        revision,
    }
}

/// Like [`last_restore`], for an agent. It learns of no environment or variable that it may not read.
pub fn last_restore_for(
    state: &State,
    cluster_id: u64,
    caller: &Caller,
    roles: &[String],
) -> Option<Restore> {
    let mut restore = last_restore(state, cluster_id, caller.user.as_deref(), roles)?;
    let access = state.auth().access(caller).ok()?;
    restore.released.retain(|record| {
        let key = record.scope.as_bytes();
        Name::of_key(key).is_none() || access.may_read(KeyRange::Single(key))
    });
    for revoked in &mut restore.revoked_from_roles {
        if !access.is_root() && !access.has_role(&revoked.role) {
            *revoked = to_wire(RoleRevocation::of_role(&revoked.role, None), revoked.revision);
        }
    }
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
