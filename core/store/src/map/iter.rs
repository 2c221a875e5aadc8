//! Double-ended iteration over a range.

use super::node::Node;

/// An iterator in key order. It has no stack: at the end of a leaf, it finds the next one from the root by
/// entry index, which takes a few steps per ten or so entries.
#[derive(Clone)]
pub(crate) struct Iter<'a, K, V> {
    root: Option<&'a Node<K, V>>,
    /// Indexes of the remaining entries.
    left: std::ops::Range<usize>,
    /// The rest of the leaf at the front. It is empty until that leaf is looked up.
    front: &'a [(K, V)],
    /// The rest of the leaf at the back, likewise.
    back: &'a [(K, V)],
}

impl<'a, K, V> Iter<'a, K, V> {
    pub(super) fn new(root: Option<&'a Node<K, V>>, left: std::ops::Range<usize>) -> Iter<'a, K, V> {
        Iter {
            root,
            left,
            front: &[],
            back: &[],
        }
    }

    /// Returns the leaf that contains an entry, and the entry's offset in it.
    fn leaf_of(&self, number: usize) -> Option<(&'a [(K, V)], usize)> {
        let mut node = self.root?;
        let mut at = number;
        loop {
            match node {
                Node::Leaf(leaf) => return Some((leaf, at)),
                Node::Branch(branch) => {
                    let child = branch.iter().find(|child| {
                        let is_below = at < child.len;
                        if !is_below {
                            at -= child.len;
                        }
                        is_below
                    });
                    node = &child?.node;
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<(&'a K, &'a V)> {
        if self.left.is_empty() {
            return None;
        }
        if self.front.is_empty() {
            let (leaf, at) = self.leaf_of(self.left.start)?;
            self.front = &leaf[at..];
        }
        let ((key, value), rest) = self.front.split_first()?;
        self.front = rest;
        self.left.start += 1;
        Some((key, value))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left.len(), Some(self.left.len()))
    }
}

impl<'a, K, V> DoubleEndedIterator for Iter<'a, K, V> {
    fn next_back(&mut self) -> Option<(&'a K, &'a V)> {
        if self.left.is_empty() {
            return None;
        }
        if self.back.is_empty() {
            let (leaf, at) = self.leaf_of(self.left.end - 1)?;
            self.back = &leaf[..=at];
        }
        let ((key, value), rest) = self.back.split_last()?;
        self.back = rest;
        self.left.end -= 1;
        Some((key, value))
    }
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
