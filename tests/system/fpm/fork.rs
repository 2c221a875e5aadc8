//! Workers fork during requests. Neither parent nor child may hang or affect the other.

use crate::fpm::pair::{Seen, write_first_pair, write_pairs_until};
use cfgstore_tests::{Fpm, FpmOptions, Host, HttpConnection, StopOnDrop, processes_in_group, wait_until};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const WORKERS: usize = 4;
/// The test runs until it has done at least this many forks and concurrent writes.
const FORKS: usize = 40;
const WRITES: u64 = 20;

#[test]
fn workers_fork_under_load() {
    let host = Host::new();
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers: WORKERS + 1,
            settings: vec!["ffi.enable=1".into()],
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/put-get.php").status, 200);
    let client = host.client();
    write_first_pair(&client, &fpm);
    let (writes, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        let writer = scope.spawn(|| write_pairs_until(&client, &writes, &stop));
        let reader = scope.spawn(|| {
            let mut connection = HttpConnection::open(fpm.port()).expect("connect");
            while !stop.load(Ordering::Relaxed) {
                Seen::parse(&connection.get("/pair.php").expect("request"));
            }
        });
        let forking: Vec<_> = (0..WORKERS)
            .map(|n| {
                let (fpm, writes, stop) = (&fpm, &writes, &stop);
                let path = if n % 2 == 0 {
                    "/fork.php?how=exit"
                } else {
                    "/fork.php?how=_exit"
                };
                scope.spawn(move || {
                    let mut forks = 0;
                    while (forks < FORKS / WORKERS || writes.load(Ordering::Relaxed) < WRITES)
                        && !stop.load(Ordering::Relaxed)
                    {
                        forks += 1;
                        let response = fpm.get(path);
                        assert_eq!((response.status, response.body.as_str()), (200, ""));
                    }
                })
            })
            .collect();
        for forks in forking {
            forks.join().expect("no failed request");
        }
        stop.store(true, Ordering::Relaxed);
        reader.join().expect("consistent reads");
        writer.join().expect("the writer thread");
    });
    wait_until("no child to be left", || {
        processes_in_group(fpm.master().pid()).len() == 1 + WORKERS + 1
    });
    assert_eq!(host.servers().len(), 1, "exactly one store is running");
}
