//! A randomized test of [`Overlay`], which runs a Consul transaction in memory and derives the writes for the store.
//!
//! Each round makes a random transaction that ends with a read of all keys, and applies its writes to a model of the
//! store. The model must then hold exactly the entries that this read returned.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cfgstore_client::StoreRevision;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb::RequestOp;
use cfgstore_proto::etcdserverpb::request_op::Request;
use cfgstore_proto::mvccpb::KeyValue;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::entry::{Holder, KvEntry};
use super::layout::Layout;
use super::operation::{Operation, VERBS, Verb};
use super::overlay::{Overlay, PENDING_REVISION};
use super::snapshot::Snapshot;

const NAMES: [&str; 5] = ["a", "a/", "a/b", "ab", "s"];
/// Keys outside Consul's API, which no transaction may delete.
const UNRELATED_KEYS: [&str; 3] = ["/services/a/1", "/_cfgstore/lock//a/1", "a"];

/// Applies writes to a model of the store, and asserts that no key is put twice, or both put and deleted.
fn commit(store: &mut BTreeMap<Bytes, KeyValue>, writes: Vec<RequestOp>, revision: i64) {
    let mut put_keys = Vec::new();
    let mut deletions = Vec::new();
    for write in writes {
        match write.request.unwrap() {
            Request::RequestPut(put) => {
                assert!(!put_keys.contains(&put.key));
                put_keys.push(put.key.clone());
                let stored = store.entry(put.key.clone()).or_insert(KeyValue {
                    key: put.key,
                    create_revision: revision,
                    ..KeyValue::default()
                });
                stored.value = put.value;
                stored.mod_revision = revision;
            }
            Request::RequestDeleteRange(delete) => deletions.push((delete.key, delete.range_end)),
            other => panic!("{other:?}"),
        }
    }
    let deleted = KeyRanges::from_pairs(deletions);
    assert!(!put_keys.iter().any(|key| deleted.contains(key)));
    store.retain(|key, _| !deleted.contains(key));
}

/// Returns a random operation. It expects the key's present index, and a prefix is sometimes one character shorter.
fn random_operation(random: &mut StdRng, before: &Snapshot) -> Operation {
    let (_, verb) = *VERBS.choose(random).unwrap();
    let name = *NAMES.choose(random).unwrap();
    let index = before
        .entry(name.as_bytes())
        .map_or(0, |entry| entry.modify_index);
    Operation {
        verb,
        name: name[..name.len() - usize::from(verb.applies_to_tree() && random.random_ratio(1, 4))]
            .to_owned(),
        value: (*["", "1"].choose(random).unwrap()).into(),
        flags: random.random_range(0..2),
        index: index.unsigned_abs(),
        session: random.random_range(0..2).to_string(),
    }
}

#[test]
fn the_store_holds_what_a_transaction_saw() {
    let layout = Layout::new("/");
    let mut random = StdRng::seed_from_u64(1);
    let sessions = HashMap::from(["0", "1"].map(|id| {
        let holder = Holder {
            session: id.to_owned(),
            ..Holder::default()
        };
        (id.to_owned(), holder)
    }));
    let mut store = BTreeMap::new();
    let mut commits = 0;
    let foreign = UNRELATED_KEYS.map(|key| super::calls::put(key.into(), Bytes::new()));
    commit(&mut store, foreign.into(), 1);
    let read = |store: &BTreeMap<_, KeyValue>| {
        Snapshot::new(
            &layout,
            StoreRevision::default(),
            store.values().cloned().collect(),
        )
    };

    for revision in 2..4_000 {
        let before = read(&store);
        let mut operations =
            Vec::from_iter((0..random.random_range(1..5)).map(|_| random_operation(&mut random, &before)));
        let earlier_results = Overlay::run(&operations, [&before; 2], &sessions)
            .unwrap()
            .results
            .len();
        // A final read of all keys shows what the transaction believes the store to hold.
        operations.push(Operation {
            verb: Verb::GetTree,
            ..Operation::default()
        });
        let overlay = Overlay::run(&operations, [&before; 2], &sessions).unwrap();
        if !overlay.failures.is_empty() {
            continue;
        }

        let writes = overlay.store_writes(&layout);
        commits += usize::from(!writes.is_empty());
        commit(&mut store, writes, revision);

        // `PENDING_REVISION` is the placeholder for the revision of the commit.
        let known = |index| {
            if index == PENDING_REVISION {
                revision
            } else {
                index
            }
        };
        let seen = overlay.results[earlier_results..].iter().map(|entry| KvEntry {
            create_index: known(entry.create_index),
            modify_index: known(entry.modify_index),
            ..entry.clone()
        });
        assert_eq!(
            Vec::from_iter(read(&store).entries(b"")),
            Vec::from_iter(seen),
            "{operations:?}"
        );
        assert!(
            UNRELATED_KEYS
                .iter()
                .all(|key| store.contains_key(key.as_bytes()))
        );
    }
    assert!(commits > 500, "{commits}");
}
