//! The checkpoint: a copy of the state in a sled database, updated incrementally in the background.
//!
//! It speeds up startup but is never the only copy, because the log is purged only up to a snapshot. After an
//! error, a panic in sled or a wrong checksum, the checkpoint is quarantined and rebuilt. That can slow down
//! a start but never loses data.

mod changes;
pub(crate) mod format;
mod lists;
mod load;
mod pages;
mod sled_db;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cfgstore_store::{StateHeader, codec};
use thiserror::Error;

use crate::disk::is_out_of_space;
use crate::position::Position;
use crate::wal::format::LogId;
use crate::wal::log::Owner;
use format::{
    ITEM_PREFIX_BYTES, MANIFEST_KEY, Manifest, PART_BYTES, item_hash, lease_key, put_item, record_key, seal,
};
use pages::Pages;
use sled_db::{Changes, SledDb};

pub(crate) use load::load;
pub(crate) use sled_db::{make_private, wait_unlocked};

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
    #[error("the checkpoint belongs to another member or cluster")]
    OtherMember,
    #[error("cannot {action} {}: {source}", .path.display())]
    Io {
        action: &'static str,
        path: PathBuf,
        source: std::io::Error,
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

/// Changes above this size are written as several batches, between two manifests.
const BATCH_BYTES: usize = 4 << 20;
/// sled's files never shrink. They are rebuilt when they exceed both this multiple of the live data and
/// `REBUILD_MIN_BYTES`.
const REBUILD_FACTOR: u64 = 4;
const REBUILD_MIN_BYTES: u64 = if cfg!(test) { 8 << 20 } else { 64 << 20 };

/// Returns the disk usage of the checkpoint and of its quarantined predecessor.
pub(crate) fn disk_bytes(dir: &Path) -> u64 {
    sled_db::directory_bytes(dir) + sled_db::directory_bytes(&sled_db::quarantine_path(dir))
}

/// Removes the checkpoint and its quarantined predecessor.
pub(crate) fn remove(dir: &Path) -> Result<(), CheckpointError> {
    sled_db::remove(&sled_db::quarantine_path(dir))?;
    sled_db::remove(dir)
}

/// An open checkpoint.
pub(crate) struct Checkpoint {
    dir: PathBuf,
    owner: Owner,
    db: SledDb,
    /// `None` until the first update has succeeded.
    stored: Option<Stored>,
}

/// Summary of the state stored in sled.
struct Stored {
    state: StateHeader,
    log_id: Option<LogId>,
    leases: BTreeMap<i64, i64>,
    /// Revision and sub-revision of each stored change, ascending. `None` if they have not been read yet.
    changes: Option<Vec<(i64, u32)>>,
    items: u64,
    sum: u64,
    /// Bytes of keys and values.
    bytes: u64,
}

impl Checkpoint {
    /// Creates an empty checkpoint. Anything that exists at `dir` is quarantined.
    pub(crate) fn create(dir: &Path, owner: Owner) -> Result<Checkpoint, CheckpointError> {
        sled_db::quarantine(dir)?;
        let db = SledDb::open(dir)?;
        Ok(Checkpoint {
            dir: dir.to_owned(),
            owner,
            db,
            stored: None,
        })
    }

    /// Opens the checkpoint without loading it, or returns `None` if it does not exist. `state` is used to
    /// estimate its size.
    pub(crate) fn attach(
        dir: &Path,
        owner: Owner,
        state: &cfgstore_store::State,
    ) -> Result<Option<Checkpoint>, CheckpointError> {
        load::attach(dir, owner, state)
    }

    /// Returns the last entry that the checkpoint covers.
    pub(crate) fn log_id(&self) -> Option<LogId> {
        self.stored.as_ref().and_then(|stored| stored.log_id)
    }

    /// Returns the size of the stored keys and values.
    pub(crate) fn stored_bytes(&self) -> u64 {
        self.stored.as_ref().map_or(0, |stored| stored.bytes)
    }

    /// Returns the bytes on disk.
    pub(crate) fn disk_bytes(&self) -> u64 {
        sled_db::directory_bytes(&self.dir)
    }

    /// Durably updates the checkpoint to `position`. Blocks. After an error, the checkpoint must be
    /// recreated.
    pub(crate) fn update(&mut self, position: &Position) -> Result<(), CheckpointError> {
        if self
            .stored
            .as_ref()
            .is_some_and(|stored| stored.log_id == position.log_id)
        {
            return Ok(());
        }
        if self.is_bloated() {
            tracing::info!(
                bytes = self.disk_bytes(),
                "the checkpoint is much larger than its contents; rebuilding it"
            );
            self.db.close();
            sled_db::remove(&self.dir)?;
            self.db = SledDb::open(&self.dir)?;
            self.stored = None;
        }
        let mut writer = Update::new(&self.db, self.owner, self.stored.take(), position);
        writer.leases()?;
        writer.remove_compacted()?;
        writer.add_records()?;
        writer.rules()?;
        writer.changes()?;
        writer.nodes()?;
        let stored = writer.finish()?;
        self.db.sync()?;
        self.stored = Some(stored);
        Ok(())
    }

    fn is_bloated(&self) -> bool {
        let Some(stored) = &self.stored else { return false };
        let disk = self.disk_bytes();
        disk > REBUILD_MIN_BYTES && disk > REBUILD_FACTOR * stored.bytes
    }

    /// Closes sled.
    pub(crate) fn close(mut self) {
        self.db.close();
    }
}

/// An update in progress. It collects changes and tracks the item count and sum for the manifest.
struct Update<'a> {
    db: &'a SledDb,
    owner: Owner,
    position: &'a Position,
    old: Option<StateHeader>,
    stored: Stored,
    batch: Changes,
    /// Whether a batch has already been written with a manifest that is marked incomplete.
    split: bool,
}

