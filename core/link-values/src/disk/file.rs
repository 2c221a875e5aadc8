//! Names, reads and writes the files of copies and overrides.
//!
//! These files must survive a crash, and root handles them in folders that belong to the server's user. So each change
//! is synced.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, Name};
use cfgstore_client::trust;
use cfgstore_os::open_nonblocking;

use super::Purpose;

/// The most bytes that are read from a file. This is well above the size limit of an environment, because JSON's
/// escapes and encryption enlarge the values.
pub const MAX_FILE_BYTES: u64 = 16 * MAX_ENVIRONMENT_BYTES as u64;

/// Returns the name of an environment's file, such as `shop+prod`. No environment has a plus in its own name.
pub fn to_file_name(environment: &Name) -> String {
    environment.as_str().replace('/', "+")
}

/// Reverses [`to_file_name`].
pub fn parse_file_name(name: &OsStr) -> Option<Name> {
    name.to_str()?.replace('+', "/").parse().ok()
}

/// Returns the environment to which a file belongs, with or without the suffix of a [`Purpose`].
pub fn environment_of_any_file(name: &OsStr) -> Option<Name> {
    let name = name.to_str()?;
    let mut suffixes = Purpose::ALL.into_iter().filter_map(Purpose::suffix);
    let stem = suffixes.find_map(|suffix| name.strip_suffix(suffix));
    parse_file_name(stem.unwrap_or(name).as_ref())
}

/// Lists the environments that have a file in a folder.
pub fn list_environments(folder: &Path) -> Vec<Name> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|entry| parse_file_name(&entry.file_name())));
    names.sort();
    names
}

/// Reads a file, and fails if an untrusted user could have changed it. Returns `None` if the file is missing,
/// or lies in a folder that is closed to this process.
pub fn read_trusted(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match open_nonblocking(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        // `exists` is false if the folder is closed. A file that is visible but unreadable stays an error.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !path.exists() => return Ok(None),
        opened => opened?,
    };
    trust::check(path)?;
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Durably removes a file. A missing file is no error.
pub fn remove_durably(path: &Path) -> io::Result<()> {
    sync_after_removal(path, fs::remove_file(path))
}

/// Syncs the parent folder after an attempt to remove `path`, whose result is `removed`. "Not found" counts as success,
/// because `cfgctl` and the server may both be removing the files of a user who has lost access.
pub fn sync_after_removal(path: &Path, removed: io::Result<()>) -> io::Result<()> {
    match removed.and_then(|()| sync_parent(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Durably creates a folder with exactly this mode, whatever the umask. An existing folder stays as it is.
pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir(path)?;
    open_folder(path)?.set_permissions(Permissions::from_mode(mode))?;
    sync_parent(path)
}

/// Opens the folder itself, and follows no symbolic link. The server's user may have put one in its place.
pub fn open_folder(path: &Path) -> io::Result<File> {
    File::options()
        .read(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_DIRECTORY)
        .open(path)
}

fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_succeeds_if_the_folder_goes_before_its_sync() {
        let path = Path::new("/nonexistent/shop+prod");
        assert!(sync_after_removal(path, Ok(())).is_ok());
        assert!(sync_after_removal(path, Err(ErrorKind::PermissionDenied.into())).is_err());
    }
}
