//! Tests that the checkpoint matches the state after any sequence of changes, and that damage is detected.

use std::sync::Arc;

use cfgstore_store::tree::{Session, TreeCommand};
use cfgstore_store::{
    Alarm, AlarmChange, AlarmKind, Caller, Command, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Store,
};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::format::{FORMAT_VERSION, seal};
use super::*;
use crate::position::items;
use crate::raft::types::StoredMembership;
use crate::wal::format::LogId;

const OWNER: Owner = Owner {
    group_id: 1,
    member_id: 2,
};

fn position(store: &Store, index: u64) -> Position {
    Position {
        log_id: Some(LogId {
            term: 1,
            leader: 2,
            index,
        }),
        membership: Arc::new(StoredMembership::default()),
        state: Arc::new(store.state()),
    }
}

fn content(store: &Store, index: u64) -> Vec<u8> {
    encode(OWNER, &position(store, index), u64::MAX).unwrap()
}

/// Writes a checkpoint and checks that it is loaded as the same state.
fn round_trip(path: &Path, store: &Store, index: u64) {
    write(&crate::disk::RealDisk, path, OWNER, &content(store, index)).unwrap();
    let (loaded, log_id, _) = load(path, OWNER).unwrap().unwrap();
    assert_eq!(log_id.index, index);
    assert!(items(&loaded.state()) == items(&store.state()), "index {index}");
}

fn apply(store: &mut Store, command: Command) {
    // A random command may fail, which changes nothing.
    let _ = store.apply(0, &Caller::default(), &command);
}

fn enable_tree(limit: u32) -> Command {
    let prefix = "".into();
    TreeCommand::Enable { prefix, limit }.into()
}

fn random_command(store: &Store, rng: &mut StdRng) -> Command {
    // Long keys make the list of nodes grow and shrink by whole pages.
    let key = format!("key/{:02000}", rng.random_range(0..50)).into();
    match rng.random_range(0..27) {
        0 => Command::Compact(Compact {
            revision: rng.random_range(1..=store.state().revision()),
        }),
        1 | 2 => Command::DeleteRange(DeleteRange {
            key,
            ..DeleteRange::default()
        }),
        3 => Command::LeaseGrant(LeaseGrant {
            id: rng.random_range(1..6),
            ttl_secs: rng.random_range(1..100),
        }),
        4 => Command::LeaseRevoke(LeaseRevoke {
            id: rng.random_range(1..6),
        }),
        5..9 => Command::Alarm(AlarmChange {
            alarm: Alarm {
                kind: AlarmKind::NoSpace,
                member_id: rng.random_range(0..2),
            },
            raised: rng.random_ratio(1, 4),
        }),
        9 | 10 => enable_tree(2),
        11 => Command::from(TreeCommand::SessionOpen {
            id: rng.random_range(1..6),
            session: Session {
                owner: rng.random(),
                ..Session::default()
            },
        }),
        _ => {
            let lease = if rng.random_ratio(1, 4) {
                rng.random_range(1..6)
            } else {
                0
            };
            let len = if rng.random_ratio(1, 10) {
                rng.random_range(0..30_000)
            } else {
                rng.random_range(0..200)
            };
            Command::Put(Put {
                key,
                value: vec![rng.random(); len].into(),
                lease,
                ..Put::default()
            })
        }
    }
}

#[test]
fn the_checkpoint_matches_random_histories() {
    for seed in 0..3 {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("checkpoint");
        let mut rng = StdRng::seed_from_u64(seed);
        let mut store = Store::new();
        for index in 1..25 {
            for _ in 0..rng.random_range(0..40) {
                let command = random_command(&store, &mut rng);
                apply(&mut store, command);
            }
            round_trip(&path, &store, index);
        }
        assert!(!sled_db::quarantine_path(&path).exists());
        assert!(std::fs::read_dir(path.join("blobs")).is_ok_and(|mut blobs| blobs.next().is_none()));
    }
}

/// Writes a checkpoint of a small state.
fn small(path: &Path) -> Store {
    let mut store = Store::new();
    apply(
        &mut store,
        Command::LeaseGrant(LeaseGrant { id: 9, ttl_secs: 10 }),
    );
    apply(&mut store, enable_tree(100));
    for n in 0..30_u8 {
        let value = vec![n; 1000 * usize::from(n % 7)];
        apply(
            &mut store,
            Command::Put(Put {
                key: vec![n].into(),
                value: value.into(),
                ..Put::default()
            }),
        );
    }
    round_trip(path, &store, 7);
    store
}

