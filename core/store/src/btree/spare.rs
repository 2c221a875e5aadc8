//! A second copy of a tree, which lets the writer change nodes in place.
//!
//! After a state is published, the writer must copy each node before its first change, and a copy updates the
//! reference counts of up to fourteen entries that are not in the CPU cache. Readers usually release a version
//! soon after the next one appears. The writer therefore alternates between two copies: it repeats its latest
//! changes in the copy that was released, and continues there.
//!
//! Both copies are ordinary persistent trees, so a node that a reader still holds is copied as usual. They
//! receive the same changes in the same order, which gives them the same shape and the same routes.

use super::{BTree, Entry, PREFETCH_WIDTH, Route};

/// A copy that is further behind is given up, because one small write must repeat all missed changes. Each
/// change counts as its key and a fixed amount, because the work does not depend on the size of its value.
pub(super) const MAX_MISSED_BYTES: usize = 256 << 10;
const STEP_COST_BYTES: usize = 128;

/// A change of one entry.
pub(super) enum Step<E> {
    Insert(Route, E),
    Remove(E),
}

/// An earlier version of a tree, and the changes since then.
pub(super) struct Spare<E: Entry> {
    tree: BTree<E>,
    missed: Vec<Step<E>>,
    missed_bytes: usize,
}

impl<E: Entry<Key = [u8]>> Spare<E> {
    pub fn of(tree: &BTree<E>) -> Spare<E> {
        Spare {
            tree: tree.clone(),
            missed: Vec::new(),
            missed_bytes: 0,
        }
    }

    /// Notes a change of the current tree. Returns whether the copy is still worth keeping.
    pub fn note(&mut self, step: Step<E>) -> bool {
        let (Step::Insert(_, entry) | Step::Remove(entry)) = &step;
        self.missed_bytes += STEP_COST_BYTES + entry.key().len();
        self.missed.push(step);
        self.missed_bytes < MAX_MISSED_BYTES
    }

    /// Makes the copy equal to the current tree.
    pub fn catch_up(&mut self) {
        for steps in self.missed.chunks(PREFETCH_WIDTH) {
            self.tree.prefetch(steps.iter().filter_map(|step| match step {
                Step::Insert(route, _) if route.is_found => Some(route),
                _ => None,
            }));
        }
        self.missed_bytes = 0;
        for step in self.missed.drain(..) {
            match step {
                Step::Insert(route, entry) => self.tree.insert_along(&route, entry),
                Step::Remove(entry) => self.tree.remove(entry.key()),
            };
        }
    }

    /// Takes the place of the current tree, unless a reader still holds this copy.
    pub fn take_over(&mut self, current: &mut BTree<E>) {
        if !self.tree.is_shared() {
            self.catch_up();
            std::mem::swap(&mut self.tree, current);
        }
    }
}
