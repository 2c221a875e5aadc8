//! Bulk updates.

use std::iter::Peekable;

use arrayvec::ArrayVec;

use super::Map;
use super::node::{Child, Node, WIDTH};

/// Batches up to this size are applied one change at a time.
const FEW: usize = 8;

impl<K: Ord + Clone, V: Clone> Map<K, V> {
    /// Applies changes with distinct, sorted keys. `Some` inserts or replaces, and `None` removes.
    ///
    /// A large batch rebuilds each affected node only once.
    pub fn update(&mut self, changes: impl IntoIterator<Item = (K, Option<V>)>) {
        let mut changes = changes.into_iter();
        if changes.size_hint().1.is_some_and(|most| most <= FEW) {
            for (key, value) in changes {
                match value {
                    Some(value) => drop(self.insert(key, value)),
                    None => drop(self.remove(&key)),
                }
            }
            return;
        }
        let mut changes = changes.by_ref().peekable();
        let mut nodes = match self.root.take() {
            Some(root) => root.update(&mut changes, None),
            None => update_leaf(&[], &mut changes, None),
        };
        while nodes.len() > 1 {
            nodes = pack(nodes, Child::branch);
        }
        let root = nodes.pop();
        self.len = root.as_ref().map_or(0, |root| root.len);
        self.root = root.and_then(|root| root.node.into_root());
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    /// Applies the changes to keys before `end` and returns the nodes that replace this one.
    fn update<I>(&self, changes: &mut Peekable<I>, end: Option<&K>) -> Vec<Child<K, V>>
    where
        I: Iterator<Item = (K, Option<V>)>,
    {
        let branch = match self {
            Node::Leaf(leaf) => return update_leaf(leaf, changes, end),
            Node::Branch(branch) => branch,
        };
        let mut children: Vec<Child<K, V>> = Vec::with_capacity(WIDTH);
        let mut add = |child: Child<K, V>| match children.last_mut() {
            Some(last) if last.joins(&child) => {
                last.len += child.len;
                last.node.append(child.node);
            }
            _ => children.push(child),
        };
        for (at, child) in branch.iter().enumerate() {
            let end = branch.get(at + 1).map(|next| &next.least).or(end);
            if changes.peek().is_some_and(|(key, _)| is_before(key, end)) {
                child.node.update(changes, end).into_iter().for_each(&mut add);
            } else {
                add(child.clone());
            }
        }
        pack(children, Child::branch)
    }
}

fn is_before<K: Ord>(key: &K, end: Option<&K>) -> bool {
    end.is_none_or(|end| key < end)
}

fn update_leaf<K: Ord + Clone, V: Clone>(
    leaf: &[(K, V)],
    changes: &mut Peekable<impl Iterator<Item = (K, Option<V>)>>,
    end: Option<&K>,
) -> Vec<Child<K, V>> {
    let mut entries = Vec::with_capacity(WIDTH);
    let mut rest = leaf;
    while let Some((entry, after)) = rest.split_first() {
        // A key at or before an existing entry is also before `end`.
        match changes.next_if(|(key, _)| *key <= entry.0) {
            Some((key, value)) => {
                if key == entry.0 {
                    rest = after;
                }
                entries.extend(value.map(|value| (key, value)));
            }
            None => {
                entries.push(entry.clone());
                rest = after;
            }
        }
    }
    while let Some((key, value)) = changes.next_if(|(key, _)| is_before(key, end)) {
        entries.extend(value.map(|value| (key, value)));
    }
    pack(entries, Child::leaf)
}

/// Distributes items evenly over as few nodes as can hold them.
fn pack<T, K, V>(items: Vec<T>, node: impl Fn(ArrayVec<T, WIDTH>) -> Child<K, V>) -> Vec<Child<K, V>> {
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
