//! The *virtual folder*, into which Laravel's `config:cache` writes. Its files are anonymous files in memory.
//!
//! Only this process has them, and they end with the request, or with the process if that is killed. A folder in
//! `/dev/shm` would keep the secrets after a kill, lie outside of `open_basedir`, and could be missing or full.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Seek};
use std::path::{Path, PathBuf};

use rustix::fs::{MemfdFlags, memfd_create};

/// Laravel needs two files: the cache, and a temporary one.
const MAX_FILES: usize = 16;

/// The files that the running request has written, by their paths.
#[derive(Default)]
pub struct VirtualFolder(RefCell<Vec<(PathBuf, File)>>);

impl VirtualFolder {
    /// Opens a file with a mode of `fopen()`. The handles of one file share their position.
    pub fn open(&self, path: &Path, mode: &[u8]) -> io::Result<File> {
        let mut file = match self.find(path)? {
            Some(_) if mode.starts_with(b"x") => return Err(io::Error::from_raw_os_error(libc::EEXIST)),
            Some(file) => file,
            None if mode.starts_with(b"r") => return Err(io::Error::from_raw_os_error(libc::ENOENT)),
            None => self.create(path)?,
        };
        if mode.starts_with(b"w") {
            file.set_len(0)?;
        }
        file.rewind()?;
        Ok(file)
    }

    /// Creates an empty file with a new name, as `tempnam()` does, and returns its path.
    pub fn create_temporary(&self, folder: &Path) -> io::Result<PathBuf> {
        let mut number = 0;
        loop {
            let path = folder.join(format!("temporary{number}"));
            if self.find(&path)?.is_none() {
                self.create(&path)?;
                return Ok(path);
            }
            number += 1;
        }
    }

    /// Takes a file out of the folder.
    pub fn remove(&self, path: &Path) -> Option<File> {
        let mut files = self.0.borrow_mut();
        let position = files.iter().position(|(known, _)| known == path)?;
        let (_, file) = files.swap_remove(position);
        Some(file)
    }

    #[inline]
    pub fn clear(&self) {
        self.0.borrow_mut().clear();
    }

    fn find(&self, path: &Path) -> io::Result<Option<File>> {
        let files = self.0.borrow();
        let found = files.iter().find(|(known, _)| known == path);
        found.map(|(_, file)| file.try_clone()).transpose()
    }

    fn create(&self, path: &Path) -> io::Result<File> {
        let mut files = self.0.borrow_mut();
        if files.len() >= MAX_FILES {
            return Err(io::Error::from_raw_os_error(libc::ENOSPC));
        }
        let file = File::from(memfd_create("cfgstore", MemfdFlags::CLOEXEC)?);
        files.push((path.into(), file.try_clone()?));
        Ok(file)
    }
}
