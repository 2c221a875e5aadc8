//! Bulk updates.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::iter::Peekable;

use arrayvec::ArrayVec;

use super::branch::{Branch, Subtree};
use super::node::{Node, WIDTH, leaf_subtree};
use super::{BTree, Entry};

/// Batches up to this size are applied one change at a time.
const FEW: usize = 8;

pub(super) fn is_few(changes: &impl Iterator) -> bool {
    changes.size_hint().1.is_some_and(|most| most <= FEW)
}

/// A change of one key.
pub(crate) enum Change<E, K> {
    /// Inserts or replaces an entry.
    Put(E),
    /// Removes the entry of a key, if there is one.
    Remove(K),
}

impl<E: Entry, K: Borrow<E::Key>> Change<E, K> {
    fn key(&self) -> &E::Key {
        match self {
            Change::Put(entry) => entry.key(),
            Change::Remove(key) => key.borrow(),
        }
    }

    fn is_before(&self, end: Option<&E::Key>) -> bool {
        end.is_none_or(|end| self.key() < end)
    }

    fn into_entry(self) -> Option<E> {
        match self {
            Change::Put(entry) => Some(entry),
            Change::Remove(_) => None,
        }
    }
}

impl<E: Entry> BTree<E> {
    /// Applies changes with distinct, sorted keys.
    ///
    /// A large batch rebuilds each affected node only once.
    pub fn update<K: Borrow<E::Key>>(&mut self, changes: impl IntoIterator<Item = Change<E, K>>) {
        let mut changes = changes.into_iter();
        if is_few(&changes) {
            for change in changes {
                match change {
                    Change::Put(entry) => self.insert(entry),
                    Change::Remove(key) => self.remove::<E::Key>(key.borrow()),
                };
            }
            return;
        }
        let mut changes = changes.by_ref().peekable();
        let mut nodes = match self.root.take() {
            Some(root) => root.update(&mut changes, None),
            None => update_leaf(&[], &mut changes, None),
        };
        while nodes.len() > 1 {
            nodes = pack(nodes, |children| Branch::new(children).into_subtree());
        }
        let root = nodes.pop().map(|(_, root)| root);
        self.len = root.as_ref().map_or(0, |root| root.len);
        self.root = root.and_then(|root| root.node.into_root());
    }
}

impl<E: Entry> Node<E> {
    /// Applies the changes to keys before `end` and returns the nodes that replace this one.
    fn update<I, K: Borrow<E::Key>>(&self, changes: &mut Peekable<I>, end: Option<&E::Key>) -> Vec<Subtree<E>>
    where
        I: Iterator<Item = Change<E, K>>,
    {
        let branch = match self {
            Node::Leaf(leaf) => return update_leaf(leaf, changes, end),
            Node::Branch(branch) => branch,
        };
        let mut children: Vec<Subtree<E>> = Vec::with_capacity(WIDTH);
        let mut add = |(least, child): Subtree<E>| match children.last_mut() {
            Some((_, last)) if last.joins(&child) => last.append(child),
            _ => children.push((least, child)),
        };
        for (at, child) in branch.children.iter().enumerate() {
            let end = branch.least(at + 1).or(end);
            if changes.peek().is_some_and(|change| change.is_before(end)) {
                child.node.update(changes, end).into_iter().for_each(&mut add);
            } else {
                add(branch.subtree(at));
            }
        }
        pack(children, |children| Branch::new(children).into_subtree())
    }
}

fn update_leaf<E: Entry, K: Borrow<E::Key>>(
    leaf: &[E],
    changes: &mut Peekable<impl Iterator<Item = Change<E, K>>>,
    end: Option<&E::Key>,
) -> Vec<Subtree<E>> {
    let mut entries = Vec::with_capacity(WIDTH);
    let mut rest = leaf;
    while let Some((entry, after)) = rest.split_first() {
        // A key at or before an existing entry is also before `end`.
        let order = changes
            .peek()
            .map_or(Ordering::Greater, |change| change.key().cmp(entry.key()));
        if order.is_le() {
            entries.extend(changes.next().and_then(Change::into_entry));
        } else {
            entries.push(entry.clone());
        }
        if order.is_ge() {
            rest = after;
        }
    }
    while let Some(change) = changes.next_if(|change| change.is_before(end)) {
        entries.extend(change.into_entry());
    }
    pack(entries, leaf_subtree)
}

/// Distributes items evenly over as few nodes as can hold them.
fn pack<T, N>(items: Vec<T>, node: impl Fn(ArrayVec<T, WIDTH>) -> N) -> Vec<N> {
    let count = items.len().div_ceil(WIDTH);
    let (width, wider) = (items.len() / count.max(1), items.len() % count.max(1));
    let mut items = items.into_iter();
    (0..count)
        .map(|number| {
            let width = width + usize::from(number < wider);
            node(items.by_ref().take(width).collect())
        })
        .collect()
}
