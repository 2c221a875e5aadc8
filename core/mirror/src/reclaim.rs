//! Frees the memory of a mirror's outdated files that idle readers still have mapped. A mirror is the host's copy of
//! the store in shared memory. `core/mirror/formats/mirror.md` specifies the protocol, and [`crate::hold`] is the
//! readers' side.
//!
//! A file has two names. A reader that opens the second one takes a *hold* (a read lock) while it reads. A reader that
//! opens the first one may read without a hold, so inotify reports such opens, and that file is never freed. Once a
//! file has lost both
//! names and has no hold, it is marked in its first byte and truncated.
//!
//! Whatever fails here, the file merely lives until its last mapping ends.

use std::fs::File;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use rustix::fs::inotify;
use rustix::io::Errno;

use crate::directory::{TMPFS, remove_if_exists};
use crate::sys::{self, Lock};
use crate::{PublishError, shared, trust};

/// Each waiting file costs a descriptor. Beyond this number, the oldest is left to its readers.
const MAX_WAITING_FILES: usize = 64;
/// Freeing takes about 0.2 ms for each MiB, so larger files get a thread.
const MAX_INLINE_BYTES: u64 = 512 << 10;
/// The file systems on which files can be freed: tmpfs, ext4, XFS and Btrfs. On overlayfs a mapping does not keep the
/// lock of its description, and on a network inotify misses the opens of other machines.
const LOCAL_FILE_SYSTEMS: [u32; 4] = [TMPFS, 0xef53, 0x5846_5342, 0x9123_683e];

#[derive(Debug, Default)]
pub(crate) struct Reclaimer {
    /// Reports each open in the directory. It is created for the first file.
    inotify_fd: Option<OwnedFd>,
    /// The files with two names, and those that wait for their last hold to end. The oldest comes first.
    files: Vec<TrackedFile>,
    /// The threads that are freeing large files.
    freeing_threads: Vec<JoinHandle<()>>,
}

/// A file that has been given its second name.
#[derive(Debug)]
struct TrackedFile {
    first: PathBuf,
    second: PathBuf,
    /// Whether a process may have opened the first name, and so may read without a hold.
    has_unlocked_reader: bool,
    /// The file, opened for writing, once both names are gone. `None` while it has them.
    removed: Option<File>,
}

impl Reclaimer {
    /// Gives a file its second name. No reader may know of the file yet.
    pub fn offer(&mut self, first: PathBuf, second: PathBuf) {
        if self.inotify_fd.is_none() {
            self.inotify_fd = first.parent().and_then(watch_opens);
        }
        if self.inotify_fd.is_some() && std::fs::hard_link(&first, &second).is_ok() {
            self.files.push(TrackedFile {
                first,
                second,
                has_unlocked_reader: false,
                removed: None,
            });
        }
    }

    /// Removes the names of a file, which need not have been offered. [`Reclaimer::reclaim`] then frees it.
    pub fn remove(&mut self, first: &Path) -> Result<(), PublishError> {
        remove_if_exists(first)?;
        let is_named = |file: &TrackedFile| file.removed.is_none() && file.first == first;
        let Some(index) = self.files.iter().position(is_named) else {
            return Ok(());
        };
        let opened = trust::open_file_writable(&self.files[index].second, cfgstore_os::effective_user_id());
        remove_if_exists(&self.files[index].second)?;
        match opened {
            // `metadata` is from before the second name was removed, so one link is expected. A further one is
            // somebody's hard link, which must not be truncated, so such a file is never freed.
            Ok((file, metadata)) if metadata.nlink() == 1 => self.files[index].removed = Some(file),
            _ => drop(self.files.remove(index)),
        }
        self.reclaim();
        Ok(())
    }

    /// Notes the opens since the last call. The kernel queues only a limited number, so call it after each publish.
    pub fn note_opens(&mut self) {
        let Some(inotify_fd) = &self.inotify_fd else {
            return;
        };
        let mut buffer = [MaybeUninit::uninit(); 4096];
        let mut events = inotify::Reader::new(inotify_fd, &mut buffer);
        loop {
            let event = events.next();
            // `None` means that any file may have been opened.
            let opened_name = match &event {
                Ok(event) if event.events().contains(inotify::ReadFlags::OPEN) => {
                    Some(event.file_name().map_or(&b""[..], |name| name.to_bytes()))
                }
                Err(Errno::AGAIN) => return,
                // Events were lost, so any file may have been opened.
                _ => None,
            };
            for file in &mut self.files {
                file.has_unlocked_reader |=
                    opened_name.is_none() || opened_name == file.first.file_name().map(OsStrExt::as_bytes);
            }
            if event.is_err() {
                return;
            }
        }
    }

    /// Frees the removed files that no reader holds. It never waits for a reader.
    pub fn reclaim(&mut self) {
        self.freeing_threads.retain(|thread| !thread.is_finished());
        for index in (0..self.files.len()).rev() {
            let Some(file) = self.files[index].removed.take() else {
                continue;
            };
            // The three steps are: take the exclusive lock, test for readers without holds, and write the mark.
            // `may_free` runs them in the order that is safe against a concurrent open.
            let is_unused = shared::may_free(
                || sys::lock_file(&file, Lock::Exclusive).is_ok(),
                || {
                    self.note_opens();
                    self.files[index].has_unlocked_reader
                },
                || file.write_all_at(&[0], 0).is_ok(),
            );
            // Stop waiting for a file that can never be freed, or that has too many newer ones behind it.
            let gives_up =
                self.files[index].has_unlocked_reader || self.files.len() - index > MAX_WAITING_FILES;
            if is_unused || gives_up {
                self.files.remove(index);
                self.close(file, is_unused);
            } else {
                self.files[index].removed = Some(file);
            }
        }
    }

    /// Closes a file, and truncates it first if it `is_unused`. Otherwise its memory is freed with its last mapping.
    fn close(&mut self, file: File, is_unused: bool) {
        let is_small = file
            .metadata()
            .is_ok_and(|metadata| metadata.len() <= MAX_INLINE_BYTES);
        let close = move || {
            if is_unused {
                // Keep the first byte, so that a reader that returns to its mapping can still read the mark.
                let _ = file.set_len(1);
            }
        };
        if is_small {
            return close();
        }
        let thread = std::thread::Builder::new().name("cfgstore-free".to_owned());
        self.freeing_threads.extend(thread.spawn(close).ok());
    }

    /// Waits until the memory of all reclaimed files is free.
    pub fn wait(&mut self) {
        // If a thread has panicked, the panic hook has already reported that.
        self.freeing_threads
            .drain(..)
            .for_each(|thread| drop(thread.join()));
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.wait();
    }
}

/// Starts to report the opens in a directory, if its file system allows freeing files at all.
fn watch_opens(dir: &Path) -> Option<OwnedFd> {
    let file_system = rustix::fs::statfs(dir).ok()?.f_type as u32;
    if !LOCAL_FILE_SYSTEMS.contains(&file_system) {
        return None;
    }
    let inotify_fd = inotify::init(inotify::CreateFlags::CLOEXEC | inotify::CreateFlags::NONBLOCK).ok()?;
    inotify::add_watch(&inotify_fd, dir, inotify::WatchFlags::OPEN).ok()?;
    Some(inotify_fd)
}
