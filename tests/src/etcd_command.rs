//! The command that starts Debian's etcd. The tests of several crates include this file.

use std::path::Path;
use std::process::Command;

/// Returns the command for a cluster of one member, named `m`, that elects itself quickly.
pub fn etcd_command(data_dir: &Path, client_url: &str, peer_url: &str) -> Command {
    let mut command = Command::new("etcd");
    command
        .args(["--name", "m", "--log-level", "error", "--data-dir"])
        .arg(data_dir)
        .args(["--listen-client-urls", client_url])
        .args(["--advertise-client-urls", client_url])
        .args(["--listen-peer-urls", peer_url])
        .args(["--initial-advertise-peer-urls", peer_url])
        .args(["--initial-cluster", &format!("m={peer_url}")])
        .args(["--heartbeat-interval", "20", "--election-timeout", "200"]);
    command
}
