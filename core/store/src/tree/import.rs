//! Copies nodes of another ensemble with their `Stat`, because clients use versions and zxids for fencing.

use super::edit::Edit;
use super::error::require;
use super::path::{BUILT_IN, parent_of};
use super::{Import, ImportedNode, MAX_ACL_BYTES, Node, TreeError};
use crate::error::CommandError;
use crate::key::Key;

/// The highest zxid of a source. It leaves room for all later revisions.
pub(super) const MAX_SOURCE_ZXID: i64 = 1 << 62;

impl Import {
    pub(super) fn last_zxid(&self) -> i64 {
        let stats = self.nodes.iter().map(|node| &node.stat);
        let zxids = stats.flat_map(|stat| [stat.czxid, stat.mzxid, stat.pzxid]);
        zxids.fold(self.source_zxid.max(0), i64::max)
    }
}

impl ImportedNode {
    /// Returns whether the node is built in and has nothing that needs a key.
    fn is_plain_built_in(&self) -> bool {
        let is_empty = self.data.as_ref().is_none_or(|data| data.is_empty());
        BUILT_IN.contains(&self.path.as_bytes()) && is_empty && self.acl.is_open()
    }

    fn to_node(&self) -> Node {
        let stat = &self.stat;
        Node {
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            mtime: stat.mtime,
            version: stat.version,
            aversion: stat.aversion,
            // The sum is twice the counter, so it needs all 32 bits. Rounding up turns -1 into 0.
            creations: (stat.cversion.wrapping_add(stat.num_children).wrapping_add(1) as u32 / 2) as i32,
            acl: self.acl.clone(),
            is_imported: true,
            ..Node::new(stat.czxid, stat.ctime)
        }
    }
}

impl Edit<'_> {
    /// Runs [`TreeCommand::Import`](super::TreeCommand::Import).
    pub fn import(&mut self, import: &Import) -> Result<(), CommandError> {
        let before = self.tree.clone();
        self.tree.zxid_offset = before
            .zxid_offset
            .max(import.last_zxid() + 1 - self.state.revision);
        self.at.zxid = self.at.revision + self.tree.zxid_offset;
        let result = self
            .import_all(import)
            .map_err(|(path, error)| CommandError::Import {
                path: path.clone(),
                error,
            });
        if result.is_err() {
            self.tree.revert_to(before);
        }
        result
    }

    fn import_all<'a>(&mut self, import: &'a Import) -> Result<(), (&'a String, TreeError)> {
        for path in &import.remove {
            if let Some((shared, node)) = self
                .tree
                .copy(path.as_bytes())
                .filter(|(_, node)| node.is_explicit())
            {
                check_replaceable(&node, import.overwrite).map_err(|error| (path, error))?;
                self.delete(&shared);
                self.tree.remove_key(&shared, node, &self.at);
            }
        }
        for node in &import.nodes {
            self.import_node(node, import.overwrite)
                .map_err(|error| (&node.path, error))?;
        }
        Ok(())
    }

    fn import_node(&mut self, source: &ImportedNode, overwrite: bool) -> Result<(), TreeError> {
        let path = source.path.as_bytes();
        require(self.tree.prefix.allows(path), TreeError::BadArguments)?;
        let has_valid_acl = !source.acl.entries().is_empty() && source.acl.size_bytes() <= MAX_ACL_BYTES;
        require(has_valid_acl, TreeError::InvalidAcl)?;
        let exists = BUILT_IN.contains(&path) || self.tree.get(path).is_some_and(|node| node.is_explicit());
        require(exists || overwrite || !source.must_exist, TreeError::NodeExists)?;

        let mut node = source.to_node();
        if !source.is_plain_built_in() {
            self.set_first_data(path, &mut node, source.data.as_deref());
        }
        let Some((path, present)) = self.tree.copy(path) else {
            self.tree.imply(parent_of(path), &self.at);
            let path = Key::copy_from(path);
            self.write_key(&path, &node, source.data.as_ref());
            self.tree.add(&path, node, &self.at);
            return Ok(());
        };
        node.children = present.children;
        if present.children > 0 {
            // The children may have been created here, and their names must not be issued again.
            node.creations = node.creations.max(present.creations);
        }
        let has_same_value =
            self.value(&path).unwrap_or_default() == source.data.as_deref().unwrap_or_default();
        if has_same_value && node == present {
            return Ok(());
        }
        check_replaceable(&present, overwrite)?;
        self.write_key(&path, &node, source.data.as_ref());
        if has_same_value && node.mzxid == present.mzxid {
            self.tree.store(&path, node);
        } else {
            self.tree.change(&path, node, &self.at);
        }
        Ok(())
    }
}

fn check_replaceable(node: &Node, overwrite: bool) -> Result<(), TreeError> {
    require(
        overwrite || node.is_imported || !node.is_explicit(),
        TreeError::NodeExists,
    )
}
