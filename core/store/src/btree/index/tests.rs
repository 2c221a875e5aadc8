use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::btree::spare::MAX_MISSED_BYTES;
use crate::key::Key;

/// Enough for a tree of three levels.
const KEYS: u32 = 600;

#[derive(Clone, Debug, PartialEq)]
struct Item(Key, Arc<u32>);

impl Entry for Item {
    type Key = [u8];
    type OwnedKey = Key;

    fn key(&self) -> &[u8] {
        self.0.as_bytes()
    }

    fn to_key(&self) -> Key {
        self.0.clone()
    }
}

type Model = BTreeMap<u32, u32>;

fn item(key: u32, value: u32) -> Item {
    Item(Key::copy_from(&key.to_be_bytes()), value.into())
}

fn of_keys(count: u32) -> Index<Item> {
    let mut index = Index::default();
    index.update((0..count).map(|key| Change::Put(item(key, 0))));
    index
}

fn put(index: &mut Index<Item>, item: Item) -> Option<Item> {
    let route = index.get_with_route(item.key()).1;
    index.insert_along(&route, item)
}

fn assert_holds(index: &Index<Item>, model: &Model) {
    let expected = model.iter().map(|(&key, &value)| item(key, value));
    assert!(index.iter().cloned().eq(expected));
    for key in 0..KEYS {
        let (found, route) = index.get_with_route(&key.to_be_bytes());
        assert_eq!(found.map(|item| &*item.1), model.get(&key));
        assert_eq!(route.steps, index.tree.get_with_route(&key.to_be_bytes()).1.steps);
    }
}

#[derive(Clone, Debug)]
enum Action {
    /// Puts or removes a run of keys, one at a time or in one update.
    Write {
        from: u32,
        count: u32,
        value: Option<u32>,
        is_bulk: bool,
    },
    /// Publishes this version, and releases the previous one unless a reader keeps it.
    Publish {
        is_previous_kept: bool,
    },
    ReleaseKept,
    /// Continues from the published version, like a failed multi.
    Revert,
    ReleaseOldEntries,
    Prefetch(Vec<u32>),
}

fn action() -> impl Strategy<Value = Action> {
    let from = prop_oneof![1 => Just(0), 4 => 0..KEYS];
    let count = prop_oneof![4 => 1..4u32, 4 => 1..200u32, 1 => Just(KEYS)];
    let write = (
        from,
        count,
        prop::option::weighted(0.7, any::<u32>()),
        prop::bool::weighted(0.1),
    );
    prop_oneof![
        12 => write.prop_map(|(from, count, value, is_bulk)| Action::Write { from, count, value, is_bulk }),
        8 => prop::bool::weighted(0.2).prop_map(|is_previous_kept| Action::Publish { is_previous_kept }),
        1 => Just(Action::ReleaseKept),
        1 => Just(Action::Revert),
        1 => Just(Action::ReleaseOldEntries),
        1 => vec(0..KEYS, 0..70).prop_map(Action::Prefetch),
    ]
}

fn write(index: &mut Index<Item>, model: &mut Model, key: u32, value: Option<u32>) {
    let (old, expected) = match value {
        Some(value) => (put(index, item(key, value)), model.insert(key, value)),
        None => (index.remove(&key.to_be_bytes()), model.remove(&key)),
    };
    assert_eq!(old.map(|item| *item.1), expected);
}

fn update(index: &mut Index<Item>, model: &mut Model, keys: impl Iterator<Item = u32>, value: Option<u32>) {
    let items = Vec::from_iter(keys.map(|key| {
        match value {
            Some(value) => model.insert(key, value),
            None => model.remove(&key),
        };
        item(key, value.unwrap_or_default())
    }));
    index.update(items.iter().map(|item| match value {
        Some(_) => Change::Put(item.clone()),
        None => Change::Remove(item.key()),
    }));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_version_agrees_with_a_model(len in prop_oneof![0..3u32, 0..KEYS], actions in vec(action(), 1..80)) {
        let (mut index, mut model) = (of_keys(len), Model::from_iter((0..len).map(|key| (key, 0))));
        let (mut published, mut kept) = ((index.clone(), model.clone()), Vec::new());
        for action in actions {
            match action {
                Action::Write { from, count, value, is_bulk } => {
                    let keys = from..KEYS.min(from + count);
                    if is_bulk {
                        update(&mut index, &mut model, keys, value);
                    } else {
                        keys.for_each(|key| write(&mut index, &mut model, key, value));
                    }
                }
                Action::Publish { is_previous_kept } => {
                    let previous = std::mem::replace(&mut published, (index.clone(), model.clone()));
                    assert_holds(&previous.0, &previous.1);
                    kept.extend(is_previous_kept.then_some(previous));
                }
                Action::ReleaseKept => kept.drain(..).for_each(|(index, model)| assert_holds(&index, &model)),
                Action::Revert => {
                    index.revert_to(published.0.clone());
                    model = published.1.clone();
                }
                Action::ReleaseOldEntries => index.release_old_entries(),
                Action::Prefetch(keys) => {
                    index.prefetch(&Vec::from_iter(keys.iter().map(|key| KeyHash::of(&key.to_be_bytes()))));
                }
            }
        }
        kept.extend([published, (index, model)]);
        kept.iter().for_each(|(index, model)| assert_holds(index, model));
    }
}

