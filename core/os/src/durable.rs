//! Atomic file writes that survive a power cut.
//!
//! The content goes into a temporary file, which is synced and then renamed over the target. Finally the folder is
//! synced. So a reader finds either the old content or all of the new one.
//!
//! The crate tempfile does not serve here, because it makes every path absolute. That fails if the user may not search a
//! parent of the working directory, as often after `sudo -u`.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use rustix::fs::{XattrFlags, fremovexattr, fsetxattr, getxattr, syncfs};

/// The extended attribute in which Linux keeps a file's access control list.
const ACL_XATTR: &str = "system.posix_acl_access";
const MAX_ACL_BYTES: usize = 64 << 10;
/// The most files that [`write_files`] syncs one by one. Each sync waits for the disk, so for more files it syncs their
/// whole file system once.
const MAX_INDIVIDUAL_SYNCS: usize = 256;

/// A temporary file that gets its real name once it is complete. Dropping it removes it.
pub struct StagedFile {
    /// Open for writing.
    pub file: File,
    paths: TempPath,
}

/// The two paths of a staged file. Dropping it removes the temporary file, unless that has been renamed.
struct TempPath {
    temporary: PathBuf,
    target: PathBuf,
    is_renamed: bool,
}

impl TempPath {
    fn rename(&mut self) -> io::Result<()> {
        fs::rename(&self.temporary, &self.target)?;
        self.is_renamed = true;
        Ok(())
    }
}

impl Drop for TempPath {
    fn drop(&mut self) {
        if !self.is_renamed {
            let _ = fs::remove_file(&self.temporary);
        }
    }
}

impl StagedFile {
    /// Stages a file that has only one writer. Its fixed temporary name lets the next write clean up after a crash.
    pub fn with_suffix(path: &Path, suffix: &str, mode: u32) -> io::Result<StagedFile> {
        let mut temporary = path.as_os_str().to_owned();
        temporary.push(suffix);
        StagedFile::create(temporary.into(), path, mode)
    }

    /// Stages a user's file, which keeps the owner, group, mode and ACL of the file that it replaces. If this process
    /// may not set the owner, the new file belongs to the process's user. If it may not set the group, the new group
    /// gets no more access than other users.
    ///
    /// `mode` applies if there is no old file. A `mode` without rights for other users, such as 0600, also marks the
    /// content as secret. A secret that replaces a file which is open to other users, such as 0644, gets 0600.
    pub fn new(path: &Path, mode: u32) -> io::Result<StagedFile> {
        let Some(old) = metadata_to_preserve(path) else {
            return StagedFile::with_unique_name(path, mode);
        };
        let staged = StagedFile::with_unique_name(path, 0o600)?;
        // The group and the owner are set separately, because this user may be allowed only the first. A refusal is no
        // error, and the permissions below allow for it.
        let _ = fchown(&staged.file, None, Some(old.gid()));
        let _ = fchown(&staged.file, Some(old.uid()), None);
        let keeps_group = staged.file.metadata()?.gid() == old.gid();

        let is_secret = mode & 0o007 == 0;
        let was_open_to_others = old.mode() & 0o007 != 0;
        if is_secret && was_open_to_others {
            return Ok(staged);
        }

        // Copy the ACL.
        let mut acl = vec![0; MAX_ACL_BYTES];
        match getxattr(path, ACL_XATTR, &mut acl[..]) {
            // The old file is not world-readable, and its group could not be kept. Its ACL would give the old group's
            // rights to the new group, so the file keeps the mode 0600.
            Ok(_) if !keeps_group && old.mode() & 0o004 == 0 => return Ok(staged),
            Ok(length) => fsetxattr(&staged.file, ACL_XATTR, &acl[..length], XattrFlags::empty())?,
            // The old file has no ACL, but the directory may have given the new one its default.
            Err(_) => _ = fremovexattr(&staged.file, ACL_XATTR),
        }

        // Copy the mode.
        let allowed = if keeps_group {
            0o777
        } else {
            // The group has changed, so both it and the others get only the rights that both had: 0664 becomes 0644,
            // and 0640 becomes 0600.
            let common = (old.mode() >> 3) & old.mode() & 0o007;
            0o700 | (common << 3) | common
        };
        staged
            .file
            .set_permissions(Permissions::from_mode(old.mode() & allowed))?;
        Ok(staged)
    }

