//! Lets root change a file in a folder that another user could replace with a symbolic link.

use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};

/// Calls `change` with a path that stays in the folder of `real`. It fails if a symbolic link leads to that folder.
pub fn change<T>(real: &Path, change: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
    let (folder, name) = real
        .parent()
        .zip(real.file_name())
        .ok_or(io::ErrorKind::InvalidInput)?;
    let opened = rustix::fs::open(folder, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let pinned = PathBuf::from(format!("/proc/self/fd/{}", opened.as_raw_fd()));
    if pinned.read_link()? != folder {
        return Err(io::Error::other("its folder was moved meanwhile"));
    }
    change(&pinned.join(name))
}
