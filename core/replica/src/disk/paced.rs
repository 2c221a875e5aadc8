//! Writes large files without stalling the log.

use std::io;
use std::sync::Arc;

use super::DiskFile;
use super::direct::{aligned, or_buffered};

/// Number of bytes that background work writes between syncs. A sync of the log waits for the data that the
/// device has already received, so this amount bounds its delay.
pub(crate) const SYNC_BYTES: usize = 512 << 10;

/// Fills a new file in pieces of [`SYNC_BYTES`] and syncs each piece. The pieces are aligned, which lets the
/// kernel cache them in large units at a lower cost.
pub(crate) struct PacedWriter {
    file: Arc<dyn DiskFile>,
    direct: Option<Arc<dyn DiskFile>>,
    offset: u64,
    /// Contains the next piece at an aligned address. Its first `filled` bytes are appended.
    buffer: Vec<u8>,
    filled: usize,
}

impl PacedWriter {
    /// If the same file is also given as `direct`, the full pieces bypass the page cache.
    pub(crate) fn new(file: Arc<dyn DiskFile>, direct: Option<Arc<dyn DiskFile>>) -> PacedWriter {
        PacedWriter {
            file,
            direct,
            offset: 0,
            buffer: Vec::new(),
            filled: 0,
        }
    }

    /// Appends bytes. Blocks.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            let room = &mut aligned(&mut self.buffer, SYNC_BYTES)[self.filled..];
            let (head, rest) = bytes.split_at(bytes.len().min(room.len()));
            room[..head.len()].copy_from_slice(head);
            self.filled += head.len();
            if self.filled == SYNC_BYTES {
                self.sync()?;
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Makes all appended bytes durable. Blocks.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        let piece = &aligned(&mut self.buffer, SYNC_BYTES)[..self.filled];
        let direct = self.direct.as_ref().filter(|_| piece.len() == SYNC_BYTES);
        let written = direct.map(|direct| direct.write_all_at(piece, self.offset));
        or_buffered(written, || self.file.write_all_at(piece, self.offset))?;
        self.offset += piece.len() as u64;
        self.filled = 0;
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::direct::Refusing;
    use crate::disk::sim::SimDisk;
    use crate::disk::{Disk, RealDisk, read_file};

    #[test]
    fn each_full_piece_is_written_and_synced() {
        let (disk, path) = (SimDisk::default(), Path::new("/file"));
        let content = b"1234567".repeat(SYNC_BYTES / 2);
        let mut writer = PacedWriter::new(disk.create(path).unwrap(), None);
        let before = disk.operations();
        writer.write(&content[..10]).unwrap();
        writer.write(&content[10..]).unwrap();
        assert_eq!(disk.operations() - before, 3 * 2);
        writer.sync().unwrap();
        assert!(disk.content(path) == content);
    }

    #[test]
    fn a_file_is_complete_whether_or_not_direct_writes_work() {
        let content = b"1234567".repeat(SYNC_BYTES / 2);
        for refuses in [false, true] {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("file");
            let file = RealDisk.create(&path).unwrap();
            let direct = if refuses {
                Some(Arc::new(Refusing) as Arc<dyn DiskFile>)
            } else {
                RealDisk.open_direct(&path)
            };
            let mut writer = PacedWriter::new(file.clone(), direct);
            content
                .chunks(100_001)
                .for_each(|chunk| writer.write(chunk).unwrap());
            writer.sync().unwrap();
            assert!(read_file(&*file).unwrap() == content);
        }
    }

    #[test]
    fn only_the_full_pieces_are_written_directly() {
        let (disk, paths) = (SimDisk::default(), ["/cached", "/direct"].map(Path::new));
        let [cached, direct] = paths.map(|path| disk.create(path).unwrap());
        let mut writer = PacedWriter::new(cached, Some(direct));
        writer.write(&vec![1; 2 * SYNC_BYTES + 3]).unwrap();
        writer.sync().unwrap();
        assert!(disk.content(paths[0]) == [vec![0; 2 * SYNC_BYTES], vec![1; 3]].concat());
        assert!(disk.content(paths[1]) == vec![1; 2 * SYNC_BYTES]);
    }
}