#[test]
fn the_writer_alternates_between_two_copies_of_a_leaf() {
    let mut index = of_keys(KEYS);
    let mut published = index.clone();
    let (mut addresses, mut others) = (Vec::new(), Vec::new());
    for value in 1..=6 {
        put(&mut index, item(7, value));
        published = index.clone();
        addresses.push(std::ptr::from_ref(published.get(&7u32.to_be_bytes()).unwrap()));
        // If a leaf was freed, this takes its memory, so that a new leaf could not have the same address.
        others.push(of_keys(KEYS));
    }
    assert_ne!(addresses[0], addresses[1]);
    assert_eq!(addresses[..4], addresses[2..]);
    assert_eq!(published.len(), KEYS as usize);
}

#[test]
fn the_spare_copy_releases_old_entries_on_request() {
    let mut index = of_keys(KEYS);
    let published = index.clone();
    let old = put(&mut index, item(7, 1)).unwrap();
    drop(published);
    assert_eq!(Arc::strong_count(&old.1), 2);
    index.release_old_entries();
    assert_eq!(Arc::strong_count(&old.1), 1);
}

#[test]
fn a_spare_copy_is_given_up_when_it_has_missed_long_keys() {
    let mut index = of_keys(KEYS);
    let _kept = index.clone();
    for has_spare in [true, true, true, false] {
        let _published = index.clone();
        put(
            &mut index,
            Item(Key::copy_from(&[1; MAX_MISSED_BYTES / 4]), Arc::default()),
        );
        assert_eq!(index.spare.is_some(), has_spare);
    }
}

#[test]
fn a_spare_copy_that_catches_up_is_kept() {
    let mut index = of_keys(KEYS);
    for _ in 0..8 {
        let _published = index.clone();
        put(
            &mut index,
            Item(Key::copy_from(&[1; MAX_MISSED_BYTES / 4]), Arc::default()),
        );
        assert!(index.spare.is_some());
    }
}

#[test]
#[should_panic = "the route leads to the key"]
fn an_outdated_route_replaces_no_other_entry() {
    let mut index = of_keys(4);
    let (_, route) = index.get_with_route(item(1, 0).key());
    index.remove(item(0, 0).key());
    index.insert_along(&route, item(1, 1));
}

#[test]
fn reverting_no_change_keeps_the_spare_copy() {
    let mut index = of_keys(KEYS);
    let _published = index.clone();
    put(&mut index, item(7, 1));
    index.revert_to(index.clone());
    assert!(index.spare.is_some());
}

#[test]
fn a_large_tree_has_no_spare_copy() {
    let mut index = of_keys(SMALL_ENTRIES as u32);
    for (key, has_spare) in [(0, true), (u32::MAX, false), (0, false)] {
        let _published = index.clone();
        put(&mut index, item(key, 1));
        assert_eq!(index.spare.is_some(), has_spare);
    }
}

#[test]
fn nearly_all_routes_are_remembered() {
    let keys = Vec::from_iter((0..10_000).map(|number| format!("/shop/{number:010}")));
    let mut index = Index::default();
    for key in &keys {
        put(&mut index, Item(Key::copy_from(key.as_bytes()), Arc::default()));
    }
    assert!(keys.iter().all(|key| index.get(key.as_bytes()).is_some()));
    let is_remembered = |key: &[u8]| {
        let guessed = index.tree.at(&index.routes.guess(KeyHash::of(key)));
        guessed.is_some_and(|item| item.key() == key)
    };
    let count = keys.iter().filter(|key| is_remembered(key.as_bytes())).count();
    assert!(
        count > keys.len() * 95 / 100,
        "only {count} routes are remembered"
    );
}
