//! A persistent B+ tree, whose versions share their nodes. [`Map`](crate::map::Map) and
//! [`RecordMap`](crate::record::RecordMap) are built on it.
//!
//! Cloning is O(1). A change copies only the shared nodes on the path to one leaf. Each branch counts the
//! entries below it, so the length of a range is known without iterating. [`BTree::update`] applies many
//! sorted changes in one pass, which is much faster than a search per change.
//!
//! Invariants:
//! * All leaves are equally deep, no node is empty, and a root that is a branch has at least two children.
//! * A child's `least` is at most its smallest key, and greater than all keys of earlier children.

mod branch;
mod finder;
mod iter;
mod node;
mod update;

use std::borrow::Borrow;
use std::ops::{Bound, RangeBounds};

pub(crate) use finder::Finder;
pub(crate) use iter::Iter;
use node::Node;
pub(crate) use update::Change;

/// An item of a [`BTree`], which contains its own key.
pub(crate) trait Entry: Clone {
    type Key: Ord + ?Sized;
    /// The copy of a key that a branch keeps. It may outlive the entry.
    type OwnedKey: Borrow<Self::Key> + Clone;

    fn key(&self) -> &Self::Key;

    fn to_key(&self) -> Self::OwnedKey;

    /// Reads the memory that holds the key. A search first calls this for a whole leaf, so that the cache
    /// misses overlap instead of following each other.
    fn prefetch(&self) {}
}

/// A persistent set of entries, ordered by their distinct keys.
#[derive(Clone)]
pub(crate) struct BTree<E: Entry> {
    /// `None` if the tree is empty.
    root: Option<Node<E>>,
    len: usize,
}

impl<E: Entry> Default for BTree<E> {
    fn default() -> BTree<E> {
        BTree { root: None, len: 0 }
    }
}

impl<E: Entry> BTree<E> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&E>
    where
        E::Key: Borrow<Q>,
    {
        self.root.as_ref()?.get(key)
    }

    /// Returns an entry for a change, which must leave its key as it is.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut E>
    where
        E::Key: Borrow<Q>,
    {
        self.root.as_mut()?.get_mut(key)
    }

    /// Returns an entry with its index in key order.
    pub fn get_indexed(&self, key: &E::Key) -> Option<(usize, &E)> {
        let (index, entry) = self.root.as_ref()?.locate::<E::Key>(key);
        Some((index, entry?))
    }

    /// Replaces the entry at an index by one with the same key. This is cheaper than a search.
    pub fn replace_at(&mut self, index: usize, entry: E) {
        let present = self.root.as_mut().expect("the entry exists").at_mut(index);
        assert!(present.key() == entry.key(), "the index belongs to the key");
        *present = entry;
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        E::Key: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Inserts an entry and returns the one that it replaces.
    pub fn insert(&mut self, entry: E) -> Option<E> {
        let replaced = self.root.get_or_insert_with(Node::empty).insert_into_root(entry);
        self.len += usize::from(replaced.is_none());
        replaced
    }

    /// Removes an entry and returns it.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<E>
    where
        E::Key: Borrow<Q>,
    {
        // Avoid copying shared nodes if the key is absent.
        self.get(key)?;
        let removed = self.root.as_mut()?.remove(key);
        self.len -= 1;
        self.root = self.root.take().and_then(Node::into_root);
        Some(removed)
    }

    /// Removes up to `count` entries from the front. It changes only one node of each level.
    pub fn remove_first(&mut self, count: usize) {
        self.len = self.len.saturating_sub(count);
        if let Some(mut root) = self.root.take().filter(|_| self.len > 0) {
            root.remove_first(count);
            self.root = root.into_root();
        }
    }

    /// Iterates in key order.
    pub fn iter(&self) -> Iter<'_, E> {
        Iter::new(self.root.as_ref(), 0..self.len)
    }

    /// Iterates over a range in key order. Inverted bounds give an empty range.
    pub fn range<Q, R>(&self, bounds: R) -> Iter<'_, E>
    where
        Q: Ord + ?Sized,
        E::Key: Borrow<Q>,
        R: RangeBounds<Q>,
    {
        let Some(root) = &self.root else {
            return self.iter();
        };
        let start = match bounds.start_bound() {
            Bound::Unbounded => 0,
            Bound::Included(key) => root.indexes_of(key).start,
            Bound::Excluded(key) => root.indexes_of(key).end,
        };
        let end = match bounds.end_bound() {
            Bound::Unbounded => self.len,
            Bound::Included(key) => root.indexes_of(key).end,
            Bound::Excluded(key) => root.indexes_of(key).start,
        };
        Iter::new(Some(root), start..end.max(start))
    }
}

#[cfg(test)]
mod tests;
