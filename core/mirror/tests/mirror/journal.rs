//! The journal in front of the files.

#[path = "../../../documents/fuzz/src/journal.rs"]
mod fuzz;

use std::fs::{self, File};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use cfgstore_mirror::{AppendableCopy, KeyRanges, Origin, PublishError, Publisher, Reader, Snapshot};
use proptest::prelude::*;

use crate::support::*;

const GENERATION_WORD_AT: u64 = 64;
const JOURNAL_WORD_AT: u64 = 80;

fn journal_file(publisher: &Publisher) -> PathBuf {
    publisher.dir().join("recent.1000")
}

/// Returns a publisher with a journal, whose generation 2 has the key `a` at revision 2.
fn started(dir: &Path) -> Publisher {
    let mut publisher = open(dir);
    publisher.publish_full(origin(1), []).unwrap();
    publisher.publish_changes(2, [put("a", "2", 2)]).unwrap();
    publisher.prepare_journal();
    publisher
}

fn append(publisher: &mut Publisher, key: &str, value: &str) {
    let revision = publisher.current().unwrap().revision() + 1;
    let changes = [put(key, value, revision)];
    assert!(publisher.can_append(revision, &changes));
    publisher.append_changes(revision, &changes).unwrap();
}

fn write_files(publisher: &mut Publisher) {
    let revision = publisher.current().unwrap().revision();
    publisher.publish_changes(revision, []).unwrap();
}

/// Returns the generation and the value of `a` that a new reader sees.
fn seen_in(dir: &Path) -> (u64, String) {
    let snapshot = Reader::open(dir).unwrap().snapshot().unwrap();
    (
        snapshot.generation(),
        value_of(&snapshot, "a").unwrap().to_owned(),
    )
}

fn has(file: &File, text: &str) -> bool {
    let mut bytes = vec![0; file.metadata().unwrap().len() as usize];
    file.read_exact_at(&mut bytes, 0).unwrap();
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

fn set_word(dir: &Path, offset: u64, word: u64) {
    let control = File::options().write(true).open(dir.join("control")).unwrap();
    control.write_all_at(&word.to_le_bytes(), offset).unwrap();
}

#[test]
fn a_record_changes_no_file_and_no_earlier_snapshot() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let mut reader = Reader::open(publisher.dir()).unwrap();
    let (seen, pinned, names) = (reader.watch(), reader.snapshot().unwrap(), files(publisher.dir()));

    append(&mut publisher, "a", "3");
    assert_ne!(reader.watched_word(), seen);
    assert!(reader.wait_for_change(seen, Duration::ZERO) && !reader.wait(2, Duration::ZERO));
    assert_eq!(files(publisher.dir()), names);
    let snapshot = reader.snapshot().unwrap();
    assert_eq!((snapshot.revision(), snapshot.files_revision()), (3, 2));
    assert_ne!(
        snapshot.changed().generation_id(),
        pinned.changed().generation_id()
    );

    append(&mut publisher, "a", "4");
    write_files(&mut publisher);
    assert_eq!(seen_in(publisher.dir()), (3, "4".into()));
    assert_eq!(
        [&pinned, &snapshot].map(|it| value_of(it, "a")),
        [Some("2"), Some("3")]
    );

    let copy = dir.path().join("copy");
    snapshot.save_to(&copy).unwrap();
    let saved = Snapshot::open_file(&copy).unwrap();
    assert_eq!((saved.revision(), value_of(&saved, "a")), (3, Some("3")));
}

#[test]
fn a_saved_copy_can_be_extended_by_a_record_on_its_own_generation() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    publish_large(&mut publisher, 3);
    let path = dir.path().join("copy");
    let mut copy = AppendableCopy::create(publisher.current().unwrap(), &path).unwrap();
    for (key, revision) in [("b", 4), ("c", 5)] {
        append(&mut publisher, key, "1");
        let changed = std::iter::once(key.as_bytes());
        copy = copy.append(publisher.current().unwrap(), changed).unwrap();
        let saved = Snapshot::open_file(&path).unwrap();
        assert_eq!((saved.revision(), value_of(&saved, key)), (revision, Some("1")));
        write_files(&mut publisher);
    }
}

#[test]
fn what_the_journal_cannot_take_becomes_a_generation() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let large = "x".repeat(17_000);
    assert!(!publisher.can_append(3, &[put("a", &large, 3)]));
    assert!(!publisher.can_append(3, &[put("a", "of an old revision", 2)]));
    assert!(!publisher.can_append(2, &[]));

    for revision in 3..1_000 {
        let value = revision.to_string();
        publisher
            .append_changes(revision, &[put("a", &value, revision)])
            .unwrap();
        assert_eq!(seen_in(publisher.dir()).1, value);
    }
    assert!(
        (4..20).contains(&publisher.generation()),
        "the journal was full a few times"
    );

    let restored = Origin {
        restored: true,
        ..origin(1)
    };
    publisher.publish_full(restored, []).unwrap();
    assert!(!publisher.can_append(2, &[]));
}

