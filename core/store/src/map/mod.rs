//! A persistent ordered map: a B+ tree whose versions share their nodes.
//!
//! Cloning is O(1). A change copies only the shared nodes on the path to one leaf. Each branch counts the
//! entries below it, so the length of a range is known without iterating. [`Map::update`] applies many sorted
//! changes in one pass, which is much faster than a search per change.
//!
//! Invariants:
//! * All leaves are equally deep, no node is empty, and a root that is a branch has at least two children.
//! * A child's `least` is at most its smallest key, and greater than all keys of earlier children.

mod finder;
mod iter;
mod node;
mod update;

use std::borrow::Borrow;
use std::ops::{Bound, RangeBounds};

pub(crate) use iter::Iter;
use node::Node;

/// A persistent ordered map.
#[derive(Clone)]
pub(crate) struct Map<K, V> {
    /// `None` if the map is empty.
    root: Option<Node<K, V>>,
    len: usize,
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Map<K, V> {
        Map { root: None, len: 0 }
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.root.as_ref()?.get(key).map(|(_, value)| value)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.root.as_ref()?.get(key).map(|(key, value)| (key, value))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.root.as_mut()?.get_mut(key)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    /// Inserts an entry and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let replaced = match &mut self.root {
            Some(root) => root.insert_into_root(key, value),
            None => {
                self.root = Some(Node::with_one(key, value));
                None
            }
        };
        self.len += usize::from(replaced.is_none());
        replaced
    }

    /// Removes an entry and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        // Avoid copying shared nodes if the key is absent.
        self.get(key)?;
        let removed = self.root.as_mut()?.remove(key);
        self.len -= 1;
        self.root = self.root.take().and_then(Node::into_root);
        Some(removed)
    }

    /// Iterates in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::new(self.root.as_ref(), 0..self.len)
    }

    /// Iterates over a range in key order. Inverted bounds give an empty range.
    pub fn range<Q, R>(&self, bounds: R) -> Iter<'_, K, V>
    where
        Q: Ord + ?Sized,
        K: Borrow<Q>,
        R: RangeBounds<Q>,
    {
        let Some(root) = &self.root else {
            return self.iter();
        };
        let start = match bounds.start_bound() {
            Bound::Unbounded => 0,
            Bound::Included(key) => root.count_before(|other| other < key),
            Bound::Excluded(key) => root.count_before(|other| other <= key),
        };
        let end = match bounds.end_bound() {
            Bound::Unbounded => self.len,
            Bound::Included(key) => root.count_before(|other| other <= key),
            Bound::Excluded(key) => root.count_before(|other| other < key),
        };
        Iter::new(Some(root), start..end.max(start))
    }
}

impl<K: Ord + Clone, V: Clone> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Map<K, V> {
        let mut map = Map::default();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

#[cfg(test)]
mod tests;
