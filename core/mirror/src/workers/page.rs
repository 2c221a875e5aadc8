//! The publisher's side of the workers page.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use super::format::{PAGE_BYTES, PAGE_NAME, Record, SLOT_BYTES, SLOTS, offset_of};
use crate::directory::set_permissions;
use crate::{PublishError, PublisherOptions, acl, sys};

const SLOTS_PER_READ: usize = 64;

/// Reads the slots of all workers. It never maps the file, which a worker may truncate at any time.
#[derive(Debug)]
pub struct Page(File);

impl Page {
    /// Opens or creates the page in the directory of a publisher with these options, and lets the mirror's
    /// readers write to it. The file is sparse, so this needs no free space.
    pub fn open(dir: &Path, options: &PublisherOptions) -> Result<Page, PublishError> {
        let path = dir.join(PAGE_NAME);
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(&path)
            .map_err(|error| PublishError::io(&path, "open", error))?;
        match options.reader {
            Some(reader) => acl::set(&path, 0o600, reader, acl::READ | acl::WRITE)
                .map_err(|error| PublishError::io(&path, "set the access control list of", error))?,
            None => set_permissions(&file, &path, 0o660, options.gid)?,
        }
        let page = Page(file);
        page.restore_size()
            .map_err(|error| PublishError::io(&path, "resize", error))?;
        Ok(page)
    }

    fn restore_size(&self) -> io::Result<()> {
        if self.0.metadata()?.len() != PAGE_BYTES as u64 {
            self.0.set_len(PAGE_BYTES as u64)?;
        }
        Ok(())
    }

    /// Returns the used slots with their numbers, after restoring the size of the file if necessary.
    ///
    /// # Errors
    /// Fails if the file is truncated during the call.
    pub fn read(&self) -> io::Result<Vec<(usize, Record)>> {
        self.restore_size()?;
        let mut records = Vec::new();
        let mut buffer = vec![0; SLOTS_PER_READ * SLOT_BYTES];
        for first in (0..SLOTS).step_by(SLOTS_PER_READ) {
            self.0.read_exact_at(&mut buffer, offset_of(first))?;
            for (number, slot) in (first..).zip(buffer.chunks_exact(SLOT_BYTES)) {
                records.extend(Record::decode(slot).map(|record| (number, record)));
            }
        }
        Ok(records)
    }

    /// Returns whether a living worker owns the slot. The cost grows with the number of locks on the file.
    pub fn is_owned(&self, slot: usize) -> bool {
        sys::is_byte_locked(&self.0, offset_of(slot)).unwrap_or(false)
    }
}
