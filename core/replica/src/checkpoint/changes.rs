//! Stores the change log in the checkpoint.

use cfgstore_store::codec;

use super::format::{CHANGE_PREFIX, PART_BYTES, change_key, parse_change_key, unseal};
use super::load::{Reading, damaged};
use super::sled_db::SledDb;
use super::{CheckpointError, Update};

impl Update<'_> {
    /// Removes pruned changes and adds the changes since the last update.
    pub(super) fn changes(&mut self) -> Result<(), CheckpointError> {
        let stored = match self.stored.changes.take() {
            Some(stored) => stored,
            None => stored_changes(self.db)?,
        };
        let state = &self.position.state;
        let mut kept: Vec<(i64, u32)> = Vec::with_capacity(stored.len());
        for &change_id in &stored {
            if state.logged_change(change_id).is_some() {
                kept.push(change_id);
                continue;
            }
            for part in 0.. {
                let key = change_key(change_id, part);
                let Some(value) = self.db.get(&key)? else { break };
                self.remove(&key, &value)?;
            }
        }
        let last = stored.last().copied().unwrap_or_default();
        let mut bytes = Vec::new();
        for change in state.logged_changes_after(last) {
            bytes.clear();
            codec::encode_change(change, &mut bytes);
            let change_id = (change.record.mod_revision(), change.record.sub());
            for (part, content) in bytes.chunks(PART_BYTES).enumerate() {
                self.insert(&change_key(change_id, part as u32), content)?;
            }
            kept.push(change_id);
        }
        self.stored.changes = Some(kept);
        Ok(())
    }
}

/// Returns the revision and sub-revision of every stored change.
fn stored_changes(db: &SledDb) -> Result<Vec<(i64, u32)>, CheckpointError> {
    let mut change_ids = Vec::new();
    for item in db.with_prefix(CHANGE_PREFIX) {
        match parse_change_key(&item?.0) {
            Some((change_id, 0)) => change_ids.push(change_id),
            Some(_) => {}
            None => return damaged("the key of a change is malformed"),
        }
    }
    Ok(change_ids)
}

impl Reading {
    pub(super) fn changes(&mut self, db: &SledDb) -> Result<(), CheckpointError> {
        let (mut bytes, mut present) = (Vec::new(), None);
        let mut change_ids = Vec::new();
        for item in db.with_prefix(CHANGE_PREFIX) {
            let (key, value) = item?;
            let Some((change_id, part)) = parse_change_key(&key) else {
                return damaged("the key of a change is malformed");
            };
            let Some(content) = unseal(&key, &value) else {
                return damaged("a change has a wrong checksum");
            };
            if part == 0 {
                self.change(&bytes)?;
                bytes.clear();
                present = Some(change_id);
                change_ids.push(change_id);
            } else if present != Some(change_id) {
                return damaged("a change does not begin with its first part");
            }
            bytes.extend_from_slice(content);
            self.count(&key, &value);
        }
        self.change(&bytes)?;
        self.changes = change_ids;
        Ok(())
    }

    /// Loads one change. `bytes` is empty before the first change.
    fn change(&mut self, bytes: &[u8]) -> Result<(), CheckpointError> {
        if bytes.is_empty() {
            return Ok(());
        }
        let change = codec::decode_change(bytes).or_else(damaged)?;
        self.loader.change(change).or_else(damaged)
    }
}
