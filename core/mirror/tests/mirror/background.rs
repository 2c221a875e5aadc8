//! A large base is rewritten while deltas go on.

use cfgstore_mirror::{FileKind, KeyRanges, Publisher, Reader};
use tempfile::TempDir;

use crate::support::*;

/// Returns a publisher whose base of 4 MB is being rewritten, because of a large value in `large`.
fn rewriting() -> (TempDir, Publisher) {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let ballast = vec![7; 4_000_000];
    (publisher.publish_full(origin(1), [entry(b"ballast", &ballast, 1)])).unwrap();
    let large = "x".repeat(300_000);
    let published = publisher.publish_changes(2, [put("large", &large, 2), put("gone", "", 2)]);
    assert_eq!(published.unwrap().kind, FileKind::Delta);
    (dir, publisher)
}

fn base_of(publisher: &Publisher) -> u64 {
    publisher.current().unwrap().base_generation()
}

#[test]
fn deltas_are_small_again_after_a_large_value() {
    let (_dir, mut publisher) = rewriting();
    let mut reader = Reader::open(publisher.dir()).unwrap();
    let mark = reader.snapshot().unwrap().changed().generation_id();
    let mut last = publisher.publish_changes(3, [delete("gone", 3)]).unwrap();
    eventually(|| {
        let is_moved = base_of(&publisher) != 1;
        last = publisher.publish_changes(4, [put("small", "1", 4)]).unwrap();
        is_moved
    });
    assert!(last.kind == FileKind::Delta && last.bytes_written < 1_000);
    let snapshot = reader.snapshot().unwrap();
    let keys = Vec::from_iter(snapshot.iter().map(|entry| entry.unwrap().key));
    assert_eq!(
        (keys, snapshot.len()),
        (vec![&b"ballast"[..], b"large", b"small"], 3)
    );
    let changed = Vec::from_iter(snapshot.changed().keys_since(mark).unwrap());
    assert_eq!(changed, [&b"gone"[..], b"small"]);
}

#[test]
fn no_small_change_writes_a_large_base() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    (publisher.publish_full(origin(1), [entry(b"ballast", &vec![7; 1_000_000], 1)])).unwrap();
    let value = "x".repeat(30_000);
    eventually(|| {
        let published = publisher.publish_changes(2, [put("a", &value, 2)]).unwrap();
        assert_eq!(published.kind, FileKind::Delta);
        base_of(&publisher) != 1
    });
}

#[test]
fn a_heartbeat_moves_to_the_new_base_and_removes_the_old() {
    let (_dir, mut publisher) = rewriting();
    eventually(|| publisher.heartbeat(1, true).is_ok() && !snapshot_file(publisher.dir(), 1).exists());
    let snapshot = Reader::open(publisher.dir()).unwrap().snapshot().unwrap();
    assert_eq!((snapshot.revision(), snapshot.len()), (2, 3));
    assert_eq!((snapshot.base_generation(), snapshot.generation()), (3, 4));
}

#[test]
fn a_delta_at_its_limit_waits_for_the_new_base() {
    let (_dir, mut publisher) = rewriting();
    let published = publisher.publish_changes(3, [put("more", &"x".repeat(300_000), 3)]);
    assert_eq!(
        (published.unwrap().kind, base_of(&publisher)),
        (FileKind::Delta, 3)
    );
    let published = publisher.publish_changes(4, [put("most", &"x".repeat(3_000_000), 4)]);
    assert_eq!(published.unwrap().kind, FileKind::Base);
    assert_eq!(publisher.current().unwrap().len(), 5);
}

#[test]
fn a_withdrawal_discards_the_new_base() {
    let (_dir, mut publisher) = rewriting();
    publisher.withdraw(&KeyRanges::from_pairs([("g", "h")])).unwrap();
    assert_eq!(files(publisher.dir()), ["4.snap", "control", "lock"]);
    publisher.publish_changes(3, []).unwrap();
    assert_eq!(publisher.current().unwrap().len(), 1);
}

#[test]
fn a_publisher_that_ends_leaves_no_unfinished_base() {
    let (dir, publisher) = rewriting();
    publisher.close();
    assert_eq!(
        files(&dir.path().join("m")),
        ["1.snap", "2.snap", "control", "lock"]
    );
}
