//! What the files of copies and overrides share.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, Name};
use cfgstore_client::trust;
use cfgstore_os::{StagedFile, open_without_waiting};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// JSON's escapes and encryption enlarge an environment.
pub const MAX_FILE_BYTES: u64 = 16 * MAX_ENVIRONMENT_BYTES as u64;

pub fn with_checksum(heading: &str, content: &impl Serialize) -> String {
    let json = serde_json::to_string(content).expect("strings and numbers are JSON");
    format!("{heading}\n{:08x}\n{json}\n", crc32c::crc32c(json.as_bytes()))
}

/// Reverses [`with_checksum`].
pub fn checked<T: DeserializeOwned>(heading: &str, bytes: &[u8]) -> Result<T, &'static str> {
    let mut lines = bytes.split(|it| *it == b'\n');
    let [first, checksum, json] = [(); 3].map(|()| lines.next().unwrap_or_default());
    if first != heading.as_bytes() {
        return Err("it is damaged, or of a newer version");
    }
    let is_whole = checksum == format!("{:08x}", crc32c::crc32c(json)).as_bytes();
    serde_json::from_slice(json)
        .ok()
        .filter(|_| is_whole)
        .ok_or("it is damaged")
}

/// No environment has a plus in its name.
pub fn name_of(environment: &Name) -> String {
    environment.as_str().replace('/', "+")
}

pub fn environment_of(name: &OsStr) -> Option<Name> {
    name.to_str()?.replace('+', "/").parse().ok()
}

/// No environment has this sign either, so an older server removes such a file instead of leaving it for good.
pub const DISPLACED_SUFFIX: &str = "@before-restore";

/// Returns the environment of a saved copy or of its displaced values.
pub fn owner_of(name: &OsStr) -> Option<Name> {
    let name = name.to_str()?;
    environment_of(name.strip_suffix(DISPLACED_SUFFIX).unwrap_or(name).as_ref())
}

pub fn environments_in(folder: &Path) -> Vec<Name> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|it| environment_of(&it.file_name())));
    names.sort();
    names
}

/// Returns `None` if the file is missing, or lies in a folder that is closed to this process.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match open_without_waiting(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !path.exists() => return Ok(None),
        opened => opened?,
    };
    trust::check(path)?;
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// The folder or the encryption decides who reads, so the file is open whatever the umask.
pub fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut staged = StagedFile::with_suffix(path, "~", 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    staged.file.write_all(content)?;
    staged.commit()
}

pub fn remove(path: &Path) -> io::Result<()> {
    sync_removal(path, fs::remove_file(path))
}

/// `cfgctl` and the server both remove what a user has lost, so the file or its folder may be gone at any step.
pub fn sync_removal(path: &Path, removed: io::Result<()>) -> io::Result<()> {
    match removed.and_then(|()| sync_parent(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir(path)?;
    open_folder(path)?.set_permissions(Permissions::from_mode(mode))?;
    sync_parent(path)
}

/// Opens the folder itself. The server's user may have put a link in its place.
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
        assert!(sync_removal(path, Ok(())).is_ok());
        assert!(sync_removal(path, Err(ErrorKind::PermissionDenied.into())).is_err());
    }
}
