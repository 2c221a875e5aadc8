//! Tests of the log's workers: ordering, group commit, full and failing disks, and shutdown.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use cfgstore_os::is_out_of_space;

use super::test_support::{Model, OnDemand, SEGMENT_BYTES, commit, entry, open, settings};
use crate::disk::Disk;
use crate::disk::sim::SimDisk;
use crate::fatal::FatalHook;
use crate::wal::format::Record;
use crate::wal::janitor::Janitor;
use crate::wal::log::{Spare, SpareSource};
use crate::wal::writer::{WalStats, Writer};

const WAIT: Duration = Duration::from_secs(20);

fn start(disk: &SimDisk) -> (Writer, Arc<Mutex<Vec<String>>>) {
    let (log, _) = open(disk).unwrap();
    let seen = Arc::new(Mutex::new(Vec::new()));
    let fatal = FatalHook::new({
        let seen = seen.clone();
        move |message| seen.lock().unwrap().push(message.to_owned())
    });
    (
        Writer::start(log, std::sync::Arc::default(), fatal).unwrap(),
        seen,
    )
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build();
    runtime.unwrap().block_on(work)
}

fn end(writer: &Writer) {
    writer.close();
    block_on(writer.ended());
}

fn submit(writer: &Writer, record: Record) -> mpsc::Receiver<io::Result<()>> {
    let (sender, receiver) = mpsc::channel();
    writer.submit(
        vec![record],
        Some(Box::new(move |result| sender.send(result).unwrap())),
    );
    receiver
}

/// Writes entries of half a kilobyte, one after the other.
fn write_entries(writer: &Writer, indexes: std::ops::Range<u64>) {
    for index in indexes {
        let written = submit(writer, entry(index, &[1; 500]));
        written.recv_timeout(WAIT).unwrap().unwrap();
    }
}

fn purge(writer: &Writer, upto: u64) {
    let purged = submit(writer, Record::Purge(super::test_support::id(upto)));
    purged.recv_timeout(WAIT).unwrap().unwrap();
}

fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let started = Instant::now();
    while !condition() {
        assert!(started.elapsed() < WAIT, "timed out waiting until {what}");
        std::thread::yield_now();
    }
}

#[test]
fn records_queued_during_a_sync_share_the_next_sync() {
    let disk = SimDisk::default();
    let (writer, _) = start(&disk);
    // The first callback blocks the writer while the other records are queued.
    let (release, held) = mpsc::channel::<()>();
    let first_is_done = Arc::new(AtomicBool::new(false));
    let done = {
        let first_is_done = first_is_done.clone();
        move |result: io::Result<()>| {
            result.unwrap();
            first_is_done.store(true, Relaxed);
            held.recv().unwrap();
        }
    };
    writer.submit(vec![entry(0, b"first")], Some(Box::new(done)));
    wait_until("the first is written", || first_is_done.load(Relaxed));
    let waiting: Vec<_> = (1..=50)
        .map(|index| submit(&writer, entry(index, b"more")))
        .collect();
    release.send(()).unwrap();
    for receiver in waiting {
        receiver.recv_timeout(WAIT).unwrap().unwrap();
    }
    assert_eq!(writer.stats().frames.load(Relaxed), 2);
    end(&writer);
    assert_eq!(Model::of(&open(&disk.kill()).unwrap().0).entries.len(), 51);
}

#[test]
fn a_full_disk_is_waited_for_and_nothing_is_lost() {
    let disk = SimDisk::default();
    let (writer, fatal) = start(&disk);
    // The first segment and one spare.
    wait_until("the spare is there", || disk.used() == 2 * SEGMENT_BYTES as usize);
    disk.set_capacity(Some(2 * SEGMENT_BYTES as usize));
    let large = vec![1; 3000];
    let mut index = 0;
    while !writer.stats().no_space.load(Relaxed) {
        submit(&writer, entry(index, &large))
            .recv_timeout(WAIT)
            .unwrap()
            .unwrap();
        index += 1;
        if writer.stats().remaining.load(Relaxed) < 4096 && disk.used() == 2 * SEGMENT_BYTES as usize {
            wait_until("the full disk is noticed", || {
                writer.stats().no_space.load(Relaxed) || disk.has_spare()
            });
        }
    }
    // Fill the segment, so that the next write has to wait.
    while writer.stats().remaining.load(Relaxed) >= 3584 {
        submit(&writer, entry(index, &large))
            .recv_timeout(WAIT)
            .unwrap()
            .unwrap();
        index += 1;
    }
    let stuck = submit(&writer, entry(index, &large));
    assert!(stuck.recv_timeout(Duration::from_millis(50)).is_err());
    disk.set_capacity(None);
    stuck.recv_timeout(WAIT).unwrap().unwrap();
    wait_until("space is noticed", || !writer.stats().no_space.load(Relaxed));
    assert!(fatal.lock().unwrap().is_empty());
    end(&writer);
    assert_eq!(
        Model::of(&open(&disk.kill()).unwrap().0).entries.len() as u64,
        index + 1
    );
}

