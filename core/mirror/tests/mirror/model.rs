//! Compares the mirror with an ordered map over random histories.

use crate::support::*;
use cfgstore_mirror::{Change, Publisher, Reader, RewritePolicy, Snapshot};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Step {
    Full(Vec<(Vec<u8>, Vec<u8>)>),
    /// Changes, and whether they go into the journal.
    Changes(Vec<(Vec<u8>, Option<Vec<u8>>)>, bool),
    Reopen,
}

/// Generates mostly short keys, so that keys repeat and are prefixes of each other.
fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        4 => prop::collection::vec(prop::sample::select(&b"ab/"[..]), 0..4),
        1 => prop::collection::vec(any::<u8>(), 0..40),
    ]
}

fn value() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(any::<u8>(), 0..60)
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        1 => prop::collection::vec((key(), value()), 0..30).prop_map(Step::Full),
        12 => (prop::collection::vec((key(), prop::option::of(value())), 0..12), any::<bool>())
            .prop_map(|(changes, appends)| Step::Changes(changes, appends)),
        1 => Just(Step::Reopen),
    ]
}

fn policy() -> impl Strategy<Value = RewritePolicy> {
    prop_oneof![
        Just(RewritePolicy {
            small_bytes: 0,
            max_delta_divisor: 1,
            max_written_factor: 5,
            background_bytes: u64::MAX,
        }),
        Just(RewritePolicy {
            small_bytes: 1500,
            max_delta_divisor: 2,
            max_written_factor: 2,
            background_bytes: u64::MAX,
        }),
        Just(RewritePolicy {
            small_bytes: 0,
            max_delta_divisor: 0,
            max_written_factor: 1,
            background_bytes: 0,
        }),
        Just(RewritePolicy {
            small_bytes: 0,
            max_delta_divisor: 1,
            max_written_factor: 1,
            background_bytes: 0,
        }),
        Just(RewritePolicy::default()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, rng_seed: proptest::test_runner::RngSeed::Fixed(128), ..ProptestConfig::default() })]

    #[test]
    fn a_snapshot_equals_the_map(policy in policy(), steps in prop::collection::vec(step(), 1..35)) {
        let dir = shm_dir();
        let mut options = options(dir.path());
        options.rewrite = policy;
        let mut publisher = Publisher::open(options.clone()).unwrap();
        publisher.publish_full(origin(1), []).unwrap();
        let mut reader = Reader::open(publisher.dir()).unwrap();
        let mut model = Model::new();
        let mut held: Vec<(std::sync::Arc<Snapshot>, Model)> = Vec::new();
        for (step, revision) in steps.iter().zip(2i64..) {
            match step {
                Step::Full(pairs) => {
                    model = pairs.iter().map(|(key, value)| (key.clone(), (value.clone(), revision))).collect();
                    let entries = pairs.iter().map(|(key, value)| entry(key, value, revision));
                    publisher.publish_full(origin(revision), entries).unwrap();
                }
                Step::Changes(changes, appends) => {
                    for (key, value) in changes {
                        match value {
                            Some(value) => model.insert(key.clone(), (value.clone(), revision)),
                            None => model.remove(key),
                        };
                    }
                    let changes = changes.iter().map(|(key, value)| match value {
                        Some(value) => Change::Put(entry(key, value, revision)),
                        None => Change::Delete { key, mod_revision: revision },
                    });
                    if *appends {
                        publisher.prepare_journal();
                        publisher.append_changes(revision, &Vec::from_iter(changes)).unwrap();
                    } else {
                        publisher.publish_changes(revision, changes).unwrap();
                    }
                }
                Step::Reopen => {
                    drop(publisher);
                    publisher = Publisher::open(options.clone()).unwrap();
                }
            }
            reader.watch();
            if revision % 2 == 0 && reader.preview().is_some() {
                assert_same(&reader.open_previewed().unwrap().unwrap(), &model);
            }
            let snapshot = reader.snapshot().unwrap();
            assert_same(&snapshot, &model);
            assert_same(publisher.current().unwrap(), &model);
            snapshot.save_to(&dir.path().join("copy")).unwrap();
            let copy = Snapshot::open_file(&dir.path().join("copy")).unwrap();
            assert_same(&copy, &model);
            prop_assert_eq!(snapshot.digest(b"a", b"c").unwrap(), copy.digest(b"a", b"c").unwrap());
            for key in held.last().into_iter().flat_map(|(_, earlier): &(_, Model)| earlier.keys()) {
                crate::support::assert_same_in_parts(&snapshot, key);
            }
            for prefix in [&b""[..], b"a", b"a/", b"b", b"zz", b"\xff"] {
                let listed: Vec<_> = snapshot.iter_prefix(prefix).map(|entry| entry.unwrap().key).collect();
                let expected: Vec<_> = model.keys().filter(|key| key.starts_with(prefix)).collect();
                prop_assert_eq!(listed, expected);
                let first = model.keys().map(|key| &key[..]).find(|key| *key >= prefix);
                prop_assert_eq!(snapshot.first_key_from(prefix).unwrap(), first);
            }
            for (earlier, before) in &held {
                if let Some(changed) = snapshot.changed().keys_since(Snapshot::changed(earlier).generation_id()) {
                    let changed: Vec<_> = changed.collect();
                    for key in before.keys().chain(model.keys()) {
                        prop_assert!(before.get(key) == model.get(key) || changed.contains(&&key[..]));
                    }
                }
            }
            held.push((snapshot, model.clone()));
        }
        // Earlier snapshots must be unchanged.
        for (snapshot, model) in &held {
            assert_same(snapshot, model);
        }
    }
}
