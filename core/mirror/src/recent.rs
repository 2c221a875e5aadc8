//! A copy of the newest generation's file, if that is small. Readers keep it mapped, so they can move to a new generation
//! without a system call. `core/mirror/formats/mirror.md` explains why they never see a torn or unpublished copy.
//!
//! The copy is only an optimization. If it is missing or invalid, the reader opens the generation's file.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;

use crate::directory::{remove_copies, set_permissions};
use crate::sys::{self, COPY_MAX_BYTES, SharedWords};
use crate::trust::{self, Directory};
use crate::{PublisherOptions, shared};

/// Earlier releases have another format in files with the numbers from 1, and remove this one with them.
const NAME: &str = "recent.0";
const NEW_NAME: &str = "recent.tmp";

const WORDS: usize = shared::COPY_HEAD_WORDS + COPY_MAX_BYTES / 8;
/// With less free space, the generations' own files need it.
const MIN_FREE_BYTES: u64 = 2 << 20;

/// Returns whether a publisher of any release keeps copies under this name.
pub(crate) fn is_copy_name(name: &str) -> bool {
    let number = (name.strip_prefix("recent.")).and_then(|digits| digits.parse::<u64>().ok());
    name == NEW_NAME || number.is_some_and(|number| name == format!("recent.{number}"))
}

/// The publisher's side.
#[derive(Debug, Default)]
pub(crate) struct CopyWriter(Option<SharedWords<WORDS>>);

impl CopyWriter {
    /// Replaces the copy. The generation must be published already.
    pub(crate) fn put(&self, generation: u64, file: &[u8]) {
        if let Some(words) = &self.0 {
            let file = if file.len() <= COPY_MAX_BYTES { file } else { &[] };
            shared::write_copy(words.get(), generation, file);
        }
    }

    /// Creates the file if it is missing, and a generation of `size` bytes suggests that it will be used.
    pub(crate) fn prepare(&mut self, size: u64, directory: &Path, options: &PublisherOptions) {
        if self.0.is_none() && size <= COPY_MAX_BYTES as u64 {
            self.0 = create(directory, NAME, options);
        }
    }

    /// Later copies go into a new file.
    pub(crate) fn remove(&mut self, directory: &Path) {
        self.put(0, &[]);
        self.0 = None;
        remove_copies(directory);
    }
}

/// Creates and maps a file of `N` zero words, unless space is short. After a failure, the caller may try again.
pub(crate) fn create<const N: usize>(
    directory: &Path,
    name: &str,
    options: &PublisherOptions,
) -> Option<SharedWords<N>> {
    let temporary = directory.join(NEW_NAME);
    let words = create_through(&temporary, &directory.join(name), options);
    let _ = std::fs::remove_file(temporary);
    words
}

fn create_through<const N: usize>(
    temporary: &Path,
    path: &Path,
    options: &PublisherOptions,
) -> Option<SharedWords<N>> {
    let mut new = OpenOptions::new();
    let new = new.read(true).write(true).create_new(true).mode(0o600);
    let mut file = new.open(temporary).ok()?;
    if sys::free_bytes(&file)
        .ok()?
        .is_some_and(|free| free < MIN_FREE_BYTES)
    {
        return None;
    }
    // Allocated pages cannot cause SIGBUS when a tmpfs is full.
    file.write_all(&vec![0; N * 8]).ok()?;
    set_permissions(&file, temporary, options.file_mode, options.gid).ok()?;
    std::fs::rename(temporary, path).ok()?;
    SharedWords::new(&file, 0, true).ok()
}

/// A reader's side.
#[derive(Clone, Debug, Default)]
pub(crate) struct CopyReader(Option<Arc<SharedWords<WORDS>>>);

impl CopyReader {
    /// Puts a generation's file into `file`, which stays empty if it is too large. Returns whether that succeeded.
    #[inline]
    pub(crate) fn read(&self, generation: u64, file: &mut Vec<u8>) -> bool {
        (self.0.as_ref()).is_some_and(|words| shared::read_copy(words.get(), generation, file))
    }

    /// Like [`CopyReader::read`], but also finds the file of a new publisher. The caller must validate the result.
    pub(crate) fn find(&mut self, generation: u64, directory: &Directory) -> Option<Vec<u8>> {
        let mut file = Vec::new();
        if !self.read(generation, &mut file) {
            self.0 = open(directory, NAME);
            self.read(generation, &mut file).then_some(())?;
        }
        Some(file).filter(|file| !file.is_empty())
    }
}

/// Maps a file of [`create`], if it is trusted and has the right size.
pub(crate) fn open<const N: usize>(directory: &Directory, name: &str) -> Option<Arc<SharedWords<N>>> {
    let (file, metadata) = trust::open_file(&directory.path.join(name), Some(directory.owner)).ok()?;
    (metadata.len() == N as u64 * 8).then_some(())?;
    SharedWords::new(&file, 0, false).ok().map(Arc::new)
}
