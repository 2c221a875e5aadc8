//! Tests that snapshots round-trip and that damage is detected.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_store::{
    Alarm, AlarmChange, AlarmKind, Caller, Command, Compact, DeleteRange, LeaseGrant, Put, Store,
};
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::disk::DiskFile;
use crate::disk::sim::{SimDisk, Survival};
use crate::position::items;
use crate::space::DiskSpace;

const CLUSTER: u64 = 0xc1;

fn log_id(index: u64) -> LogId {
    LogId {
        term: 3,
        leader: 7,
        index,
    }
}

/// Returns a state with leases, deleted keys, old revisions and a value larger than a block.
fn position(index: u64) -> Position {
    let mut store = Store::new();
    let mut apply = |command| drop(store.apply(0, &Caller::default(), &command).unwrap());
    apply(Command::LeaseGrant(LeaseGrant { id: 5, ttl_secs: 60 }));
    for n in 0..40_u8 {
        let lease = if n == 3 { 5 } else { 0 };
        apply(Command::Put(Put {
            key: vec![b'k', n % 10].into(),
            value: vec![n; 20].into(),
            lease,
            ..Put::default()
        }));
    }
    apply(Command::Put(Put {
        key: "large".into(),
        value: vec![1; BLOCK_BYTES + 1].into(),
        ..Put::default()
    }));
    apply(Command::DeleteRange(DeleteRange {
        key: Bytes::from_static(b"k\x02"),
        ..DeleteRange::default()
    }));
    apply(Command::Compact(Compact { revision: 20 }));
    for member_id in [4, 7] {
        let kind = AlarmKind::NoSpace;
        apply(Command::Alarm(AlarmChange {
            alarm: Alarm { kind, member_id },
            raised: true,
        }));
    }
    Position {
        log_id: Some(log_id(index)),
        membership: Arc::new(StoredMembership::default()),
        state: Arc::new(store.state()),
    }
}

fn dir(disk: &SimDisk) -> SnapshotDir {
    SnapshotDir::open(Arc::new(disk.clone()), PathBuf::from("/snapshot"), CLUSTER).unwrap()
}

#[test]
fn a_snapshot_is_read_back_whole() {
    let disk = SimDisk::default();
    let written = position(9);
    let info = dir(&disk).write(&written).unwrap().unwrap();
    let found = dir(&disk).newest().unwrap();
    assert_eq!(
        (found.log_id, found.file.size_bytes),
        (log_id(9), info.file.size_bytes)
    );
    let (store, id, membership) = load(&disk, &found.file.path, CLUSTER).unwrap();
    assert_eq!((id, membership), (log_id(9), StoredMembership::default()));
    assert!(items(&store.state()) == items(&written.state));
}

#[test]
fn changed_bytes_and_truncation_are_detected() {
    let disk = SimDisk::default();
    let path = dir(&disk).write(&position(9)).unwrap().unwrap().file.path;
    let good = disk.content(&path);
    let is_refused = || load(&disk, &path, CLUSTER).is_err() && read::verify(&disk, &path, CLUSTER).is_err();
    read::verify(&disk, &path, CLUSTER).unwrap();
    // Test every byte near the start and the end, and every 97th byte of the large value.
    let offsets =
        (0..good.len()).filter(|offset| *offset < 4000 || *offset + 4000 > good.len() || offset % 97 == 0);
    for offset in offsets {
        let mut bad = good.clone();
        bad[offset] ^= 1 << (offset % 8);
        disk.set_content(&path, bad);
        assert!(is_refused(), "byte {offset}");
    }
    for len in (0..good.len()).filter(|len| *len < 1000 || *len + 1000 > good.len() || len % 509 == 0) {
        disk.set_content(&path, good[..len].to_vec());
        assert!(is_refused(), "{len} bytes");
    }
    let mut longer = good;
    longer.push(0);
    disk.set_content(&path, longer);
    assert!(is_refused(), "a byte too many");
}

#[test]
fn rules_and_changes_round_trip() {
    let disk = SimDisk::default();
    let mut store = Store::new();
    for value in ["1", "2"] {
        let put = Put {
            key: "k".into(),
            value: value.into(),
            ..Put::default()
        };
        let caller = Caller {
            comment: Some("why".to_owned()),
            ..Caller::default()
        };
        store.apply(7, &caller, &Command::Put(put)).unwrap();
    }
    let compact = Command::Compact(cfgstore_store::Compact { revision: 3 });
    store.apply(8, &Caller::default(), &compact).unwrap();
    let set = cfgstore_store::SetNotification {
        name: "n".to_owned(),
        rule: Some("r".into()),
    };
    store
        .apply(8, &Caller::default(), &Command::SetNotification(set))
        .unwrap();
    let written = Position {
        state: Arc::new(store.state()),
        ..position(9)
    };
    let path = dir(&disk).write(&written).unwrap().unwrap().file.path;
    let loaded = load(&disk, &path, CLUSTER).unwrap().0.state();
    assert_eq!(loaded.change_count(), 2);
    assert!(loaded.all_logged_changes().eq(written.state.all_logged_changes()));
    assert!(loaded.notifications().eq(written.state.notifications()));
}

#[test]
fn the_size_estimate_is_an_upper_bound() {
    let mut store = Store::new();
    let caller = Caller::default();
    for n in 0..20_000_u32 {
        let put = Put {
            key: vec![b'k'; 150].into(),
            value: n.to_le_bytes().to_vec().into(),
            ..Put::default()
        };
        store.apply(0, &caller, &Command::Put(put)).unwrap();
    }
    let position = Position {
        state: Arc::new(store.state()),
        ..position(9)
    };
    let disk = SimDisk::default();
    let file = dir(&disk).write(&position).unwrap().unwrap().file;
    disk.set_capacity(Some(disk.used() + file.size_bytes as usize - 1));
    let space = DiskSpace::measure(&disk, Path::new("/"), &position.state, 0);
    assert!(!space.fits_snapshot());
}

