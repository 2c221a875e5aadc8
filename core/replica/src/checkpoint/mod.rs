//! The checkpoint: a recent copy of a small state in a sled database.
//!
//! It holds the encoding of a snapshot, cut into pages, and an update writes the pages that differ. sled's
//! cache has no effective limit, so the size of the checkpoint is limited instead, and the database is open
//! only while it is updated or loaded.
//!
//! The checkpoint speeds up startup but is never the only copy, because the log is purged only up to a
//! snapshot. An error, a panic in sled or a wrong checksum can slow down a start but never loses data.

pub(crate) mod format;
mod sled_db;

use std::io;
use std::path::{Path, PathBuf};

use cfgstore_os::is_out_of_space;
use cfgstore_store::State;
use thiserror::Error;

use crate::disk::{Disk, SYNC_BYTES};
use crate::position::Position;
use crate::snapshot::{self, Loaded, SnapshotError};
use crate::wal::log::Owner;
use format::{MANIFEST_KEY, Manifest, PAGE_BYTES, page_key};
use sled_db::SledDb;

pub(crate) use sled_db::make_private;

/// Why the checkpoint cannot be used.
#[derive(Debug, Error)]
pub(crate) enum CheckpointError {
    #[error("sled failed to {action}: {source}")]
    Sled {
        action: &'static str,
        source: sled::Error,
    },
    #[error("the checkpoint is closed")]
    Closed,
    #[error("sled panicked while trying to {0}")]
    Panicked(&'static str),
    #[error("the checkpoint is damaged: {0}")]
    Damaged(String),
    #[error("the checkpoint in {} is in use by another process", .0.display())]
    Locked(PathBuf),
    #[error("the checkpoint was written by a newer version (format {0})")]
    Newer(u32),
    #[error("the checkpoint was written by an older version")]
    Older,
    #[error(transparent)]
    Content(#[from] SnapshotError),
    #[error("the checkpoint belongs to another member or cluster")]
    OtherMember,
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
}

impl CheckpointError {
    /// Returns whether the error was caused by a full disk.
    pub(crate) fn is_out_of_space(&self) -> bool {
        match self {
            CheckpointError::Sled {
                source: sled::Error::Io(source),
                ..
            }
            | CheckpointError::Io { source, .. } => is_out_of_space(source),
            _ => false,
        }
    }
}

/// sled writes a page several times as its tree grows, so fewer bytes than usual are handed to it per sync.
const PAGES_PER_SYNC: usize = SYNC_BYTES / 4 / PAGE_BYTES;
/// sled's files never shrink. They are rebuilt when they exceed both this multiple of the content and
/// `REBUILD_MIN_BYTES`.
const REBUILD_FACTOR: u64 = 4;
const REBUILD_MIN_BYTES: u64 = 8 << 20;

/// Returns the disk usage of the checkpoint and of its quarantined predecessor.
pub(crate) fn disk_bytes(dir: &Path) -> u64 {
    sled_db::directory_bytes(dir) + sled_db::directory_bytes(&sled_db::quarantine_path(dir))
}

/// Removes the checkpoint and its quarantined predecessor.
pub(crate) fn remove(dir: &Path) -> Result<(), CheckpointError> {
    sled_db::remove(&sled_db::quarantine_path(dir))?;
    sled_db::remove(dir)
}

/// Estimates the size of a checkpoint in constant time. It leaves out leases and rules.
pub(crate) fn estimate_bytes(state: &State) -> u64 {
    state.size_bytes() + state.history_key_bytes() + state.change_log_bytes()
}

/// Returns the content of a checkpoint of `position`, or `None` if it would exceed `max_bytes`.
pub(crate) fn encode(owner: Owner, position: &Position, max_bytes: u64) -> Option<Vec<u8>> {
    let estimate = estimate_bytes(&position.state);
    if estimate > max_bytes {
        return None;
    }
    let mut content = Vec::with_capacity(estimate as usize);
    let encoded = snapshot::encode(owner.group_id, position, &mut |bytes| {
        if (content.len() + bytes.len()) as u64 > max_bytes {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        content.extend_from_slice(bytes);
        Ok(())
    });
    encoded.ok().map(|_| content)
}

/// Durably stores the result of [`encode`]. A database that cannot be updated is quarantined and rebuilt.
/// Blocks.
pub(crate) fn write(
    disk: &dyn Disk,
    dir: &Path,
    owner: Owner,
    content: &[u8],
) -> Result<(), CheckpointError> {
    if sled_db::directory_bytes(dir) > REBUILD_MIN_BYTES.max(REBUILD_FACTOR * content.len() as u64) {
        sled_db::remove(dir)?;
    }
    match update(dir, owner, content) {
        // A rebuild would create the data directory again, or write into that of another member.
        Err(error) if disk.displaced().is_some() => return Err(error),
        Err(CheckpointError::Older) => sled_db::remove(dir)?,
        Err(error) if !error.is_out_of_space() => {
            tracing::warn!(%error, "the checkpoint cannot be updated; rebuilding it");
            sled_db::quarantine(dir)?;
        }
        result => return result.map(drop),
    }
    update(dir, owner, content).map(drop)
}

/// Writes the pages that differ and returns their number.
fn update(dir: &Path, owner: Owner, content: &[u8]) -> Result<usize, CheckpointError> {
    let db = SledDb::open(dir)?;
    if read_manifest(&db, owner)?.is_some() {
        // sled recovers a prefix of its writes, so an interrupted update leaves no manifest.
        db.remove(MANIFEST_KEY)?;
    }
    let mut written = 0;
    for (number, page) in content.chunks(PAGE_BYTES).enumerate() {
        if db.replace(&page_key(number), page)? {
            written += 1;
            if written % PAGES_PER_SYNC == 0 {
                db.write_back()?;
            }
        }
    }
    for item in db.items_from(&page_key(content.len().div_ceil(PAGE_BYTES))) {
        db.remove(&item?.0)?;
    }
    db.replace(MANIFEST_KEY, &Manifest::of(owner, content).encode())?;
    db.sync()?;
    Ok(written)
}

fn read_manifest(db: &SledDb, owner: Owner) -> Result<Option<Manifest>, CheckpointError> {
    let value = db.get(MANIFEST_KEY)?;
    match value.map(|value| Manifest::decode(&value)).transpose()? {
        Some(manifest) if manifest.owner != owner => Err(CheckpointError::OtherMember),
        manifest => Ok(manifest),
    }
}

/// Verifies and loads the checkpoint. Returns `None` if it is missing, incomplete or of an older format.
pub(crate) fn load(dir: &Path, owner: Owner) -> Result<Option<Loaded>, CheckpointError> {
    if std::fs::symlink_metadata(dir).is_err() {
        return Ok(None);
    }
    let db = SledDb::open(dir)?;
    let manifest = match read_manifest(&db, owner) {
        Ok(Some(manifest)) => manifest,
        Ok(None) | Err(CheckpointError::Older) => return Ok(None),
        Err(error) => return Err(error),
    };
    let mut content = Vec::new();
    for item in db.items_from(&page_key(0)) {
        content.extend_from_slice(&item?.1);
    }
    drop(db);
    if Manifest::of(owner, &content) != manifest {
        let reason = "the pages do not match the manifest's length or checksum";
        return Err(CheckpointError::Damaged(reason.to_owned()));
    }
    Ok(Some(snapshot::decode(&content, dir, owner.group_id)?))
}

#[cfg(test)]
mod tests;
