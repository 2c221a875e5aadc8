//! Changes a site's files as root. The site's user could swap a folder for a symbolic link, and so direct the change
//! elsewhere. So each call takes a *real* path, whose symbolic links have been resolved, and fails if a part of it has
//! become a symbolic link.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};

use cfgstore_client::cause;
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_os::StagedFile;
use rustix::fs::{Mode, OFlags};

use super::reader::{SiteFile, open_without_symlinks, read_at_most};

/// Replaces a file, unless it has changed since it was read. It keeps its owner and its modes.
pub fn replace_if_unchanged(old: &SiteFile, content: &[u8]) -> io::Result<()> {
    with_pinned_folder(&old.real, |path| {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let current_file = File::from(rustix::fs::open(path, flags, Mode::empty())?);
        let mut staged = StagedFile::new(path, 0o644)?;

        // The staged file is the temporary file that will replace the old one. It has got the old file's owner only if
        // this process was allowed to set that.
        let old_metadata = current_file.metadata()?;
        let new_metadata = staged.file.metadata()?;
        if (old_metadata.uid(), old_metadata.gid()) != (new_metadata.uid(), new_metadata.gid()) {
            return Err(io::Error::other(
                cause!("it would lose its owner").hint("use sudo"),
            ));
        }
        if !read_at_most(current_file, old.bytes.len()).is_ok_and(|bytes| bytes == old.bytes) {
            return Err(io::Error::other("it was changed meanwhile"));
        }

        staged.file.write_all(content)?;
        staged.commit()
    })
}

pub fn remove_file(real: &Path) -> io::Result<()> {
    with_pinned_folder(real, |path| fs::remove_file(path))
}

/// Creates an empty file for the owner of its folder, unless it exists.
pub fn create_if_missing(real: &Path) -> io::Result<()> {
    with_pinned_folder(real, |path| match File::create_new(path) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        file => {
            // Give the file to the folder's owner, because a deployment that runs `chmod` on the whole folder would
            // fail at a file of root's. The file serves its purpose with any owner, so an error is ignored.
            let folder = path.with_file_name(".").metadata()?;
            let _ = fchown(file?, Some(folder.uid()), Some(folder.gid()));
            Ok(())
        }
    })
}

/// Opens the folder of `real`, and calls `change` with a path of the form `/proc/self/fd/N/name`. That path stays in
/// the opened folder, whatever happens to the folders above it.
fn with_pinned_folder<T>(real: &Path, change: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (folder, name) = real
        .parent()
        .zip(real.file_name())
        .ok_or(ErrorKind::InvalidInput)?;
    let opened =
        open_without_symlinks(folder, OFlags::PATH | OFlags::DIRECTORY).map_err(|error| {
            match error.kind() {
                ErrorKind::NotADirectory => io::Error::other("its folder was moved meanwhile"),
                _ => error,
            }
        })?;
    change(&PathBuf::from(format!("/proc/self/fd/{}", opened.as_raw_fd())).join(name))
}

/// Creates a file for this user alone. It fails if one exists.
pub fn create_private(real: &Path, content: &[u8]) -> io::Result<()> {
    with_pinned_folder(real, |path| {
        let mut staged = StagedFile::with_unique_name(path, 0o600)?;
        staged.file.write_all(content)?;
        staged.commit_new()
    })
}

/// Creates an empty file that belongs to the owner of its folder. An access control list lets the `readers` read it
/// too, and nobody else. It fails if the file exists.
pub fn create_for_readers(real: &Path, readers: &BTreeSet<u32>) -> io::Result<()> {
    with_pinned_folder(real, |path| {
        let staged = StagedFile::with_unique_name(path, 0o600)?;
        let folder = path.with_file_name(".").metadata()?;
        fchown(&staged.file, Some(folder.uid()), Some(folder.gid()))?;

        let others = Vec::from_iter(readers.iter().filter(|user| **user != folder.uid()));
        if !others.is_empty() {
            // The list is set through the descriptor, because the site could put a symbolic link in the place of the
            // file's name.
            let opened = PathBuf::from(format!("/proc/self/fd/{}", staged.file.as_raw_fd()));
            acl::grant(
                &opened,
                others.into_iter().map(|user| Grantee::User(*user)),
                acl::READ,
            )?;
        }
        staged.commit_new()
    })
}

/// Replaces a file atomically, without checking its old content. [`StagedFile::new`] describes its owner and mode.
pub fn overwrite(real: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    with_pinned_folder(real, |path| {
        let mut staged = StagedFile::new(path, mode)?;
        staged.file.write_all(content)?;
        staged.commit()
    })
}
