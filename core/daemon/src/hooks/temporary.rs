//! Gives the commands that the server runs, such as its hooks, a place for temporary files where `/tmp` is read-only.
//!
//! That is so in our systemd units and in many pods. systemd's `PrivateTmp=` is no remedy, because it would hide the
//! host's files and sockets in `/tmp` from the commands that use them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Once, OnceLock};

use cfgstore_os::data_dir::HOOK_TMP;
use rustix::fs::{Access, access};

use super::LOG;

const TMPDIR_VARIABLE: &str = "TMPDIR";

/// The directory for temporary files. It stays unset if `TMPDIR` is set already or `/tmp` is writable.
static TEMP_DIR: OnceLock<PathBuf> = OnceLock::new();

/// Decides whether the commands of this process need a directory. It changes no file.
pub(crate) fn choose_temp_dir(data_dir: &Path) {
    if std::env::var_os(TMPDIR_VARIABLE).is_none()
        && access("/tmp", Access::WRITE_OK).is_err()
        && let Ok(directory) = std::path::absolute(data_dir.join(HOOK_TMP))
    {
        TEMP_DIR.get_or_init(|| directory);
    }
}

/// Sets `TMPDIR` for a command, if a directory was chosen. The first call deletes the files that the commands of an
/// earlier server have left there.
pub(super) fn set_temp_dir(command: &mut Command) {
    static CLEARED: Once = Once::new();
    let Some(directory) = TEMP_DIR.get() else { return };
    CLEARED.call_once(|| drop(std::fs::remove_dir_all(directory)));
    if let Err(error) = cfgstore_os::create_dirs(directory, 0o700) {
        tracing::warn!(target: LOG, directory = %directory.display(), %error, "cannot create the directory for temporary files");
        return;
    }
    command.env(TMPDIR_VARIABLE, directory);
}
