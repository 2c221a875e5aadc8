//! Tests that snapshots can be exchanged with Debian's etcd and etcdctl in both directions.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use crate::support::etcd;
use crate::support::*;
use cfgstore_client::{Address, Client, DeleteOptions, Options, Range, Txn};
use cfgstore_etcd_snapshot::SnapshotFile;
use cfgstore_store::codec::LeaseView;
use cfgstore_store::tree::{Acl, AclEntry, Id, Import, ImportedNode, Session, Stat, TreeCommand};
use cfgstore_store::{
    AuthCommand, Caller, Command, CommandError, FeatureLevel, KeyRange, Secret, State, Store,
};
use cfgstore_test_support::{Etcd, ci_or_long};

fn client(etcd: &Etcd) -> Client {
    Client::new(Options {
        address: Address::parse(&etcd.url()).unwrap(),
        call_timeout: Duration::from_secs(60),
        ..Options::default()
    })
    .unwrap()
}

fn load(path: &Path) -> Store {
    let loaded = SnapshotFile::open(path, false).unwrap().load().unwrap();
    assert_eq!(loaded.detached_keys, 0);
    loaded.store
}

fn everything_at(revision: i64) -> cfgstore_store::Range {
    cfgstore_store::Range {
        key: "\0".into(),
        range_end: "\0".into(),
        revision,
        ..cfgstore_store::Range::default()
    }
}

/// Compares all keys at the given revisions, and the leases with their keys.
async fn assert_same(etcd: &Etcd, state: &State, revisions: impl Iterator<Item = i64>) {
    let client = client(etcd);
    for revision in revisions {
        let theirs = client.range(&Range::prefix("").revision(revision)).await.unwrap();
        let ours = state.range(&everything_at(revision)).unwrap();
        assert_eq!(theirs.revision, state.revision());
        assert_eq!(theirs.kvs.len(), ours.records.len(), "at {revision}");
        for (theirs, ours) in theirs.kvs.iter().zip(&ours.records) {
            assert_eq!(theirs.key, ours.key());
            assert!(theirs.value == ours.value(), "{:?} at {revision}", theirs.key);
            let numbers = [
                theirs.create_revision,
                theirs.mod_revision,
                theirs.version,
                theirs.lease,
            ];
            let expected = [
                ours.create_revision(),
                ours.mod_revision(),
                ours.version(),
                ours.lease(),
            ];
            assert_eq!(numbers, expected, "{:?} at {revision}", theirs.key);
        }
    }
    for lease in state.leases() {
        let id = format!("{:x}", lease.id);
        let theirs = etcd.ctl(&["lease", "timetolive", &id, "--keys", "-w", "json"]);
        let theirs: serde_json::Value = serde_json::from_str(&theirs).unwrap();
        assert_eq!(theirs["granted-ttl"], lease.ttl_secs, "{theirs}");
        let keys = theirs["keys"].as_array().map_or(0, Vec::len);
        assert_eq!(keys, lease.key_count(), "{theirs}");
    }
}

fn assert_same_status(path: &Path) {
    let theirs = etcd::status(path);
    let ours = SnapshotFile::open(path, true).unwrap().status().unwrap();
    assert_eq!(theirs["hash"], ours.hash);
    assert_eq!(theirs["revision"], ours.revision);
    assert_eq!(theirs["totalKey"], ours.total_keys);
}

#[tokio::test]
async fn etcd_restores_our_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ours.db");
    let mut store = varied();
    // etcdctl takes no negative ids.
    let revoke = cfgstore_store::LeaseRevoke { id: -5 };
    apply(&mut store, cfgstore_store::Command::LeaseRevoke(revoke));
    let state = store.state();
    save(&state, &path);
    assert_same_status(&path);

    let etcd = Etcd::restored(&path);
    let revisions = state.compact_revision()..=state.revision();
    assert_same(&etcd, &state, revisions).await;
    let compacted = client(&etcd)
        .range(&Range::prefix("").revision(state.compact_revision() - 1))
        .await;
    assert!(compacted.unwrap_err().message.contains("compacted"));

    // A snapshot that etcd saves now must have the original content.
    assert!(content(&load(&etcd::save(&etcd, directory.path())).state()) == content(&state));
}

