//! Tests against a mirror without a server. The C and Python tests cover the paths that need a server.

mod releases;

use cfgstore_client::blocking::Mode;
use cfgstore_client::{Address, ErrorKind, Options, StoreRevision};
use cfgstore_mirror::{Entry, KeyRanges, Origin, Publisher, PublisherOptions, boot_ms};
use tempfile::TempDir;

use super::*;

fn open(reads: ReadOptions) -> (TempDir, Publisher, Store) {
    let dir = tempfile::tempdir().unwrap();
    let mut publisher = Publisher::open(PublisherOptions::directory(dir.path().join("mirror"))).unwrap();
    publish(&mut publisher, 1, 10);
    let options = Options {
        address: Address::Unix(dir.path().join("no-agent.sock")),
        prefix: (reads.layers.as_ref()).map_or(b"/app/".to_vec(), |layers| layers.prefixes()[0].clone()),
        call_timeout: Duration::from_millis(50),
        ..Options::default()
    };
    let client = Client::new(options, Mode::BackgroundThread).unwrap();
    (dir, publisher, Store::new(client, reads, ()).unwrap())
}

/// Publishes one key whose value is the revision.
fn publish(publisher: &mut Publisher, cluster_id: u64, revision: i64) {
    publish_copy(publisher, cluster_id, revision, false);
}

