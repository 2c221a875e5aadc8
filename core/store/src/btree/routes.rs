//! A cache of the routes to recently used keys.
//!
//! A search compares about twenty keys, and each of them is in an allocation of its own. A remembered route
//! needs one comparison, which also shows whether the route is still right. A wrong route therefore only costs
//! time, so different versions of a tree can share a cache, and threads can change it without a lock.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use super::{BTree, Entry, Route, WIDTH};
use crate::key::KeyHash;

/// A key may use any slot of one set. With this number of slots, few keys displace each other.
const SLOTS_PER_SET: usize = 4;
const SLOTS_PER_ENTRY: usize = 2;

/// The low byte of a slot is the [tag](KeyHash::tag) of its key. The steps follow, and zero ends them.
const TAG_BITS: u32 = u8::BITS;
const STEP_BITS: u32 = 4;
const MAX_STEPS: usize = ((u32::BITS - TAG_BITS) / STEP_BITS) as usize;
const _: () = assert!(WIDTH < 1 << STEP_BITS);

/// The slots of a set, from the newest to the oldest.
type Set = [AtomicU32; SLOTS_PER_SET];

/// Routes by the hashes of their keys. Clones share the slots.
#[derive(Clone, Default)]
pub(super) struct RouteCache(Arc<[Set]>);

impl RouteCache {
    /// Replaces the cache if it is too small or much too large for this number of entries.
    pub fn fit(&mut self, entries: usize) {
        let needed = (entries * SLOTS_PER_ENTRY).div_ceil(SLOTS_PER_SET);
        if !(needed..=8 * needed).contains(&self.0.len()) {
            self.0 = (0..2 * needed).map(|_| Set::default()).collect();
        }
    }

    /// Returns the route that was last remembered for a key with this hash, or else an empty one.
    pub fn guess(&self, hash: KeyHash) -> Route {
        let slots = self.set(hash).iter().map(|slot| slot.load(Relaxed));
        // A loop without a branch lets the CPU continue while the set is being loaded.
        let select = |found, slot| if slot as u8 == hash.tag() { slot } else { found };
        unpack(slots.rev().fold(0, select) >> TAG_BITS)
    }

    /// Like [`BTree::get_with_route`].
    pub fn find<'a, E: Entry<Key = [u8]>>(&self, tree: &'a BTree<E>, key: &[u8]) -> (Option<&'a E>, Route) {
        let hash = KeyHash::of(key);
        let guessed = self.guess(hash);
        if let Some(entry) = tree.at(&guessed).filter(|entry| entry.key() == key) {
            return (
                Some(entry),
                Route {
                    is_found: true,
                    ..guessed
                },
            );
        }
        let (entry, route) = tree.get_with_route(key);
        if entry.is_some() && route.steps.len() <= MAX_STEPS {
            self.remember(hash, &route);
        }
        (entry, route)
    }

    /// Displaces the outdated route of the key, or else the oldest one.
    fn remember(&self, hash: KeyHash, route: &Route) {
        let mut moved = pack(route) << TAG_BITS | u32::from(hash.tag());
        for slot in self.set(hash) {
            let displaced = slot.load(Relaxed);
            slot.store(moved, Relaxed);
            if displaced as u8 == hash.tag() {
                return;
            }
            moved = displaced;
        }
    }

    fn set(&self, hash: KeyHash) -> &[AtomicU32] {
        self.0.get(hash.slot(self.0.len())).map_or(&[], |set| set)
    }
}

/// The first step is in the lowest bits.
fn pack(route: &Route) -> u32 {
    let steps = route.steps.iter().rev();
    steps.fold(0, |packed, &step| packed << STEP_BITS | (u32::from(step) + 1))
}

fn unpack(mut packed: u32) -> Route {
    let mut route = Route::default();
    while let Some(step) = (packed % (1 << STEP_BITS)).checked_sub(1) {
        route.steps.push(step as u8);
        packed >>= STEP_BITS;
    }
    route
}