#[test]
fn a_full_copy_on_write_disk_is_waited_for_and_nothing_is_lost() {
    let disk = SimDisk::default();
    disk.copy_on_write();
    let (writer, fatal) = start(&disk);
    // Some entries start a new segment, whose header needs space too.
    for index in 0..6 {
        wait_until("the spare is there", || disk.has_spare());
        disk.set_capacity(Some(disk.used()));
        let stuck = submit(&writer, entry(index, &[1; 3000]));
        wait_until("the full disk is noticed", || {
            writer.stats().no_space.load(Relaxed) && writer.stats().remaining.load(Relaxed) == 0
        });
        assert!(stuck.try_recv().is_err());
        disk.set_capacity(None);
        stuck.recv_timeout(WAIT).unwrap().unwrap();
        wait_until("space is noticed", || !writer.stats().no_space.load(Relaxed));
    }
    assert!(fatal.lock().unwrap().is_empty());
    end(&writer);
    assert_eq!(Model::of(&open(&disk.kill()).unwrap().0).entries.len(), 6);
}

#[test]
fn rotation_on_a_full_disk_leaves_no_spare_and_is_retryable_unless_a_sync_failed() {
    // The operations that start a segment and write its first frame, and whether each can be retried.
    let operations = [
        ("write the header", true),
        ("sync the header", false),
        ("rename the file", true),
        ("sync the directory", false),
        ("write the frame", true),
        ("sync the frame", false),
    ];
    for (number, (operation, can_try_again)) in (1..).zip(operations) {
        let disk = SimDisk::default();
        let (mut log, _) = open(&disk).unwrap();
        for index in 0..2 {
            commit(&disk, &mut log, &[entry(index, &[1; 3000])]).unwrap();
        }
        let mut spare = Some(OnDemand(&disk).take(SEGMENT_BYTES).unwrap());
        disk.full_at(disk.operations() + number);
        let next = [entry(2, &[1; 3000])];
        let error = log.commit(&next, &mut spare).unwrap_err();
        assert_eq!(is_out_of_space(&error), can_try_again, "{operation}: {error}");
        assert!(!disk.has_spare(), "{operation}");
        if can_try_again {
            commit(&disk, &mut log, &next).unwrap();
            assert_eq!(Model::of(&open(&disk.kill()).unwrap().0).entries.len(), 3);
        }
    }
}

#[test]
fn closing_on_a_full_disk_fails_the_waiting_writes() {
    let disk = SimDisk::default();
    let (writer, fatal) = start(&disk);
    wait_until("the spare is there", || disk.used() == 2 * SEGMENT_BYTES as usize);
    disk.set_capacity(Some(2 * SEGMENT_BYTES as usize));
    // Each of the two segments holds two entries, so the fifth entry has to wait.
    let index = 4;
    for index in 0..index {
        let written = submit(&writer, entry(index, &[1; 3000]));
        written.recv_timeout(WAIT).unwrap().unwrap();
    }
    let stuck = submit(&writer, entry(index, &[1; 3000]));
    assert!(stuck.recv_timeout(Duration::from_millis(300)).is_err());
    end(&writer);
    assert_eq!(
        stuck.recv_timeout(WAIT).unwrap().unwrap_err().kind(),
        io::ErrorKind::Other
    );
    assert!(fatal.lock().unwrap().is_empty());
    let late = submit(&writer, entry(index, b"late"));
    assert_eq!(
        late.recv_timeout(WAIT).unwrap().unwrap_err().kind(),
        io::ErrorKind::NotConnected
    );
    assert_eq!(
        Model::of(&open(&disk.kill()).unwrap().0).entries.len() as u64,
        index
    );
}

