//! Tests how workers count their requests in the releases page, and what the publisher's scans make of that.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::{FileExt, MetadataExt};

use cfgstore_releases::judge::{Counts, Tally as Sums};
use cfgstore_releases::responses::{Class, Response};
use cfgstore_releases::subjects::{RequestOutcome, Subject};
use cfgstore_releases::{Candidate, Share, canary_key, release_key};
use proptest::collection::vec;
use proptest::prelude::*;
use tempfile::TempDir;

use super::format::{PAGE_BYTES, ROWS, SLOT_BYTES, SLOTS, offset_of};
use super::*;
use crate::{Change, Entry, KeyRanges, Origin, Publisher, PublisherOptions, Snapshot};

const SLOW_MS: u64 = 1_000;
/// A request that begins at this time never becomes slow.
const NEVER: u64 = u64::MAX;

fn page() -> (TempDir, Page) {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    let page = reopen(&dir);
    (dir, page)
}

fn reopen(dir: &TempDir) -> Page {
    Page::open(dir.path(), &PublisherOptions::directory(dir.path())).unwrap()
}

fn file(dir: &TempDir) -> File {
    File::options()
        .read(true)
        .write(true)
        .open(dir.path().join(PAGE_NAME))
        .unwrap()
}

fn step(id: i64, step: u32) -> StepOnHost {
    StepOnHost {
        id,
        step,
        share: Share::ALL,
        is_host_chosen: true,
        is_sticky: false,
        slow_ms: SLOW_MS,
    }
}

/// Returns a worker in a canary request of release 1.
fn busy(dir: &TempDir, began_boot_ms: u64) -> WorkerTally {
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    worker.begin_request(&step(1, 1), Group::Canary, began_boot_ms);
    worker
}

/// Returns the new requests, failures and slow requests of the canary groups.
fn scan(page: &mut Page, now_boot_ms: u64) -> [u64; 3] {
    let sum = page
        .scan_at(|_| true, now_boot_ms)
        .into_values()
        .fold(Sums::default(), |a, b| a + b);
    [sum.canary.requests, sum.canary.failed, sum.canary.slow]
}

#[test]
fn the_offsets_are_those_of_the_specification() {
    let (dir, _page) = page();
    let _first = WorkerTally::claim(dir.path()).unwrap();
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    for (group, has_failed, now) in [
        (Group::Stable, false, 0),
        (Group::Canary, true, 0),
        (Group::Canary, true, 2_000),
    ] {
        worker.begin_request(&step(9, 2), group, 0);
        worker.end_at(has_failed, now);
    }
    worker.begin_request(&step(9, 2), Group::Canary, 5);
    let page = std::fs::read(dir.path().join("releases.1")).unwrap();
    let slot = &page[2048..2048 + 96];
    assert_eq!(
        (page.len(), file(&dir).metadata().unwrap().mode() & 0o777),
        (2 << 20, 0o660)
    );
    assert_eq!(
        slot[..8],
        [crc32c::crc32c(&slot[4..]).to_le_bytes(), [1, 0, 0, 0]].concat()
    );
    let words = Vec::from_iter(
        slot[16..]
            .as_chunks()
            .0
            .iter()
            .map(|word| u64::from_le_bytes(*word)),
    );
    assert_eq!(words, [9, 2, 2, 1_005, 1, 0, 0, 2, 2, 1]);
}

#[test]
fn a_death_counts_once_whoever_notices_it_first() {
    for scans_before_successor in 0..4 {
        let (dir, mut page) = page();
        drop(busy(&dir, NEVER));
        let mut gains = Vec::from_iter((0..scans_before_successor).map(|_| scan(&mut page, 0)));
        let _successor = WorkerTally::claim(dir.path()).unwrap();
        gains.extend([scan(&mut page, 0), scan(&mut page, 0)]);
        assert_eq!(gains[scans_before_successor.min(1)], [1, 1, 0]);
        assert_eq!(gains.iter().filter(|gain| **gain != [0; 3]).count(), 1);
    }
}

