//! Double-ended iteration over a range.

use super::Entry;
use super::node::Node;

/// An iterator in key order. It has no stack: at the end of a leaf, it finds the next one from the root by
/// entry index, which takes a few steps per ten or so entries.
#[derive(Clone)]
pub(crate) struct Iter<'a, E: Entry> {
    root: Option<&'a Node<E>>,
    /// Indexes of the remaining entries.
    left: std::ops::Range<usize>,
    /// The rest of the leaf at the front. It is empty until that leaf is looked up.
    front: &'a [E],
    /// The rest of the leaf at the back, likewise.
    back: &'a [E],
}

impl<'a, E: Entry> Iter<'a, E> {
    pub(super) fn new(root: Option<&'a Node<E>>, left: std::ops::Range<usize>) -> Iter<'a, E> {
        Iter {
            root,
            left,
            front: &[],
            back: &[],
        }
    }
}

impl<'a, E: Entry> Iterator for Iter<'a, E> {
    type Item = &'a E;

    fn next(&mut self) -> Option<&'a E> {
        if self.left.is_empty() {
            return None;
        }
        if self.front.is_empty() {
            let (leaf, at) = self.root?.leaf_at(self.left.start);
            self.front = &leaf[at..];
        }
        let (entry, rest) = self.front.split_first()?;
        self.front = rest;
        self.left.start += 1;
        Some(entry)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left.len(), Some(self.left.len()))
    }
}

impl<'a, E: Entry> DoubleEndedIterator for Iter<'a, E> {
    fn next_back(&mut self) -> Option<&'a E> {
        if self.left.is_empty() {
            return None;
        }
        if self.back.is_empty() {
            let (leaf, at) = self.root?.leaf_at(self.left.end - 1);
            self.back = &leaf[..=at];
        }
        let (entry, rest) = self.back.split_last()?;
        self.back = rest;
        self.left.end -= 1;
        Some(entry)
    }
}

impl<E: Entry> ExactSizeIterator for Iter<'_, E> {}