#[test]
fn a_failed_write_or_sync_is_fatal_and_final() {
    for operation in [1, 2] {
        let disk = SimDisk::default();
        let (writer, fatal) = start(&disk);
        submit(&writer, entry(0, b"good"))
            .recv_timeout(WAIT)
            .unwrap()
            .unwrap();
        wait_until("the spare is there", || disk.has_spare());
        disk.fail_at(disk.operations() + operation);
        assert!(
            submit(&writer, entry(1, b"bad"))
                .recv_timeout(WAIT)
                .unwrap()
                .is_err()
        );
        wait_until("the hook is called", || !fatal.lock().unwrap().is_empty());
        assert!(
            fatal.lock().unwrap()[0].contains("simulated I/O error"),
            "{fatal:?}"
        );
        wait_until("later writes fail too", || {
            submit(&writer, entry(1, b"retry"))
                .recv_timeout(WAIT)
                .unwrap()
                .is_err()
        });
        end(&writer);
    }
}

#[test]
fn segments_are_removed_behind_a_purge_also_after_a_failure() {
    let disk = SimDisk::default();
    let (writer, _) = start(&disk);
    write_entries(&writer, 0..100);
    assert!(writer.index().lock().file_count() > 5);
    purge(&writer, 98);
    // Only the active segment and the spare remain.
    wait_until("the segments are gone", || {
        disk.used() == 2 * SEGMENT_BYTES as usize
    });
    end(&writer);
    assert_eq!(Model::of(&open(&disk.kill()).unwrap().0).entries.len(), 1);
}

#[test]
fn writes_continue_while_an_old_segment_cannot_be_removed() {
    let disk = SimDisk::default();
    let (writer, _) = start(&disk);
    write_entries(&writer, 0..100);
    let names = disk.list(std::path::Path::new("/wal")).unwrap();
    let oldest = names.iter().filter(|name| name.ends_with(".wal")).min().unwrap();
    disk.set_immutable(Some(std::path::Path::new("/wal").join(oldest)));
    purge(&writer, 98);
    write_entries(&writer, 100..200);
    disk.set_immutable(None);
    purge(&writer, 198);
    wait_until("the segments are gone", || {
        disk.used() == 2 * SEGMENT_BYTES as usize
    });
    end(&writer);
}

#[test]
fn removing_old_segments_frees_space_on_a_full_disk() {
    let disk = SimDisk::default();
    let (writer, _) = start(&disk);
    write_entries(&writer, 0..100);
    wait_until("the spare is there", || disk.has_spare());
    disk.set_capacity(Some(disk.used()));
    purge(&writer, 98);
    write_entries(&writer, 100..130);
    assert!(!writer.stats().no_space.load(Relaxed));
    end(&writer);
}

#[test]
fn only_the_spares_after_the_first_are_filled_with_zeros() {
    let disk = SimDisk::default();
    open(&disk).unwrap();
    disk.set_capacity(Some(disk.used()));
    let janitor = Janitor::start(settings(&disk), Arc::default(), Vec::new(), None).unwrap();
    let operations = [(); 3].map(|()| {
        let before = disk.operations();
        disk.set_capacity(Some(disk.used() + SEGMENT_BYTES as usize));
        block_on(janitor.take(SEGMENT_BYTES)).unwrap();
        disk.operations() - before
    });
    janitor.close();
    block_on(janitor.ended());
    assert!(
        operations[0] < operations[1] && operations[1] == operations[2],
        "{operations:?}"
    );
}

/// The next spare is prepared as soon as one is taken, and must not interfere with it.
#[test]
fn a_file_taken_is_not_touched_while_the_next_is_prepared() {
    let disk = SimDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let stats = Arc::new(WalStats::default());
    let janitor = Janitor::start(settings(&disk), stats, Vec::new(), None).unwrap();
    let take = |size_bytes| block_on(janitor.take(size_bytes)).unwrap();
    let (first, second, large) = (take(SEGMENT_BYTES), take(SEGMENT_BYTES), take(2 * SEGMENT_BYTES));
    janitor.close();
    block_on(janitor.ended());
    struct Given(Vec<Spare>);
    impl SpareSource for Given {
        fn take(&mut self, _: u64) -> io::Result<Spare> {
            Ok(self.0.remove(0))
        }
    }
    let mut given = Given(vec![first, second, large]);
    for index in 0..10 {
        log.commit(&[entry(index, &[1; 3000])], &mut given).unwrap();
    }
    assert_eq!(Model::of(&open(&disk.kill()).unwrap().0).entries.len(), 10);
}

#[test]
fn the_time_of_a_sync_includes_the_write() {
    let disk = SimDisk::default();
    let (mut log, _) = open(&disk).unwrap();
    let write_time = Duration::from_millis(50);
    disk.set_write_time(write_time);
    commit(&disk, &mut log, &[entry(0, b"slow")]).unwrap();
    assert!(log.last_sync >= write_time, "{:?}", log.last_sync);
}