#[test]
fn the_trouble_of_a_subject_is_also_a_mark() {
    let (dir, mut page) = page();
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    let mut scan = |now_boot_ms| {
        let counts = scan(&mut page, now_boot_ms);
        (
            counts,
            Vec::from_iter(
                page.new_marks()
                    .iter()
                    .map(|(_, (subject, trouble))| (subject.0, *trouble)),
            ),
        )
    };
    for (subject, has_failed) in [(1, true), (1, true), (3, false), (1, true)] {
        worker.begin_sticky_request(&step(1, 1), Subject(subject), NEVER);
        worker.end(has_failed);
    }

    assert_eq!(
        [scan(0), scan(0)],
        [
            (
                [4, 3, 0],
                vec![(3, RequestOutcome::None), (1, RequestOutcome::Failed)]
            ),
            ([0; 3], vec![])
        ]
    );

    worker.begin_sticky_request(&step(1, 1), Subject(u32::MAX), 0);
    assert_eq!(
        scan(SLOW_MS + 1),
        ([0, 0, 1], vec![(u32::MAX, RequestOutcome::Slow)])
    );
    drop(worker);
    assert_eq!(
        scan(SLOW_MS + 1),
        ([1, 1, 0], vec![(u32::MAX, RequestOutcome::Failed)])
    );

    // The slot keeps the latest marks, also beside the most rows.
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    for subject in 100..200 {
        worker.begin_sticky_request(&step(1, subject % ROWS as u32), Subject(subject), NEVER);
        worker.end(true);
    }
    assert_eq!(scan(0).1.len(), 39);

    // Successes do not push out a failure, and a late subject leaves the other releases of its request counted.
    for subject in 200..300 {
        worker.begin_sticky_request(&step(1, 1), Subject(2 * subject + 1), NEVER);
        worker.note_late_subject(&step(2, 1));
        worker.end(subject == 200);
    }
    let (counts, marks) = scan(0);
    assert_eq!(counts, [100, 1, 0]);
    assert!(marks.contains(&(401, RequestOutcome::Failed)) && marks.contains(&(0, RequestOutcome::Late)));
}

#[test]
fn an_exit_after_the_end_of_a_request_is_no_failure() {
    let (dir, mut page) = page();
    let mut worker = busy(&dir, NEVER);
    assert_eq!(scan(&mut page, 0), [0; 3]);
    worker.end(false);
    worker.end(true);
    drop(worker);
    assert_eq!([scan(&mut page, 0), scan(&mut page, 0)], [[1, 0, 0], [0; 3]]);
}

#[test]
fn a_hanging_request_is_slow_at_once_and_only_once() {
    let (dir, mut page) = page();
    let mut worker = busy(&dir, 0);
    let gains = [SLOW_MS, SLOW_MS + 1, SLOW_MS + 2].map(|now| scan(&mut page, now));
    assert_eq!(gains, [[0; 3], [0, 0, 1], [0; 3]]);
    worker.end_at(false, 5_000);
    worker.begin_request(&step(1, 1), Group::Canary, 0);
    assert_eq!(scan(&mut page, 5_000), [1, 0, 1]);
    // The hanging worker is killed, and its successor ends a slow request before the next scan.
    drop(worker);
    busy(&dir, 0).end_at(false, 5_000);
    assert_eq!(scan(&mut page, 5_000), [2, 1, 1]);
}

#[test]
fn a_step_keeps_its_counts_until_it_is_wanted() {
    let (dir, mut page) = page();
    busy(&dir, NEVER).end(true);
    assert_eq!(scan(&mut page, 0), [1, 1, 0]);
    busy(&dir, NEVER).end(false);
    assert!(page.scan(|id| id.step == 2).is_empty());
    assert_eq!(scan(&mut page, 0), [1, 0, 0]);
}

