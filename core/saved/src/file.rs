//! What the files of copies and overrides share.

use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, Name};
use cfgstore_client::trust;
use cfgstore_os::StagedFile;

/// JSON's escapes and encryption enlarge an environment.
const MAX_FILE_BYTES: u64 = 16 * MAX_ENVIRONMENT_BYTES as u64;

/// No environment has a plus in its name.
pub fn name_of(environment: &Name) -> String {
    environment.as_str().replace('/', "+")
}

pub fn environment_of(name: &OsStr) -> Option<Name> {
    name.to_str()?.replace('+', "/").parse().ok()
}

pub fn environments_in(folder: &Path) -> Vec<Name> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    let mut names = Vec::from_iter(entries.filter_map(|it| environment_of(&it.file_name())));
    names.sort();
    names
}

/// Returns `None` if the file is missing, or lies in a folder that is closed to this process.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let file = match File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(path)
    {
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
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_parent(path)),
    }
}

pub fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir(path)?;
    fs::set_permissions(path, Permissions::from_mode(mode))?;
    sync_parent(path)
}

pub fn sync_parent(path: &Path) -> io::Result<()> {
    File::open(path.with_file_name("."))?.sync_all()
}