impl<'a> Update<'a> {
    fn new(db: &'a SledDb, owner: Owner, stored: Option<Stored>, position: &'a Position) -> Self {
        let old = stored.as_ref().map(|stored| stored.state);
        let state = StateHeader::of(&position.state);
        let stored = Stored {
            state,
            log_id: position.log_id,
            ..stored.unwrap_or(Stored {
                state,
                log_id: None,
                leases: BTreeMap::new(),
                changes: Some(Vec::new()),
                items: 0,
                sum: 0,
                bytes: 0,
            })
        };
        Update {
            db,
            owner,
            position,
            old,
            stored,
            batch: Changes::default(),
            split: false,
        }
    }

    fn insert(&mut self, key: &[u8], content: &[u8]) -> Result<(), CheckpointError> {
        let value = seal(key, content);
        self.stored.items += 1;
        self.stored.sum = self.stored.sum.wrapping_add(item_hash(&value));
        self.stored.bytes += (key.len() + value.len()) as u64;
        self.batch.insert(key, value);
        self.flush_if_large()
    }

    fn remove(&mut self, key: &[u8], value: &[u8]) -> Result<(), CheckpointError> {
        self.stored.items -= 1;
        self.stored.sum = self.stored.sum.wrapping_sub(item_hash(value));
        self.stored.bytes = self.stored.bytes.saturating_sub((key.len() + value.len()) as u64);
        self.batch.remove(key);
        self.flush_if_large()
    }

    fn flush_if_large(&mut self) -> Result<(), CheckpointError> {
        if self.batch.size_bytes() < BATCH_BYTES {
            return Ok(());
        }
        // The manifest marks the checkpoint as incomplete until the last batch.
        let manifest = self.manifest(true);
        let mut batch = std::mem::take(&mut self.batch);
        batch.insert(MANIFEST_KEY, manifest);
        self.split = true;
        self.db.apply(batch)
    }

