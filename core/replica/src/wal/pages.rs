//! Writes a segment in whole pages, and bypasses the page cache where that saves time.
//!
//! The zeros of a new segment and ordinary frames are written directly, which spares the kernel the allocation
//! and the write-back of pages. Bulk data passes through the cache, where a restart and a lagging member find
//! it. A write of whole pages never makes the kernel or the device read first. It repeats the earlier bytes of
//! its first page unchanged, exactly as the write-back of a cached page does.

use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::disk::direct::{PAGE_BYTES, aligned, is_unsupported, or_buffered};
use crate::disk::{Disk, DiskFile};

/// Size limit of the pages of a frame that is written directly.
const DIRECT_BYTES: usize = 128 << 10;
/// Size of a direct write of zeros.
const ZEROS_BYTES: usize = 256 << 10;
/// Limit of the zeros that are not synced yet. A sync of the log may have to wait for all of them.
const UNSYNCED_BYTES: u64 = 1 << 20;

/// Writes to one segment file. Nothing is durable until that file is synced.
pub(crate) struct PageWriter {
    file: Arc<dyn DiskFile>,
    /// `None` if direct writes are not possible. Frames are then written as they are.
    direct: Option<Arc<dyn DiskFile>>,
    /// The end of the last frame that was written, and the bytes of its page up to there.
    end: u64,
    tail: Vec<u8>,
    buffer: Vec<u8>,
}

impl PageWriter {
    /// `file` is the open file at `path`, and `size_bytes` is its length.
    pub(crate) fn new(disk: &dyn Disk, path: &Path, file: Arc<dyn DiskFile>, size_bytes: u64) -> Self {
        let has_whole_pages = size_bytes.is_multiple_of(PAGE_BYTES as u64);
        Self {
            file,
            direct: disk.open_direct(path).filter(|_| has_whole_pages),
            end: 0,
            tail: Vec::new(),
            buffer: Vec::new(),
        }
    }

    /// Fills the first `size_bytes` of the file with zeros.
    pub(crate) fn zero(mut self, size_bytes: u64) -> io::Result<()> {
        let zeros = aligned(
            &mut self.buffer,
            if self.direct.is_some() {
                ZEROS_BYTES
            } else {
                PAGE_BYTES
            },
        );
        zeros.fill(0);
        let fill = |file: &dyn DiskFile, piece_bytes: usize| {
            (0..size_bytes).step_by(piece_bytes).try_for_each(|offset| {
                if offset > 0 && offset.is_multiple_of(UNSYNCED_BYTES) {
                    file.sync()?;
                }
                let len = (size_bytes - offset).min(piece_bytes as u64);
                file.write_all_at(&zeros[..len as usize], offset)
            })
        };
        let written = self.direct.map(|direct| fill(&*direct, ZEROS_BYTES));
        // Linux may cache each write in one folio, and a sync writes whole folios. Larger pieces would
        // therefore enlarge every later sync of this segment.
        or_buffered(written, || fill(&*self.file, PAGE_BYTES))
    }

    /// Writes a frame at the end of the log, which only zeros follow. A failed call can be repeated.
    pub(crate) fn append(&mut self, frame: &[u8], offset: u64) -> io::Result<()> {
        let Some(direct) = &self.direct else {
            return self.file.write_all_at(frame, offset);
        };
        let head = (offset % PAGE_BYTES as u64) as usize;
        let (start, used) = (offset - head as u64, head + frame.len());
        let pages = aligned(&mut self.buffer, used.next_multiple_of(PAGE_BYTES));
        if offset == self.end {
            pages[..head].copy_from_slice(&self.tail);
        } else {
            self.file.read_exact_at(&mut pages[..head], start)?;
        }
        pages[head..used].copy_from_slice(frame);
        pages[used..].fill(0);
        let file = if pages.len() <= DIRECT_BYTES {
            direct
        } else {
            &self.file
        };
        let result = file.write_all_at(pages, start);
        if is_unsupported(&result) {
            self.direct = None;
            return self.file.write_all_at(frame, offset);
        }
        result?;
        pages[used - used % PAGE_BYTES..used].clone_into(&mut self.tail);
        self.end = offset + frame.len() as u64;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::direct::Refusing;
    use crate::disk::{RealDisk, read_file};

    #[test]
    fn readers_see_exactly_the_frames_however_they_were_written() {
        for (size_bytes, refuses) in [(600 << 10, false), (600 << 10, true), (601 << 10, false)] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("segment");
            let file = RealDisk.create(&path).unwrap();
            let open = || {
                let mut writer = PageWriter::new(&RealDisk, &path, file.clone(), size_bytes);
                if refuses {
                    writer.direct = Some(Arc::new(Refusing));
                }
                writer
            };
            open().zero(size_bytes).unwrap();
            let (mut expected, mut offset) = (vec![0; size_bytes as usize], 0);
            for _restart in 0..2 {
                let mut writer = open();
                for sectors in [1, 2, 5, 3, DIRECT_BYTES / 512 + 1, 1, 30, 9] {
                    let frame = &mut expected[offset..][..512 * sectors];
                    frame.fill((sectors % 255) as u8 + 1);
                    writer.append(frame, offset as u64).unwrap();
                    offset += frame.len();
                    assert!(read_file(&*file).unwrap() == expected, "at {offset}");
                }
            }
        }
    }
}
