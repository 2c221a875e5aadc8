//! Deletes container and TTL nodes. The leader finds them, and each member checks them again at the time of
//! the log entry, because a client may have used them in between.

use std::ops::Bound;

use bytes::Bytes;

use super::edit::Edit;
use super::path::as_text;
use super::{Node, NodeKind, Tree, TreeView};

/// A container that never had a child is kept for this many milliseconds.
pub const UNUSED_CONTAINER_MS: i64 = 5 * 60 * 1000;

/// A slice ends once its paths have this size, so that they fit into one command.
const MAX_SLICE_BYTES: usize = 64 << 10;

/// One step of the search for nodes to reap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReapSlice {
    /// The nodes that are due.
    pub paths: Vec<String>,
    /// The last path that was examined, unless the search is complete.
    pub resume_after: Option<String>,
}

impl Node {
    fn is_due(&self, now_unix_ms: i64) -> bool {
        let age_ms = now_unix_ms.saturating_sub(self.mtime);
        match self.kind {
            _ if self.children > 0 => false,
            NodeKind::Container => self.creations != 0 || age_ms > UNUSED_CONTAINER_MS,
            NodeKind::Ttl { ttl_ms } => age_ms > ttl_ms,
            NodeKind::Persistent | NodeKind::Ephemeral { .. } => false,
        }
    }
}

impl Tree {
    /// Returns the key of a container or TTL node that `is_wanted` accepts, if there is one.
    pub(crate) fn reapable_key(&self, is_wanted: impl Fn(&[u8]) -> bool) -> Option<Bytes> {
        let mut keys = self
            .reapable
            .iter()
            .map(|(path, ())| self.prefix.key_of(path.as_bytes()));
        keys.find(|key| is_wanted(key))
            .map(|key| Bytes::copy_from_slice(&key))
    }
}

impl TreeView<'_> {
    /// Examines at most `limit` container and TTL nodes whose paths are greater than `after`.
    pub fn reap_candidates(self, now_unix_ms: i64, after: Option<&str>, limit: usize) -> ReapSlice {
        let rest = (
            Bound::Excluded(after.unwrap_or_default().as_bytes()),
            Bound::Unbounded,
        );
        let (mut slice, mut size_bytes) = (ReapSlice::default(), 0);
        for (examined, (path, ())) in (1..).zip(self.tree.reapable.range::<[u8], _>(rest)) {
            let path = path.as_bytes();
            if self.tree.get(path).is_some_and(|node| node.is_due(now_unix_ms)) {
                slice.paths.push(as_text(path).to_owned());
                size_bytes += path.len();
            }
            if examined >= limit || size_bytes >= MAX_SLICE_BYTES {
                slice.resume_after = Some(as_text(path).to_owned());
                break;
            }
        }
        slice
    }
}

impl Edit<'_> {
    /// Runs [`TreeCommand::Reap`](super::TreeCommand::Reap).
    pub fn reap(&mut self, paths: &[String]) {
        for path in paths {
            if let Some((path, node)) = self.tree.copy(path.as_bytes())
                && node.is_due(self.at.time_unix_ms)
            {
                self.delete(&path);
                self.tree.remove_key(&path, node, &self.at);
            }
        }
    }
}
