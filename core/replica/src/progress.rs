//! The progress file. Startup uses it to choose the fastest way to recover and to detect a log that has lost
//! its end. `core/replica/formats/checkpoint.md` describes the format.

use std::path::Path;

use bytes::{Buf, BufMut, Bytes};
use cfgstore_os::data_dir::PROGRESS;

use crate::disk::{Disk, read_file, write_file_atomically};
use crate::position::take_log_id;
use crate::wal::format::{LogId, put_log_id};
use crate::wal::log::Owner;

const MAGIC: [u8; 8] = *b"CFGSPRG\x1a";
const FORMAT_VERSION: u32 = 2;
const FILE_BYTES: usize = 112;

/// Contents of the file. It is written periodically, so the values are lower bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) owner: Owner,
    /// An entry that was applied and is therefore committed.
    pub(crate) applied: Option<LogId>,
    /// Last entry in the checkpoint.
    pub(crate) checkpoint: Option<LogId>,
    /// Size of the checkpoint's content.
    pub(crate) checkpoint_bytes: u64,
    /// Sequence number of the log's next frame: all before it were durable.
    pub(crate) next_frame: u64,
}

/// Reads the file. The member can start without it, so an invalid file is treated as missing.
pub(crate) fn read(disk: &dyn Disk, data_dir: &Path, owner: Owner) -> Option<Progress> {
    let file = disk.open(&data_dir.join(PROGRESS)).ok()?;
    decode(&read_file(&*file).ok()?).filter(|progress| progress.owner == owner)
}

/// Writes the file durably.
pub(crate) fn write(disk: &dyn Disk, data_dir: &Path, progress: &Progress) -> std::io::Result<()> {
    write_file_atomically(disk, data_dir, PROGRESS, &encode(progress))
}

fn encode(progress: &Progress) -> Vec<u8> {
    let mut out = Vec::with_capacity(FILE_BYTES);
    out.put_slice(&MAGIC);
    out.put_u32_le(FORMAT_VERSION);
    out.put_u32_le(0); // checksum, set below
    out.put_u64_le(progress.owner.group_id);
    out.put_u64_le(progress.owner.member_id);
    put_log_id(progress.applied, &mut out);
    put_log_id(progress.checkpoint, &mut out);
    out.put_u64_le(progress.checkpoint_bytes);
    out.put_u64_le(progress.next_frame);
    assert_eq!(out.len(), FILE_BYTES);
    let crc = crc32c::crc32c(&out[16..]);
    out[12..16].copy_from_slice(&crc.to_le_bytes());
    out
}

fn decode(bytes: &[u8]) -> Option<Progress> {
    if bytes.len() != FILE_BYTES || !bytes.starts_with(&MAGIC) {
        return None;
    }
    let mut rest = Bytes::copy_from_slice(&bytes[8..]);
    let (version, crc) = (rest.get_u32_le(), rest.get_u32_le());
    if version != FORMAT_VERSION || crc32c::crc32c(&rest) != crc {
        return None;
    }
    Some(Progress {
        owner: Owner {
            group_id: rest.get_u64_le(),
            member_id: rest.get_u64_le(),
        },
        applied: take_log_id(&mut rest)?,
        checkpoint: take_log_id(&mut rest)?,
        checkpoint_bytes: rest.get_u64_le(),
        next_frame: rest.get_u64_le(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;

    #[test]
    fn a_damaged_or_foreign_file_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let owner = Owner {
            group_id: 1,
            member_id: 2,
        };
        let log_id = |index| LogId {
            term: 3,
            leader: 2,
            index,
        };
        let progress = Progress {
            owner,
            applied: Some(log_id(9)),
            checkpoint: Some(log_id(7)),
            checkpoint_bytes: 1000,
            next_frame: 12,
        };
        assert_eq!(read(&RealDisk, dir.path(), owner), None);
        write(&RealDisk, dir.path(), &progress).unwrap();
        assert_eq!(read(&RealDisk, dir.path(), owner), Some(progress));
        let other = Owner {
            member_id: 5,
            ..owner
        };
        assert_eq!(read(&RealDisk, dir.path(), other), None);
        let path = dir.path().join(PROGRESS);
        let good = std::fs::read(&path).unwrap();
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            std::fs::write(&path, &bad).unwrap();
            assert_eq!(read(&RealDisk, dir.path(), owner), None, "bit {bit}");
        }
    }
}
