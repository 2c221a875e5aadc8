//! Tests round trips and the rejection of corrupt files.

use std::fs;

use crate::support::*;
use cfgstore_etcd_snapshot::{EtcdSnapshot, SnapshotError, SnapshotFile, TRAILER_BYTES};
use cfgstore_store::*;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

#[track_caller]
fn assert_kept(store: &Store) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.db");
    let bytes = save(&store.state(), &path);
    assert_eq!(fs::metadata(&path).unwrap().len(), bytes);
    let loaded = SnapshotFile::open(&path, false).unwrap().load().unwrap();
    assert_eq!(loaded.detached_keys, 0);
    let revision = store.state().revision();
    assert_eq!((loaded.source.cluster_id, loaded.source.revision), (77, revision));
    // Not assert_eq: it would print megabytes.
    assert!(content(&loaded.store.state()) == content(&store.state()));
}

/// Granting a lease changes the backup without changing the revision.
#[test]
fn backups_that_differ_at_one_revision_are_distinguished() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.db");
    let source = |store: &Store| {
        save(&store.state(), &path);
        SnapshotFile::open(&path, false).unwrap().load().unwrap().source
    };
    let mut store = varied();
    let before = source(&store);
    assert_eq!(source(&store), before);
    apply(
        &mut store,
        Command::LeaseGrant(LeaseGrant {
            id: 12_345,
            ttl_secs: 5,
        }),
    );
    let after = source(&store);
    assert_eq!(after.revision, before.revision);
    assert_ne!(after, before);
}

#[test]
fn a_restored_store_keeps_the_servers_keys_to_the_server() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.db");
    let (mut store, release) = (Store::new(), put("/_cfgstore/release/1", "a", 0));
    let txn = Txn {
        success: vec![TxnOp::Put(release.clone())],
        ..Txn::default()
    };
    apply(&mut store, Command::ServerTxn(txn));
    save(&store.state(), &path);
    let mut restored = SnapshotFile::open(&path, false).unwrap().load().unwrap().store;
    let refused = restored.apply(0, &Caller::internal(), &Command::Put(release));
    assert!(matches!(refused, Err(CommandError::ServerKeys { .. })));
    apply(&mut restored, Command::ServerTxn(Txn::default()));
    assert_eq!(content(&restored.state()), content(&store.state()));
}

#[test]
fn a_restored_store_has_the_frozen_keys_and_the_implied_rights_of_its_level() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.db");
    let (mut store, role, candidate) = (Store::new(), || "shop".to_owned(), "/_cfgstore/canary/a");
    let permission = Permission {
        kind: PermissionKind::Read,
        key: "a".into(),
        range_end: "".into(),
    };
    apply(&mut store, Command::Auth(AuthCommand::RoleAdd { role: role() }));
    apply(
        &mut store,
        Command::Auth(AuthCommand::RoleGrantPermission {
            role: role(),
            permission,
        }),
    );
    let reader = Caller {
        roles: Some(vec![role()]),
        ..Caller::default()
    };
    let txn = Txn {
        success: vec![TxnOp::Put(put(candidate, "1 delete", 0))],
        ..Txn::default()
    };
    let (before, consent) = (Command::ServerTxn(Txn::default()), Box::default());
    for (command, has_releases) in [
        (before, false),
        (
            Command::Release(Publication {
                txn,
                consent,
                ..Publication::default()
            }),
            true,
        ),
    ] {
        apply(&mut store, command);
        save(&store.state(), &path);
        let mut restored = SnapshotFile::open(&path, false).unwrap().load().unwrap().store;
        let state = restored.state();
        assert_eq!(state.feature_level(), store.state().feature_level());
        let access = state.auth().access(&reader).unwrap();
        for key in [candidate, "/_cfgstore/release/1"] {
            assert_eq!(access.may_read(KeyRange::Single(key.as_bytes())), has_releases);
        }
        let written = restored.apply(0, &Caller::internal(), &Command::Put(put("a", "1", 0)));
        let frozen = ProtectionError::Frozen {
            key: "a".into(),
            release: 1,
        };
        assert_eq!(written.err(), has_releases.then(|| frozen.into()));
    }
}

#[test]
fn everything_is_kept() {
    assert_kept(&varied());
    assert_kept(&Store::new());
    let mut leases = Store::new();
    apply(
        &mut leases,
        Command::LeaseGrant(LeaseGrant { id: 1, ttl_secs: 5 }),
    );
    assert_kept(&leases);
}

#[test]
fn a_state_without_records_is_kept() {
    let mut store = Store::new();
    apply(&mut store, Command::Put(put("k", "v", 0)));
    apply(&mut store, Command::DeleteRange(delete("k")));
    apply(&mut store, Command::Compact(Compact { revision: 3 }));
    assert_kept(&store);
}

