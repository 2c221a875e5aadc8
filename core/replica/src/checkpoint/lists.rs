//! Stores the rules and the nodes of the tree in the checkpoint.
//!
//! Each is a list of items that is cut into numbered parts. An update encodes the whole list and rewrites the
//! parts that differ, so it needs no record of what has changed.

use cfgstore_store::{StateLoader, codec};

use super::format::{NODES_PREFIX, PART_BYTES, RULES_PREFIX, list_key, put_item, take_item, unseal};
use super::load::{Reading, damaged};
use super::sled_db::SledDb;
use super::{CheckpointError, Update};

/// A list that is being written.
struct List {
    prefix: u8,
    next_part: u32,
    /// The bytes that do not fill a part yet.
    rest: Vec<u8>,
}

impl List {
    fn new(prefix: u8) -> List {
        List {
            prefix,
            next_part: 0,
            rest: Vec::new(),
        }
    }

    fn push(&mut self, update: &mut Update<'_>, item: &[u8]) -> Result<(), CheckpointError> {
        put_item(&mut self.rest, item);
        for content in self.rest.chunks_exact(PART_BYTES) {
            update.replace(&list_key(self.prefix, self.next_part), content)?;
            self.next_part += 1;
        }
        self.rest.drain(..self.rest.len() / PART_BYTES * PART_BYTES);
        Ok(())
    }

    /// Writes the last part, and removes the parts that remain of a longer list.
    fn finish(mut self, update: &mut Update<'_>) -> Result<(), CheckpointError> {
        if !self.rest.is_empty() {
            update.replace(&list_key(self.prefix, self.next_part), &self.rest)?;
            self.next_part += 1;
        }
        for part in self.next_part.. {
            let key = list_key(self.prefix, part);
            let Some(value) = update.db.get(&key)? else { break };
            update.remove(&key, &value)?;
        }
        Ok(())
    }
}

impl Update<'_> {
    pub(super) fn rules(&mut self) -> Result<(), CheckpointError> {
        let mut list = List::new(RULES_PREFIX);
        codec::encode_rules(&self.position.state, |item| list.push(self, item))?;
        list.finish(self)
    }

    pub(super) fn nodes(&mut self) -> Result<(), CheckpointError> {
        let mut list = List::new(NODES_PREFIX);
        codec::encode_nodes(&self.position.state, |item| list.push(self, item))?;
        list.finish(self)
    }

    fn replace(&mut self, key: &[u8], content: &[u8]) -> Result<(), CheckpointError> {
        if let Some(value) = self.db.get(key)? {
            if unseal(key, &value) == Some(content) {
                return Ok(());
            }
            self.remove(key, &value)?;
        }
        self.insert(key, content)
    }
}

impl Reading {
    pub(super) fn rules(&mut self, db: &SledDb) -> Result<(), CheckpointError> {
        self.list(db, RULES_PREFIX, |loader, item| {
            let rule = codec::decode_rule(item).or_else(damaged)?;
            loader.rule(rule).or_else(damaged)
        })
    }

    pub(super) fn nodes(&mut self, db: &SledDb) -> Result<(), CheckpointError> {
        self.list(db, NODES_PREFIX, |loader, item| {
            let node = codec::decode_node(item).or_else(damaged)?;
            loader.node(node).or_else(damaged)
        })
    }

    fn list(
        &mut self,
        db: &SledDb,
        prefix: u8,
        load: fn(&mut StateLoader, &[u8]) -> Result<(), CheckpointError>,
    ) -> Result<(), CheckpointError> {
        let mut bytes = Vec::new();
        for part in db.with_prefix(prefix) {
            let (key, value) = part?;
            let Some(content) = unseal(&key, &value) else {
                return damaged("a rule or node has a wrong checksum");
            };
            self.count(&key, &value);
            bytes.extend_from_slice(content);
            let mut rest = bytes.as_slice();
            while let Some(item) = take_item(&mut rest) {
                load(&mut self.loader, item)?;
            }
            let loaded = bytes.len() - rest.len();
            bytes.drain(..loaded);
        }
        if !bytes.is_empty() {
            return damaged("the last rule or node is truncated");
        }
        Ok(())
    }
}