#[test]
fn a_new_publisher_finds_the_earlier_counts_unless_it_skips_them() {
    let (dir, _page) = page();
    let mut running = busy(&dir, NEVER);
    let dead = busy(&dir, NEVER);
    busy(&dir, NEVER).end(true);
    drop(dead);
    assert_eq!(scan(&mut reopen(&dir), 0), [1, 1, 0]);
    let mut page = reopen(&dir);
    page.skip_existing_counts();
    let _successor = WorkerTally::claim(dir.path()).unwrap();
    running.end(false);
    assert_eq!([scan(&mut page, 0), scan(&mut page, 0)], [[1, 0, 0], [0; 3]]);
}

#[test]
fn a_slot_outlasts_any_number_of_releases() {
    let (dir, mut page) = page();
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    for id in 0..200 {
        // Eight releases run at once, and all of them take a step between two scans.
        for number in [1, 2] {
            (id..id + 8).for_each(|id| worker.begin_request(&step(id, number), Group::Canary, NEVER));
            worker.end(false);
        }
        assert_eq!(scan(&mut page, 0), [16, 0, 0]);
    }
    (1_000..1_100).for_each(|id| worker.begin_request(&step(id, 1), Group::Canary, NEVER));
    worker.end(false);
    assert_eq!(scan(&mut page, 0), [ROWS as u64, 0, 0]);
}

#[test]
fn a_missing_or_full_page_is_refused() {
    let (dir, mut page) = page();
    let others = file(&dir);
    (0..SLOTS - 1).for_each(|slot| crate::sys::lock_byte(&others, offset_of(slot)).unwrap());
    let mut last = busy(&dir, NEVER);
    assert!(
        WorkerTally::claim(dir.path())
            .unwrap_err()
            .to_string()
            .contains("all 1024 slots")
    );
    last.end(true);
    assert_eq!(scan(&mut page, 0), [1, 1, 0]);
    std::fs::remove_file(dir.path().join(PAGE_NAME)).unwrap();
    assert_eq!(
        WorkerTally::claim(dir.path()).unwrap_err().kind(),
        std::io::ErrorKind::NotFound
    );
}

#[test]
fn a_damaged_page_loses_no_count_of_a_living_worker() {
    let (dir, mut page) = page();
    let mut worker = WorkerTally::claim(dir.path()).unwrap();
    for size in [0, 100, PAGE_BYTES, 2 * PAGE_BYTES] {
        worker.begin_request(&step(1, 1), Group::Canary, NEVER);
        std::fs::write(dir.path().join(PAGE_NAME), vec![0xff; size]).unwrap();
        assert_eq!(scan(&mut page, 0), [0; 3]);
        worker.end(true);
        assert_eq!(scan(&mut page, 0), [1, 1, 0]);
        assert_eq!(file(&dir).metadata().unwrap().len(), PAGE_BYTES as u64);
    }
}

#[derive(Clone, Debug)]
enum Action {
    /// The last field is the age of the request, if this draw is its first.
    Draw(usize, StepOnHost, Group, u64),
    End(usize, bool),
    Kill(usize),
    Wait(u64),
    Scan,
    /// A scan that sees one byte of a slot changed.
    TornScan(usize, u64),
}

fn action() -> impl Strategy<Value = Action> {
    let group = prop_oneof![Just(Group::Stable), Just(Group::Canary)];
    let draw = (0..3_usize, 1..3_i64, 1..3_u32, group, 0..1_200_u64);
    prop_oneof![
        4 => draw.prop_map(|(worker, id, number, group, age)| Action::Draw(worker, step(id, number), group, age)),
        3 => (0..3_usize, any::<bool>()).prop_map(|(worker, has_failed)| Action::End(worker, has_failed)),
        1 => (0..3_usize).prop_map(Action::Kill),
        1 => (0..800_u64).prop_map(Action::Wait),
        2 => Just(Action::Scan),
        1 => (0..3_usize, 0..200_u64).prop_map(|(slot, at)| Action::TornScan(slot, at)),
    ]
}

/// A worker, and the draws and the start of its request.
struct Worker(WorkerTally, BTreeMap<StepId, Group>, u64);

