//! Searches for keys that are close to each other.

use super::node::{Node, find};
use super::{BTree, Entry};

/// Two bounds with no entry strictly between them. `None` is the start or the end of the tree.
type Gap<'a, K> = (Option<&'a K>, Option<&'a K>);

/// A cursor that continues from its previous lookup. Lookups in key order then take one or two comparisons,
/// whether they find an entry or not. Other lookups cost little more than [`BTree::get`].
pub(crate) struct Finder<'a, E: Entry> {
    tree: &'a BTree<E>,
    /// The entries that follow the previous key in its leaf.
    rest: &'a [E],
    /// The gap around the last key that was missing.
    gap: Option<Gap<'a, E::Key>>,
}

impl<E: Entry> BTree<E> {
    pub fn finder(&self) -> Finder<'_, E> {
        Finder {
            tree: self,
            rest: &[],
            gap: None,
        }
    }
}

impl<'a, E: Entry> Finder<'a, E> {
    pub fn get(&mut self, key: &E::Key) -> Option<&'a E> {
        if let Some((next, rest)) = self.rest.split_first()
            && next.key() == key
        {
            self.rest = rest;
            return Some(next);
        }
        if let Some((start, end)) = self.gap
            && start.is_none_or(|start| start < key)
            && end.is_none_or(|end| key < end)
        {
            return None;
        }
        self.search_from_root(key)
    }

    fn search_from_root(&mut self, key: &E::Key) -> Option<&'a E> {
        let mut node = self.tree.root.as_ref()?;
        let (mut start, mut end) = (None, None);
        let leaf = loop {
            let branch = match node {
                Node::Leaf(leaf) => break leaf,
                Node::Branch(branch) => branch,
            };
            let at = branch.child_of(key);
            start = branch.least(at).filter(|_| at > 0).or(start);
            end = branch.least(at + 1).or(end);
            node = &branch.children[at].node;
        };
        match find(leaf, key) {
            Ok(at) => {
                self.rest = &leaf[at + 1..];
                Some(&leaf[at])
            }
            Err(at) => {
                let (before, rest) = leaf.split_at(at);
                let key_of = |entry: Option<&'a E>| entry.map(E::key);
                self.gap = Some((key_of(before.last()).or(start), key_of(rest.first()).or(end)));
                self.rest = rest;
                None
            }
        }
    }
}
