//! Searches for keys that are close to each other.

use std::borrow::Borrow;

use super::Map;
use super::node::{Leaf, find};

/// A cursor that tries the most recently used leaf first. This makes lookups in key order much faster and
/// costs little otherwise.
pub(crate) struct Finder<'a, K, V> {
    map: &'a Map<K, V>,
    last: Option<&'a Leaf<K, V>>,
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    pub fn finder(&self) -> Finder<'_, K, V> {
        Finder {
            map: self,
            last: None,
        }
    }
}

impl<'a, K: Ord + Clone, V: Clone> Finder<'a, K, V> {
    pub fn get<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&'a V>
    where
        K: Borrow<Q>,
    {
        let holds = |leaf: &&Leaf<K, V>| {
            let bound = |entry: Option<&(K, V)>| entry.map(|(other, _)| other.borrow().cmp(key));
            bound(leaf.first()).is_some_and(|order| order.is_le())
                && bound(leaf.last()).is_some_and(|order| order.is_ge())
        };
        let leaf = match self.last.filter(holds) {
            Some(leaf) => leaf,
            None => self.map.root.as_ref()?.leaf_of(key),
        };
        self.last = Some(leaf);
        find(leaf, key).ok().map(|at| &leaf[at].1)
    }
}
