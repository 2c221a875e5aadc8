//! The nodes by path.

use std::hint::black_box;
use std::ops::Bound;

use super::Node;
use crate::btree::{Entry, Index, Route};
use crate::key::{Key, KeyHash};

/// A persistent map from paths to nodes. Cloning is O(1).
#[derive(Clone, Default)]
pub(crate) struct Nodes(Index<Named>);

#[derive(Clone)]
struct Named {
    path: Key,
    node: Node,
}

impl Named {
    fn parts(&self) -> (&Key, &Node) {
        (&self.path, &self.node)
    }
}

impl Entry for Named {
    type Key = [u8];
    type OwnedKey = Key;

    fn key(&self) -> &[u8] {
        self.path.as_bytes()
    }

    fn to_key(&self) -> Key {
        self.path.clone()
    }

    fn prefetch(&self) {
        black_box(self.key().len());
    }
}

/// A copy of a stored node, for [`Nodes::put_back`]. No node may be changed, added or removed in between.
#[must_use]
pub(super) struct Draft {
    pub path: Key,
    pub node: Node,
    route: Route,
}

impl Nodes {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn contains(&self, path: &[u8]) -> bool {
        self.0.get(path).is_some()
    }

    /// Returns a node with its shared path.
    pub fn get(&self, path: &[u8]) -> Option<(&Key, &Node)> {
        self.0.get(path).map(Named::parts)
    }

    /// See [`Index::revert_to`].
    pub fn revert_to(&mut self, earlier: Nodes) {
        self.0.revert_to(earlier.0);
    }

    /// See [`Index::release_old_entries`].
    pub fn release_old_entries(&mut self) {
        self.0.release_old_entries();
    }

    /// See [`Index::prefetch`].
    pub fn prefetch(&mut self, paths: &[KeyHash]) {
        self.0.prefetch(paths);
    }

    /// Begins a change that needs no second search.
    pub(super) fn draft(&self, path: &[u8]) -> Option<Draft> {
        let (entry, route) = self.0.get_with_route(path);
        let Named { path, node } = entry?.clone();
        Some(Draft { path, node, route })
    }

    pub(super) fn put_back(&mut self, Draft { path, node, route }: Draft) {
        self.0.insert_along(&route, Named { path, node });
    }

    /// Stores a node and returns the one that it replaces.
    pub fn insert(&mut self, path: &Key, node: Node) -> Option<Node> {
        let (path, route) = (path.clone(), self.0.get_with_route(path.as_bytes()).1);
        Some(self.0.insert_along(&route, Named { path, node })?.node)
    }

    pub fn remove(&mut self, path: &Key) -> Option<Node> {
        Some(self.0.remove(path.as_bytes())?.node)
    }

    /// Returns all nodes in the order of their paths.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Node)> {
        self.0.iter().map(Named::parts)
    }

    /// Returns the paths that are greater than `start` and less than `end`, in order.
    pub fn paths_between<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
    ) -> impl ExactSizeIterator<Item = &'a Key> + use<'a> {
        let bounds = (Bound::Excluded(start), Bound::Excluded(end));
        self.0.range::<[u8], _>(bounds).map(|entry| &entry.path)
    }
}
