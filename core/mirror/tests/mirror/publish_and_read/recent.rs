//! Tests that readers use copies of small generations instead of the files, and never use an invalid copy.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::Path;

use cfgstore_mirror::{Publisher, ReadError, Reader};

use crate::support::*;

/// The largest file that gets a copy.
const MAX_COPY: usize = 64 << 10;
/// Offset of the generation's file in `recent.0`.
const FILE_AT: u64 = 24;

/// Returns a publisher at generation 2. The next generation is the first with a copy.
fn started(dir: &Path) -> Publisher {
    let mut publisher = open(dir);
    publisher.publish_full(origin(2), [entry(b"a", b"1", 2)]).unwrap();
    publisher.publish_changes(3, [put("a", "2", 3)]).unwrap();
    publisher
}

fn change(publisher: &mut Publisher, value: &str) -> u64 {
    let revision = publisher.current().unwrap().revision() + 1;
    let published = publisher.publish_changes(revision, [put("a", value, revision)]);
    published.unwrap().generation
}

/// Removes the generation file, so that readers must use the copy.
fn remove_file(publisher: &Publisher) {
    fs::remove_file(snapshot_file(publisher.dir(), publisher.generation())).unwrap();
    // Only a large file has this name too.
    let _ = fs::remove_file(snapshot_file(
        publisher.dir(),
        SECOND_NAME + publisher.generation(),
    ));
}

fn write_at(publisher: &Publisher, file: &str, at: u64, bytes: &[u8]) {
    let file = OpenOptions::new().write(true).open(publisher.dir().join(file));
    file.unwrap().write_all_at(bytes, at).unwrap();
}

fn copies(publisher: &Publisher) -> Vec<String> {
    let names = files(publisher.dir()).into_iter();
    names.filter(|name| name.starts_with("recent")).collect()
}

#[test]
fn a_small_generation_is_read_without_its_file_for_as_long_as_it_is_held() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let mut reader = Reader::open(publisher.dir()).unwrap();
    let mut held = Vec::new();
    for n in 0..120usize {
        let value = format!("{n}:{}", "v".repeat(n * 7_919 % 15_000));
        let generation = change(&mut publisher, &value);
        remove_file(&publisher);
        for reader in [&mut reader, &mut Reader::open(publisher.dir()).unwrap()] {
            let snapshot = reader.snapshot().unwrap();
            assert_eq!(snapshot.generation(), generation);
            held.push((snapshot, value.clone()));
        }
    }
    assert_eq!(copies(&publisher), ["recent.0"]);
    drop((reader, publisher));
    for (snapshot, value) in held {
        assert_eq!(value_of(&snapshot, "a"), Some(&*value));
    }
}

#[test]
fn a_mirror_that_never_changes_or_is_large_makes_no_copy() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    publisher.publish_full(origin(2), [entry(b"a", b"1", 2)]).unwrap();
    publisher.heartbeat(1, true).unwrap();
    assert_eq!(copies(&publisher), [""; 0]);
    for _ in 0..3 {
        change(&mut publisher, &"x".repeat(MAX_COPY));
    }
    assert_eq!(copies(&publisher), [""; 0]);
}

#[test]
fn a_file_of_up_to_64_kib_gets_a_copy() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    change(&mut publisher, "");
    let without_value = publisher.current().unwrap().size_bytes() as usize;
    for (value_size, has_copy) in [
        (MAX_COPY - without_value, true),
        (MAX_COPY - without_value + 1, false),
    ] {
        let value = "x".repeat(value_size);
        change(&mut publisher, &value);
        let mut reader = Reader::open(publisher.dir()).unwrap();
        assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some(&*value));
        remove_file(&publisher);
        let found = Reader::open(publisher.dir()).unwrap().snapshot();
        assert_eq!(found.is_ok(), has_copy, "{found:?}");
    }
}

