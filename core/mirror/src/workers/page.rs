//! The publisher's side of the workers page.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

use super::format::{
    COUNTERS, PAGE_BYTES, PAGE_NAME, Record, SERIES, SLOT_BYTES, SLOTS, VARIABLES, offset_of, page_of_user,
    user_of_page,
};
use crate::acl::Grantee;
use crate::directory::{open_or_create, set_permissions};
use crate::{PublishError, PublisherOptions, acl, shared, sys};

const SLOTS_PER_READ: usize = 64;
/// The workers of further unix users stay in the common file.
pub(super) const MAX_USERS: usize = 16;

/// Reads the slots of all workers. It never maps a file, which a worker may truncate at any time.
#[derive(Debug)]
pub struct Page {
    dir: PathBuf,
    /// The common file, and then those of single users. Their slots are numbered consecutively.
    files: Vec<File>,
    /// The users that have requested a file, even if it could not be created.
    users: BTreeSet<u32>,
}

impl Page {
    /// Opens or creates the page in the directory of a publisher with these options, and lets the mirror's
    /// readers write to it. The file is sparse, so this needs no free space.
    pub fn open(dir: &Path, options: &PublisherOptions) -> Result<Page, PublishError> {
        let mut page = Page {
            dir: dir.to_owned(),
            files: vec![open_page(
                &dir.join(PAGE_NAME),
                PAGE_BYTES,
                options.reader,
                options.page_access(),
            )?],
            users: BTreeSet::new(),
        };
        for entry in dir.read_dir().into_iter().flatten().flatten() {
            if let Some(user) = entry.file_name().to_str().and_then(user_of_page) {
                page.add_user(user);
            }
        }
        Ok(page)
    }

    /// A forged request grants nothing, because only the mirror's readers can enter the directory.
    fn add_user(&mut self, user: u32) {
        if self.users.len() < MAX_USERS && self.users.insert(user) {
            // After a failure, the file is missing or empty, and the user's workers stay in the common one.
            self.files.extend(open_page(
                &self.dir.join(page_of_user(user)),
                PAGE_BYTES,
                Some(Grantee::User(user)),
                (0o600, None),
            ));
        }
    }

    /// Returns the used slots with their numbers. It restores the size of a file if necessary, and creates the
    /// files that workers have requested.
    ///
    /// # Errors
    /// Fails if a file is truncated during the call.
    pub fn read(&mut self) -> io::Result<Vec<(usize, Record)>> {
        let mut records = Vec::new();
        let series = |slot: &[u8; SLOT_BYTES]| u64::from_le_bytes(slot.as_chunks().0[SERIES]);
        for (index, file) in self.files.iter().enumerate() {
            restore_size(file, PAGE_BYTES)?;
            for first in (0..SLOTS).step_by(SLOTS_PER_READ) {
                let copy = || {
                    let mut slots = vec![[0; SLOT_BYTES]; SLOTS_PER_READ];
                    (file.read_exact_at(slots.as_flattened_mut(), offset_of(first))).map(|()| slots)
                };
                for (at, slot) in shared::read_slots(copy, series)? {
                    records.extend(Record::decode(&slot).map(|record| (index * SLOTS + first + at, record)));
                }
            }
        }
        for user in records.iter().filter_map(|(_, record)| record.user) {
            self.add_user(user);
        }
        Ok(records)
    }

    /// Returns the pool of each living worker, and what it has [set](super::Slot::set_variables) unless it is too old for that.
    pub fn variables(&self) -> io::Result<Vec<(String, Option<u64>)>> {
        let mut workers = Vec::new();
        for file in &self.files {
            for lock in cfgstore_os::locked_ranges(file, 0..PAGE_BYTES as u64, SLOTS)? {
                let mut slot = [0; SLOT_BYTES];
                file.read_exact_at(&mut slot, offset_of(lock.start as usize / SLOT_BYTES))?;
                if let Some(Record { pool, counters, .. }) = Record::decode(&slot) {
                    workers.push((
                        pool,
                        (lock.end - lock.start > 1).then_some(counters[VARIABLES - COUNTERS]),
                    ));
                }
            }
        }
        Ok(workers)
    }

    /// Returns whether a worker has ever written to the page. This costs one system call for each file.
    pub fn is_used(&self) -> bool {
        (self.files.iter()).any(|file| rustix::fs::seek(file, rustix::fs::SeekFrom::Data(0)).is_ok())
    }

    /// Returns whether a living worker owns the slot. The cost grows with the number of locks on the file.
    pub fn is_owned(&self, slot: usize) -> bool {
        sys::is_byte_locked(&self.files[slot / SLOTS], offset_of(slot % SLOTS)).unwrap_or(false)
    }
}

/// Opens or creates a file for `writer`, or else with a mode and a group.
pub(crate) fn open_page(
    path: &Path,
    size_bytes: usize,
    writer: Option<Grantee>,
    (mode, gid): (u32, Option<u32>),
) -> Result<File, PublishError> {
    let file = open_or_create(path).map_err(|error| PublishError::io(path, "open", error))?;
    match writer {
        Some(writer) => acl::set(path, 0o600, writer, acl::READ | acl::WRITE)
            .map_err(|error| PublishError::io(path, "set the access control list of", error))?,
        None => set_permissions(&file, path, mode, gid)?,
    }
    restore_size(&file, size_bytes).map_err(|error| PublishError::io(path, "resize", error))?;
    Ok(file)
}

/// Opens a page of this size that the publisher has created, to read and write it.
pub(crate) fn open_as_reader(mirror_dir: &Path, name: &str, size_bytes: usize) -> io::Result<File> {
    // A write beyond this limit would raise `SIGXFSZ`.
    if (getrlimit(Resource::Fsize).current).is_some_and(|limit| limit < size_bytes as u64) {
        let reason = format!("the process may not write files of the size of {name}");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, reason));
    }
    let file = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(mirror_dir.join(name))?;
    let metadata = file.metadata()?;
    if !metadata.is_file() || metadata.uid() != mirror_dir.metadata()?.uid() {
        let reason = format!("{name} is not a file of the mirror's publisher");
        return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
    }
    Ok(file)
}

pub(crate) fn restore_size(file: &File, size_bytes: usize) -> io::Result<()> {
    if file.metadata()?.len() != size_bytes as u64 {
        file.set_len(size_bytes as u64)?;
    }
    Ok(())
}