fn publish_copy(publisher: &mut Publisher, cluster_id: u64, revision: i64, restored: bool) {
    let origin = Origin {
        cluster_id,
        revision,
        restored,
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

/// Removes the mirror without retiring it, and creates an empty one.
fn replace_mirror(dir: &TempDir) -> Publisher {
    let path = dir.path().join("mirror");
    std::fs::remove_dir_all(&path).unwrap();
    Publisher::open(PublisherOptions::directory(path)).unwrap()
}

fn require(store: &Store, cluster_id: u64, revision: i64) {
    store.shared.require(StoreRevision { cluster_id, revision });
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
        store.shared.require(StoreRevision { cluster_id, revision });
        store.shared.require(StoreRevision {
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

#[test]
fn the_first_read_after_a_write_rejects_another_store() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    require(&store, 2, 3);
    assert!(value(&store).unwrap_err().retryable());
    publish(&mut publisher, 2, 3);
    assert_eq!(value(&store), Ok(3));
}

#[test]
fn a_late_response_from_the_old_store_does_not_hide_a_write() {
    let (_dir, _publisher, store) = open(ReadOptions::default());
    assert_eq!(value(&store), Ok(10));
    require(&store, 2, 3);
    require(&store, 1, 9);
    assert!(value(&store).unwrap_err().retryable());
}

#[test]
fn a_write_is_read_after_the_store_went_back_to_an_older_revision() {
    let (dir, _publisher, store) = open(ReadOptions::default());
    assert_eq!(value(&store), Ok(10));
    let mut publisher = replace_mirror(&dir);
    publish(&mut publisher, 1, 5);
    require(&store, 1, 6);
    assert!(value(&store).unwrap_err().retryable());
    publish(&mut publisher, 1, 6);
    assert_eq!(value(&store), Ok(6));
}

#[test]
fn reads_do_not_go_back_to_an_unconfirmed_copy() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    assert_eq!(value(&store), Ok(10));
    for (cluster_id, revision, expected) in [(2, 20, 10), (1, 5, 10), (1, 11, 11)] {
        publish_copy(&mut publisher, cluster_id, revision, true);
        assert_eq!(value(&store), Ok(expected));
    }
}

#[test]
fn reads_use_the_server_if_the_newest_generation_is_unreadable() {
    let (dir, mut publisher, store) = open(ReadOptions::default());
    publisher.heartbeat(boot_ms(), true).unwrap();
    assert_eq!(value(&store), Ok(10));
    publish(&mut publisher, 1, 11);
    publisher.heartbeat(boot_ms(), true).unwrap();
    std::fs::remove_dir_all(dir.path().join("mirror")).unwrap();
    assert_eq!(store.read().unwrap().serial(), None);
}

#[test]
fn reads_use_the_server_if_the_next_mirror_is_unreadable() {
    let (dir, publisher, store) = open(ReadOptions::default());
    assert_eq!(value(&store), Ok(10));
    let control = dir.path().join("mirror/control");
    publisher.retire();
    std::fs::create_dir_all(control.parent().unwrap()).unwrap();
    let _ = std::fs::remove_file(&control);
    std::fs::write(control, "another format").unwrap();
    assert_eq!(store.read().unwrap().serial(), None);
}

#[test]
fn a_withdrawal_ends_pinned_reads() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    store.pin().unwrap();
    publish(&mut publisher, 1, 11);
    assert_eq!(value(&store), Ok(10));
    publisher
        .withdraw(&KeyRanges::from_pairs([("/app/k", "")]))
        .unwrap();
    assert_eq!(value(&store), Ok(11));
    publisher.withdraw(&KeyRanges::default()).unwrap();
    assert_eq!(
        store.try_get(&store.read().unwrap(), b"k"),
        None,
        "only the server can decide"
    );
}

#[test]
fn a_withdrawal_ends_a_view_and_moves_a_cursor() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    let (view, mut cursor) = (store.view().unwrap(), Cursor::new(store.clone()));
    store.pin().unwrap();
    let pinned = store.read().unwrap().serial();
    publish(&mut publisher, 1, 11);
    assert_eq!([cursor.serial(), cursor.serial()], [pinned; 2]);
    assert_eq!((view.check(), view.view_revision()), (Ok(()), 10));
    publisher.withdraw(&KeyRanges::default()).unwrap();
    assert_eq!(view.check().unwrap_err().kind, ErrorKind::Denied);
    assert_eq!(cursor.serial(), None);
}

#[test]
fn a_cursor_does_not_pass_over_a_required_revision() {
    let (_dir, _publisher, store) = open(ReadOptions::default());
    let mut cursor = Cursor::new(store.clone());
    while store.read().unwrap().serial() != cursor.serial() {}
    require(&store, 1, 11);
    assert_eq!(cursor.serial(), None);
}

#[test]
fn a_layer_that_may_not_be_read_is_never_a_miss() {
    for (layers, merge) in [
        (["/app/", "/hidden/"], false),
        (["/app/", "/hidden/"], true),
        (["/hidden/", "/app/"], false),
    ] {
        let (mut reads, layers) = (ReadOptions::default(), layers.map(Vec::from).to_vec());
        reads.set_layers(Some(layers), merge, &mut Vec::new()).unwrap();
        let (_dir, mut publisher, store) = open(reads);
        (publisher.withdraw(&KeyRanges::from_pairs([("/app/", "/app0")]))).unwrap();
        let guard = store.read().unwrap();
        assert!(store.try_entry(&guard, b"k").is_some() == (store.client().options().prefix == b"/app/"));
        assert_eq!(
            (store.try_find(&guard, b"k"), store.usual_value(&guard, b"k")),
            (None, None)
        );
        assert!(store.find(&guard, b"k").is_err());
        assert_eq!(store.try_find(&guard, b"missing.path"), None);
        assert!(store.find(&guard, b"missing.path").is_err() && store.range(&guard, b"", 0).is_err());
    }
}

#[test]
fn a_shorter_key_that_may_not_be_read_does_not_fail_a_dotted_name() {
    let (_dir, mut publisher, store) = open(ReadOptions::default());
    (publisher.withdraw(&KeyRanges::from_pairs([("/app/k.", "/app/k/")]))).unwrap();
    assert_eq!(store.try_find(&store.read().unwrap(), b"k.missing"), Some(None));
}

#[test]
fn a_path_does_not_pass_over_a_document_that_one_layer_has_and_another_refuses() {
    for layers in [["/app/", "/other/"], ["/other/", "/app/"]] {
        let (mut reads, layers) = (ReadOptions::default(), layers.map(Vec::from).to_vec());
        reads.set_layers(Some(layers), true, &mut Vec::new()).unwrap();
        let (_dir, mut publisher, store) = open(reads);
        let readable = [("/app/", "/app0"), ("/other/k.", "/other/k/")];
        publisher.withdraw(&KeyRanges::from_pairs(readable)).unwrap();
        assert_eq!(store.try_find(&store.read().unwrap(), b"k.path"), None);
    }
}
