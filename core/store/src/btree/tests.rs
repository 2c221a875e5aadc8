use std::collections::BTreeMap;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::node::{Node, WIDTH};
use super::*;

/// Small enough for changes to collide, and large enough for a tree of four levels.
const KEYS: u16 = 4_000;

type Pairs = BTree<(u16, u32)>;

fn of_keys(keys: impl Iterator<Item = u16>) -> Pairs {
    let mut map = Pairs::default();
    keys.for_each(|key| assert_eq!(map.insert((key, 0)), None));
    map
}

fn value_of(entry: Option<(u16, u32)>) -> Option<u32> {
    entry.map(|(_, value)| value)
}

fn parts((key, value): &(u16, u32)) -> (&u16, &u32) {
    (key, value)
}

#[derive(Clone, Debug)]
enum Step {
    Insert(u16, u32),
    /// Pushes the keys that follow the last one, and changes the value of each.
    Push(u16),
    Remove(u16),
    RemoveFirst(usize),
    Replace(u16, u32),
    /// Inserts or removes a run of keys, one at a time.
    Run {
        from: u16,
        count: u16,
        insert: bool,
    },
    Update(BTreeMap<u16, Option<u32>>),
    /// Updates every key of a range.
    UpdateRange {
        from: u16,
        to: u16,
        value: Option<u32>,
    },
    /// Keeps this version: the next steps must not change it.
    Share,
}

fn step() -> impl Strategy<Value = Step> {
    let key = 0..KEYS;
    prop_oneof![
        2 => (key.clone(), any::<u32>()).prop_map(|(key, value)| Step::Insert(key, value)),
        2 => (0..300u16).prop_map(Step::Push),
        2 => key.clone().prop_map(Step::Remove),
        1 => (key.clone(), any::<u32>()).prop_map(|(key, value)| Step::Replace(key, value)),
        3 => (key.clone(), 0..1_500u16, any::<bool>())
            .prop_map(|(from, count, insert)| Step::Run { from, count, insert }),
        2 => btree_map(key.clone(), any::<Option<u32>>(), 0..300).prop_map(Step::Update),
        2 => (key.clone(), key, any::<Option<u32>>())
            .prop_map(|(from, to, value)| Step::UpdateRange { from, to, value }),
        1 => prop_oneof![0..20usize, 0..2_000usize].prop_map(Step::RemoveFirst),
        1 => Just(Step::Share),
    ]
}

fn apply(map: &mut Pairs, model: &mut BTreeMap<u16, u32>, step: &Step) {
    match step {
        Step::Insert(key, value) => {
            assert_eq!(value_of(map.insert((*key, *value))), model.insert(*key, *value))
        }
        Step::Push(count) => {
            let next = model.last_key_value().map_or(0, |(last, _)| last + 1);
            for key in (next..KEYS).take(usize::from(*count)) {
                map.push((key, 0));
                map.last_mut().unwrap().1 = 1;
                model.insert(key, 1);
            }
            assert_eq!(map.last().map(parts), model.last_key_value());
        }
        Step::Remove(key) => assert_eq!(value_of(map.remove(key)), model.remove(key)),
        Step::Replace(key, value) => {
            let (mine, models) = (map.get_mut(key).map(|(_, value)| value), model.get_mut(key));
            assert_eq!(mine, models);
            mine.into_iter().chain(models).for_each(|old| *old = *value);
        }
        Step::Run { from, count, insert } => {
            for key in (*from..KEYS).take(usize::from(*count)) {
                if *insert {
                    let (found, mut route) = map.get_with_route(&key);
                    assert_eq!(value_of(found.copied()), model.get(&key).copied());
                    // A route in a very deep tree lacks its last steps.
                    route.steps.truncate(usize::from(key % 6));
                    route.is_found &= key % 7 < 4;
                    let replaced = map.insert_along(&route, (key, 0));
                    assert_eq!(value_of(replaced), model.insert(key, 0));
                } else {
                    assert_eq!(value_of(map.remove(&key)), model.remove(&key));
                }
            }
        }
        Step::Update(changes) => update(map, model, changes.clone()),
        Step::UpdateRange { from, to, value } => {
            update(map, model, (*from..*to).map(|key| (key, *value)).collect());
        }
        Step::RemoveFirst(count) => {
            map.remove_first(*count);
            *model = std::mem::take(model).into_iter().skip(*count).collect();
        }
        Step::Share => {}
    }
}

fn update(map: &mut Pairs, model: &mut BTreeMap<u16, u32>, changes: BTreeMap<u16, Option<u32>>) {
    for (key, value) in &changes {
        match value {
            Some(value) => model.insert(*key, *value),
            None => model.remove(key),
        };
    }
    map.update(
        changes
            .into_iter()
            .map(|(key, value)| value.map_or(Change::Remove(key), |value| Change::Put((key, value)))),
    );
}

