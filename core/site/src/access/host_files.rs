//! Reads and writes the files that only the administrator or the server controls.
//!
//! The main one is the *file of links*, each of whose lines gives an environment's variables to the PHP scripts in a
//! directory. Every change replaces a file atomically, through a temporary one.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::Path;

use cfgstore_client::host::HostPaths;
use cfgstore_links::file;
use cfgstore_os::{StagedFile, create_dirs, effective_user_id};
use rustix::fs::{FlockOperation, flock};

use super::account::Account;

/// Returns the text of the file of links. It is empty if that is missing.
pub fn read_links_file() -> cfgstore_client::Result<String> {
    file::read(&file::path())
}

/// Takes the exclusive lock for changing the file of links, and waits if another command holds it. Closing the returned
/// file releases the lock.
pub fn lock_links_file() -> io::Result<File> {
    let path = file::path();
    let folder = path.parent().unwrap_or(Path::new("/"));
    if !folder.exists() {
        create_dirs(folder, 0o755)?;
        // The umask may have narrowed the mode, but every user's PHP must reach the folder.
        fs::set_permissions(folder, Permissions::from_mode(0o755))?;
    }

    let mut options = File::options();
    options.append(true).create(true).mode(0o600);
    let lock = options.open(path.with_extension("lock"))?;
    flock(&lock, FlockOperation::LockExclusive)?;
    Ok(lock)
}

/// Reads a file that only the administrator can change. Other modules may not call `fs::read` themselves.
pub fn read_trusted_file(path: &Path) -> io::Result<Vec<u8>> {
    fs::read(path)
}

/// Replaces a file that every user's PHP reads, whatever the administrator's umask.
pub fn write_world_readable(path: &Path, content: &str) -> io::Result<()> {
    let mut staged = StagedFile::with_suffix(path, ".tmp", 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    staged.file.write_all(content.as_bytes())?;
    staged.commit()
}

/// Replaces a file that only the server's user reads.
pub fn write_for_server(path: &Path, server_user: u32, content: &str) -> io::Result<()> {
    let mut staged = StagedFile::with_suffix(path, ".tmp", 0o600)?;
    fchown(&staged.file, Some(server_user), None)?;
    staged.file.write_all(content.as_bytes())?;
    staged.commit()
}

/// Runs a `change` of the data directory with the rights of the server's user, and not as root. That user may also run
/// a site, and could have put a symbolic link into the directory.
pub fn run_as_server_user(
    paths: &HostPaths,
    change: impl FnOnce() -> io::Result<()> + Send + 'static,
) -> io::Result<()> {
    // The owner of the server's lock file is the server's user. A caller other than root just uses its own rights.
    match paths.lock().symlink_metadata() {
        Ok(lock) if effective_user_id() == 0 => Account::with_id(lock.uid()).run_as_user(change)?,
        _ => change(),
    }
}
