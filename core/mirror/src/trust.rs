//! Opens a mirror's files only if no user other than its publisher can modify them.
//!
//! These checks cover the mirror's own directory and files, which the soundness of the mappings depends on.
//! The client core's `trust` module separately checks the directories above it.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::ReadError;

/// Group and others.
const WRITABLE_BY_OTHERS: u32 = 0o022;
const WORLD_WRITABLE: u32 = 0o002;

fn untrusted(path: &Path, why: &'static str) -> ReadError {
    ReadError::Untrusted {
        path: path.to_path_buf(),
        why,
    }
}

/// A mirror's directory, with links resolved.
#[derive(Clone, Debug)]
pub(crate) struct Directory {
    pub path: PathBuf,
    /// All files inside must belong to this user.
    pub owner: u32,
}

impl Directory {
    /// Resolves `path` and checks that only the directory's owner can write to it. If `path` is a link, it
    /// must have the same owner. A link owned by root may also point to another user's directory, unless that
    /// is inside a world-writable one.
    pub(crate) fn resolve(path: &Path) -> Result<Directory, ReadError> {
        let fail = |error| ReadError::io(path, "stat", error);
        let link = std::fs::symlink_metadata(path).map_err(fail)?;
        let resolved = std::fs::canonicalize(path).map_err(fail)?;
        let directory = std::fs::metadata(&resolved).map_err(fail)?;
        if !directory.is_dir() {
            return Err(ReadError::NotFound {
                path: path.to_path_buf(),
            });
        }
        if directory.mode() & WRITABLE_BY_OTHERS != 0 {
            return Err(untrusted(
                &resolved,
                "users other than its owner may write to the directory",
            ));
        }
        if link.is_symlink() && link.uid() != directory.uid() {
            let parent_is_world_writable = || {
                let parent = resolved.parent().map(std::fs::metadata);
                !parent.is_some_and(|parent| parent.is_ok_and(|parent| parent.mode() & WORLD_WRITABLE == 0))
            };
            if link.uid() != 0 || parent_is_world_writable() {
                return Err(untrusted(
                    path,
                    "the link and the directory it leads to have different owners",
                ));
            }
        }
        Ok(Directory {
            path: resolved,
            owner: directory.uid(),
        })
    }
}

/// Opens a regular file for reading if only its owner can write to it. Never follows a link or blocks on a
/// pipe.
pub(crate) fn open_file(path: &Path, owner: Option<u32>) -> Result<(File, Metadata), ReadError> {
    open(OpenOptions::new().read(true), path, owner)
}

/// Like [`open_file`], but also opens the file for writing.
pub(crate) fn open_file_writable(path: &Path, owner: u32) -> Result<(File, Metadata), ReadError> {
    open(OpenOptions::new().read(true).write(true), path, Some(owner))
}

fn open(options: &mut OpenOptions, path: &Path, owner: Option<u32>) -> Result<(File, Metadata), ReadError> {
    let opened = options
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path);
    let file = opened.map_err(|error| match error.raw_os_error() {
        Some(libc::ELOOP) => untrusted(path, "it is a symbolic link"),
        // A socket or a device without driver.
        Some(libc::ENXIO | libc::EISDIR) => untrusted(path, "it is not a regular file"),
        _ => ReadError::io(path, "open", error),
    })?;
    let metadata = file
        .metadata()
        .map_err(|error| ReadError::io(path, "stat", error))?;
    if !metadata.is_file() {
        return Err(untrusted(path, "it is not a regular file"));
    }
    if metadata.mode() & WRITABLE_BY_OTHERS != 0 {
        return Err(untrusted(
            path,
            "users other than its owner may write to the file",
        ));
    }
    if owner.is_some_and(|owner| owner != metadata.uid()) {
        return Err(untrusted(path, "its owner is not the directory's owner"));
    }
    Ok((file, metadata))
}

pub(crate) fn mappable_size(path: &Path, metadata: &Metadata) -> Result<usize, ReadError> {
    usize::try_from(metadata.len())
        .map_err(|_| ReadError::io(path, "map", io::Error::from(io::ErrorKind::FileTooLarge)))
}
