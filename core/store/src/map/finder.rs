//! Searches for keys that are close to each other.

use std::borrow::Borrow;

use super::Map;
use super::node::{Node, child_of, find};

/// A cursor that continues from its previous lookup. Lookups in key order then take one or two comparisons,
/// whether they find an entry or not. Other lookups cost little more than [`Map::get`].
pub(crate) struct Finder<'a, K, V> {
    map: &'a Map<K, V>,
    /// The entries that follow the previous key in its leaf.
    rest: &'a [(K, V)],
    /// The bounds around the last key that was missing: the map has no entry strictly between them. An inner
    /// `None` is the start or the end of the map.
    gap: Option<(Option<&'a K>, Option<&'a K>)>,
}

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    pub fn finder(&self) -> Finder<'_, K, V> {
        Finder {
            map: self,
            rest: &[],
            gap: None,
        }
    }
}

impl<'a, K: Ord + Clone, V: Clone> Finder<'a, K, V> {
    pub fn get<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&'a V>
    where
        K: Borrow<Q>,
    {
        if let Some(((next, value), rest)) = self.rest.split_first()
            && next.borrow().cmp(key).is_eq()
        {
            self.rest = rest;
            return Some(value);
        }
        if let Some((start, end)) = self.gap
            && start.is_none_or(|start| start.borrow() < key)
            && end.is_none_or(|end| key < end.borrow())
        {
            return None;
        }
        self.search_from_root(key)
    }

    fn search_from_root<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&'a V>
    where
        K: Borrow<Q>,
    {
        let mut node = self.map.root.as_ref()?;
        let (mut start, mut end) = (None, None);
        let leaf = loop {
            let branch = match node {
                Node::Leaf(leaf) => break leaf,
                Node::Branch(branch) => branch,
            };
            let at = child_of(branch, key);
            start = (at > 0).then(|| &branch[at].least).or(start);
            end = branch.get(at + 1).map(|next| &next.least).or(end);
            node = &branch[at].node;
        };
        match find(leaf, key) {
            Ok(at) => {
                self.rest = &leaf[at + 1..];
                Some(&leaf[at].1)
            }
            Err(at) => {
                let (before, rest) = leaf.split_at(at);
                let key_of = |entry: Option<&'a (K, V)>| entry.map(|(key, _)| key);
                self.gap = Some((key_of(before.last()).or(start), key_of(rest.first()).or(end)));
                self.rest = rest;
                None
            }
        }
    }
}
