//! Writes the file of a mirror's next generation (published version) under a temporary name, so that readers never see
//! a part of it.
//!
//! [`WrittenFile`] does that at once. [`Rebase`] does it on a thread, for a new *base*: a file with all keys, which
//! replaces the old base and the changes that have accumulated since.

use std::fs::{File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use crate::encode::{Identity, Image};
use crate::file::{Held, SnapshotFile};
use crate::hold::second_name_number;
use crate::reclaim::Reclaimer;
use crate::snapshot::generation_path;
use crate::sys::{self, COPY_MAX_BYTES, Lock};
use crate::{PublishError, PublisherOptions, Snapshot, directory};

/// A complete file that has passed a reader's checks. Dropping it removes it.
#[derive(Debug)]
pub(super) struct WrittenFile {
    pub file: Held,
    temporary: RemoveOnDrop,
    /// Whether the [`Reclaimer`] may free the file once it is outdated. That needs two things. The file must be large,
    /// because readers copy a small one instead of mapping it. And the publisher must have got a hold (a read lock) on
    /// it, which protects its own mapping.
    may_be_freed: bool,
}

/// Removes the file at this path when it is dropped. `None` means that the file has got its final name.
#[derive(Debug)]
struct RemoveOnDrop(Option<PathBuf>);

impl Drop for RemoveOnDrop {
    fn drop(&mut self) {
        // If this fails, the next write under that name retries it.
        if let Some(path) = &self.0 {
            let _ = std::fs::remove_file(path);
        }
    }
}

/// Creates a file that only its owner can open, in place of any that an earlier attempt has left.
fn create_replacing(path: &Path) -> std::io::Result<File> {
    let create = || {
        OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
    };
    match create() {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            std::fs::remove_file(path)?;
            create()
        }
        other => other,
    }
}

impl WrittenFile {
    pub fn new(
        image: &Image<'_>,
        temporary: &Path,
        options: &PublisherOptions,
    ) -> Result<WrittenFile, PublishError> {
        let dir = temporary.parent().unwrap_or(temporary);
        let mut file = create_replacing(temporary).map_err(|error| match error.kind() {
            ErrorKind::NotFound => PublishError::Removed {
                path: dir.to_path_buf(),
            },
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => PublishError::NoSpace {
                path: dir.to_path_buf(),
                needed_bytes: image.file_size(),
            },
            _ => PublishError::io(temporary, "create", error),
        })?;
        let guard = RemoveOnDrop(Some(temporary.to_path_buf()));

        image.write_to(&mut file, dir)?;
        directory::set_permissions(&file, temporary, options.file_mode, options.gid)?;

        let size = usize::try_from(image.file_size()).unwrap_or(usize::MAX);
        let path = generation_path(dir, image.generation());
        Ok(WrittenFile {
            may_be_freed: size > COPY_MAX_BYTES && sys::lock_file(&file, Lock::Shared).is_ok(),
            file: Held::new(SnapshotFile::map(&file, size, &path)?),
            temporary: guard,
        })
    }

    /// Renames the file to its final name in `dir`. One that may be freed also gets a second name, for the readers that
    /// take holds.
    pub fn install(mut self, dir: &Path, reclaimer: &mut Reclaimer) -> Result<Held, PublishError> {
        let path = self.file.path();
        let generation = self.file.header().generation;
        if let Some(temporary) = &self.temporary.0 {
            std::fs::rename(temporary, path).map_err(|error| match error.kind() {
                ErrorKind::NotFound => PublishError::Removed {
                    path: dir.to_path_buf(),
                },
                _ => PublishError::io(path, "rename to", error),
            })?;
        }
        // The temporary name is gone, so the drop must not remove it.
        self.temporary.0 = None;
        if self.may_be_freed {
            reclaimer.offer(
                path.to_path_buf(),
                generation_path(dir, second_name_number(generation)),
            );
        }
        Ok(self.file)
    }
}

/// A base that a thread is writing. Dropping it waits for the thread, and removes the file.
#[derive(Debug)]
pub(super) struct Rebase(Option<JoinHandle<Result<WrittenFile, PublishError>>>);

impl Rebase {
    /// Starts to write the keys of `source`. Returns `None` if there is no thread for it.
    pub fn start(
        source: Arc<Snapshot>,
        identity: Identity,
        dir: &Path,
        options: PublisherOptions,
    ) -> Option<Rebase> {
        // The temporary name looks like that of an outdated generation. So after a crash, the next publisher removes
        // the file.
        let temporary = generation_path(dir, second_name_number(0));
        let write = move || {
            let items = source.items()?;
            let identity = Identity {
                live_count: u32::try_from(items.len()).unwrap_or(u32::MAX),
                ..identity
            };
            WrittenFile::new(
                &Image::new(identity, &items, options.max_bytes)?,
                &temporary,
                &options,
            )
        };
        let thread = std::thread::Builder::new().name("cfgstore-rebase".to_owned());
        Some(Rebase(Some(thread.spawn(write).ok()?)))
    }

    pub fn is_finished(&self) -> bool {
        self.0.as_ref().is_none_or(JoinHandle::is_finished)
    }

    /// Waits for the base. Returns `None` if the thread has failed. The error is dropped: if its cause lasts, the first
    /// publish that needs a new base reports it.
    pub fn finish(&mut self) -> Option<WrittenFile> {
        self.0.take()?.join().ok()?.ok()
    }
}

impl Drop for Rebase {
    fn drop(&mut self) {
        self.finish();
    }
}
