//! A map of bounded size, for data that clients can create at will.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

/// Number of entries in one generation.
const GENERATION: usize = 16_384;

/// Keeps at least the [`GENERATION`] most recently used entries, and at most twice as many.
pub(super) struct Recent<K, V> {
    new: HashMap<K, V>,
    old: HashMap<K, V>,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Recent<K, V> {
        Recent {
            new: HashMap::new(),
            old: HashMap::new(),
        }
    }
}

impl<K: Hash + Eq, V> Recent<K, V> {
    pub fn insert(&mut self, key: K, value: V) {
        self.old.remove(&key);
        if self.new.len() >= GENERATION {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(key, value);
    }

    /// Returns an entry and marks it as used.
    pub fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        if !self.old.is_empty()
            && let Some((key, value)) = self.old.remove_entry(key)
        {
            self.insert(key, value);
        }
        self.new.get_mut(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_entries_in_use_survive_a_flood() {
        let mut recent = Recent::default();
        for key in 0..3 * GENERATION {
            recent.insert(key, ());
            assert!(recent.get(&0).is_some());
            assert!(recent.new.len() + recent.old.len() <= 2 * GENERATION);
        }
        assert!(recent.get(&1).is_none());
    }
}
