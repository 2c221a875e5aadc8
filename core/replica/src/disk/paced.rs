//! Writes large files without stalling the log.

use std::io;
use std::sync::Arc;

use super::DiskFile;

/// Number of bytes that background work writes between syncs. A sync of the log waits for the data that the
/// device has already received, so this amount bounds its delay.
pub(crate) const SYNC_BYTES: usize = 512 << 10;

/// Fills a new file in pieces of [`SYNC_BYTES`] and syncs each piece. The pieces are aligned, which lets the
/// kernel cache them in large units at a lower cost.
pub(crate) struct PacedWriter {
    file: Arc<dyn DiskFile>,
    offset: u64,
    piece: Vec<u8>,
}

impl PacedWriter {
    pub(crate) fn new(file: Arc<dyn DiskFile>) -> PacedWriter {
        PacedWriter {
            file,
            offset: 0,
            piece: Vec::with_capacity(SYNC_BYTES),
        }
    }

    /// Appends bytes. Blocks.
    pub(crate) fn write(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        while let Some((head, rest)) = bytes.split_at_checked(SYNC_BYTES - self.piece.len()) {
            self.piece.extend_from_slice(head);
            self.sync()?;
            bytes = rest;
        }
        self.piece.extend_from_slice(bytes);
        Ok(())
    }

    /// Makes all appended bytes durable. Blocks.
    pub(crate) fn sync(&mut self) -> io::Result<()> {
        self.file.write_all_at(&self.piece, self.offset)?;
        self.offset += self.piece.len() as u64;
        self.piece.clear();
        self.file.sync()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::Disk;
    use crate::disk::sim::SimDisk;

    #[test]
    fn each_full_piece_is_written_and_synced() {
        let (disk, path) = (SimDisk::default(), Path::new("/file"));
        let content = b"1234567".repeat(SYNC_BYTES / 2);
        let mut writer = PacedWriter::new(disk.create(path).unwrap());
        let before = disk.operations();
        writer.write(&content[..10]).unwrap();
        writer.write(&content[10..]).unwrap();
        assert_eq!(disk.operations() - before, 3 * 2);
        writer.sync().unwrap();
        assert!(disk.content(path) == content);
    }
}