#[test]
fn a_preview_names_only_the_new_keys_and_outlasts_the_journal() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    append(&mut publisher, "a", "3");
    write_files(&mut publisher);
    append(&mut publisher, "b", "4");
    let mut reader = parking_reader(&publisher);
    let mut mark = reader.held().unwrap().changed().generation_id();
    for (key, changed_keys) in [("c", "c"), ("d", "d"), ("e", "bcde")] {
        if key == "e" {
            write_files(&mut publisher);
        }
        append(&mut publisher, key, "1");
        let (seen, changed) = reader.preview().unwrap();
        assert_eq!(
            Vec::from_iter(changed.keys_since(mark).unwrap()).concat(),
            changed_keys.as_bytes()
        );
        mark = changed.generation_id();
        assert_eq!(seen, reader.watched_word());
    }
    append(&mut publisher, "e", "2");
    outdate(&mut publisher);
    let snapshot = reader.open_previewed().unwrap().unwrap();
    assert_eq!((snapshot.len(), value_of(&snapshot, "e")), (5, Some("1")));
}

#[test]
fn a_parked_reader_keeps_its_record() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    publish_large(&mut publisher, 3);
    append(&mut publisher, "b", "4");
    let mut reader = parking_reader(&publisher);
    assert!(reader.park());
    append(&mut publisher, "b", "5");
    assert_eq!(value_of(reader.resume().unwrap(), "b"), Some("4"));
    assert_eq!(value_of(&reader.snapshot().unwrap(), "b"), Some("5"));
}

#[test]
fn a_waiter_wakes_and_never_sees_half_a_record_or_an_older_one() {
    const LAST: i64 = 3_000;
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let mut reader = Reader::open(publisher.dir()).unwrap();
    let acknowledged = AtomicI64::new(2);
    std::thread::scope(|threads| {
        threads.spawn(|| {
            loop {
                let (at_least, seen) = (acknowledged.load(Ordering::Acquire), reader.watch());
                let snapshot = reader.snapshot().unwrap();
                let revision = snapshot.revision();
                assert!(revision >= at_least, "{revision} after {at_least}");
                assert_eq!(value_of(&snapshot, "a"), Some(&*revision.to_string()));
                if revision == LAST {
                    break;
                }
                assert!(reader.wait_for_change(seen, Duration::from_secs(60)));
            }
        });
        for revision in 3..=LAST {
            append(&mut publisher, "a", &revision.to_string());
            acknowledged.store(revision, Ordering::Release);
            if revision % 7 == 0 {
                write_files(&mut publisher);
            }
        }
    });
}

#[test]
fn a_generation_erases_the_records_and_a_withdrawal_replaces_the_file() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let former = File::open(journal_file(&publisher)).unwrap();
    append(&mut publisher, "a", "leaked");
    assert!(has(&former, "leaked"));
    publisher.publish_changes(4, [put("a", "4", 4)]).unwrap();
    assert!(!has(&former, "leaked"));

    append(&mut publisher, "a", "kept");
    append(&mut publisher, "b", "withdrawn");
    let mut reader = Reader::open(publisher.dir()).unwrap();
    let pinned = reader.snapshot().unwrap();
    publisher
        .withdraw(&KeyRanges::from_pairs([(b"a".to_vec(), b"b".to_vec())]))
        .unwrap();
    assert!(pinned.is_withdrawn() && !has(&former, "withdrawn"));
    assert_eq!(seen_in(publisher.dir()).1, "kept");

    publisher.prepare_journal();
    append(&mut publisher, "a", "later");
    append(&mut publisher, "b", "uncovered");
    assert!(!has(&former, "later") && !has(&File::open(journal_file(&publisher)).unwrap(), "uncovered"));
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("later"));
}

#[test]
fn the_file_has_the_permissions_of_the_others() {
    let dir = shm_dir();
    let publisher = started(dir.path());
    let access = |path| {
        fs::metadata(path)
            .map(|file| (file.mode(), file.uid(), file.gid()))
            .unwrap()
    };
    assert_eq!(
        access(journal_file(&publisher)),
        access(snapshot_file(publisher.dir(), 2))
    );
}