/// Many keys, large values, leases, deletes, history before and after a compaction.
#[tokio::test]
async fn an_etcd_snapshot_survives_a_round_trip() {
    const PER_TXN: usize = 5_000;
    let keys = ci_or_long(15_000, 100_000);
    let etcd = Etcd::with_flags(&["--max-txn-ops=10000"]);
    let client = client(&etcd);
    let lease = client.lease_grant(Duration::from_secs(3000)).await.unwrap();
    client.lease_grant(Duration::from_secs(7000)).await.unwrap();
    for start in (0..keys).step_by(PER_TXN) {
        let puts = (start..start + PER_TXN).fold(Txn::new(), |txn, number| {
            let lease = if number % 1000 == 1 { lease } else { 0 };
            txn.put_with_lease(format!("key/{number:06}"), format!("value {number}"), lease)
        });
        client.txn(puts).await.unwrap();
    }
    for round in 0..5 {
        let value = vec![round; 1_000_000];
        client
            .put(format!("large/{}", round % 2), value, &Default::default())
            .await
            .unwrap();
        let start = usize::from(round) * 3000;
        let changes = (start..start + 3000).fold(Txn::new(), |txn, number| {
            let key = format!("key/{number:06}");
            if number % 3 == 0 {
                txn.delete(key)
            } else {
                txn.put(key, "again")
            }
        });
        let revision = client.txn(changes).await.unwrap().revision;
        client.delete("large/0", &DeleteOptions::default()).await.unwrap();
        if round == 2 {
            // This revision contains tombstones, which this etcd version drops.
            etcd.ctl(&["compact", "--physical", &revision.to_string()]);
        }
    }

    let directory = tempfile::tempdir().unwrap();
    let path = etcd::save(&etcd, directory.path());
    assert_same_status(&path);
    let state = load(&path).state();
    assert_eq!(state.leases().map(LeaseView::of).count(), 2);
    let revisions = state.compact_revision()..=state.revision();
    assert_same(&etcd, &state, revisions.clone()).await;
    assert!(matches!(
        state.range(&everything_at(state.compact_revision() - 1)),
        Err(CommandError::Compacted { .. })
    ));

    let ours = directory.path().join("ours.db");
    save(&state, &ours);
    assert_same_status(&ours);
    let restored = Etcd::restored(&ours);
    // There is no HashKV at the compacted revision itself.
    for revision in revisions.skip(1) {
        assert_eq!(
            etcd::hash_kv(&restored, revision),
            etcd::hash_kv(&etcd, revision),
            "at {revision}"
        );
    }
}

/// The file has no records, only a compact revision.
#[test]
fn a_compacted_delete_is_read() {
    let etcd = Etcd::start();
    etcd.ctl(&["put", "k", "v"]);
    etcd.ctl(&["del", "k"]);
    etcd.ctl(&["compact", "--physical", "3"]);
    let directory = tempfile::tempdir().unwrap();
    let state = load(&etcd::save(&etcd, directory.path())).state();
    assert_eq!(
        (state.revision(), state.compact_revision(), state.key_count()),
        (3, 3, 0)
    );

    let empty = Etcd::start();
    assert_eq!(load(&etcd::save(&empty, directory.path())).state().revision(), 1);
}

