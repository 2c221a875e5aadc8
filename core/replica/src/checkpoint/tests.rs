//! Tests that the checkpoint matches the state after any sequence of changes, and that damage is detected.

use std::sync::Arc;

use cfgstore_store::tree::{Session, TreeCommand};
use cfgstore_store::{
    Alarm, AlarmChange, AlarmKind, Caller, Command, Compact, DeleteRange, LeaseGrant, LeaseRevoke, Put, Store,
};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::format::{LEASE_PREFIX, NODES_PREFIX, RECORD_PREFIX};
use super::*;
use crate::position::items;
use crate::raft::types::StoredMembership;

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

fn apply(store: &mut Store, command: Command) {
    // A random command may fail, which changes nothing.
    let _ = store.apply(0, &Caller::default(), &command);
}

fn enable_tree(limit: u32) -> Command {
    let prefix = "".into();
    TreeCommand::Enable { prefix, limit }.into()
}

fn random_command(store: &Store, rng: &mut StdRng) -> Command {
    // Long keys make the list of nodes grow and shrink by whole parts.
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
        let mut checkpoint = Checkpoint::create(&path, OWNER).unwrap();
        for index in 1..25 {
            for _ in 0..rng.random_range(0..40) {
                let command = random_command(&store, &mut rng);
                apply(&mut store, command);
            }
            checkpoint.update(&position(&store, index)).unwrap();
            if index % 4 == 0 {
                checkpoint.close();
                let loaded = load(&path, OWNER).unwrap().unwrap();
                assert_eq!(loaded.log_id.unwrap().index, index);
                assert!(
                    items(&loaded.store.state()) == items(&store.state()),
                    "seed {seed}, index {index}"
                );
                checkpoint = loaded.checkpoint;
            }
        }
        assert!(std::fs::read_dir(path.join("blobs")).is_ok_and(|mut blobs| blobs.next().is_none()));
    }
}

/// Writes and closes a checkpoint of a small state.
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
    let mut checkpoint = Checkpoint::create(path, OWNER).unwrap();
    checkpoint.update(&position(&store, 7)).unwrap();
    checkpoint.close();
    store
}

fn change(path: &Path, change: impl FnOnce(&sled::Db)) {
    let db = sled::open(path).unwrap();
    change(&db);
    db.flush().unwrap();
}

#[test]
fn missing_surplus_and_changed_items_are_detected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let first = |db: &sled::Db, prefix: u8| db.scan_prefix([prefix]).next().unwrap().unwrap();
    type Breakage<'a> = (&'static str, &'a dyn Fn(&sled::Db));
    let changes: [Breakage<'_>; 8] = [
        ("the nodes are missing", &|db| {
            drop(db.remove(first(db, NODES_PREFIX).0).unwrap())
        }),
        ("a lease is missing", &|db| {
            drop(db.remove(first(db, LEASE_PREFIX).0).unwrap())
        }),
        ("a record is missing", &|db| {
            drop(db.remove(first(db, RECORD_PREFIX).0).unwrap())
        }),
        ("the last record is missing", &|db| {
            drop(
                db.remove(db.scan_prefix([RECORD_PREFIX]).last().unwrap().unwrap().0)
                    .unwrap(),
            );
        }),
        ("the manifest is missing", &|db| {
            drop(db.remove(MANIFEST_KEY).unwrap())
        }),
        ("an item is surplus", &|db| {
            let key = lease_key(77);
            drop(
                db.insert(key, seal(&key, &first(db, LEASE_PREFIX).1[4..]))
                    .unwrap(),
            );
        }),
        ("a value is stored under the wrong key", &|db| {
            let (key, _) = first(db, RECORD_PREFIX);
            let value = db.scan_prefix([RECORD_PREFIX]).last().unwrap().unwrap().1;
            drop(db.insert(key, value).unwrap());
        }),
        ("a bit is flipped", &|db| {
            let (key, value) = first(db, RECORD_PREFIX);
            let mut value = value.to_vec();
            *value.last_mut().unwrap() ^= 1;
            drop(db.insert(key, value).unwrap());
        }),
    ];
    for (name, damage) in changes {
        let store = small(&path);
        let loaded = load(&path, OWNER).unwrap().unwrap();
        assert!(items(&loaded.store.state()) == items(&store.state()));
        drop(loaded);
        change(&path, damage);
        assert!(
            matches!(load(&path, OWNER), Err(CheckpointError::Damaged(_))),
            "{name}"
        );
    }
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
    change(&path, |db| {
        let manifest = db.get(MANIFEST_KEY).unwrap().unwrap();
        let mut content = manifest[4..].to_vec();
        content[0] = 4;
        db.insert(MANIFEST_KEY, seal(MANIFEST_KEY, &content)).unwrap();
    });
    assert!(matches!(load(&path, OWNER), Err(CheckpointError::Newer(4))));
    assert!(load(&dir.path().join("none"), OWNER).unwrap().is_none());
}

