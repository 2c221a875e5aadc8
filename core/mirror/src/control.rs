//! The control page, which holds the current generation and the publisher's heartbeat.

use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Acquire;
use std::time::{Duration, Instant};

use crate::ReadError;
use crate::shared::{ControlWords, RETIRED_BIT, Word};
use crate::sys::{self, CONTROL_BYTES, ControlMapping};

pub(crate) const CONTROL_NAME: &str = "control";
pub(crate) const CONTROL_MAGIC: [u8; 8] = *b"CFGCTRL\0";
pub(crate) const CONTROL_VERSION: u32 = 2;

const CRC_AT: usize = 28;
const HOME_AT: usize = 1024;
/// Maximum length of the recorded link path. A longer path is not recorded, so its mirror is never removed as
/// abandoned.
pub(crate) const HOME_MAX_BYTES: usize = CONTROL_BYTES - HOME_AT;

/// The part of a control page that never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fixed {
    pub mirror_id: u64,
    /// The link that leads to this directory, if it has one.
    pub home: Option<PathBuf>,
}

fn crc_of(page: &[u8; CONTROL_BYTES]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&page[..CRC_AT]), &page[HOME_AT..])
}

impl Fixed {
    pub(crate) fn encode(&self) -> [u8; CONTROL_BYTES] {
        let mut page = [0; CONTROL_BYTES];
        page[..8].copy_from_slice(&CONTROL_MAGIC);
        page[8..12].copy_from_slice(&CONTROL_VERSION.to_le_bytes());
        page[12..16].copy_from_slice(&(CONTROL_BYTES as u32).to_le_bytes());
        page[16..24].copy_from_slice(&self.mirror_id.to_le_bytes());
        if let Some(home) = &self.home {
            let home = home.as_os_str().as_bytes();
            if home.len() <= HOME_MAX_BYTES {
                page[24..28].copy_from_slice(&(home.len() as u32).to_le_bytes());
                page[HOME_AT..HOME_AT + home.len()].copy_from_slice(home);
            }
        }
        let crc = crc_of(&page);
        page[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_le_bytes());
        page
    }

    fn decode(page: &[u8; CONTROL_BYTES], path: &Path) -> Result<Fixed, ReadError> {
        let u32_at = |at: usize| u32::from_le_bytes([page[at], page[at + 1], page[at + 2], page[at + 3]]);
        if page[..8] != CONTROL_MAGIC {
            return Err(ReadError::Foreign {
                path: path.to_path_buf(),
            });
        }
        if u32_at(8) != CONTROL_VERSION {
            return Err(ReadError::OtherVersion {
                path: path.to_path_buf(),
                found: u32_at(8),
                supported: CONTROL_VERSION,
            });
        }
        if u32_at(12) != CONTROL_BYTES as u32 {
            return Err(ReadError::damaged(path, 12, "control page size"));
        }
        if crc_of(page) != u32_at(CRC_AT) {
            return Err(ReadError::damaged(
                path,
                CRC_AT as u64,
                "checksum of the control page",
            ));
        }
        let home_size = u32_at(24) as usize;
        let Some(home) = page[HOME_AT..].get(..home_size) else {
            return Err(ReadError::damaged(path, 24, "size of the link's path"));
        };
        Ok(Fixed {
            mirror_id: u64::from(u32_at(16)) | u64::from(u32_at(20)) << 32,
            home: (!home.is_empty()).then(|| PathBuf::from(OsStr::from_bytes(home))),
        })
    }
}

/// Identifies a file independently of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    pub(crate) fn of(metadata: &Metadata) -> FileId {
        FileId {
            device: metadata.dev(),
            inode: metadata.ino(),
        }
    }
}

/// A mapped control page.
#[derive(Debug)]
pub(crate) struct Control {
    mapping: ControlMapping,
    pub fixed: Fixed,
    file_id: FileId,
}

impl Control {
    /// Validates and maps an open control file.
    pub(crate) fn map(
        file: &File,
        metadata: &Metadata,
        writable: bool,
        path: &Path,
    ) -> Result<Control, ReadError> {
        if metadata.len() != CONTROL_BYTES as u64 {
            return Err(ReadError::Truncated {
                path: path.to_path_buf(),
                expected_bytes: CONTROL_BYTES as u64,
                actual_bytes: metadata.len(),
            });
        }
        let mut page = [0; CONTROL_BYTES];
        file.read_exact_at(&mut page, 0)
            .map_err(|error| ReadError::io(path, "read", error))?;
        let fixed = Fixed::decode(&page, path)?;
        let mapping =
            ControlMapping::new(file, writable).map_err(|error| ReadError::io(path, "map", error))?;
        Ok(Control {
            mapping,
            fixed,
            file_id: FileId::of(metadata),
        })
    }

    #[inline]
    pub(crate) fn words(&self) -> &ControlWords {
        self.mapping.words()
    }

    #[inline]
    pub(crate) fn generation(&self) -> u64 {
        self.words().word() >> 1
    }

    #[inline]
    pub(crate) fn is_retired(&self) -> bool {
        self.words().word() & RETIRED_BIT != 0
    }

    /// Maps a control page that may be damaged or of another version, only to retire it. The generation word
    /// is the same in every version.
    pub(crate) fn map_to_retire(file: &File, metadata: &Metadata) -> Option<Control> {
        let mut magic = [0; CONTROL_MAGIC.len()];
        file.read_exact_at(&mut magic, 0).ok()?;
        if metadata.len() != CONTROL_BYTES as u64 || magic != CONTROL_MAGIC {
            return None;
        }
        let mapping = ControlMapping::new(file, true).ok()?;
        let fixed = Fixed {
            mirror_id: 0,
            home: None,
        };
        Some(Control {
            mapping,
            fixed,
            file_id: FileId::of(metadata),
        })
    }

    /// Returns whether `dir`, which may be a link, still contains this control file.
    pub(crate) fn is_at(&self, directory: &Path) -> std::io::Result<bool> {
        match std::fs::metadata(directory.join(CONTROL_NAME)) {
            Ok(metadata) => Ok(FileId::of(&metadata) == self.file_id),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Makes a generation current. The publisher must already have written its files. `before_wake` runs before
    /// waiting readers learn of it.
    pub(crate) fn set_generation(&self, generation: u64, before_wake: impl FnOnce()) {
        assert!(generation < 1 << 63, "a generation must fit in 63 bits");
        self.words().set_generation(generation);
        before_wake();
        self.wake_all_readers();
    }

    pub(crate) fn wake_journal_readers(&self) {
        sys::futex_wake_all(&self.words().journal);
    }

    fn wake_all_readers(&self) {
        self.wake_journal_readers();
        sys::futex_wake_all(&self.words().generation);
    }

    /// Marks the mirror as permanently retired. Only the publisher may call this.
    pub(crate) fn retire(&self) {
        self.words().retire();
        self.wake_all_readers();
    }

    /// Waits until a word differs from `seen`, `timeout` passes or a signal arrives.
    pub(crate) fn wait(&self, word: Word, seen: u64, timeout: Duration) -> bool {
        let word = self.words().get(word);
        let deadline = Instant::now().checked_add(timeout);
        loop {
            if word.load(Acquire) != seen {
                return true;
            }
            let left = match deadline {
                Some(deadline) => deadline.saturating_duration_since(Instant::now()),
                // The timeout is too large for an `Instant`.
                None => Duration::MAX,
            };
            if left.is_zero() || !sys::futex_wait(word, seen, left) {
                return word.load(Acquire) != seen;
            }
        }
    }
}
