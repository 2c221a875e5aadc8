//! The notes page: a file beside a mirror (the host's copy of the store in shared memory). The mirror's readers leave
//! *notes* in it, short messages that outlast them, such as why a worker has exited. The file is an array of slots with
//! one note each. `formats/workers.md` specifies it.
//!
//! Any reader can write anything into it, so a note is only as trustworthy as the readers of its mirror.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{FlockOperation, flock};

use crate::workers::{open_as_reader, open_page};
use crate::{PublishError, PublisherOptions, boot_ms};

/// The name of the file.
pub const PAGE_NAME: &str = "notes.1";
const SLOTS: usize = 1_024;
const SLOT_BYTES: usize = 1_024;
const HEADER_BYTES: usize = 24;
const SLOTS_PER_READ: usize = 8;
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(2);
const MAX_REREADS: usize = 3;
/// The limit for the content of one note.
pub const MAX_CONTENT_BYTES: usize = SLOT_BYTES - HEADER_BYTES;

/// Creates the page in a mirror's directory, with the access that the publisher's `options` give to readers, or keeps
/// the one that is there.
pub fn create(mirror_dir: &Path, options: &PublisherOptions) -> Result<(), PublishError> {
    let path = mirror_dir.join(PAGE_NAME);
    open_page(&path, SLOTS * SLOT_BYTES, options.reader, options.page_access()).map(drop)
}

/// Creates a page that every user may write, in a directory without a mirror.
pub fn create_for_all(dir: &Path) -> Result<(), PublishError> {
    let no_single_writer = None;
    let mode_and_group = (0o666, None);
    open_page(
        &dir.join(PAGE_NAME),
        SLOTS * SLOT_BYTES,
        no_single_writer,
        mode_and_group,
    )
    .map(drop)
}

/// The open page.
pub struct Page(File);

/// A slot that has been used. Its header has a checksum (4 bytes), the content's length (4), the note's key (8) and the
/// time at which it was written (8).
struct Slot(Vec<u8>);

impl Page {
    /// Opens the page without its lock.
    pub fn open(mirror_dir: &Path) -> io::Result<Page> {
        open_as_reader(mirror_dir, PAGE_NAME, SLOTS * SLOT_BYTES).map(Page)
    }

    /// Opens the page to change it. It waits for another writer for at most `max_wait`.
    pub fn lock(mirror_dir: &Path, max_wait: Duration) -> io::Result<Page> {
        let page = Page::open(mirror_dir)?;
        let deadline = Instant::now() + max_wait;
        loop {
            match flock(&page.0, FlockOperation::NonBlockingLockExclusive) {
                Ok(()) => return Ok(page),
                Err(error) if Instant::now() >= deadline => return Err(error.into()),
                Err(_) => std::thread::sleep(LOCK_POLL_INTERVAL),
            }
        }
    }

    /// Returns the content of each note. It needs no lock: if a checksum is wrong, a writer may be at work, so the page
    /// is read again a few times. A note that stays damaged is left out.
    pub fn notes(&self) -> io::Result<Vec<Vec<u8>>> {
        let mut slots = self.used_slots()?;
        for _ in 0..MAX_REREADS {
            if slots.iter().all(|slot| slot.checked_content().is_some()) {
                break;
            }
            std::thread::sleep(LOCK_POLL_INTERVAL);
            slots = self.used_slots()?;
        }

        Ok(slots.iter().filter_map(Slot::content).map(Vec::from).collect())
    }

    /// Replaces the note with this key, or adds it. In a full page, it takes the place of the oldest one.
    pub fn put(&self, key: u64, content: &[u8]) -> io::Result<()> {
        if content.len() > MAX_CONTENT_BYTES {
            return Err(io::ErrorKind::FileTooLarge.into());
        }

        let slots = self.used_slots()?;
        let with_same_key = slots.iter().position(|slot| slot.key() == key);
        let first_empty = || slots.iter().position(|slot| slot.content().is_none());
        let position = match with_same_key.or_else(first_empty) {
            Some(position) => position,
            None if slots.len() < SLOTS => slots.len(),
            None => (0..SLOTS)
                .min_by_key(|position| slots[*position].written_ms())
                .unwrap_or(0),
        };
        self.write(position, key, content)
    }