    /// Stages a file under a unique temporary name. Unlike [`StagedFile::new`], it copies no owner or mode from an
    /// existing file, which another user may have planted.
    pub fn with_unique_name(path: &Path, mode: u32) -> io::Result<StagedFile> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let temporary = parent_dir(path).join(format!(".cfgstore-{}-{number}.tmp", std::process::id()));
        StagedFile::create(temporary, path, mode)
    }

    fn create(temporary: PathBuf, target: &Path, mode: u32) -> io::Result<StagedFile> {
        // A leftover could be a link, or have a wider mode. If it cannot be removed, creating the file fails.
        let _ = fs::remove_file(&temporary);
        Ok(StagedFile {
            file: File::options()
                .write(true)
                .create_new(true)
                .mode(mode)
                .open(&temporary)?,
            paths: TempPath {
                temporary,
                target: target.to_owned(),
                is_renamed: false,
            },
        })
    }

    /// Returns where the content is until it is committed.
    pub fn temporary_path(&self) -> &Path {
        &self.paths.temporary
    }

    /// Durably creates or replaces the file.
    pub fn commit(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        self.paths.rename()?;
        sync_dir(parent_dir(&self.paths.target))
    }

    /// Like [`StagedFile::commit`], but fails with [`ErrorKind::AlreadyExists`] instead of replacing a file.
    pub fn commit_new(mut self) -> io::Result<()> {
        self.file.sync_all()?;
        // Unlike a rename, a hard link fails if the target exists.
        match fs::hard_link(&self.paths.temporary, &self.paths.target) {
            Ok(()) => fs::remove_file(&self.paths.temporary)?,
            Err(error) if error.kind() == ErrorKind::AlreadyExists => return Err(error),
            // Some file systems have no hard links. The fallback is a rename, which does not check for an existing
            // file.
            Err(_) => self.paths.rename()?,
        }
        sync_dir(parent_dir(&self.paths.target))
    }
}

/// Returns the metadata of the file at `path`, if a replacement should keep its owner and permissions.
fn metadata_to_preserve(path: &Path) -> Option<Metadata> {
    let owner = fs::symlink_metadata(path).ok()?.uid();
    let dir = fs::metadata(parent_dir(path)).ok()?;
    // In a world-writable directory such as /tmp, anybody could have planted the file in order to own its replacement.
    // There, only a file of this user or of the directory's owner is trusted.
    let is_trusted = dir.mode() & 0o002 == 0 || [dir.uid(), crate::effective_user_id()].contains(&owner);
    fs::metadata(path).ok().filter(|old| is_trusted && old.is_file())
}

/// Writes each path with its content and mode, as [`StagedFile::new`] describes. An error comes with its path.
///
/// No file is replaced until all are on disk, so a full disk does not leave a new key beside an old certificate.
pub fn write_files<'a>(
    files: impl IntoIterator<Item = (&'a Path, &'a [u8], u32)>,
) -> Result<(), (&'a Path, io::Error)> {
    let files = files.into_iter();
    let is_bulk = files.size_hint().0 > MAX_INDIVIDUAL_SYNCS;

    // Write all temporary files, and flush them.
    let mut staged = Vec::new();
    // For a bulk write, this holds one open file on each device, through which `syncfs` flushes that device.
    let mut file_systems = BTreeMap::new();
    for (path, content, mode) in files {
        let mut stage = || {
            let StagedFile { mut file, paths } = StagedFile::new(path, mode)?;
            file.write_all(content)?;
            if is_bulk {
                file_systems.entry(file.metadata()?.dev()).or_insert((path, file));
            } else {
                file.sync_all()?;
            }
            Ok(paths)
        };
        staged.push((path, stage().map_err(|error| (path, error))?));
    }
    for (path, file) in file_systems.into_values() {
        syncfs(file).map_err(|error| (path, error.into()))?;
    }

    // Give them their names, and flush their folders.
    for (path, paths) in &mut staged {
        paths.rename().map_err(|error| (*path, error))?;
    }
    staged.dedup_by_key(|(path, _)| parent_dir(path));
    for (path, _) in staged {
        sync_dir(parent_dir(path)).map_err(|error| (path, error))?;
    }
    Ok(())
}

/// Durably creates or replaces one of a server's own files.
pub fn replace_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let mut staged = StagedFile::with_suffix(path, ".new", mode)?;
    staged.file.write_all(content)?;
    staged.commit()
}

/// Like [`replace_file`], for a file that every user can read at every moment, whatever the umask is.
pub fn replace_public_file(path: &Path, content: &[u8]) -> io::Result<()> {
    // Some files are named after an environment, whose name may end in `.new`.
    let mut staged = StagedFile::with_suffix(path, "~", 0o644)?;
    staged.file.set_permissions(Permissions::from_mode(0o644))?;
    staged.file.write_all(content)?;
    staged.commit()
}

/// Durably creates a directory and its missing parents.
pub fn create_dirs(dir: &Path, mode: u32) -> io::Result<()> {
    let missing = Vec::from_iter(dir.ancestors().take_while(|dir| !dir.exists()));
    DirBuilder::new().recursive(true).mode(mode).create(dir)?;
    missing.into_iter().try_for_each(|dir| sync_dir(parent_dir(dir)))
}

/// Returns the folder of a path, which is `.` for a bare file name.
fn parent_dir(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    match File::open(dir).and_then(|dir| dir.sync_all()) {
        // A write-only directory cannot be opened, and some shared folders cannot sync one.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::PermissionDenied | ErrorKind::InvalidInput
            ) =>
        {
            Ok(())
        }
        synced => synced,
    }
}
