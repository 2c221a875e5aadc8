//! Tree nodes, and the lookup, insertion and removal of single entries.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::hint::black_box;
use std::ops::Range;

use arrayvec::ArrayVec;
use triomphe::Arc;

use super::Entry;
use super::branch::{Branch, Child, Subtree};

/// Maximum number of entries in a leaf and of children in a branch. With its length and reference count, a
/// leaf of pointers fills two cache lines.
pub(super) const WIDTH: usize = 14;

pub(super) type Leaf<E> = ArrayVec<E, WIDTH>;

#[derive(Clone)]
pub(super) enum Node<E: Entry> {
    Leaf(Arc<Leaf<E>>),
    Branch(Arc<Branch<E>>),
}

pub(super) fn leaf_subtree<E: Entry>(leaf: Leaf<E>) -> Subtree<E> {
    let (least, len) = (leaf[0].to_key(), leaf.len());
    let node = Node::Leaf(Arc::new(leaf));
    (least, Child { len, node })
}

pub(super) fn find<E: Entry<Key: Borrow<Q>>, Q: Ord + ?Sized>(
    leaf: &Leaf<E>,
    key: &Q,
) -> Result<usize, usize> {
    leaf.iter().for_each(E::prefetch);
    search::<E, _>(leaf, |entry| entry.key().borrow().cmp(key))
}

/// Returns a leaf for a change, and copies it if it is shared.
#[inline]
pub(super) fn leaf_mut<E: Entry>(leaf: &mut Arc<Leaf<E>>) -> &mut Leaf<E> {
    if !leaf.is_unique() {
        // An atomic increment waits for its cache line, whereas plain reads overlap.
        leaf.iter().for_each(E::prefetch);
    }
    Arc::make_mut(leaf)
}

/// Finds an item of a node, or else the index at which it belongs.
pub(super) fn search<E: Entry, T>(items: &[T], order: impl Fn(&T) -> Ordering) -> Result<usize, usize> {
    // A key without a destructor is a number that is stored in the node.
    if std::mem::needs_drop::<E::OwnedKey>() {
        bisect(items, order)
    } else {
        scan(items, order)
    }
}

/// Linear search, whose cache misses overlap. It tries the end first, where the logs grow.
fn scan<T>(items: &[T], order: impl Fn(&T) -> Ordering) -> Result<usize, usize> {
    if items.last().is_some_and(|last| order(last).is_lt()) {
        return Err(items.len());
    }
    match items.iter().position(|item| order(item).is_ge()) {
        Some(at) if order(&items[at]).is_eq() => Ok(at),
        at => Err(at.unwrap_or(items.len())),
    }
}

/// Binary search that stops at the first equal item. The standard library's search is branchless and never
/// stops early, which is slower when each comparison is a cache miss.
fn bisect<T>(items: &[T], order: impl Fn(&T) -> Ordering) -> Result<usize, usize> {
    let (mut low, mut high) = (0, items.len());
    while low < high {
        let middle = low + (high - low) / 2;
        match order(&items[middle]) {
            Ordering::Less => low = middle + 1,
            Ordering::Greater => high = middle,
            Ordering::Equal => return Ok(middle),
        }
    }
    Err(low)
}

/// Inserts an item. If the list is full, splits it and returns the second part. When appending, the first
/// part keeps `kept` items instead of half, so that a map that grows at its end wastes little space.
pub(super) fn insert_or_split<T>(
    list: &mut ArrayVec<T, WIDTH>,
    at: usize,
    item: T,
    kept: usize,
) -> Option<ArrayVec<T, WIDTH>> {
    let item = list.try_insert(at, item).err()?.element();
    let middle = if at == WIDTH { kept } else { WIDTH / 2 };
    let mut end: ArrayVec<T, WIDTH> = list.drain(middle..).collect();
    if at < middle {
        list.insert(at, item);
    } else {
        end.insert(at - middle, item);
    }
    Some(end)
}

impl<E: Entry> Node<E> {
    pub fn empty() -> Node<E> {
        Node::Leaf(Arc::default())
    }

    pub fn references(&self) -> usize {
        match self {
            Node::Leaf(leaf) => Arc::strong_count(leaf),
            Node::Branch(branch) => Arc::strong_count(branch),
        }
    }

