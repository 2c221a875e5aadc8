//! Gives a new member the folder for its backups.

use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;
use std::{fs, io};

const HOST_STORE: &str = "/var/lib/cfgstore";

/// A member takes backups, but the user of a web server cannot create their folder. So root does that, or hands over
/// the empty one that `make install` has left before the store had an owner.
///
/// This is done only for the host's standard data directory: root alone may write above its two folders, so no user can redirect this. After a
/// failure, the member reports the folder itself.
pub fn prepare(data_dir: &Path) {
    if cfgstore_os::effective_user_id() == 0 && data_dir == Path::new(HOST_STORE) {
        let _ = give_to_owner_of(data_dir, &cfgstore_backup::default_dir(data_dir));
    }
}

fn give_to_owner_of(data_dir: &Path, folder: &Path) -> io::Result<()> {
    let store = data_dir.metadata()?;
    if store.uid() == 0 {
        return Ok(());
    }
    if !folder.exists() {
        cfgstore_os::create_dirs(folder.parent().unwrap_or(folder), 0o755)?;
        cfgstore_os::create_dirs(folder, 0o700)?;
    }

    let found = folder.symlink_metadata()?;
    if found.is_dir() && found.uid() == 0 && fs::read_dir(folder)?.next().is_none() {
        lchown(folder, Some(store.uid()), Some(store.gid()))?;
    }
    Ok(())
}