/// A restore renumbers the records, but a compacted tombstone in the change log keeps its old number.
#[test]
fn a_restored_store_continues_its_change_log_like_the_original() {
    let mut store = Store::new();
    let write = |store: &mut Store, key| apply(store, Command::Put(put(key, "v", 0)));
    write(&mut store, "a");
    write(&mut store, "a");
    apply(&mut store, Command::DeleteRange(delete("a")));
    write(&mut store, "b");
    apply(&mut store, Command::Compact(Compact { revision: 5 }));
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("snapshot.db");
    save(&store.state(), &path);
    let mut warm = SnapshotFile::open(&path, false).unwrap().load().unwrap().store;
    for key in ["c", "d", "e", "a"] {
        // A clone has none of the writer's caches, like a member that has just restarted.
        let mut cold = warm.clone();
        write(&mut warm, key);
        write(&mut cold, key);
        let changes = [&warm, &cold].map(|store| store.state().last_change(key.as_bytes()).cloned());
        assert_eq!(changes[0], changes[1]);
    }
}

/// Uses enough keys for several branch levels, and all value sizes near the page size.
#[test]
fn trees_of_several_levels_are_kept() {
    let mut store = Store::new();
    for number in 0..60_000usize {
        apply(
            &mut store,
            Command::Put(put(&format!("{number}"), vec![1; number % 400], 0)),
        );
    }
    for bytes in 3900..4200 {
        apply(&mut store, Command::Put(put("k", vec![2; bytes], 0)));
    }
    assert_kept(&store);
}

#[test]
fn the_size_is_known_before_anything_is_written() {
    let snapshot = EtcdSnapshot::new(varied().state(), source());
    let mut file = Vec::new();
    snapshot.write_to(&mut file).unwrap();
    assert_eq!(file.len() as u64, snapshot.database_bytes() + TRAILER_BYTES);
    let mut database = Vec::new();
    snapshot.write_database(&mut database).unwrap();
    assert!(file.starts_with(&database));
}

#[test]
fn foreign_files_and_missing_checksums_are_detected() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    assert!(matches!(
        SnapshotFile::open(&path, false),
        Err(SnapshotError::Io { .. })
    ));
    for foreign in [&b""[..], b"short", &[0; 4096], &[0xff; 100_000]] {
        fs::write(&path, foreign).unwrap();
        let refused = SnapshotFile::open(&path, true);
        assert!(
            matches!(refused, Err(SnapshotError::Foreign { .. })),
            "{:?}",
            foreign.len()
        );
    }
    assert!(matches!(
        SnapshotFile::open(directory.path(), true),
        Err(SnapshotError::Io { .. })
    ));

    save(&varied().state(), &path);
    let good = fs::read(&path).unwrap();
    let database = good.len() - TRAILER_BYTES as usize;
    fs::write(&path, &good[..database]).unwrap();
    assert!(matches!(
        SnapshotFile::open(&path, false),
        Err(SnapshotError::HashMissing { .. })
    ));
    let loaded = SnapshotFile::open(&path, true).unwrap().load().unwrap();
    assert!(content(&loaded.store.state()) == content(&varied().state()));

    // Imitate a file from a data directory, with unused pages and only the newer meta page intact.
    let mut longer = good[..database].to_vec();
    longer.resize(database + 65536, 0);
    longer[20] ^= 1;
    fs::write(&path, &longer).unwrap();
    SnapshotFile::open(&path, true).unwrap().load().unwrap();
    longer[4096 + 20] ^= 1;
    fs::write(&path, &longer).unwrap();
    assert!(matches!(
        SnapshotFile::open(&path, true),
        Err(SnapshotError::Foreign { .. })
    ));
}

#[test]
fn a_truncated_file_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    let database_bytes = (save(&varied().state(), &path) - TRAILER_BYTES) as usize;
    let file = fs::File::options().write(true).open(&path).unwrap();
    for len in (0..database_bytes).step_by(4096 / 3).rev() {
        file.set_len(len as u64).unwrap();
        for skip_hash_check in [false, true] {
            let refused = SnapshotFile::open(&path, skip_hash_check);
            assert!(
                matches!(
                    refused,
                    Err(SnapshotError::Truncated { .. } | SnapshotError::Foreign { .. })
                ),
                "{len} bytes"
            );
        }
    }
}

