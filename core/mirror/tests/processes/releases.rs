//! Workers that count their requests in a release, and are forked or killed.

use std::io::{Read, Write, pipe};

use cfgstore_mirror::PublisherOptions;
use cfgstore_mirror::releases::{Group, Page, StepOnHost, WorkerTally};
use cfgstore_releases::Share;

use crate::Child;
use crate::support::shm_dir;

const STEP: StepOnHost = StepOnHost {
    id: 1,
    step: 1,
    share: Share::ALL,
    is_host_chosen: true,
    is_sticky: false,
    slow_ms: u64::MAX,
};

/// Adds the new requests and failures to `sums`.
fn scan(page: &mut Page, sums: &mut [u64; 2]) {
    for gain in page.scan(|_| true).into_values() {
        *sums = [sums[0] + gain.canary.requests, sums[1] + gain.canary.failed];
    }
}

/// The scans run while the worker writes, so some of them are torn.
pub fn a_killed_worker_is_one_failed_request() {
    let dir = shm_dir();
    let mut page = Page::open(dir.path(), &PublisherOptions::directory(dir.path())).unwrap();
    let mut sums = [0; 2];
    for round in 1..=10 {
        let (mut is_ready, mut ready) = pipe().unwrap();
        let worker = Child::run(|| {
            let mut tally = WorkerTally::claim(dir.path()).unwrap();
            for _ in 0..999 {
                tally.begin_request(&STEP, Group::Canary, 0);
                tally.end(false);
            }
            tally.begin_request(&STEP, Group::Canary, 0);
            ready.write_all(b"!").unwrap();
            loop {
                std::thread::park();
            }
        });
        drop(ready);
        (0..200).for_each(|_| scan(&mut page, &mut sums));
        is_ready.read_exact(&mut [0]).unwrap();
        worker.kill();
        // After an odd round, the next worker may find the draw first.
        if round % 2 == 0 {
            (0..2).for_each(|_| scan(&mut page, &mut sums));
            assert_eq!(sums, [1_000 * round, round]);
        }
    }
}

pub fn a_forked_child_leaves_the_tally_of_its_parent_alone() {
    let dir = shm_dir();
    let mut page = Page::open(dir.path(), &PublisherOptions::directory(dir.path())).unwrap();
    let mut tally = WorkerTally::claim(dir.path()).unwrap();
    let mut sums = [0; 2];
    tally.begin_request(&STEP, Group::Canary, 0);
    let child = Child::run(|| {
        assert!(!tally.is_own());
        tally.end(true);
        tally = WorkerTally::claim(dir.path()).unwrap();
        tally.begin_request(&STEP, Group::Canary, 0);
        tally.end(false);
    });
    child.join();
    (0..2).for_each(|_| scan(&mut page, &mut sums));
    assert_eq!(sums, [1, 0]);
    tally.end(false);
    scan(&mut page, &mut sums);
    assert_eq!(sums, [2, 0]);
}