    /// Loads the reference count into the cache.
    pub fn prefetch(&self) {
        black_box(self.references());
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&E>
    where
        E::Key: Borrow<Q>,
    {
        match self {
            Node::Leaf(leaf) => find(leaf, key).ok().map(|at| &leaf[at]),
            Node::Branch(branch) => branch.children[branch.child_of(key)].node.get(key),
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut E>
    where
        E::Key: Borrow<Q>,
    {
        match self {
            Node::Leaf(leaf) => {
                let at = find(leaf, key).ok()?;
                Some(&mut Arc::make_mut(leaf)[at])
            }
            Node::Branch(branch) => {
                let at = branch.child_of(key);
                Arc::make_mut(branch).children[at].node.get_mut(key)
            }
        }
    }

    /// Returns the range of entry indexes that have `key`. It is empty if the key is absent.
    pub fn indexes_of<Q: Ord + ?Sized>(&self, key: &Q) -> Range<usize>
    where
        E::Key: Borrow<Q>,
    {
        let (mut node, mut before) = (self, 0);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    return match find(leaf, key) {
                        Ok(at) => before + at..before + at + 1,
                        Err(at) => before + at..before + at,
                    };
                }
                Node::Branch(branch) => {
                    let at = branch.child_of(key);
                    before += branch.children[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &branch.children[at].node;
                }
            }
        }
    }

    /// Returns the leaf that contains entry number `index`, and the entry's index in it.
    pub fn leaf_at(&self, index: usize) -> (&[E], usize) {
        match self {
            Node::Leaf(leaf) => (leaf, index),
            Node::Branch(branch) => {
                let (at, index) = branch.child_at(index);
                branch.children[at].node.leaf_at(index)
            }
        }
    }

    pub fn last_leaf(&self) -> &[E] {
        match self {
            Node::Leaf(leaf) => leaf,
            Node::Branch(branch) => branch.children[branch.children.len() - 1].node.last_leaf(),
        }
    }

    /// Returns the last leaf for a change, which must add exactly `added` entries.
    pub fn last_leaf_mut(&mut self, added: usize) -> &mut Leaf<E> {
        match self {
            Node::Leaf(leaf) => Arc::make_mut(leaf),
            Node::Branch(branch) => {
                let last = Arc::make_mut(branch).children.last_mut();
                let last = last.expect("no node is empty");
                last.len += added;
                last.node.last_leaf_mut(added)
            }
        }
    }

    /// Inserts an entry, and grows a level if the root has to be split.
    pub fn insert_into_root(&mut self, route: &[u8], entry: E) -> Option<E> {
        let (replaced, split) = self.insert(route, entry);
        if let Some(end) = split {
            let start = match self {
                Node::Leaf(leaf) => leaf_subtree(Leaf::clone(leaf)),
                Node::Branch(branch) => Branch::clone(branch).into_subtree(),
            };
            *self = Node::Branch(Arc::new(Branch::new([start, end])));
        }
        replaced
    }

    /// Returns the replaced entry, and the new right sibling if the node was split.
    pub fn insert(&mut self, route: &[u8], entry: E) -> (Option<E>, Option<Subtree<E>>) {
        let leaf = match self {
            Node::Leaf(leaf) => leaf,
            Node::Branch(branch) => return Arc::make_mut(branch).insert(route, entry),
        };
        let found = match route.first().map(|&at| usize::from(at)) {
            Some(at) if leaf.get(at).is_some_and(|present| present.key() == entry.key()) => Ok(at),
            Some(at) => Err(at),
            None => find::<E, E::Key>(leaf, entry.key()),
        };
        match (found, Arc::make_mut(leaf)) {
            (Ok(at), leaf) => (Some(std::mem::replace(&mut leaf[at], entry)), None),
            (Err(at), leaf) => (None, insert_or_split(leaf, at, entry, WIDTH).map(leaf_subtree)),
        }
    }

    /// Removes a key, which must exist. The node may become empty.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> E
    where
        E::Key: Borrow<Q>,
    {
        match self {
            Node::Leaf(leaf) => {
                let at = find(leaf, key).expect("the caller checked that the key exists");
                Arc::make_mut(leaf).remove(at)
            }
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let at = branch.child_of(key);
                let removed = branch.children[at].node.remove(key);
                branch.shrink(at);
                removed
            }
        }
    }

    /// Removes the first `count` entries. At least one must remain.
    pub fn remove_first(&mut self, count: usize) {
        match self {
            _ if count == 0 => {}
            Node::Leaf(leaf) => drop(Arc::make_mut(leaf).drain(..count)),
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let (at, rest) = branch.child_at(count);
                branch.remove_children(0..at);
                branch.children[0].len -= rest;
                branch.children[0].node.remove_first(rest);
            }
        }
    }

    /// Collapses a root with a single child. Returns `None` if the tree is empty.
    pub fn into_root(self) -> Option<Node<E>> {
        match &self {
            Node::Branch(branch) if branch.children.len() < 2 => {
                branch.children.first()?.node.clone().into_root()
            }
            Node::Leaf(leaf) if leaf.is_empty() => None,
            _ => Some(self),
        }
    }
}