/// Checks the invariants below a node whose keys are within the bounds; returns its depth and length.
fn check(node: &Node<(u16, u32)>, least: u16, end: u16) -> (usize, usize) {
    match node {
        Node::Leaf(leaf) => {
            assert!(!leaf.is_empty());
            assert!(leaf.is_sorted_by(|a, b| a.0 < b.0));
            assert!(leaf.iter().all(|(key, _)| (least..end).contains(key)));
            (1, leaf.len())
        }
        Node::Branch(branch) => {
            assert!(!branch.children.is_empty());
            let mut depths = Vec::new();
            let mut len = 0;
            for (at, child) in branch.children.iter().enumerate() {
                let end = branch.least(at + 1).map_or(end, |next| *next);
                let start = *branch.least(at).unwrap();
                assert!((least..end).contains(&start));
                let (depth, child_len) = check(&child.node, start, end);
                assert_eq!(child_len, child.len);
                depths.push(depth);
                len += child_len;
            }
            assert!(depths.iter().all(|depth| *depth == depths[0]));
            (depths[0] + 1, len)
        }
    }
}

fn assert_matches_model(map: &Pairs, model: &BTreeMap<u16, u32>) {
    assert_eq!(map.len(), model.len());
    if let Some(root) = &map.root {
        let (_, len) = check(root, 0, u16::MAX);
        assert_eq!(len, model.len());
        assert!(!matches!(root, Node::Branch(branch) if branch.children.len() < 2));
    }
    assert!(map.iter().map(parts).eq(model.iter()));
    assert!(map.iter().map(parts).rev().eq(model.iter().rev()));
    let mut finder = map.finder();
    for key in (0..KEYS).chain((0..KEYS).rev().step_by(7)) {
        assert_eq!(finder.get(&key).map(parts), model.get_key_value(&key));
    }
}

proptest! {
    #[test]
    fn every_version_matches_a_btree_map(
        steps in vec(step(), 0..40),
        ranges in vec((0..KEYS, 0..KEYS, any::<[bool; 2]>(), 0..100usize), 5),
    ) {
        let (mut map, mut model) = (Pairs::default(), BTreeMap::new());
        let mut versions = Vec::new();
        for step in &steps {
            if matches!(step, Step::Share) {
                versions.push((map.clone(), model.clone()));
            }
            apply(&mut map, &mut model, step);
        }
        versions.push((map, model));
        for (map, model) in &versions {
            assert_matches_model(map, model);
            for (one, other, [after, with], from_back) in &ranges {
                let start = if *after { Bound::Excluded(one.min(other)) } else { Bound::Included(one.min(other)) };
                // An excluded start at an excluded end is an error in the model.
                let end = if *with || one == other { Bound::Included(one.max(other)) } else { Bound::Excluded(one.max(other)) };
                let (mut mine, mut models) = (map.range::<u16, _>((start, end)).map(parts), model.range::<u16, _>((start, end)));
                prop_assert_eq!(mine.len(), models.clone().count());
                for _ in 0..*from_back {
                    prop_assert_eq!(mine.next_back(), models.next_back());
                }
                prop_assert!(mine.eq(models));
            }
        }
    }
}

fn count_leaves(node: &Node<(u16, u32)>) -> usize {
    match node {
        Node::Leaf(_) => 1,
        Node::Branch(branch) => branch
            .children
            .iter()
            .map(|child| count_leaves(&child.node))
            .sum(),
    }
}

#[test]
fn growth_at_the_end_fills_the_nodes() {
    let Some(Node::Branch(root)) = of_keys(0..KEYS).root else {
        panic!("there are more entries than a leaf holds")
    };
    assert_eq!(root.children[0].len, WIDTH * (WIDTH - 1).pow(2));
}

#[test]
fn runs_of_keys_fill_most_leaves() {
    let interleaved = of_keys((0..KEYS).map(|number| number % 4 * KEYS + number / 4));
    let descending_to = |end: usize| of_keys((0..end as u16).chain((end as u16..KEYS).rev()));
    for map in [interleaved, descending_to(WIDTH), descending_to(WIDTH * WIDTH)] {
        let slots = count_leaves(map.root.as_ref().unwrap()) * WIDTH;
        assert!(slots < map.len() * 5 / 4, "{slots} slots");
    }
}

#[test]
fn inverted_bounds_give_an_empty_range() {
    let map = of_keys(0..100);
    let (start, end) = (70, 30);
    assert_eq!(map.range(start..end).count(), 0);
}
