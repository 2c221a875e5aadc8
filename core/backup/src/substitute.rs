//! Refuses an unsealed file that stands in the place of a sealed backup.
//!
//! Anybody can write an unsealed file, and earlier backups must stay usable. But a store never returns to unsealed
//! backups, so a file is refused if its store is known to have been sealing at the time that the file claims.

use std::fs::File;
use std::path::Path;

use cfgstore_client::seal::master::SEALING_CHECK_KEY;
use cfgstore_etcd_snapshot::Loaded;
use cfgstore_replica::StoredMember;
use cfgstore_store::State;

use crate::present::read_own_member;
use crate::{Backup, Manifest, OpenError, StoreOverview, list_backups, parse_backup_path, sealed};

/// Returns whether the file's name says that it is a snapshot, of which nobody expects a seal.
pub(crate) fn is_named_as_snapshot(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "db")
}

/// Fails if the file at `path` is unsealed, but should be sealed. The evidence comes from its own content, from the
/// backups beside it, and from the store and the backups of `host`. Returns that store, if it was read.
pub(crate) fn refuse_substitute(
    manifest: &Manifest,
    loaded: &Loaded,
    path: &Path,
    host: Option<&StoreOverview>,
) -> Result<Option<StoredMember>, OpenError> {
    let is_named_as_backup = path.extension().is_some_and(|extension| extension == "gz");
    if manifest.is_sealed || is_named_as_snapshot(path) || (manifest.is_snapshot && !is_named_as_backup) {
        return Ok(None);
    }

    let state = loaded.store.state();
    let content = Backup {
        file: path.to_owned(),
        time_ms: manifest.time_ms,
        store: format!("{:x}", loaded.source.cluster_id),
        kind: String::new(),
    };
    // The name of a file and its content each claim a store and a time.
    let claims = Vec::from_iter(parse_backup_path(path.to_owned()).into_iter().chain([content]));
    let mut folders = vec![std::path::absolute(path).unwrap_or_default().with_file_name("")];
    folders.extend(host.map(|host| host.backup_dir.clone()));
    let own_store = host.and_then(|host| read_own_member(host).ok()?);
    let should_be_sealed = sealing_revision(&state).is_some()
        || folders
            .iter()
            .any(|folder| has_earlier_sealed_backup(folder, &claims))
        || own_store
            .as_ref()
            .is_some_and(|member| was_sealing(member, &claims, state.revision()));
    if should_be_sealed {
        return Err(OpenError::Substitute {
            path: path.to_owned(),
        });
    }
    Ok(own_store)
}

/// Returns the revision since which a store seals its backups.
pub(crate) fn sealing_revision(state: &State) -> Option<i64> {
    let key = SEALING_CHECK_KEY.as_bytes();
    let record = state.get(key).filter(|_| state.is_server_key(key))?;
    Some(record.create_revision())
}

/// Returns whether a folder has a sealed backup of a claimed store that is no later than the claimed time.
fn has_earlier_sealed_backup(folder: &Path, claims: &[Backup]) -> bool {
    list_backups(folder).unwrap_or_default().iter().any(|other| {
        let follows = |claim: &Backup| other.store == claim.store && other.time_ms <= claim.time_ms;
        claims.iter().any(follows)
            && File::open(&other.file).is_ok_and(|opened| sealed::is_sealed(&opened).unwrap_or(false))
    })
}

/// Returns whether the member's store is a claimed one, and was sealing at the claimed time or at `revision`.
fn was_sealing(member: &StoredMember, claims: &[Backup], revision: i64) -> bool {
    let Some(since) = sealing_revision(&member.state) else {
        return false;
    };
    // If the history has lost that change, a later one gives a safe bound.
    let first_change = member.state.logged_changes_after((since - 1, u32::MAX)).next();
    let since_ms = first_change.map_or(i64::MAX, |change| change.commit.time_unix_ms);

    let store = format!("{:x}", member.cluster_id);
    claims
        .iter()
        .any(|claim| claim.store == store && (revision >= since || claim.time_ms > since_ms))
}
