//! Options, inputs and results of publishing.

use std::path::PathBuf;

use crate::Entry;
use crate::acl::Grantee;

/// The location of a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A randomly named directory under `root` (a tmpfs), found through the symbolic link `link`. A publisher
    /// reuses the link's target unless it is missing or belongs to another user or link. If `link` is a real
    /// directory, it is used directly.
    Linked {
        /// The link, such as `<data_dir>/mirror`. Its parent directory must exist.
        link: PathBuf,
        /// Parent of new mirror directories, such as `/dev/shm`.
        root: PathBuf,
    },
    /// A fixed directory, created if necessary. Its parent must exist.
    Directory(PathBuf),
}

/// Decides when to write a new base (all keys) instead of a delta (all changes since the base).
///
/// Deltas are cumulative, so each costs more than the one before. A base costs the size of the whole mirror,
/// and every reader must validate its tables. The defaults keep the total cost near its minimum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RewritePolicy {
    /// A change of a mirror up to this size is written as a base, because one file is faster to read than two.
    /// Default 16 KiB.
    pub small_bytes: u64,
    /// A delta may grow to the base's size divided by this. Default 8.
    pub max_delta_divisor: u64,
    /// The total size of all deltas written on one base may reach this multiple of the base's size. Default
    /// 4.
    pub max_written_factor: u64,
    /// A larger base is rewritten in the background while deltas go on. That begins at `max_written_factor`, or once a
    /// delta has half this size and a quarter of its limit. Only a delta at its limit makes a publish wait. Default 512 KiB.
    pub background_bytes: u64,
}

impl Default for RewritePolicy {
    fn default() -> Self {
        RewritePolicy {
            small_bytes: 16 * 1024,
            max_delta_divisor: 8,
            max_written_factor: 4,
            background_bytes: 512 << 10,
        }
    }
}

/// Publisher settings. Start from [`PublisherOptions::linked`] or [`PublisherOptions::directory`].
#[derive(Clone, Debug)]
pub struct PublisherOptions {
    /// Location of the mirror.
    pub location: Location,
    /// Mode of the mirror's files. Default 0640, because configuration holds secrets. Only the owner may have
    /// write permission.
    pub file_mode: u32,
    /// Mode of the directory. Default 0750. Must not let group or others write.
    pub dir_mode: u32,
    /// Group of the directory and its files, for example the web server's. By default, the system chooses it.
    pub gid: Option<u32>,
    /// A user or group that may use the directory regardless of `dir_mode`. `file_mode` must let it read.
    pub reader: Option<Grantee>,
    /// When to write a base.
    pub rewrite: RewritePolicy,
    /// Largest file, in bytes. Default 1 GiB. While a base is replaced, the old and the new one exist
    /// together.
    pub max_bytes: u64,
}

impl PublisherOptions {
    /// Returns options for a directory under `/dev/shm` that is found through `link`.
    pub fn linked(link: impl Into<PathBuf>) -> Self {
        Self::at(Location::Linked {
            link: link.into(),
            root: PathBuf::from("/dev/shm"),
        })
    }

    /// Returns options for a fixed directory.
    pub fn directory(dir: impl Into<PathBuf>) -> Self {
        Self::at(Location::Directory(dir.into()))
    }

    /// Returns the mode and the group of the pages in which all readers count.
    pub(crate) fn page_access(&self) -> (u32, Option<u32>) {
        (if self.file_mode & 0o004 == 0 { 0o660 } else { 0o666 }, self.gid)
    }

    fn at(location: Location) -> Self {
        PublisherOptions {
            location,
            file_mode: 0o640,
            dir_mode: 0o750,
            gid: None,
            reader: None,
            rewrite: RewritePolicy::default(),
            max_bytes: 1 << 30,
        }
    }
}

/// The source of a full copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Id of the cluster that the entries come from.
    pub cluster_id: u64,
    /// Revision of the entries.
    pub revision: i64,
    /// Whether the entries come from the last copy on disk, unconfirmed by a member.
    pub restored: bool,
}

/// One change since the published generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// The key now has this value.
    Put(Entry<'a>),
    /// The key was deleted. It need not exist in the mirror.
    Delete {
        /// The key.
        key: &'a [u8],
        /// The revision that deleted it.
        mod_revision: i64,
    },
}

/// The kind of a generation file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// All keys.
    Base,
    /// All changes since a base, which may be a new one from the background.
    Delta,
}

/// Result of a publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Published {
    /// The new generation.
    pub generation: u64,
    /// Kind of the file written.
    pub kind: FileKind,
    /// Size of the file written.
    pub bytes_written: u64,
    /// A delta was written because the base that was due could not be written, usually for lack of space. Callers should log a
    /// warning.
    pub rewrite_deferred: bool,
}
