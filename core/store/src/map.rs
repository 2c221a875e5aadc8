//! A persistent ordered map. Cloning is O(1).

use std::borrow::Borrow;
use std::ops::RangeBounds;

use crate::btree::{self, BTree, Change, Entry};

/// A [`BTree`] of keys and values.
#[derive(Clone)]
pub(crate) struct Map<K: Ord + Clone, V: Clone>(BTree<(K, V)>);

/// A double-ended iterator in key order, which knows its length.
pub(crate) type Iter<'a, K, V> = std::iter::Map<btree::Iter<'a, (K, V)>, fn(&(K, V)) -> (&K, &V)>;

impl<K: Ord + Clone, V: Clone> Entry for (K, V) {
    type Key = K;
    type OwnedKey = K;

    fn key(&self) -> &K {
        &self.0
    }

    fn to_key(&self) -> K {
        self.0.clone()
    }
}

fn parts<K, V>((key, value): &(K, V)) -> (&K, &V) {
    (key, value)
}

impl<K: Ord + Clone, V: Clone> Default for Map<K, V> {
    fn default() -> Map<K, V> {
        Map(BTree::default())
    }
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key).map(|(_, value)| value)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        self.0.get(key).map(parts)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.0.get_mut(key).map(|(_, value)| value)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.contains_key(key)
    }

    /// Inserts an entry and returns the previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        self.0.insert((key, value)).map(|(_, value)| value)
    }

    /// See [`BTree::push`].
    pub fn push(&mut self, key: K, value: V) {
        self.0.push((key, value));
    }

    /// Returns the entry with the greatest key.
    pub fn last(&self) -> Option<(&K, &V)> {
        self.0.last().map(parts)
    }

    /// Like [`Map::last`], for a change of the value.
    pub fn last_mut(&mut self) -> Option<(&K, &mut V)> {
        self.0.last_mut().map(|(key, value)| (&*key, value))
    }

    /// Removes an entry and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.0.remove(key).map(|(_, value)| value)
    }

    /// See [`BTree::remove_first`].
    pub fn remove_first(&mut self, count: usize) {
        self.0.remove_first(count);
    }

    /// Applies changes with distinct, sorted keys. `Some` inserts or replaces, and `None` removes.
    pub fn update(&mut self, changes: impl IntoIterator<Item = (K, Option<V>)>) {
        self.0.update(changes.into_iter().map(|(key, value)| match value {
            Some(value) => Change::Put((key, value)),
            None => Change::Remove(key),
        }));
    }

    /// Iterates in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.0.iter().map(parts)
    }

    /// Iterates over a range in key order. Inverted bounds give an empty range.
    pub fn range<Q, R>(&self, bounds: R) -> Iter<'_, K, V>
    where
        Q: Ord + ?Sized,
        K: Borrow<Q>,
        R: RangeBounds<Q>,
    {
        self.0.range(bounds).map(parts)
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