/// The checksum detects every change. Without it, corruption may pass as different data, but must not cause a
/// panic or unbounded work.
#[test]
fn damage_is_refused_and_never_panics() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    save(&small().state(), &path);
    let good = fs::read(&path).unwrap();
    let mut random = StdRng::seed_from_u64(1);
    let mut refused = 0;
    const ROUNDS: usize = 1000;
    for round in 0..ROUNDS {
        let mut bad = good.clone();
        for _ in 0..random.random_range(1..4) {
            let offset = random.random_range(0..bad.len());
            // The structure is at the beginning of pages.
            let offset = if round % 2 == 0 {
                offset / 4096 * 4096 + offset % 200
            } else {
                offset
            };
            let offset = offset.min(bad.len() - 1);
            bad[offset] = match round % 3 {
                0 => bad[offset] ^ (1 << (offset % 8)),
                1 => 0xff,
                _ => random.random(),
            };
        }
        fs::write(&path, &bad).unwrap();
        if bad != good {
            assert!(SnapshotFile::open(&path, false).is_err(), "round {round}");
        }
        if let Ok(file) = SnapshotFile::open(&path, true) {
            let _ = file.status();
            refused += usize::from(file.load().is_err());
        } else {
            refused += 1;
        }
    }
    assert!(
        refused > ROUNDS / 10,
        "only {refused} of {ROUNDS} damaged files were refused"
    );
}

fn set(file: &mut [u8], at: usize, bytes: &[u8]) {
    file[at..at + bytes.len()].copy_from_slice(bytes);
}

/// Untrusted numbers in a file must not cause huge allocations or endless loops.
#[test]
fn cycles_and_giant_pages_are_refused() {
    const PAGE: usize = 4096;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("file");
    save(&small().state(), &path);
    let good = fs::read(&path).unwrap();
    let load = || SnapshotFile::open(&path, true).unwrap().load().map(drop);
    let damaged_by = |expected: &str| match load() {
        Err(SnapshotError::Damaged { fault, .. }) => assert!(fault.contains(expected), "{fault}"),
        other => panic!("{other:?}"),
    };

    // Make the only branch, the root of the bucket `key`, its own first child.
    let branch = (3..good.len() / PAGE)
        .find(|page| good[page * PAGE..][..10] == [&(*page as u64).to_le_bytes()[..], &[1, 0]].concat())
        .unwrap();
    let mut cycle = good.clone();
    set(&mut cycle, branch * PAGE + 16 + 8, &(branch as u64).to_le_bytes());
    fs::write(&path, &cycle).unwrap();
    damaged_by("more than once");

    // A branch that claims all pages to the end of the file, as its child does, and so on.
    let mut overlapping = good.clone();
    let rest = (good.len() / PAGE - branch - 1) as u32;
    set(&mut overlapping, branch * PAGE + 12, &rest.to_le_bytes());
    let child = u64::from_le_bytes(good[branch * PAGE + 16 + 8..][..8].try_into().unwrap()) as usize;
    let rest = (good.len() / PAGE - child - 1) as u32;
    set(&mut overlapping, child * PAGE + 12, &rest.to_le_bytes());
    fs::write(&path, &overlapping).unwrap();
    damaged_by("more than once");

    // A leaf that is referenced twice.
    let mut twice = good.clone();
    let first_child = good[branch * PAGE + 16 + 8..][..8].to_vec();
    set(&mut twice, branch * PAGE + 16 + 16 + 8, &first_child);
    fs::write(&path, &twice).unwrap();
    damaged_by("keys");

    // A leaf that claims 4 GiB in a sparse file of 16 Mi pages.
    let mut giant = good[..good.len() - TRAILER_BYTES as usize].to_vec();
    for meta in [0, PAGE] {
        set(&mut giant, meta + 56, &(1u64 << 24).to_le_bytes());
        let checksum = cfgstore_common::fnv1a(&giant[meta + 16..meta + 72]);
        set(&mut giant, meta + 72, &checksum.to_le_bytes());
    }
    set(&mut giant, 3 * PAGE + 12, &(1u32 << 20).to_le_bytes());
    fs::write(&path, &giant).unwrap();
    let truncated = SnapshotFile::open(&path, true);
    assert!(matches!(truncated, Err(SnapshotError::Truncated { .. })));
    fs::File::options()
        .write(true)
        .open(&path)
        .unwrap()
        .set_len(1 << 36)
        .unwrap();
    damaged_by("more than 1 GiB");
}

/// Returns a store with two levels of pages and mostly tiny values.
fn small() -> Store {
    let mut store = Store::new();
    apply(
        &mut store,
        Command::LeaseGrant(LeaseGrant { id: 7, ttl_secs: 60 }),
    );
    for number in 0..200 {
        apply(
            &mut store,
            Command::Put(put(&format!("k{}", number % 50), "v", 7 * (number % 2))),
        );
    }
    apply(&mut store, Command::DeleteRange(delete("k3")));
    apply(&mut store, Command::Compact(Compact { revision: 100 }));
    apply(&mut store, Command::Put(put("large", vec![1; 10_000], 0)));
    store
}
