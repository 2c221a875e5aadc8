//! A tree for the keys that every write looks up and changes.

use std::ops::Deref;

use arrayvec::ArrayVec;

use super::routes::RouteCache;
use super::spare::{Spare, Step};
use super::update::{Change, is_few};
use super::{BTree, Entry, PREFETCH_WIDTH, Route};
use crate::key::KeyHash;

/// A larger tree has no spare copy, and its cache stops growing. This bounds their memory, and the time to free
/// the copy.
const SMALL_ENTRIES: usize = 1 << 16;

/// A [`BTree`] with a [`RouteCache`] and a [`Spare`] copy. Both save time and never change a result.
///
/// Cloning is O(1). A clone has no spare copy, because it is usually only read.
pub(crate) struct Index<E: Entry> {
    tree: BTree<E>,
    routes: RouteCache,
    spare: Option<Spare<E>>,
}

impl<E: Entry> Default for Index<E> {
    fn default() -> Index<E> {
        Index {
            tree: BTree::default(),
            routes: RouteCache::default(),
            spare: None,
        }
    }
}

impl<E: Entry> Clone for Index<E> {
    fn clone(&self) -> Index<E> {
        Index {
            tree: self.tree.clone(),
            routes: self.routes.clone(),
            spare: None,
        }
    }
}

impl<E: Entry> Deref for Index<E> {
    type Target = BTree<E>;

    fn deref(&self) -> &BTree<E> {
        &self.tree
    }
}

impl<E: Entry<Key = [u8]>> Index<E> {
    pub fn get(&self, key: &[u8]) -> Option<&E> {
        self.get_with_route(key).0
    }

    /// See [`BTree::get_with_route`].
    pub fn get_with_route(&self, key: &[u8]) -> (Option<&E>, Route) {
        self.routes.find(&self.tree, key)
    }

    /// See [`BTree::insert_along`].
    #[inline]
    pub fn insert_along(&mut self, route: &Route, entry: E) -> Option<E> {
        self.prepare();
        self.note(|| Step::Insert(route.clone(), entry.clone()));
        let replaced = self.tree.insert_along(route, entry);
        if replaced.is_none() {
            self.resize();
        }
        replaced
    }

    /// Removes an entry and returns it.
    pub fn remove(&mut self, key: &[u8]) -> Option<E> {
        self.prepare();
        let removed = self.tree.remove(key)?;
        self.note(|| Step::Remove(removed.clone()));
        self.resize();
        Some(removed)
    }

    /// See [`BTree::update`].
    pub fn update<'k>(&mut self, changes: impl Iterator<Item = Change<E, &'k [u8]>>) {
        if !is_few(&changes) {
            self.spare = None;
            self.tree.update(changes);
            return self.resize();
        }
        for change in changes {
            match change {
                Change::Put(entry) => self.insert_along(&Route::default(), entry),
                Change::Remove(key) => self.remove(key),
            };
        }
    }

    /// Chooses the copy for the next changes, and loads the entries of some keys in it into the CPU cache.
    pub fn prefetch(&mut self, keys: &[KeyHash]) {
        self.prepare();
        for keys in keys.chunks(PREFETCH_WIDTH) {
            let routes: ArrayVec<Route, PREFETCH_WIDTH> =
                keys.iter().map(|&key| self.routes.guess(key)).collect();
            self.tree.prefetch(routes.iter());
        }
    }

    /// Undoes the changes since `earlier` was cloned, and gives up the spare copy if there were any.
    ///
    /// The current cache is kept. With the earlier one, each repetition of a failing insertion could grow it again.
    pub fn revert_to(&mut self, earlier: Index<E>) {
        if !self.tree.is_same_version(&earlier.tree) {
            (self.tree, self.spare) = (earlier.tree, None);
            self.resize();
        }
    }

    /// Releases the replaced and removed entries that the spare copy still holds.
    pub fn release_old_entries(&mut self) {
        if let Some(spare) = &mut self.spare {
            spare.catch_up();
        }
    }

    /// Chooses the copy that the next change is made in.
    fn prepare(&mut self) {
        if self.tree.is_shared() && self.tree.len() <= SMALL_ENTRIES {
            match &mut self.spare {
                Some(spare) => spare.take_over(&mut self.tree),
                None => self.spare = Some(Spare::of(&self.tree)),
            }
        }
    }

    fn note(&mut self, step: impl FnOnce() -> Step<E>) {
        if self.spare.as_mut().is_some_and(|spare| !spare.note(step())) {
            self.spare = None;
        }
    }

    /// Follows a change of the number of entries.
    fn resize(&mut self) {
        self.routes.fit(self.tree.len().min(SMALL_ENTRIES));
        if self.tree.len() > SMALL_ENTRIES {
            self.spare = None;
        }
    }
}

#[cfg(test)]
mod tests;
