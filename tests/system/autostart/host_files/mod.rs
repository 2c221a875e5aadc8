//! The files of a host's server: what happens when they change, who may use them, and how the server is stopped.

mod changed;
mod refusals;
mod stop;

use std::fs;
use std::path::Path;

use cfgstore_tests::{Host, Process, wait_until};

/// Returns the process id in the lock file of a data directory.
fn pid_in(dir: &Path) -> i32 {
    fs::read_to_string(dir.join("lock"))
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

fn wait_for_exit(host: &Host, pid: i32) {
    wait_until("the server exits", || !host.servers().contains(&pid));
}

fn put(host: &Host, key: &str, value: &str) {
    host.cfgctl(&["--timeout=60", "put", key, value]);
}

/// Returns PHP code that prints the value of `k`, or the message of an exception.
const READ: &str = "try { echo (new Cfgstore\\Client(timeout: 60.0))->get('k'); } \
                    catch (Exception $e) { echo $e->getMessage(); }";

/// Starts an agent in the data directory of `host` that follows the store of `upstream`.
fn agent(host: &Host, upstream: &Host) -> Process {
    put(upstream, "k", "1");
    host.cfgstored(&["--endpoints", &upstream.socket_url()])
}
