//! Gives a new member the folder for its backups.

use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;
use std::{fs, io};

const STANDARD_DATA_DIR: &str = "/var/lib/cfgstore";

/// Creates the backup folder for the owner of the store, if root runs the command. A member (a server with a replica of
/// the store) takes backups, but may run as a web server's user, who cannot create that folder.
///
/// This is done only for the standard data directory. Only root can write to the parents of that directory and of its
/// backup folder, so no user can redirect this with a symbolic link. An error is ignored, because the member later
/// reports an unusable folder itself.
pub fn create_for_store_owner(data_dir: &Path) {
    if cfgstore_os::effective_user_id() == 0 && data_dir == Path::new(STANDARD_DATA_DIR) {
        let _ = create_and_chown(data_dir, &cfgstore_backup::default_dir(data_dir));
    }
}

/// Creates `folder` if necessary, and gives it to the owner of `data_dir`.
fn create_and_chown(data_dir: &Path, folder: &Path) -> io::Result<()> {
    let store = data_dir.metadata()?;
    if store.uid() == 0 {
        return Ok(());
    }
    if !folder.exists() {
        cfgstore_os::create_dirs(folder.parent().unwrap_or(folder), 0o755)?;
        cfgstore_os::create_dirs(folder, 0o700)?;
    }

    // Only an empty folder of root's changes its owner: a new one, or the one that `make install` has created.
    let found = folder.symlink_metadata()?;
    if found.is_dir() && found.uid() == 0 && fs::read_dir(folder)?.next().is_none() {
        fs::set_permissions(folder, fs::Permissions::from_mode(0o700))?;
        lchown(folder, Some(store.uid()), Some(store.gid()))?;
    }
    Ok(())
}
