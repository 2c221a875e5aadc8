//! Stores the rules and the change log in the checkpoint.

use cfgstore_store::codec;

use super::format::{
    CHANGE_PREFIX, PART_BYTES, RULES_PREFIX, change_key, parse_change_key, put_item, rules_key, take_item,
    unseal,
};
use super::load::{Reading, damaged};
use super::sled_db::SledDb;
use super::{CheckpointError, Update};

impl Update<'_> {
    /// Encodes all rules, of which there are few, and rewrites the parts that differ.
    pub(super) fn rules(&mut self) -> Result<(), CheckpointError> {
        let mut bytes = Vec::new();
        let _: Result<(), std::convert::Infallible> = codec::encode_rules(&self.position.state, |item| {
            put_item(&mut bytes, item);
            Ok(())
        });
        let mut parts = bytes.chunks(PART_BYTES).enumerate();
        for item in self.db.with_prefix(RULES_PREFIX) {
            let (key, value) = item?;
            let part = parts.next();
            let wanted = part.map(|(number, content)| (rules_key(number as u32), content));
            if let Some((wanted_key, content)) = wanted
                && *key == wanted_key
                && unseal(&key, &value) == Some(content)
            {
                continue;
            }
            self.remove(&key, &value)?;
            if let Some((key, content)) = wanted {
                self.insert(&key, content)?;
            }
        }
        for (number, content) in parts {
            self.insert(&rules_key(number as u32), content)?;
        }
        Ok(())
    }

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
    pub(super) fn rules(&mut self, db: &SledDb) -> Result<(), CheckpointError> {
        let mut bytes = Vec::new();
        for item in db.with_prefix(RULES_PREFIX) {
            let (key, value) = item?;
            let Some(content) = unseal(&key, &value) else {
                return damaged("a rule has a wrong checksum");
            };
            bytes.extend_from_slice(content);
            self.count(&key, &value);
        }
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            let Some(item) = take_item(&mut rest) else {
                return damaged("the last rule is truncated");
            };
            let rule = codec::decode_rule(item).or_else(damaged)?;
            self.loader.rule(rule).or_else(damaged)?;
        }
        Ok(())
    }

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