#[test]
fn readers_fall_back_to_the_file_if_a_copy_is_invalid() {
    type Corrupt = fn(&Publisher);
    let cases: [(&str, Corrupt); 9] = [
        ("being written", |p| write_at(p, "recent.0", 0, &[0])),
        ("the generation before", |p| write_at(p, "recent.0", 0, &[3])),
        ("size beyond the end", |p| write_at(p, "recent.0", 8, &[0xff; 8])),
        ("no size", |p| write_at(p, "recent.0", 8, &[0; 8])),
        ("damaged header", |p| {
            write_at(p, "recent.0", FILE_AT + 64, b"\xff")
        }),
        ("damaged tables", |p| {
            write_at(p, "recent.0", FILE_AT + 130, b"\xff")
        }),
        ("damaged value", |p| {
            write_at(
                p,
                "recent.0",
                FILE_AT + p.current().unwrap().size_bytes() - 1,
                b"5",
            )
        }),
        ("of another mirror", |p| {
            let dir = shm_dir();
            let mut other = started(dir.path());
            change(&mut other, "x");
            change(&mut other, "y");
            write_at(p, "recent.0", 0, &fs::read(other.dir().join("recent.0")).unwrap());
        }),
        ("short", |p| {
            fs::write(p.dir().join("recent.0"), [4; 100]).unwrap()
        }),
    ];
    for (name, corrupt) in cases {
        let dir = shm_dir();
        let mut publisher = started(dir.path());
        change(&mut publisher, "3");
        let mut earlier = parking_reader(&publisher);
        change(&mut publisher, "4");
        let fresh = || Reader::open(publisher.dir()).unwrap().snapshot();
        corrupt(&publisher);
        assert!(earlier.preview().is_none(), "{name}");
        assert_eq!(value_of(&fresh().unwrap(), "a"), Some("4"), "{name}");
        remove_file(&publisher);
        let refused = fresh();
        assert!(
            matches!(refused, Err(ReadError::Missing { .. })),
            "{name}: {refused:?}"
        );
    }
}

#[test]
fn a_reader_finds_the_copies_of_the_next_publisher() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    change(&mut publisher, "3");
    let mut reader = parking_reader(&publisher);
    drop(publisher);
    let mut publisher = open(dir.path());
    assert_eq!(copies(&publisher), [""; 0]);
    change(&mut publisher, "new");
    change(&mut publisher, "newest");
    remove_file(&publisher);
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("newest"));
}

#[test]
fn a_preview_can_be_opened_when_its_generation_is_long_gone() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    publish_large(&mut publisher, 4);
    let mut reader = parking_reader(&publisher);
    let mut mark = reader.held().unwrap().changed().generation_id();
    for (key, revision) in [("b", 5), ("c", 6)] {
        publisher
            .publish_changes(revision, [put(key, "1", revision)])
            .unwrap();
        let (_, changed) = reader.preview().unwrap();
        assert_eq!(changed.revision(), revision);
        assert!(changed.keys_since(mark).unwrap().eq([key.as_bytes()]));
        mark = changed.generation_id();
    }
    outdate(&mut publisher);
    publisher.publish_changes(102, [put("c", "2", 102)]).unwrap();
    assert!(reader.preview().is_none(), "it needs another base");
    let snapshot = reader.open_previewed().unwrap().unwrap();
    assert_eq!((snapshot.revision(), value_of(&snapshot, "c")), (6, Some("1")));
    assert_large(&snapshot, 4);
    assert!(reader.open_previewed().is_none());
}

#[test]
fn a_former_reader_finds_nothing_in_the_copy() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    change(&mut publisher, "3");
    let (mut reader, mut kept) = (parking_reader(&publisher), [0; 1000]);
    let file = fs::File::open(publisher.dir().join("recent.0")).unwrap();
    publisher.withdraw(&cfgstore_mirror::KeyRanges::all()).unwrap();
    for _ in 0..3 {
        change(&mut publisher, "secret");
        assert!(reader.preview().is_none());
    }
    file.read_exact_at(&mut kept, 0).unwrap();
    assert!(!kept.windows(6).any(|bytes| bytes == b"secret"));
}

#[test]
fn copies_left_by_a_crash_are_removed() {
    let dir = shm_dir();
    let path = started(dir.path()).dir().to_path_buf();
    for name in ["recent.tmp", "recent.2", "recent.02", "recent.x"] {
        fs::write(path.join(name), b"half a copy").unwrap();
    }
    let mut publisher = open(dir.path());
    assert_eq!(
        copies(&publisher),
        ["recent.02", "recent.x"],
        "unrelated files should be kept"
    );
    change(&mut publisher, "3");
    assert_eq!(copies(&publisher), ["recent.0", "recent.02", "recent.x"]);
}

#[test]
fn the_mirror_works_without_a_copy() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    publisher.publish_full(origin(2), [entry(b"a", b"1", 2)]).unwrap();
    let in_the_way = publisher.dir().join("recent.tmp");
    fs::create_dir(&in_the_way).unwrap();
    let mut reader = Reader::open(publisher.dir()).unwrap();
    for value in ["2", "3"] {
        change(&mut publisher, value);
        assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some(value));
    }
    assert_eq!(copies(&publisher), ["recent.tmp"]);
    // Each publish tries to create the copy again.
    fs::remove_dir(&in_the_way).unwrap();
    change(&mut publisher, "4");
    change(&mut publisher, "5");
    remove_file(&publisher);
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("5"));
}
