//! After SIGQUIT, the requests in flight complete and the pool exits.

use crate::fpm::pair::{Seen, write_first_pair, write_pair};
use cfgstore_tests::{Fpm, FpmOptions, Host, PausedRequests, processes_in_group, wait_until};

const WORKERS: usize = 8;

#[test]
fn requests_in_flight_complete() {
    let host = Host::new();
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers: WORKERS,
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/put-get.php").status, 200);
    let client = host.client();
    write_first_pair(&client, &fpm);
    let workers = fpm.workers();
    let paused = PausedRequests::start(&host, fpm.port(), WORKERS);
    let pool = fpm.master().pid();
    fpm.quit();
    write_pair(&client, 1);
    for response in paused.resume() {
        assert_eq!(Seen::parse(&response).number, 0, "the request keeps its revision");
    }
    assert!(fpm.wait().success());
    wait_until("the workers to be gone", || {
        let left = processes_in_group(pool);
        workers.iter().all(|worker| !left.contains(worker))
    });
    assert_eq!(host.servers().len(), 1, "the store is still running");
}