#[test]
fn foreign_older_and_newer_files_are_distinguished() {
    let disk = SimDisk::default();
    let path = dir(&disk).write(&position(9)).unwrap().unwrap().file.path;
    assert!(matches!(
        load(&disk, &path, 1),
        Err(SnapshotError::OtherCluster {
            found: CLUSTER,
            expected: 1,
            ..
        })
    ));
    let mut bytes = disk.content(&path);
    bytes[8] = 1;
    disk.set_content(&path, bytes.clone());
    assert!(
        matches!(load(&disk, &path, CLUSTER), Err(SnapshotError::Damaged(_))),
        "older formats are refused"
    );
    bytes[8] = 99;
    disk.set_content(&path, bytes.clone());
    assert!(matches!(
        load(&disk, &path, CLUSTER),
        Err(SnapshotError::Newer { found: 99, .. })
    ));
    bytes[0] = b'?';
    disk.set_content(&path, bytes);
    assert!(matches!(
        load(&disk, &path, CLUSTER),
        Err(SnapshotError::Foreign(_))
    ));
    assert!(dir(&disk).newest().is_none());
}

#[test]
fn two_snapshots_are_kept_and_duplicates_are_skipped() {
    let disk = SimDisk::default();
    let snapshots = dir(&disk);
    for index in [5, 9, 12] {
        snapshots.write(&position(index)).unwrap();
    }
    let operations = disk.operations();
    snapshots.write(&position(12)).unwrap();
    assert_eq!(disk.operations(), operations);
    let kept: Vec<u64> = dir(&disk).list().iter().map(|info| info.log_id.index).collect();
    assert_eq!(kept, [9, 12]);
    assert_eq!(disk.list(Path::new("/snapshot")).unwrap().len(), 2);
    assert!(
        snapshots
            .write(&Position {
                log_id: None,
                ..position(1)
            })
            .unwrap()
            .is_none()
    );
}

#[test]
fn a_full_disk_leaves_nothing_behind_and_the_next_attempt_succeeds() {
    let disk = SimDisk::default();
    let snapshots = dir(&disk);
    snapshots.write(&position(5)).unwrap();
    disk.set_capacity(Some(disk.used() + 1000));
    assert!(matches!(
        snapshots.write(&position(9)),
        Err(SnapshotError::Io { .. })
    ));
    assert_eq!(disk.list(Path::new("/snapshot")).unwrap().len(), 1);
    disk.set_capacity(None);
    assert!(snapshots.write(&position(9)).unwrap().is_some());
}

#[test]
fn closing_abandons_a_write_and_keeps_the_earlier_snapshot() {
    let disk = SimDisk::default();
    let snapshots = dir(&disk);
    snapshots.write(&position(1)).unwrap();
    let used = disk.used();
    snapshots.close();
    assert!(snapshots.write(&position(2)).is_err());
    assert_eq!(disk.used(), used);
    assert_eq!(snapshots.newest().unwrap().log_id, log_id(1));
}

/// The log may be purged as soon as a snapshot is written, so a finished snapshot must survive any power cut.
#[test]
fn a_finished_snapshot_survives_power_cuts_anywhere() {
    let disk = SimDisk::default();
    dir(&disk).write(&position(5)).unwrap();
    let before = disk.operations();
    dir(&disk).write(&position(9)).unwrap();
    dir(&disk).write(&position(12)).unwrap();
    let operations = disk.operations();
    for cut in before + 1..=operations + 1 {
        for survival in Survival::ALL {
            let disk = SimDisk::default();
            dir(&disk).write(&position(5)).unwrap();
            disk.cut_at(cut);
            let snapshots = dir(&disk);
            let mut finished = 5;
            for index in [9, 12] {
                if snapshots.write(&position(index)).is_ok() {
                    finished = index;
                }
            }
            let disk = disk.crash(survival, &mut StdRng::seed_from_u64(cut));
            let newest = dir(&disk).newest().unwrap();
            assert!(newest.log_id.index >= finished, "cut before {cut}, {survival:?}");
            load(&disk, &newest.file.path, CLUSTER).unwrap();
        }
    }
}

/// A file on which reads fail.
struct Unreadable;

impl DiskFile for Unreadable {
    fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::Error::other("simulated I/O error"))
    }
    fn write_all_at(&self, _: &[u8], _: u64) -> io::Result<()> {
        Ok(())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
    fn allocate(&self, _: u64) -> io::Result<()> {
        Ok(())
    }
    fn len(&self) -> io::Result<u64> {
        Ok(1000)
    }
}

#[test]
fn a_read_error_is_not_reported_as_damage() {
    struct Disk1;
    impl Disk for Disk1 {
        fn create(&self, _: &Path) -> io::Result<Arc<dyn DiskFile>> {
            Ok(Arc::new(Unreadable))
        }
        fn open(&self, _: &Path) -> io::Result<Arc<dyn DiskFile>> {
            Ok(Arc::new(Unreadable))
        }
        fn list(&self, _: &Path) -> io::Result<Vec<String>> {
            Ok(vec![])
        }
        fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
            Ok(())
        }
        fn remove(&self, _: &Path) -> io::Result<()> {
            Ok(())
        }
        fn create_dir(&self, _: &Path) -> io::Result<()> {
            Ok(())
        }
        fn sync_dir(&self, _: &Path) -> io::Result<()> {
            Ok(())
        }
    }
    assert!(matches!(
        load(&Disk1, Path::new("x"), CLUSTER),
        Err(SnapshotError::Io { action: "read", .. })
    ));
}