#[test]
fn older_formats_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    small(&path);
    change(&path, |db| {
        let manifest = db.get(MANIFEST_KEY).unwrap().unwrap();
        let mut content = manifest[4..].to_vec();
        content[0] -= 1;
        db.insert(MANIFEST_KEY, seal(MANIFEST_KEY, &content)).unwrap();
    });
    assert!(matches!(load(&path, OWNER), Err(CheckpointError::Damaged(_))));
}

#[test]
fn an_interrupted_multi_batch_update_is_discarded() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let mut store = small(&path);
    let loaded = load(&path, OWNER).unwrap().unwrap();
    let mut checkpoint = loaded.checkpoint;
    for n in 0..12_u8 {
        apply(
            &mut store,
            Command::Put(Put {
                key: vec![n].into(),
                value: vec![n; 1 << 20].into(),
                ..Put::default()
            }),
        );
    }
    let position = position(&store, 9);
    let mut update = Update::new(&checkpoint.db, OWNER, checkpoint.stored.take(), &position);
    update.leases().unwrap();
    update.add_records().unwrap();
    assert!(update.split, "the update is larger than a batch");
    drop(update);
    drop(checkpoint);
    assert!(
        load(&path, OWNER).unwrap().is_none(),
        "the end of the change is missing"
    );
    assert_eq!(disk_bytes(&path), 0, "the checkpoint was removed");

    let mut checkpoint = Checkpoint::create(&path, OWNER).unwrap();
    checkpoint.update(&position).unwrap();
    checkpoint.close();
    assert!(items(&load(&path, OWNER).unwrap().unwrap().store.state()) == items(&store.state()));
}

#[test]
fn a_quarantined_checkpoint_is_counted_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    small(&path);
    let bytes = disk_bytes(&path);
    Checkpoint::create(&path, OWNER).unwrap().close();
    assert!(
        dir.path().join("checkpoint.damaged").exists(),
        "it is kept for inspection"
    );
    assert!(disk_bytes(&path) > bytes);
    remove(&path).unwrap();
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
}

#[test]
fn a_bloated_checkpoint_is_rebuilt() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("checkpoint");
    let mut store = small(&path);
    let mut checkpoint = load(&path, OWNER).unwrap().unwrap().checkpoint;
    let waste = path.join("waste");
    std::fs::write(&waste, vec![1; REBUILD_MIN_BYTES as usize]).unwrap();
    apply(
        &mut store,
        Command::Put(Put {
            key: "new".into(),
            value: "value".into(),
            ..Put::default()
        }),
    );
    checkpoint.update(&position(&store, 8)).unwrap();
    assert!(!waste.exists());
    assert!(checkpoint.disk_bytes() < REBUILD_MIN_BYTES);
    checkpoint.close();
    assert!(items(&load(&path, OWNER).unwrap().unwrap().store.state()) == items(&store.state()));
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