#[test]
fn without_a_usable_journal_a_reader_has_the_files() {
    fn open_to_write(path: &Path) -> File {
        File::options().write(true).open(path).unwrap()
    }
    fn replace_by_half(path: &Path) {
        let bytes = fs::read(path).unwrap();
        fs::remove_file(path).unwrap();
        fs::write(path, &bytes[..bytes.len() / 2]).unwrap();
    }
    let faults: [fn(&Path); 5] = [
        |path| fs::remove_file(path).unwrap(),
        replace_by_half,
        |path| fs::set_permissions(path, PermissionsExt::from_mode(0o660)).unwrap(),
        // The version of the format, and a byte of the first record.
        |path| open_to_write(path).write_all_at(&[2], 7).unwrap(),
        |path| open_to_write(path).write_all_at(&[0xff], 100).unwrap(),
    ];
    for fault in faults {
        let dir = shm_dir();
        let mut publisher = started(dir.path());
        append(&mut publisher, "a", "3");
        fault(&journal_file(&publisher));
        assert_eq!(seen_in(publisher.dir()), (2, "2".into()));
        write_files(&mut publisher);
        assert_eq!(seen_in(publisher.dir()), (3, "3".into()));
    }
}

#[test]
fn a_removed_journal_is_replaced_and_a_removed_mirror_is_reported() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    fs::remove_file(journal_file(&publisher)).unwrap();
    publisher.heartbeat(1, true).unwrap();
    publisher.prepare_journal();
    append(&mut publisher, "a", "3");
    assert_eq!(seen_in(publisher.dir()), (2, "3".into()));

    fs::remove_dir_all(publisher.dir()).unwrap();
    assert!(matches!(
        publisher.append_changes(4, &[]),
        Err(PublishError::Removed { .. })
    ));
}

#[test]
fn a_generation_that_fails_leaves_the_record() {
    let dir = shm_dir();
    let mut options = options(dir.path());
    options.max_bytes = 2_000;
    let mut publisher = Publisher::open(options).unwrap();
    publisher.publish_full(origin(1), []).unwrap();
    publisher.prepare_journal();
    append(&mut publisher, "a", "2");
    publisher
        .publish_changes(3, [put("b", &"x".repeat(2_000), 3)])
        .unwrap_err();
    assert_eq!(seen_in(publisher.dir()), (1, "2".into()));
    write_files(&mut publisher);
    assert_eq!(seen_in(publisher.dir()), (2, "2".into()));
}

#[test]
fn the_successor_of_a_killed_publisher_keeps_its_last_record() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    append(&mut publisher, "a", "3");
    let mut reader = parking_reader(&publisher);
    drop(publisher);

    let mut publisher = open(dir.path());
    assert_eq!(seen_in(publisher.dir()), (3, "3".into()));
    publisher.prepare_journal();
    append(&mut publisher, "a", "4");
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("4"));

    fs::remove_file(journal_file(&publisher)).unwrap();
    drop(publisher);
    let publisher = open(dir.path());
    assert!(publisher.current().is_none() && publisher.found_damage().is_some());
}

#[test]
fn a_generation_is_kept_if_only_the_journals_word_names_it() {
    let dir = shm_dir();
    let path = started(dir.path()).dir().to_owned();
    set_word(&path, GENERATION_WORD_AT, 1 << 1);
    assert_eq!(seen_in(&path), (2, "2".into()));
    let mut publisher = open(dir.path());
    assert_eq!(publisher.generation(), 2);
    publisher.prepare_journal();
    assert!(!publisher.can_append(3, &[]), "the generation is not its own");
}

#[test]
fn a_reader_follows_a_publisher_that_knows_no_journal() {
    let dir = shm_dir();
    let mut publisher = started(dir.path());
    let path = publisher.dir().to_owned();
    let mut reader = parking_reader(&publisher);
    append(&mut publisher, "a", "3");
    let seen = reader.watch();
    publisher.close();
    assert!(reader.wait_for_change(seen, Duration::ZERO));
    assert_eq!(reader.watch(), 3 << 1);
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("3"));

    // After a crash, such a publisher leaves the word at a record of an earlier generation.
    let mut publisher = open(dir.path());
    publisher.publish_full(origin(4), [entry(b"a", b"4", 4)]).unwrap();
    set_word(&path, JOURNAL_WORD_AT, 3 << 16 | 1 << 1);
    assert_eq!(reader.watch(), 4 << 1);
    assert_eq!(value_of(&reader.snapshot().unwrap(), "a"), Some("4"));
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, rng_seed: proptest::test_runner::RngSeed::Fixed(128), ..ProptestConfig::default() })]

    #[test]
    fn damage_never_gives_a_state_that_was_not_published(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        fuzz::check(&bytes);
    }
}
