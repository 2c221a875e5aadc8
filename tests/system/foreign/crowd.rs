//! The bursts of a large application, on one connection of etcd's Go client.

use std::process::Command;
use std::time::Duration;

use cfgstore_tests::{Process, Remote, foreign, memory_kib};

/// The most that a server may grow, including the leases and the watches themselves.
const MAX_GROWTH_KIB: u64 = 128 << 10;

/// Runs `tests/foreign/go/crowd`, which has its own time limit, and checks the memory of the servers meanwhile.
fn run(network: &str, address: &str, servers: &[&Process]) {
    let before = Vec::from_iter(servers.iter().map(|server| memory_kib(server.pid())));
    let crowd = Process::spawn(Command::new(foreign("bin/crowd")).args([network, address]));
    while !crowd.has_exited() {
        for (server, before) in servers.iter().zip(&before) {
            let growth = memory_kib(server.pid()).saturating_sub(*before);
            assert!(growth < MAX_GROWTH_KIB, "a server grew by {growth} KiB");
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    crowd.line_with("20000 leases are alive");
    assert!(crowd.wait().success());
}

#[test]
fn on_the_port_of_a_member() {
    let remote = Remote::start();
    run("tcp", &remote.url().replace("http://", ""), &[remote.member()]);
}

#[test]
fn on_the_socket_of_an_agent() {
    let remote = Remote::start();
    let agent = remote.host.cfgstored(&["--endpoints", &remote.url()]);
    let socket = remote.host.socket();
    run("unix", socket.to_str().unwrap(), &[remote.member(), &agent]);
}