    fn manifest(&self, incomplete: bool) -> Vec<u8> {
        let manifest = Manifest {
            owner: self.owner,
            incomplete,
            log_id: self.stored.log_id,
            state: self.stored.state,
            membership: (*self.position.membership).clone(),
            items: self.stored.items,
            sum: self.stored.sum,
            alarms: self.position.state.alarms().to_vec(),
        };
        manifest.encode()
    }

    fn leases(&mut self) -> Result<(), CheckpointError> {
        let mut gone = std::mem::take(&mut self.stored.leases);
        let mut kept = BTreeMap::new();
        let mut bytes = Vec::new();
        for lease in self.position.state.leases() {
            kept.insert(lease.id, lease.ttl_secs);
            let key = lease_key(lease.id);
            match gone.remove(&lease.id) {
                Some(ttl_secs) if ttl_secs == lease.ttl_secs => continue,
                // The id was revoked and granted again.
                Some(_) => self.remove_present(&key)?,
                None => {}
            }
            bytes.clear();
            codec::encode_lease(lease, &mut bytes);
            self.insert(&key, &bytes)?;
        }
        for id in gone.into_keys() {
            self.remove_present(&lease_key(id))?;
        }
        self.stored.leases = kept;
        Ok(())
    }

    fn remove_present(&mut self, key: &[u8]) -> Result<(), CheckpointError> {
        let value = self.db.get(key)?;
        let value = value.ok_or_else(|| CheckpointError::Damaged("an item is missing".to_owned()))?;
        self.remove(key, &value)
    }

    /// Removes compacted records. A page keeps its key when it loses records.
    fn remove_compacted(&mut self) -> Result<(), CheckpointError> {
        let Some(old) = self
            .old
            .filter(|old| old.compact_revision != self.stored.state.compact_revision)
        else {
            return Ok(());
        };
        let mut kept = self
            .position
            .state
            .records_in_seq_order()
            .map(|record| record.seq())
            .peekable();
        let mut is_kept = |seq: u64| {
            while kept.next_if(|kept| *kept < seq).is_some() {}
            kept.peek() == Some(&seq)
        };
        for page in Pages::new(self.db.records()) {
            let page = page?;
            if page.seq >= old.next_seq {
                break;
            }
            let mut left = Vec::with_capacity(page.bytes.len());
            for record in page.records() {
                let (record, bytes) = record?;
                if is_kept(record.meta.seq) {
                    put_item(&mut left, bytes);
                }
            }
            if left.len() == page.bytes.len() {
                continue;
            }
            for (key, value) in &page.parts {
                self.remove(key, value)?;
            }
            self.insert_page(page.seq, &left)?;
        }
        Ok(())
    }

    fn add_records(&mut self) -> Result<(), CheckpointError> {
        let since = self.old.map_or(0, |old| old.next_seq);
        let (mut page, mut page_seq, mut bytes) = (Vec::new(), 0, Vec::new());
        for record in self.position.state.records_since(since) {
            bytes.clear();
            codec::encode_record(&record, &mut bytes);
            if page.len() + ITEM_PREFIX_BYTES + bytes.len() > PART_BYTES {
                self.insert_page(page_seq, &page)?;
                page.clear();
            }
            if page.is_empty() {
                page_seq = record.seq();
            }
            put_item(&mut page, &bytes);
        }
        self.insert_page(page_seq, &page)
    }

    /// Nothing is written for a page without records.
    fn insert_page(&mut self, seq: u64, bytes: &[u8]) -> Result<(), CheckpointError> {
        for (part, content) in bytes.chunks(PART_BYTES).enumerate() {
            self.insert(&record_key(seq, part as u32), content)?;
        }
        Ok(())
    }

    fn finish(mut self) -> Result<Stored, CheckpointError> {
        let manifest = self.manifest(false);
        let mut batch = std::mem::take(&mut self.batch);
        if self.split {
            // The parts must be durable before the manifest is marked complete.
            self.db.sync()?;
        }
        batch.insert(MANIFEST_KEY, manifest);
        self.db.apply(batch)?;
        Ok(self.stored)
    }
}

#[cfg(test)]
mod tests;