#[test]
fn users_and_roles_survive_the_way_from_etcd_and_back() {
    let words = |line: &'static str| line.split(' ').collect::<Vec<_>>();
    let directory = tempfile::tempdir().unwrap();
    let etcd = Etcd::start();
    assert_eq!(
        load(&etcd::save(&etcd, directory.path())).state().feature_level(),
        FeatureLevel::Keys
    );
    for line in [
        "user add root:pw",
        "user grant-role root root",
        "user add certified --no-password",
        "user add alice:pw",
        "role add shop",
        "role grant-permission shop readwrite shop/ --prefix",
        "role grant-permission shop read motd",
        "user grant-role alice shop",
        "auth enable",
    ] {
        etcd.ctl(&words(line));
    }
    let theirs = directory.path().join("theirs.db");
    etcd.ctl(&["--user=root:pw", "snapshot", "save", theirs.to_str().unwrap()]);

    let mut store = load(&theirs);
    assert_eq!(store.state().feature_level(), FeatureLevel::Users);
    let auth = store.state().auth().clone();
    assert_eq!((auth.is_enabled(), auth.revision()), (true, 9));
    assert_eq!(auth.user("certified").unwrap().password_hash, None);
    let alice = Caller {
        user: Some("alice".into()),
        ..Caller::default()
    };
    let (access, motd) = (auth.access(&alice).unwrap(), KeyRange::Single(b"motd"));
    assert!(access.may_read(motd) && access.check_write(motd).is_err());

    let key = b"the key that signs tokens";
    let init = Command::Auth(AuthCommand::InitTokenSecret {
        secret: Secret::new(key),
    });
    store.apply(0, &Caller::internal(), &init).unwrap();
    let ours = directory.path().join("ours.db");
    save(&store.state(), &ours);
    assert!(
        !std::fs::read(&ours)
            .unwrap()
            .windows(key.len())
            .any(|bytes| bytes == key)
    );
    let again = load(&ours).state().auth().clone();
    assert_eq!((again.is_enabled(), again.revision()), (true, 9));
    assert!(again.users().eq(auth.users()) && again.roles().eq(auth.roles()));

    let etcd = Etcd::restored(&ours);
    for (line, is_allowed) in [
        ("--user=alice:pw put shop/a 1", true),
        ("--user=alice:pw get motd", true),
        ("--user=alice:pw put motd 1", false),
        ("--user=alice:wrong get motd", false),
        ("get motd", false),
        ("--user=root:pw user get certified", true),
    ] {
        assert_eq!(etcd.try_ctl(&words(line)).status.success(), is_allowed, "{line}");
    }
}

#[test]
fn the_tree_survives_a_backup_and_changes_by_etcd() {
    let acl = Acl::from_iter([AclEntry {
        perms: 1,
        id: Id::new("ip", "10.0.0.1"),
    }]);
    let stat = Stat {
        czxid: 900,
        mzxid: 950,
        version: 7,
        cversion: 40,
        ..Stat::default()
    };
    let nodes = ["/changed", "/deleted", "/implied", "/kept"].map(|path| ImportedNode {
        path: path.to_owned(),
        data: None,
        acl: acl.clone(),
        must_exist: false,
        stat,
    });
    let mut store = Store::new();
    for command in [
        TreeCommand::Enable {
            prefix: "/".into(),
            limit: 100,
        },
        TreeCommand::Import(Import {
            nodes: nodes.into(),
            ..Import::default()
        }),
        TreeCommand::SessionOpen {
            id: 5,
            session: Session::default(),
        },
    ] {
        apply(&mut store, command.into());
    }
    let nodes_of = |state: &State| -> BTreeMap<_, _> {
        let nodes = state.tree().unwrap().subtree("/", None);
        nodes
            .map(|node| {
                let content = (node.acl().clone(), node.data().map(<[u8]>::to_vec));
                (node.path().to_owned(), (node.stat(), content))
            })
            .collect()
    };
    let directory = tempfile::tempdir().unwrap();
    let ours = directory.path().join("ours.db");
    let restore = |state: &State| {
        save(state, &ours);
        let restored = load(&ours).state();
        assert_eq!(nodes_of(&restored), nodes_of(state));
        assert_eq!(restored.tree().unwrap().zxid(), state.tree().unwrap().zxid());
        restored
    };
    let restored = restore(&store.state());
    assert_eq!(restored.lease(5).unwrap().session(), None);

    let etcd = Etcd::restored(&ours);
    etcd.ctl(&["put", "/changed", "new"]);
    etcd.ctl(&["del", "/deleted", "/kept"]);
    etcd.ctl(&["put", "/implied/n-0000000099", "new"]);
    let state = restore(&load(&etcd::save(&etcd, directory.path())).state());
    let nodes = nodes_of(&state);
    assert_eq!(state.tree().unwrap().zxid(), restored.tree().unwrap().zxid() + 3);
    assert!(!nodes.contains_key("/deleted"));
    for (path, version, cversion, data) in [
        ("/kept", 7, 40, None),
        ("/changed", 8, 40, Some("new")),
        ("/implied", 8, 199, Some("")),
    ] {
        let (stat, content) = &nodes[path];
        assert_eq!(
            (stat.czxid, stat.version, stat.cversion),
            (900, version, cversion),
            "{path}"
        );
        assert_eq!(*content, (acl.clone(), data.map(Vec::from)), "{path}");
    }
}