fn count(sums: &mut BTreeMap<StepId, Sums>, draws: BTreeMap<StepId, Group>, has_failed: bool, is_slow: bool) {
    for (id, group) in draws {
        let sum = sums.entry(id).or_default();
        let counts: &mut Counts = if group == Group::Canary {
            &mut sum.canary
        } else {
            &mut sum.stable
        };
        counts.requests += 1;
        counts.failed += u64::from(has_failed);
        counts.slow += u64::from(is_slow);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(34), ..ProptestConfig::default() })]

    #[test]
    fn every_request_counts_exactly_once(actions in vec(action(), 0..80)) {
        let (dir, mut page) = page();
        let mut expected = BTreeMap::new();
        let mut found = BTreeMap::<StepId, Sums>::new();
        // Whether the request of a killed worker was slow depends on the moment of a scan.
        let mut maybe_slow = BTreeMap::new();
        let mut workers = BTreeMap::new();
        let mut now = 2_000;
        let ending = (0..3).map(Action::Kill).chain([Action::Scan, Action::Scan]);

        for action in actions.into_iter().chain(ending) {
            let mut scan = || for (id, gain) in page.scan_at(|_| true, now) {
                let sum = found.entry(id).or_default();
                *sum = *sum + gain;
            };
            match action {
                Action::Draw(number, step, group, age) => {
                    let claim = || Worker(WorkerTally::claim(dir.path()).unwrap(), BTreeMap::new(), 0);
                    let Worker(tally, draws, began) = workers.entry(number).or_insert_with(claim);
                    *began = if draws.is_empty() { now - age } else { *began };
                    tally.begin_request(&step, group, *began);
                    draws.entry(StepId::from(&step)).or_insert(group);
                }
                Action::End(number, has_failed) => if let Some(Worker(tally, draws, began)) = workers.get_mut(&number) {
                    tally.end_at(has_failed, now);
                    count(&mut expected, std::mem::take(draws), has_failed, now - *began > SLOW_MS);
                },
                Action::Kill(number) => if let Some(Worker(_, draws, _)) = workers.remove(&number) {
                    count(&mut maybe_slow, draws.clone(), false, true);
                    count(&mut expected, draws, true, false);
                },
                Action::Wait(ms) => now += ms,
                Action::Scan => scan(),
                Action::TornScan(slot, at) => {
                    let file = file(&dir);
                    let mut byte = [0];
                    file.read_exact_at(&mut byte, offset_of(slot) + at).unwrap();
                    file.write_all_at(&[!byte[0]], offset_of(slot) + at).unwrap();
                    scan();
                    file.write_all_at(&byte, offset_of(slot) + at).unwrap();
                }
            }
        }

        prop_assert!(found.keys().eq(expected.keys()));
        for (id, expected) in expected {
            let surplus = found[&id].since(expected);
            let allowed = maybe_slow.get(&id).copied().unwrap_or_default();
            prop_assert_eq!(expected.since(found[&id]), Sums::default());
            for (surplus, allowed) in [(surplus.stable, allowed.stable), (surplus.canary, allowed.canary)] {
                prop_assert!(surplus.requests == 0 && surplus.failed == 0 && surplus.slow <= allowed.slow);
            }
        }
    }

    #[test]
    fn forged_slots_cause_no_panic(
        slots in vec((0..25_u32, vec(prop_oneof![0..4_u64, Just(u64::MAX)], SLOT_BYTES / 8 - 1)), 1..4),
    ) {
        let (dir, mut page) = page();
        for (rows, words) in slots {
            let mut rest = Vec::from_iter(rows.to_le_bytes().into_iter().chain(words.iter().flat_map(|word| word.to_le_bytes())));
            rest.truncate(4 + 88 * rows as usize);
            file(&dir).write_all_at(&[&crc32c::crc32c(&rest).to_le_bytes(), &rest[..]].concat(), 0).unwrap();
            prop_assert!(page.scan(|_| true).len() <= ROWS);
            let mut worker = WorkerTally::claim(dir.path()).unwrap();
            worker.begin_request(&step(9, 1), Group::Canary, NEVER);
            worker.end(true);
            prop_assert_eq!(page.scan(|id| id.release == 9).into_values().next().unwrap().canary.failed, 1);
        }
    }
}

