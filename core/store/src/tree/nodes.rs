//! The nodes by path.

use std::hint::black_box;
use std::ops::Bound;

use super::Node;
use crate::btree::{BTree, Entry};
use crate::key::Key;
use crate::map::Map;

/// A persistent map from paths to nodes. Cloning is O(1).
///
/// Most writes change a node that exists, and the first change of a published leaf copies that leaf. The nodes
/// are therefore kept apart from their paths: their leaves are contiguous memory, whereas each path in a leaf
/// would cost a cache miss for its reference count.
#[derive(Clone, Default)]
pub(crate) struct Nodes {
    numbers: BTree<Numbered>,
    by_number: Map<u64, Node>,
    next_number: u64,
}

/// The number of a node. Numbers differ between members and never leave this module.
#[derive(Clone)]
struct Numbered {
    path: Key,
    number: u64,
}

impl Entry for Numbered {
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

impl Nodes {
    pub fn len(&self) -> usize {
        self.numbers.len()
    }

    pub fn contains(&self, path: &[u8]) -> bool {
        self.numbers.contains_key(path)
    }

    /// Returns a node with its shared path.
    pub fn get(&self, path: &[u8]) -> Option<(&Key, &Node)> {
        self.numbers.get(path).map(|entry| self.resolve(entry))
    }

    /// Like [`Nodes::get`], for a change in place.
    pub fn get_mut(&mut self, path: &[u8]) -> Option<(&Key, &mut Node)> {
        let Numbered { path, number } = self.numbers.get(path)?;
        Some((path, self.by_number.get_mut(number).expect("a number has a node")))
    }

    /// Stores a node and returns the one that it replaces.
    pub fn insert(&mut self, path: &Key, node: Node) -> Option<Node> {
        if let Some((_, present)) = self.get_mut(path.as_bytes()) {
            return Some(std::mem::replace(present, node));
        }
        let (path, number) = (path.clone(), self.next_number);
        self.next_number += 1;
        self.numbers.insert(Numbered { path, number });
        self.by_number.push(number, node);
        None
    }

    pub fn remove(&mut self, path: &Key) -> Option<Node> {
        self.by_number
            .remove(&self.numbers.remove(path.as_bytes())?.number)
    }

    /// Returns all nodes in the order of their paths.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &Node)> {
        self.numbers.iter().map(|entry| self.resolve(entry))
    }

    /// Returns the paths that are greater than `start` and less than `end`, in order.
    pub fn paths_between<'a>(
        &'a self,
        start: &[u8],
        end: &[u8],
    ) -> impl ExactSizeIterator<Item = &'a Key> + use<'a> {
        let bounds = (Bound::Excluded(start), Bound::Excluded(end));
        self.numbers.range::<[u8], _>(bounds).map(|entry| &entry.path)
    }

    fn resolve<'a>(&'a self, Numbered { path, number }: &'a Numbered) -> (&'a Key, &'a Node) {
        (path, self.by_number.get(number).expect("a number has a node"))
    }
}
