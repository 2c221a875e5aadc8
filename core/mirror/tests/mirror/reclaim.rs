//! The publisher frees outdated files that readers have mapped but do not use.

use std::fs::File;

use cfgstore_mirror::{KeyRanges, Publisher, Reader};

use crate::support::*;

#[test]
fn a_parked_reader_keeps_no_outdated_file() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let file = publish_large(&mut publisher, 1);
    let mut reader = parking_reader(&publisher);
    assert!(reader.park() && reader.held().is_none());
    publisher.heartbeat(1, true).unwrap();
    assert_large(reader.resume().unwrap(), 1);
    assert!(reader.park());
    outdate(&mut publisher);
    eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&file));
    assert!(reader.resume().is_none() && !reader.is_parked_and_withdrawn());
    assert_large(&reader.snapshot().unwrap(), 101);
}

#[test]
fn a_busy_reader_copies_only_a_small_file() {
    for (size, is_copied) in [(100_000, true), (600_000, false)] {
        let dir = shm_dir();
        let value = "x".repeat(size);
        let mut publisher = open(dir.path());
        (publisher.publish_full(origin(1), [entry(b"a", value.as_bytes(), 1)])).unwrap();
        let file = File::open(snapshot_file(publisher.dir(), SECOND_NAME + 1)).unwrap();
        let mut reader = parking_reader(&publisher);
        for _ in 0..100 {
            reader.park();
            assert!(reader.resume().is_some());
        }
        assert_eq!(reader.park(), !is_copied);
        outdate(&mut publisher);
        eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&file));
        assert!(reader.resume().and_then(|kept| value_of(kept, "a")) == is_copied.then_some(&value));
    }
}

#[test]
fn a_snapshot_keeps_its_files_until_it_is_dropped() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let file = publish_large(&mut publisher, 1);
    let mut reader = parking_reader(&publisher);
    let mut other = parking_reader(&publisher);
    let view = reader.snapshot().unwrap();
    for reader in [&mut reader, &mut other] {
        assert!(reader.park() && reader.resume().is_some() && reader.park());
    }
    outdate(&mut publisher);
    assert_large(&view, 1);
    drop(view);
    eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&file));
}

#[test]
fn a_reader_that_never_parks_holds_a_file_while_it_has_it_mapped() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let file = publish_large(&mut publisher, 1);
    let mut reader = Reader::open(publisher.dir()).unwrap();
    reader.snapshot().unwrap();
    assert!(!reader.park());
    outdate(&mut publisher);
    assert_large(reader.held().unwrap(), 1);
    reader.snapshot().unwrap();
    eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&file));
}

#[test]
fn a_file_that_was_opened_by_its_first_name_never_changes() {
    // With so many opens, the kernel drops the event of the one that matters.
    let queued = std::fs::read_to_string("/proc/sys/fs/inotify/max_queued_events").unwrap();
    for earlier_opens in [0, queued.trim().parse().unwrap_or(0).min(100_000)] {
        let dir = shm_dir();
        let mut publisher = open(dir.path());
        publish_large(&mut publisher, 1);
        for name in ["control", "lock"].iter().cycle().take(earlier_opens) {
            File::open(publisher.dir().join(name)).unwrap();
        }
        let path = snapshot_file(publisher.dir(), 1);
        let older_reader = File::open(&path).unwrap();
        let before = std::fs::read(&path).unwrap();
        outdate(&mut publisher);
        let mut after = Vec::new();
        std::io::Read::read_to_end(&mut &older_reader, &mut after).unwrap();
        assert!(!path.exists() && after == before);
    }
}

#[test]
fn a_publisher_leaves_the_files_of_its_predecessor_alone() {
    let dir = shm_dir();
    let file = publish_large(&mut open(dir.path()), 1);
    let mut publisher = open(dir.path());
    assert!(!snapshot_file(publisher.dir(), SECOND_NAME + 1).exists());
    let mut reader = parking_reader(&publisher);
    assert!(!reader.park());
    outdate(&mut publisher);
    assert!(!is_freed(&file));
}

#[test]
fn a_large_delta_is_freed_and_its_base_stays() {
    let dir = shm_dir();
    let mut options = options(dir.path());
    options.rewrite = prefer_deltas();
    let mut publisher = Publisher::open(options).unwrap();
    let base = publish_large(&mut publisher, 1);
    publisher
        .publish_changes(2, [put("b", &"x".repeat(70_000), 2)])
        .unwrap();
    let delta = File::open(snapshot_file(publisher.dir(), SECOND_NAME + 2)).unwrap();
    let mut reader = parking_reader(&publisher);
    assert!(reader.park());
    for revision in [3, 4] {
        publisher
            .publish_changes(revision, [put("b", "small", revision)])
            .unwrap();
    }
    eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&delta));
    assert!(!is_freed(&base) && reader.resume().is_none());
    let snapshot = reader.snapshot().unwrap();
    assert_large(&snapshot, 1);
    assert_eq!(value_of(&snapshot, "b"), Some("small"));
}

#[test]
fn a_parked_reader_learns_of_a_withdrawal() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let file = publish_large(&mut publisher, 1);
    let mut reader = parking_reader(&publisher);
    assert!(reader.park());
    publisher.withdraw(&KeyRanges::default()).unwrap();
    eventually(|| publisher.heartbeat(1, true).is_ok() && is_freed(&file));
    assert!(reader.resume().is_none() && reader.is_parked_and_withdrawn());
}

#[test]
fn only_so_many_files_wait_for_their_readers() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    let mut held = Vec::new();
    for revision in 1..80 {
        let file = publish_large(&mut publisher, revision);
        held.push((file, Reader::open(publisher.dir()).unwrap().snapshot().unwrap()));
    }
    outdate(&mut publisher);
    let files = Vec::from_iter(held.into_iter().map(|(file, _)| file));
    eventually(|| publisher.heartbeat(1, true).is_ok() && files[20..].iter().all(is_freed));
    assert!(!is_freed(&files[0]));
}