#[test]
fn the_records_follow_their_keys_and_are_not_listed_counted_or_saved() {
    let dir = tempfile::tempdir().unwrap();
    let mut publisher = Publisher::open(PublisherOptions::directory(dir.path().join("mirror"))).unwrap();
    let candidate = |key: &str, release| {
        (
            canary_key(key.as_bytes()),
            Candidate { release, value: None }.encode(),
        )
    };
    let running = |id| (release_key(id), step(id, 1).encode());
    let stored = [
        candidate("/a", 1),
        candidate("b", 2),
        running(1),
        running(2),
        ("/a".into(), Vec::new()),
    ];
    let entries = stored.each_ref().map(|(key, value)| Entry {
        key,
        value,
        create_revision: 1,
        mod_revision: 1,
        version: 1,
    });
    let origin = Origin {
        cluster_id: 1,
        revision: 1,
        restored: false,
    };

    let held = |snapshot: &Snapshot| entries.map(|entry| snapshot.contains(entry.key).unwrap());
    // The first range contains the names of all records, and the second one none.
    for range in [("/", "0"), ("/a", "/b")] {
        let ranges = KeyRanges::from_pairs([range]);
        publisher.publish_ranges(origin, &ranges, entries).unwrap();
        assert_eq!(
            held(publisher.current().unwrap()),
            [true, false, true, true, true]
        );
        publisher.publish_ranges(origin, &ranges, []).unwrap();
        publisher.publish_changes(2, entries.map(Change::Put)).unwrap();
        let snapshot = publisher.current().unwrap();
        assert_eq!(
            snapshot.running_steps(),
            [(step(1, 1), true), (step(2, 1), false)]
        );
        let listed = ["", "/", "/_cfgstore/", "/_cfgstore/canary/"]
            .map(|prefix| snapshot.iter_prefix(prefix.as_bytes()).count());
        assert_eq!((snapshot.len(), listed), (1, [1, 1, 0, 1]));
        snapshot.save_to(&dir.path().join("copy")).unwrap();
        let saved = Snapshot::open_file(&dir.path().join("copy")).unwrap();
        assert_eq!(
            (saved.len(), held(&saved)),
            (1, [false, false, false, false, true])
        );
    }

    publisher.publish_full(origin, entries).unwrap();
    publisher.withdraw(&KeyRanges::from_pairs([("b", "")])).unwrap();
    assert_eq!(
        held(publisher.current().unwrap()),
        [false, true, true, true, false]
    );
    publisher.withdraw(&KeyRanges::default()).unwrap();
    assert_eq!(held(publisher.current().unwrap()), [false; 5]);
}

#[test]
fn each_response_is_read_once_until_the_ring_overflows() {
    let (dir, mut page) = page();
    let class = Class::of(200, Some(634));
    // Each request has a new worker, as under CGI, and takes part in two releases.
    let serve = || {
        let mut worker = busy(&dir, NEVER);
        worker.begin_sticky_request(&step(2, 1), Subject(6), NEVER);
        worker.record_response(class);
        worker.end(false);
    };
    for (requests, found) in [(1, 1), (0, 0), (64, 64), (64, 64), (100, 64)] {
        (0..requests).for_each(|_| serve());
        for (release, group, subject) in [(1, Group::Canary, None), (2, Group::Stable, Some(Subject(6)))] {
            page.scan(|id| id.release == release);
            let expected = (
                StepId { release, step: 1 },
                Response {
                    group,
                    subject,
                    class,
                },
            );
            assert_eq!(page.new_responses(), vec![expected; found]);
        }
    }
    // An older publisher has no such page.
    std::fs::remove_file(dir.path().join(RESPONSES_NAME)).unwrap();
    serve();
    assert_eq!((scan(&mut page, 0), page.new_responses()), ([1, 0, 0], &[][..]));
}
