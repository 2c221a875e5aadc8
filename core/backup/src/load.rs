//! Loads the backup or snapshot that a user has chosen, and refuses a [substitute](crate::substitute).

use std::fs::File;
use std::path::Path;

use cfgstore_etcd_snapshot::{Loaded, SnapshotError};
use cfgstore_replica::StoredMember;

use crate::substitute::{is_named_as_snapshot, refuse_substitute};
use crate::{Keys, Manifest, OpenError, StoreOverview, open_file};

/// The content of a backup or a snapshot.
pub struct LoadedBackup {
    /// The facts beside the store.
    pub manifest: Manifest,
    /// The store.
    pub loaded: Loaded,
    /// Whether the file is unsealed, and only the operator can tell that it should not be. Somebody without a master key
    /// expects no seal, and neither does somebody who names a snapshot.
    pub may_be_substitute: bool,
    /// This machine's store, if it had to be read. [`Present::find`](crate::Present::find) takes it.
    pub own_store: Option<StoredMember>,
}

/// Like [`load_file`], with the directory for temporary files.
pub fn load(
    path: &Path,
    skip_hash_check: bool,
    keys: &Keys,
    host: Option<&StoreOverview>,
) -> Result<LoadedBackup, OpenError> {
    let file = File::open(path).map_err(SnapshotError::io(path))?;
    load_file(
        file,
        path,
        &cfgstore_os::scratch_dir(),
        skip_hash_check,
        keys,
        host,
    )
}

/// [Opens](open_file) a file and loads its store. Fails if it is unsealed, but should be sealed, as far as the file, its
/// folder, and the store and backups of `host` show.
pub fn load_file(
    file: File,
    path: &Path,
    scratch_dir: &Path,
    skip_hash_check: bool,
    keys: &Keys,
    host: Option<&StoreOverview>,
) -> Result<LoadedBackup, OpenError> {
    let masters = keys.all();
    let (manifest, snapshot) = open_file(file, path, scratch_dir, skip_hash_check, &masters)?;
    let loaded = snapshot.load()?;
    drop(snapshot);

    let own_store = refuse_substitute(&manifest, &loaded, path, host)?;
    Ok(LoadedBackup {
        may_be_substitute: !manifest.is_sealed && !masters.is_empty() && !is_named_as_snapshot(path),
        manifest,
        loaded,
        own_store,
    })
}
