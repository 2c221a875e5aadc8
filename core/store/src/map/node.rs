//! Tree nodes, and the lookup, insertion and removal of single entries.

use std::borrow::Borrow;
use std::cmp::Ordering;

use arrayvec::ArrayVec;
use triomphe::Arc;

/// Maximum number of entries in a leaf and of children in a branch.
pub(super) const WIDTH: usize = 16;
/// A node with fewer items is merged with a neighbour if they have at most [`JOINED_MAX`] together. The
/// margin to [`WIDTH`] prevents repeated splitting and merging.
const FEW: usize = WIDTH / 4;
const JOINED_MAX: usize = WIDTH - FEW;

pub(super) type Leaf<K, V> = ArrayVec<(K, V), WIDTH>;
pub(super) type Branch<K, V> = ArrayVec<Child<K, V>, WIDTH>;

pub(super) enum Node<K, V> {
    Leaf(Arc<Leaf<K, V>>),
    Branch(Arc<Branch<K, V>>),
}

/// A child of a branch.
pub(super) struct Child<K, V> {
    /// A lower bound for the keys in the subtree; see the invariants of the map.
    pub least: K,
    /// Number of entries in the subtree.
    pub len: usize,
    pub node: Node<K, V>,
}

impl<K, V> Clone for Node<K, V> {
    fn clone(&self) -> Node<K, V> {
        match self {
            Node::Leaf(leaf) => Node::Leaf(leaf.clone()),
            Node::Branch(branch) => Node::Branch(branch.clone()),
        }
    }
}

impl<K: Clone, V> Clone for Child<K, V> {
    fn clone(&self) -> Child<K, V> {
        Child {
            least: self.least.clone(),
            len: self.len,
            node: self.node.clone(),
        }
    }
}

impl<K: Clone, V> Child<K, V> {
    fn new(node: Node<K, V>) -> Child<K, V> {
        let (least, len) = match &node {
            Node::Leaf(leaf) => (&leaf[0].0, leaf.len()),
            Node::Branch(branch) => {
                let len = branch.iter().map(|child| child.len).sum();
                (&branch[0].least, len)
            }
        };
        Child {
            least: least.clone(),
            len,
            node,
        }
    }

    pub fn leaf(leaf: Leaf<K, V>) -> Child<K, V> {
        Child::new(Node::Leaf(Arc::new(leaf)))
    }

    pub fn branch(branch: Branch<K, V>) -> Child<K, V> {
        Child::new(Node::Branch(Arc::new(branch)))
    }

    /// Returns the number of direct entries or children.
    fn width(&self) -> usize {
        match &self.node {
            Node::Leaf(_) => self.len,
            Node::Branch(branch) => branch.len(),
        }
    }

    /// Returns whether this child should be merged with `next`.
    pub fn joins(&self, next: &Child<K, V>) -> bool {
        let (width, next) = (self.width(), next.width());
        width.min(next) < FEW && width + next <= JOINED_MAX
    }
}

/// Returns the index of the child that would contain `key`.
pub(super) fn child_of<K: Borrow<Q>, V, Q: Ord + ?Sized>(branch: &Branch<K, V>, key: &Q) -> usize {
    search(&branch[1..], |child| child.least.borrow().cmp(key)).map_or_else(|at| at, |at| at + 1)
}

pub(super) fn find<K: Borrow<Q>, V, Q: Ord + ?Sized>(leaf: &Leaf<K, V>, key: &Q) -> Result<usize, usize> {
    search(leaf, |(other, _)| other.borrow().cmp(key))
}

