//! Releases in a mirror that the test publishes itself.

use std::collections::BTreeSet;

use cfgstore_mirror::releases::Page;
use cfgstore_releases::{Candidate, MAX_MIRROR_AGE_MS, Share, StepOnHost, canary_key, release_key};

use super::*;
use crate::releases::ReleaseMode::{self, Canary, Host, Off, Request};

const STABLE: &str = "gone=1 k=1";
const CANARY: &str = "k=2 new=2";

/// Opens a store whose mirror has a release that changes, creates and deletes a key.
fn releasing(release: ReleaseMode, share: Share, restored: bool) -> (TempDir, Publisher, Store) {
    let (dir, mut publisher, store) = open(ReadOptions {
        release,
        ..ReadOptions::default()
    });

    let step = StepOnHost {
        id: 7,
        step: 1,
        share,
        is_host_chosen: share > Share::NONE,
        is_sticky: false,
        slow_ms: 3_600_000,
    };
    let candidate = |key: &[u8], release, value| (canary_key(key), Candidate { release, value }.encode());
    let records = BTreeSet::from([
        (b"/app/k".to_vec(), b"1".to_vec()),
        (b"/app/gone".to_vec(), b"1".to_vec()),
        candidate(b"/app/k", 7, Some(b"2")),
        candidate(b"/app/new", 7, Some(b"2")),
        candidate(b"/app/gone", 7, None),
        candidate(b"/app/without-step", 8, Some(b"3")),
        (release_key(7), step.encode()),
    ]);

    let entries = records.iter().map(|(key, value)| Entry {
        key,
        value,
        create_revision: 11,
        mod_revision: 11,
        version: 1,
    });
    let origin = Origin {
        cluster_id: 1,
        revision: 11,
        restored,
    };
    publisher.publish_full(origin, entries).unwrap();
    let mirror = dir.path().join("mirror");
    Page::open(&mirror, &PublisherOptions::directory(&mirror)).unwrap();
    publisher.heartbeat(boot_ms(), true).unwrap();
    (dir, publisher, store)
}

/// Lists the keys, and checks that single reads agree.
fn seen(store: &Store, guard: &ReadGuard) -> String {
    let listed = store.range(guard, b"", 0).unwrap().kvs;
    for key in ["gone", "k", "new", "without-step"].map(str::as_bytes) {
        let value = listed.iter().find(|kv| kv.key == key).map(|kv| &kv.value[..]);
        assert_eq!(
            store.get(guard, key).unwrap().as_ref().map(|kv| &kv.value[..]),
            value
        );
        assert!((store.try_find(guard, key)).is_none_or(|entry| entry.map(|entry| entry.value) == value));
        assert!((store.usual_value(guard, key)).is_none_or(|usual| Some(usual) == value));
    }
    let pair =
        |kv: &cfgstore_client::KeyValue| format!("{}={}", kv.key.escape_ascii(), kv.value.escape_ascii());
    Vec::from_iter(listed.iter().map(pair)).join(" ")
}

fn in_unit(store: &Store) -> String {
    store.begin_request(Caller::this_thread().id());
    let seen = seen(store, &store.read().unwrap());
    store.end_request(Caller::this_thread().id(), &[], false);
    seen
}

#[test]
fn each_mode_reads_its_group_inside_and_outside_of_units() {
    for (mode, share, expected) in [
        (Off, Share::ALL, [STABLE, STABLE]),
        (Request, Share::ALL, [CANARY, STABLE]),
        (Request, Share::NONE, [STABLE, STABLE]),
        (Host, Share(1), [CANARY, CANARY]),
        (Host, Share::NONE, [STABLE, STABLE]),
        (Canary, Share::NONE, [CANARY, CANARY]),
    ] {
        let (_dir, _publisher, store) = releasing(mode, share, false);
        assert_eq!(
            [in_unit(&store), seen(&store, &store.read().unwrap())],
            expected,
            "{mode:?}"
        );
    }
}

#[test]
fn a_unit_and_its_views_keep_their_lot() {
    let (_dir, _publisher, store) = releasing(Request, Share(250_000), false);
    let mut views = Vec::new();
    let outside = store.view().unwrap();
    for _ in 0..1_000 {
        store.begin_request(Caller::this_thread().id());
        let view = store.view().unwrap();
        let first = seen(&store, &view);
        store.unpin();
        assert_eq!(
            [seen(&store, &store.read().unwrap()), seen(&store, &outside)],
            [&first, STABLE]
        );
        views.push((view, first));
    }
    assert!(views.iter().all(|(view, first)| seen(&store, view) == *first));
    // The bounds are seven standard deviations away.
    let canaries = views.iter().filter(|(_, first)| first == CANARY).count();
    assert!((150..350).contains(&canaries), "{canaries}");
}

#[test]
fn a_unit_that_cannot_be_counted_reads_the_stable_values() {
    let (dir, _publisher, store) = releasing(Request, Share::ALL, false);
    std::fs::remove_file(dir.path().join("mirror/releases.1")).unwrap();
    assert_eq!(in_unit(&store), STABLE);
}

#[test]
fn a_stale_or_restored_mirror_gives_the_stable_values() {
    for mode in [Request, Host, Canary] {
        let (_dir, mut publisher, store) = releasing(mode, Share::ALL, false);
        let long_ago = boot_ms().saturating_sub(MAX_MIRROR_AGE_MS + 1);
        publisher.heartbeat(long_ago, true).unwrap();
        assert_eq!(in_unit(&store), STABLE);
        assert_eq!(in_unit(&releasing(mode, Share::ALL, true).2), STABLE);
    }
}