    /// Removes the note with this key, if there is one.
    pub fn remove(&self, key: u64) -> io::Result<()> {
        match self.used_slots()?.iter().position(|slot| slot.key() == key) {
            Some(position) => self.write(position, key, &[]),
            None => Ok(()),
        }
    }

    fn write(&self, position: usize, key: u64, content: &[u8]) -> io::Result<()> {
        let length = (content.len() as u32).to_le_bytes();
        // The time 0 is reserved for a slot that has never been used.
        let written_ms = boot_ms().max(1).to_le_bytes();
        let checked = [&length[..], &key.to_le_bytes(), &written_ms, content].concat();

        let slot = [&crc32c::crc32c(&checked).to_le_bytes()[..], &checked].concat();
        self.0.write_all_at(&slot, (position * SLOT_BYTES) as u64)
    }

    /// Reads the slots that have been used. They are used from the start, so the first one without a time ends the
    /// page.
    fn used_slots(&self) -> io::Result<Vec<Slot>> {
        let mut slots = Vec::new();
        while slots.len() < SLOTS {
            // If a reader has truncated the file, the rest stays zero.
            let mut bytes = vec![0; SLOTS_PER_READ * SLOT_BYTES];
            self.0.read_at(&mut bytes, (slots.len() * SLOT_BYTES) as u64)?;

            for slot in bytes.chunks(SLOT_BYTES).map(|bytes| Slot(bytes.into())) {
                if slot.written_ms() == 0 {
                    return Ok(slots);
                }
                slots.push(slot);
            }
        }
        Ok(slots)
    }
}

impl Slot {
    fn field<const BYTES: usize>(&self, offset: usize) -> [u8; BYTES] {
        *self.0[offset..].first_chunk().expect("a slot has its header")
    }

    fn key(&self) -> u64 {
        u64::from_le_bytes(self.field(8))
    }

    fn written_ms(&self) -> u64 {
        u64::from_le_bytes(self.field(16))
    }

    /// Returns the note, or `None` if it was removed, is damaged, or is being written.
    fn content(&self) -> Option<&[u8]> {
        self.checked_content().filter(|content| !content.is_empty())
    }

    /// Returns the content if its checksum is right. That of a removed note is empty.
    fn checked_content(&self) -> Option<&[u8]> {
        let length = u32::from_le_bytes(self.field(4)) as usize;
        let content = self.0[HEADER_BYTES..].get(..length)?;
        let is_whole = crc32c::crc32c(&self.0[4..HEADER_BYTES + length]).to_le_bytes() == self.field(0);
        is_whole.then_some(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn empty_page() -> (tempfile::TempDir, Page) {
        let dir = tempfile::tempdir().unwrap();
        File::create(dir.path().join(PAGE_NAME)).unwrap();
        let page = Page::lock(dir.path(), Duration::ZERO).unwrap();
        (dir, page)
    }

    #[test]
    fn a_note_is_replaced_and_removed_by_its_key() {
        let (_dir, page) = empty_page();
        for (key, content) in [(1, "a long one"), (2, "b"), (3, "c"), (1, "a")] {
            page.put(key, content.as_bytes()).unwrap();
        }
        page.remove(2).unwrap();
        assert_eq!(page.notes().unwrap(), [b"a", b"c"]);

        page.put(4, b"d").unwrap();
        assert_eq!(page.notes().unwrap(), [b"a", b"d", b"c"]);
    }

    #[test]
    fn a_full_page_stays_within_its_size_and_a_damaged_note_is_skipped() {
        let (_dir, page) = empty_page();
        for position in 0..SLOTS {
            page.write(position, position as u64, b"old").unwrap();
        }
        page.put(u64::MAX, b"new").unwrap();
        assert_eq!(page.notes().unwrap()[..2], [b"new", b"old"]);
        assert!(page.0.metadata().unwrap().len() <= (SLOTS * SLOT_BYTES) as u64);

        page.0.write_all_at(&[0xff; 4], 4).unwrap();
        assert_eq!(page.notes().unwrap(), vec![b"old"; SLOTS - 1]);
    }

    #[test]
    fn a_second_writer_gives_up() {
        let (dir, _page) = empty_page();
        assert!(Page::lock(dir.path(), LOCK_POLL_INTERVAL).is_err());
    }
}
