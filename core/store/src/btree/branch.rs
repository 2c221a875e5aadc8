//! The inner nodes of the tree.

use std::borrow::Borrow;
use std::ops::Range;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::Entry;
use super::node::{Node, WIDTH, insert_or_split, search};

/// A node with fewer items is merged with a neighbour if they have at most [`JOINED_MAX`] together. The
/// margin to [`WIDTH`] prevents repeated splitting and merging.
const FEW: usize = 4;
const JOINED_MAX: usize = WIDTH - FEW;

pub(super) struct Branch<E: Entry> {
    /// A lower bound for the keys of each child; see the invariants of the tree. Most changes leave the bounds
    /// as they are, so the copies of a branch share them.
    least: Arc<ArrayVec<E::OwnedKey, WIDTH>>,
    pub children: ArrayVec<Child<E>, WIDTH>,
}

#[derive(Clone)]
pub(super) struct Child<E: Entry> {
    /// Number of entries in the subtree.
    pub len: usize,
    pub node: Node<E>,
}

/// A child and its lower bound, outside of a branch.
pub(super) type Subtree<E> = (<E as Entry>::OwnedKey, Child<E>);

impl<E: Entry> Child<E> {
    /// Returns the number of direct entries or children.
    fn width(&self) -> usize {
        match &self.node {
            Node::Leaf(_) => self.len,
            Node::Branch(branch) => branch.children.len(),
        }
    }

    /// Returns whether this child should be merged with `next`, because one of them is almost empty.
    pub fn joins(&self, next: &Child<E>) -> bool {
        let (width, next) = (self.width(), next.width());
        width.min(next) < FEW && width + next <= JOINED_MAX
    }

    fn has_room_for(&self, next: &Child<E>) -> bool {
        self.width() + next.width() <= WIDTH
    }

    /// Merges the right sibling into this child. Both must fit in one node.
    pub fn append(&mut self, next: Child<E>) {
        self.len += next.len;
        match (&mut self.node, next.node) {
            (Node::Leaf(leaf), Node::Leaf(next)) => Arc::make_mut(leaf).extend(Arc::unwrap_or_clone(next)),
            (Node::Branch(branch), Node::Branch(next)) => {
                let (branch, next) = (Arc::make_mut(branch), Arc::unwrap_or_clone(next));
                Arc::make_mut(&mut branch.least).extend(Arc::unwrap_or_clone(next.least));
                branch.children.extend(next.children);
            }
            _ => unreachable!("all leaves are equally deep"),
        }
    }
}

impl<E: Entry> Clone for Branch<E> {
    fn clone(&self) -> Branch<E> {
        // An atomic increment waits for its cache line, whereas plain reads overlap.
        self.children.iter().for_each(|child| child.node.prefetch());
        Branch {
            least: self.least.clone(),
            children: self.children.clone(),
        }
    }
}

impl<E: Entry> Branch<E> {
    pub fn new(subtrees: impl IntoIterator<Item = Subtree<E>>) -> Branch<E> {
        let (least, children) = subtrees.into_iter().unzip();
        let least = Arc::new(least);
        Branch { least, children }
    }

    pub fn into_subtree(self) -> Subtree<E> {
        let least = self.least[0].clone();
        let len = self.children.iter().map(|child| child.len).sum();
        let node = Node::Branch(Arc::new(self));
        (least, Child { len, node })
    }

    /// Returns the lower bound of a child, if that child exists.
    pub fn least(&self, at: usize) -> Option<&E::Key> {
        self.least.get(at).map(Borrow::borrow)
    }

    pub fn subtree(&self, at: usize) -> Subtree<E> {
        (self.least[at].clone(), self.children[at].clone())
    }

    /// Returns the index of the child that would contain `key`.
    pub fn child_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        E::Key: Borrow<Q>,
    {
        let order = |least: &E::OwnedKey| Borrow::<E::Key>::borrow(least).borrow().cmp(key);
        search::<E, _>(&self.least[1..], order).map_or_else(|at| at, |at| at + 1)
    }

    /// Returns the index of the child that contains entry number `index`, and the entry's index in it.
    pub fn child_at(&self, mut index: usize) -> (usize, usize) {
        let mut at = 0;
        while index >= self.children[at].len {
            index -= self.children[at].len;
            at += 1;
        }
        (at, index)
    }

    /// See [`Node::insert`].
    pub fn insert(&mut self, route: &[u8], entry: E) -> (Option<E>, Option<Subtree<E>>) {
        let (at, route) = match route {
            [at, rest @ ..] => (usize::from(*at), rest),
            [] => (self.child_of::<E::Key>(entry.key()), route),
        };
        if at == 0 && Some(entry.key()) < self.least(0) {
            Arc::make_mut(&mut self.least)[0] = entry.to_key();
        }
        let child = &mut self.children[at];
        let (replaced, split) = child.node.insert(route, entry);
        child.len += usize::from(replaced.is_none());
        (replaced, split.and_then(|end| self.adopt(at, end)))
    }

    /// Adds the part that was split from child `at`. Returns the new right sibling if this branch is split too.
    ///
    /// Each part is merged with its other neighbour if there is room. Otherwise, keys that arrive in ascending
    /// or descending runs would leave all nodes half empty.
    fn adopt(&mut self, mut at: usize, (least, mut end): Subtree<E>) -> Option<Subtree<E>> {
        self.children[at].len -= end.len;
        if self
            .children
            .get(at + 1)
            .is_some_and(|next| end.has_room_for(next))
        {
            end.append(self.take(at + 1));
        }
        if at > 0 && self.join_if(at - 1, Child::has_room_for) {
            at -= 1;
        }
        // The two parts stay siblings. Otherwise each key of a descending run between them would get its own leaf.
        let kept = WIDTH - 1;
        let least = insert_or_split(Arc::make_mut(&mut self.least), at + 1, least, kept);
        let children = insert_or_split(&mut self.children, at + 1, end, kept)?;
        let least = Arc::new(least?);
        Some(Branch { least, children }.into_subtree())
    }

    /// Counts the removal of an entry from a child, and merges or removes the child if it became too small.
    pub fn shrink(&mut self, at: usize) {
        self.children[at].len -= 1;
        if self.children[at].len == 0 {
            self.take(at);
        } else if at == 0 || !self.join_if(at - 1, Child::joins) {
            self.join_if(at, Child::joins);
        }
    }

    pub fn remove_children(&mut self, range: Range<usize>) {
        if !range.is_empty() {
            Arc::make_mut(&mut self.least).drain(range.clone());
            self.children.drain(range);
        }
    }

    fn take(&mut self, at: usize) -> Child<E> {
        Arc::make_mut(&mut self.least).remove(at);
        self.children.remove(at)
    }

    /// Merges a child with the next one if they meet a condition, and returns whether they did.
    fn join_if(&mut self, at: usize, condition: fn(&Child<E>, &Child<E>) -> bool) -> bool {
        let joins = matches!(&self.children[at..], [child, next, ..] if condition(child, next));
        if joins {
            let next = self.take(at + 1);
            self.children[at].append(next);
        }
        joins
    }
}