/// Binary search that stops at the first equal item. The standard library's search is branchless and never
/// stops early, which is slower when each comparison is a cache miss.
fn search<T>(items: &[T], order: impl Fn(&T) -> Ordering) -> Result<usize, usize> {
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

/// Inserts an item. If the list is full, splits it and returns the second part. When appending, the second
/// part is only the new item, so a map that grows at its end has full nodes.
fn insert_or_split<T>(list: &mut ArrayVec<T, WIDTH>, at: usize, item: T) -> Option<ArrayVec<T, WIDTH>> {
    let item = list.try_insert(at, item).err()?.element();
    let middle = if at == WIDTH { WIDTH } else { WIDTH / 2 };
    let mut end: ArrayVec<T, WIDTH> = list.drain(middle..).collect();
    if at < middle {
        list.insert(at, item);
    } else {
        end.insert(at - middle, item);
    }
    Some(end)
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    pub fn with_one(key: K, value: V) -> Node<K, V> {
        Node::Leaf(Arc::new([(key, value)].into_iter().collect()))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let leaf = self.leaf_of(key);
        find(leaf, key).ok().map(|at| &leaf[at])
    }

    /// Returns the leaf that would contain `key`.
    fn leaf_of<Q: Ord + ?Sized>(&self, key: &Q) -> &Leaf<K, V>
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(leaf) => return leaf,
                Node::Branch(branch) => node = &branch[child_of(branch, key)].node,
            }
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let at = find(leaf, key).ok()?;
                    return Some(&mut Arc::make_mut(leaf)[at].1);
                }
                Node::Branch(branch) => {
                    let at = child_of(branch, key);
                    node = &mut Arc::make_mut(branch)[at].node;
                }
            }
        }
    }

    /// Counts the keys for which `is_before` is true. These keys must precede all others.
    pub fn count_before<Q: ?Sized>(&self, is_before: impl Fn(&Q) -> bool) -> usize
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        let mut count = 0;
        loop {
            match node {
                Node::Leaf(leaf) => {
                    return count + leaf.partition_point(|(key, _)| is_before(key.borrow()));
                }
                Node::Branch(branch) => {
                    let at = branch[1..].partition_point(|child| is_before(child.least.borrow()));
                    count += branch[..at].iter().map(|child| child.len).sum::<usize>();
                    node = &branch[at].node;
                }
            }
        }
    }

    /// Inserts an entry, and grows a level if the root has to be split.
    pub fn insert_into_root(&mut self, key: K, value: V) -> Option<V> {
        let (replaced, split) = self.insert(key, value);
        if let Some(end) = split {
            let start = Child::new(self.clone());
            *self = Node::Branch(Arc::new([start, end].into_iter().collect()));
        }
        replaced
    }

    /// Returns the previous value, and the new right sibling if the node was split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Child<K, V>>) {
        match self {
            Node::Leaf(leaf) => {
                let leaf = Arc::make_mut(leaf);
                match find(leaf, &key) {
                    Ok(at) => (Some(std::mem::replace(&mut leaf[at], (key, value)).1), None),
                    Err(at) => (None, insert_or_split(leaf, at, (key, value)).map(Child::leaf)),
                }
            }
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let at = child_of(branch, &key);
                let child = &mut branch[at];
                if key < child.least {
                    child.least = key.clone();
                }
                let (replaced, split) = child.node.insert(key, value);
                child.len += usize::from(replaced.is_none());
                let Some(end) = split else {
                    return (replaced, None);
                };
                child.len -= end.len;
                (replaced, insert_or_split(branch, at + 1, end).map(Child::branch))
            }
        }
    }

    /// Removes a key, which must exist. The node may become empty.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> V
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(leaf) => {
                let at = find(leaf, key)
                    .unwrap_or_else(|_| unreachable!("the caller checked that the key exists"));
                Arc::make_mut(leaf).remove(at).1
            }
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let at = child_of(branch, key);
                let removed = branch[at].node.remove(key);
                branch[at].len -= 1;
                if branch[at].len == 0 {
                    branch.remove(at);
                } else {
                    join(branch, at);
                }
                removed
            }
        }
    }

    /// Collapses a root with a single child. Returns `None` if the tree is empty.
    pub fn into_root(self) -> Option<Node<K, V>> {
        let mut root = self;
        loop {
            root = match &root {
                Node::Branch(branch) if branch.len() == 1 => branch[0].node.clone(),
                Node::Branch(branch) if branch.is_empty() => return None,
                Node::Leaf(leaf) if leaf.is_empty() => return None,
                _ => return Some(root),
            };
        }
    }

    /// Merges the right sibling into this node. Both must have the same depth and fit in one node.
    pub fn append(&mut self, next: Node<K, V>) {
        match (self, next) {
            (Node::Leaf(leaf), Node::Leaf(next)) => {
                Arc::make_mut(leaf).extend(Arc::unwrap_or_clone(next));
            }
            (Node::Branch(branch), Node::Branch(next)) => {
                Arc::make_mut(branch).extend(Arc::unwrap_or_clone(next));
            }
            _ => unreachable!("all leaves are equally deep"),
        }
    }
}

/// Merges an underfull child with a neighbour, if they fit in one node.
fn join<K: Ord + Clone, V: Clone>(branch: &mut Branch<K, V>, at: usize) {
    let neighbours = [at.checked_sub(1), Some(at)].into_iter().flatten();
    for first in neighbours {
        if first + 1 < branch.len() && branch[first].joins(&branch[first + 1]) {
            let next = branch.remove(first + 1);
            branch[first].len += next.len;
            branch[first].node.append(next.node);
            return;
        }
    }
}
