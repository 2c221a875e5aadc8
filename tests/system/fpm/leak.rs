//! Replacing the worker after every request leaks nothing in the pool or the store.

use crate::fpm::pair::write_first_pair;
use cfgstore_tests::{
    Fpm, FpmOptions, Host, all_threads_in_state, descriptors, mappings, processes_in_group,
    processes_matching, sockets, wait_until,
};
use std::path::Path;

const WORKERS: usize = 4;
const REQUESTS: usize = 300;
/// Every nth request writes, which creates a connection and a mirror generation.
const WRITES_ONE_IN: usize = 3;
/// Normal fluctuation: the store prepares its next log file in the background, and a generation has one or
/// two files. A leak would grow with every write or request.
const TOLERANCE: usize = 10;

/// Resources that could leak.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Counts {
    /// The pool's processes, zombies included.
    pool_processes: usize,
    master_descriptors: usize,
    master_mappings: usize,
    store_descriptors: usize,
    store_sockets: usize,
    /// Mirror files that the store maps, including deleted ones.
    store_mappings: usize,
    /// Files in the mirror's directory.
    mirror_files: usize,
}

impl Counts {
    fn of(fpm: &Fpm, store: i32, mirror: &Path) -> Counts {
        let master = fpm.master().pid();
        let named = mirror.display().to_string();
        Counts {
            pool_processes: processes_in_group(master).len(),
            master_descriptors: descriptors(master),
            master_mappings: mappings(master, &named),
            store_descriptors: descriptors(store),
            store_sockets: sockets(store),
            store_mappings: mappings(store, &named),
            mirror_files: std::fs::read_dir(mirror).expect("mirror directory").count(),
        }
    }

    fn is_no_more_than(&self, before: &Counts) -> bool {
        self.pool_processes <= before.pool_processes
            && self.master_descriptors <= before.master_descriptors
            && self.master_mappings <= before.master_mappings
            && self.store_descriptors <= before.store_descriptors + TOLERANCE
            && self.store_sockets <= before.store_sockets
            && self.store_mappings <= before.store_mappings + TOLERANCE
            && self.mirror_files <= before.mirror_files + TOLERANCE
    }
}

#[test]
fn a_worker_per_request_leaks_nothing() {
    const {
        assert!(
            REQUESTS / WRITES_ONE_IN > 3 * TOLERANCE,
            "a leak must clearly exceed the tolerance"
        )
    };
    let host = Host::new();
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers: WORKERS,
            max_requests: 1,
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/put-get.php").status, 200);
    write_first_pair(&host.client(), &fpm);
    let store = host.servers()[0];
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror's link");
    let counts = || Counts::of(&fpm, store, &mirror);
    // Warm up before taking the baseline. The store closes its side of a connection with a short delay.
    for _ in 0..20 {
        assert_eq!(fpm.get("/put-get.php").status, 200);
    }
    let mut before = counts();
    wait_until("the counts to settle", || {
        // While the master is replacing a worker, its counts are too low for a baseline.
        let pool = processes_in_group(fpm.master().pid());
        let idle = pool.iter().all(|&pid| all_threads_in_state(pid, 'S'));
        let now = counts();
        let settled = idle && now == before && now.pool_processes == 1 + WORKERS;
        before = now;
        settled
    });
    assert!(
        before.store_mappings > 0 && before.mirror_files > 0 && before.store_sockets > 0,
        "they count something: {before:?}"
    );
    for n in 0..REQUESTS {
        let path = if n % WRITES_ONE_IN == 0 {
            "/put-get.php"
        } else {
            "/pair.php"
        };
        let response = fpm.get(path);
        assert_eq!(response.status, 200, "{}", response.body);
    }
    wait_until("all counts to be as before", || {
        let after = counts();
        println!("before {before:?}, after {after:?}");
        after.is_no_more_than(&before)
    });
    let data_dir = host.data_dir().display().to_string();
    assert_eq!(
        processes_matching(&data_dir),
        [store],
        "only cfgstored knows the data directory"
    );
}
