//! Shared test helpers.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cfgstore_mirror::{
    Change, Entry, KeyPrefix, Origin, Publisher, PublisherOptions, RewritePolicy, Snapshot,
};
use tempfile::TempDir;

/// What the second name of a file adds to its number.
pub const SECOND_NAME: u64 = 10_000_000_000_000_000_000;
pub const CLUSTER_ID: u64 = 0xc105_7e12;

/// Creates a temporary directory on tmpfs.
pub fn shm_dir() -> TempDir {
    tempfile::Builder::new()
        .prefix("mirror-test-")
        .tempdir_in("/dev/shm")
        .expect("/dev/shm is writable")
}

pub fn options(dir: &Path) -> PublisherOptions {
    PublisherOptions::directory(dir.join("m"))
}

/// Returns a policy that writes a delta unless it would be larger than its base.
pub fn prefer_deltas() -> RewritePolicy {
    RewritePolicy {
        small_bytes: 0,
        max_delta_divisor: 1,
        max_written_factor: 1000,
        background_bytes: u64::MAX,
    }
}

pub fn open(dir: &Path) -> Publisher {
    Publisher::open(options(dir)).expect("opens")
}

pub fn origin(revision: i64) -> Origin {
    Origin {
        cluster_id: CLUSTER_ID,
        revision,
        restored: false,
    }
}

pub fn entry<'a>(key: &'a [u8], value: &'a [u8], mod_revision: i64) -> Entry<'a> {
    Entry {
        key,
        value,
        create_revision: mod_revision,
        mod_revision,
        version: 1,
    }
}

pub fn put<'a>(key: &'a str, value: &'a str, mod_revision: i64) -> Change<'a> {
    Change::Put(entry(key.as_bytes(), value.as_bytes(), mod_revision))
}

pub fn delete(key: &str, mod_revision: i64) -> Change<'_> {
    Change::Delete {
        key: key.as_bytes(),
        mod_revision,
    }
}

pub fn value_of<'a>(snapshot: &'a Snapshot, key: &str) -> Option<&'a str> {
    let entry = snapshot.get(key.as_bytes()).expect("readable");
    entry.map(|entry| std::str::from_utf8(entry.value).expect("text"))
}

pub type Model = BTreeMap<Vec<u8>, (Vec<u8>, i64)>;

pub fn assert_same(snapshot: &Snapshot, model: &Model) {
    assert_eq!(snapshot.len(), model.len());
    let listed: Vec<_> = snapshot.iter().map(|entry| entry.expect("readable")).collect();
    assert_eq!(listed.len(), model.len());
    for (entry, (key, (value, revision))) in listed.iter().zip(model) {
        assert_eq!(
            (entry.key, entry.value, entry.mod_revision),
            (&key[..], &value[..], *revision)
        );
        assert_eq!(snapshot.get(key).expect("readable").as_ref(), Some(entry));
        assert!(snapshot.contains(key).expect("readable"));
        assert_same_in_parts(snapshot, key);
    }
}

/// Asserts that a key in two parts is read like the whole, whether it exists or not.
pub fn assert_same_in_parts(snapshot: &Snapshot, key: &[u8]) {
    let (prefix, rest) = key.split_at(key.len() / 2);
    let prefix = KeyPrefix::new(prefix);
    let (quick, whole) = (snapshot.try_get_below(&prefix, rest), snapshot.get(key).ok());
    assert!(quick.is_none() || quick == whole);
    assert_eq!(snapshot.get_below(&prefix, rest).ok(), whole);
    let is_found = matches!(whole, Some(Some(_)));
    assert_eq!(
        matches!(snapshot.try_get_below(&prefix, rest), Some(Some(_))),
        is_found && !rest.is_empty()
    );
}

/// Names of the files in a mirror's directory, sorted, without the second names of those that have a first.
pub fn files(dir: &Path) -> Vec<String> {
    let mut names: Vec<_> = std::fs::read_dir(dir)
        .expect("listed")
        .map(|entry| entry.expect("listed").file_name().into_string().expect("text"))
        .collect();
    let has_first = |name: &str| {
        let numbers = name.split('.').filter_map(|part| part.parse::<u64>().ok());
        (numbers.filter(|number| *number > SECOND_NAME)).any(|number| {
            dir.join(name.replace(&number.to_string(), &(number - SECOND_NAME).to_string()))
                .exists()
        })
    };
    names.retain(|name: &String| !has_first(name));
    names.sort();
    names
}

pub fn snapshot_file(dir: &Path, generation: u64) -> PathBuf {
    dir.join(format!("{generation}.snap"))
}

/// Polls for something that another thread does.
pub fn eventually(mut is_done: impl FnMut() -> bool) {
    for _ in 0..60_000 {
        if is_done() {
            return;
        }
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    panic!("it never happened");
}

/// Publishes a base that readers map, and that the publisher frees without a thread. Its key `a` has the revision
/// as each byte. The result shows the file's size without holding it.
pub fn publish_large(publisher: &mut Publisher, revision: u8) -> std::fs::File {
    let value = vec![revision; 100_000];
    let published = publisher.publish_full(origin(revision.into()), [entry(b"a", &value, revision.into())]);
    std::fs::File::open(snapshot_file(
        publisher.dir(),
        SECOND_NAME + published.unwrap().generation,
    ))
    .unwrap()
}

pub fn assert_large(snapshot: &Snapshot, revision: u8) {
    assert!(snapshot.get(b"a").unwrap().unwrap().value == vec![revision; 100_000]);
}

/// Publishes until the directory has no earlier generation.
pub fn outdate(publisher: &mut Publisher) {
    for revision in [100, 101] {
        publish_large(publisher, revision);
    }
    publisher.heartbeat(1, true).unwrap();
}

pub fn is_freed(file: &std::fs::File) -> bool {
    file.metadata().unwrap().len() == 1
}

pub fn parking_reader(publisher: &Publisher) -> cfgstore_mirror::Reader {
    let mut reader = cfgstore_mirror::Reader::open(publisher.dir()).unwrap();
    reader.allow_parking();
    reader.watch();
    reader.snapshot().unwrap();
    reader
}