fn set_version(path: &Path, version: u32) {
    let db = SledDb::open(path).unwrap();
    db.replace(MANIFEST_KEY, &seal(&version.to_le_bytes())).unwrap();
}

#[test]
fn missing_surplus_and_changed_pages_are_detected_and_repaired() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let store = small(&path);
    let content = content(&store, 7);
    let last = (content.len() - 1) / PAGE_BYTES;
    let page = &content[PAGE_BYTES..2 * PAGE_BYTES];
    let mut flipped = page.to_vec();
    flipped[100] ^= 1;
    for (name, number, value) in [
        ("a page is missing", 1, None),
        ("the last page is missing", last, None),
        ("a page is surplus", last + 5, Some(page)),
        ("a page is stored under the wrong key", 2, Some(page)),
        ("a bit is flipped", 1, Some(&flipped[..])),
    ] {
        let db = SledDb::open(&path).unwrap();
        match value {
            Some(value) => assert!(db.replace(&page_key(number), value).unwrap()),
            None => db.remove(&page_key(number)).unwrap(),
        }
        drop(db);
        assert!(
            matches!(load(&path, OWNER), Err(CheckpointError::Damaged(_))),
            "{name}"
        );
        round_trip(&path, &store, 7);
    }
}

#[test]
fn only_pages_that_differ_are_written() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let store = small(&path);
    assert_eq!(update(&path, OWNER, &content(&store, 8)).unwrap(), 1);
}

#[test]
fn the_limit_also_covers_what_the_estimate_leaves_out() {
    let mut store = Store::new();
    for id in 1..1000 {
        apply(&mut store, Command::LeaseGrant(LeaseGrant { id, ttl_secs: 10 }));
    }
    let limit = content(&store, 1).len() as u64 - 1;
    assert!(encode(OWNER, &position(&store, 1), limit).is_none());
}

#[test]
fn foreign_and_newer_checkpoints_are_not_used() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    small(&path);
    let other = Owner {
        member_id: 3,
        ..OWNER
    };
    assert!(matches!(load(&path, other), Err(CheckpointError::OtherMember)));
    set_version(&path, 99);
    assert!(matches!(load(&path, OWNER), Err(CheckpointError::Newer(99))));
    assert!(load(&dir.path().join("none"), OWNER).unwrap().is_none());
}

#[test]
fn an_older_format_and_an_interrupted_update_are_replaced_without_quarantine() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let store = small(&path);
    set_version(&path, FORMAT_VERSION - 1);
    assert!(load(&path, OWNER).unwrap().is_none());
    round_trip(&path, &store, 8);
    SledDb::open(&path).unwrap().remove(MANIFEST_KEY).unwrap();
    assert!(load(&path, OWNER).unwrap().is_none());
    round_trip(&path, &store, 9);
    assert!(!sled_db::quarantine_path(&path).exists());
}

#[test]
fn a_quarantined_checkpoint_is_counted_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    small(&path);
    set_version(&path, 99);
    small(&path);
    assert!(
        dir.path().join("checkpoint.damaged").exists(),
        "it is kept for inspection"
    );
    assert!(disk_bytes(&path) > sled_db::directory_bytes(&path));
    remove(&path).unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_bloated_checkpoint_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let store = small(&path);
    std::fs::write(path.join("waste"), vec![1; REBUILD_MIN_BYTES as usize]).unwrap();
    round_trip(&path, &store, 8);
    assert!(disk_bytes(&path) < REBUILD_MIN_BYTES);
}

#[test]
fn a_full_disk_is_distinguished_from_damage() {
    let full = || std::io::Error::from(std::io::ErrorKind::StorageFull);
    let path = PathBuf::from("x");
    assert!(
        CheckpointError::Io {
            action: "sync",
            path,
            source: full()
        }
        .is_out_of_space()
    );
    assert!(
        CheckpointError::Sled {
            action: "flush",
            source: sled::Error::Io(full())
        }
        .is_out_of_space()
    );
    assert!(!CheckpointError::Damaged(String::new()).is_out_of_space());
}
