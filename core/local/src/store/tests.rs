//! Tests against a mirror without a server. The C and Python tests cover the paths that need a server.

use cfgstore_client::blocking::Mode;
use cfgstore_client::{Address, ErrorKind, Options};
use cfgstore_mirror::{Entry, Origin, Publisher, PublisherOptions, boot_ms};
use tempfile::TempDir;

use super::state::Position;
use super::*;

fn open(reads: ReadOptions) -> (TempDir, Publisher, Store) {
    let dir = tempfile::tempdir().unwrap();
    let mut publisher = Publisher::open(PublisherOptions::folder(dir.path().join("mirror"))).unwrap();
    publish(&mut publisher, 1, 10);
    let options = Options {
        address: Address::Unix(dir.path().join("no-agent.sock")),
        prefix: b"/app/".to_vec(),
        call_timeout: Duration::from_millis(50),
        ..Options::default()
    };
    let client = Client::new(options, Mode::BackgroundThread).unwrap();
    (dir, publisher, Store::new(client, reads, ()).unwrap())
}

/// Publishes one key whose value is the revision.
fn publish(publisher: &mut Publisher, cluster_id: u64, revision: i64) {
    let origin = Origin {
        cluster_id,
        revision,
        restored: false,
    };
    let entry = Entry {
        key: b"/app/k",
        value: &revision.to_le_bytes(),
        create_revision: 1,
        mod_revision: revision,
        version: 1,
    };
    publisher.publish_full(origin, [entry]).unwrap();
}

fn value(store: &Store) -> Result<i64> {
    let found = store.get(&store.read()?, b"k")?.unwrap();
    Ok(i64::from_le_bytes(found.value[..].try_into().unwrap()))
}

#[test]
fn a_read_never_returns_less_than_the_required_revision() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    assert_eq!(value(&store), Ok(10));
    // The second case is a write to a store that has replaced the first.
    for (cluster_id, revision) in [(1, 12), (2, 3)] {
        store.shared.require(Position { cluster_id, revision });
        store.shared.require(Position {
            cluster_id,
            revision: revision - 1,
        });
        assert!(value(&store).unwrap_err().retryable());
        publish(&mut publisher, cluster_id, revision - 1);
        assert!(value(&store).unwrap_err().retryable());
        publish(&mut publisher, cluster_id, revision);
        assert_eq!(value(&store), Ok(revision));
    }
}

#[test]
fn racing_readers_never_move_backwards() {
    const LAST: i64 = 500;
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    let highest = std::sync::atomic::AtomicI64::new(0);
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| {
                while let before @ ..LAST = highest.load(Ordering::SeqCst) {
                    let read = value(&store).unwrap();
                    assert!(read >= before, "{read} after {before}");
                    highest.fetch_max(read, Ordering::SeqCst);
                }
            });
        }
        (11..=LAST).for_each(|revision| publish(&mut publisher, 1, revision));
    });
}

#[test]
fn an_old_snapshot_is_unmapped_with_its_last_user() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    store.pin().unwrap();
    let guard = store.read().unwrap();
    let snapshot = Arc::downgrade(guard.0.snapshot.as_ref().unwrap());
    publish(&mut publisher, 1, 11);
    assert_eq!(value(&store), Ok(10));
    store.unpin();
    assert_eq!(value(&store), Ok(11));
    assert!(snapshot.upgrade().is_some());
    drop(guard);
    assert!(snapshot.upgrade().is_none());
}

#[test]
fn reads_fail_only_while_the_mirror_is_too_stale() {
    let max_staleness = Some(Duration::from_secs(5));
    let (_dir, mut publisher, store) = open(ReadOptions {
        max_staleness,
        ..ReadOptions::default()
    });
    publisher.heartbeat(boot_ms() - 10_000, true).unwrap();
    assert_eq!(value(&store).unwrap_err().kind, ErrorKind::Unavailable);
    assert_eq!(store.pin().unwrap_err().kind, ErrorKind::Unavailable);
    assert!(!store.is_pinned());
    assert!(store.mirror_status().staleness > max_staleness);
    let recovers = (0..600).any(|_| {
        std::thread::sleep(Duration::from_millis(100));
        publisher.heartbeat(boot_ms(), true).unwrap();
        value(&store).is_ok()
    });
    assert!(recovers);
}
