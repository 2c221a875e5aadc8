//! Runs unmodified third-party clients against cfgstore and etcd. Each scenario prints a transcript, and the
//! two transcripts must be identical.
//!
//! `scripts/fetch/foreign.sh` fetches and builds them into `target/foreign` (another directory:
//! `CFGSTORE_FOREIGN_DIR`).

mod crowd;
mod security;

use cfgstore_tests::{Cluster, Kind, Process, foreign, succeed};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

const MEMBERS: usize = 3;
const FLAGS: &[&str] = &["--bcrypt-cost=4"];

/// Returns a file of `tests/foreign`.
fn scenario(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../foreign")
        .join(name)
}

/// Builds the command that runs a class of `tests/foreign/jetcd`.
fn java(class: &str) -> Command {
    let class_path = format!("{0}/classes:{0}/lib/*", foreign("jetcd").display());
    let mut command = Command::new("java");
    // The scenarios are too short to profit from the optimizing compiler.
    command.args(["-XX:TieredStopAtLevel=1", "-cp", &class_path, class]);
    command
}

/// Builds the command that runs a script of `tests/foreign/python`.
fn python(script: &str) -> Command {
    let mut command = Command::new(foreign("python/bin/python"));
    command.arg(scenario("python").join(script));
    command
}

/// Runs a scenario, which must succeed, and returns its output.
fn transcript(command: &mut Command) -> String {
    succeed(command.stdin(Stdio::null()))
}

/// Runs a scenario against a new cluster of each kind, asserts equal transcripts, and returns one.
fn compare_with_etcd(run: impl Fn(&Cluster) -> String) -> String {
    let of = |kind| {
        let cluster = Cluster::with_flags(MEMBERS, kind, FLAGS);
        // All members must have the same state before the first call.
        cluster.wait_caught_up();
        run(&cluster)
    };
    let (etcd, ours) = (of(Kind::Etcd), of(Kind::under_test()));
    assert!(etcd.lines().count() > 5, "the scenario saw nothing:\n{etcd}");
    assert!(
        etcd == ours,
        "cfgstored differs from etcd (-) here:\n{}",
        difference(&etcd, &ours)
    );
    ours
}

/// Returns the lines that differ, with the number of each in its transcript.
fn difference(expected: &str, found: &str) -> String {
    let (mut left, mut right) = (expected.lines(), found.lines());
    let mut different = Vec::new();
    for number in 1.. {
        match (left.next(), right.next()) {
            (None, None) => break,
            (a, b) if a == b => {}
            (a, b) => different.push(format!(
                "{number}\n- {}\n+ {}",
                a.unwrap_or("(end)"),
                b.unwrap_or("(end)")
            )),
        }
        if different.len() == 20 {
            break;
        }
    }
    different.join("\n")
}

/// Runs a script in `tests/foreign/etcdctl` with this `etcdctl` program and returns the transcript.
fn etcdctl(cluster: &Cluster, program: &Path, script: &str) -> String {
    let directory = tempfile::tempdir().expect("temporary directory");
    transcript(
        Command::new(scenario("etcdctl").join(script))
            .env("ETCDCTL", program)
            .env("ENDPOINTS", cluster.endpoints().join(","))
            .env("WORK_DIR", directory.path()),
    )
}

#[test]
fn the_go_client_of_etcd() {
    let expected = include_str!("../../../examples/go/expected.txt");
    let seen = compare_with_etcd(|cluster| {
        transcript(
            Command::new(foreign("bin/clientv3"))
                .arg("-endpoints")
                .arg(cluster.endpoints().join(",")),
        )
    });
    assert!(
        seen == expected,
        "not what examples/go/expected.txt says:\n{}",
        difference(expected, &seen)
    );
}

#[test]
fn the_go_client_continues_when_a_member_is_killed() {
    let mut cluster = Cluster::start(MEMBERS, Kind::under_test());
    // Kill the leader in the first round and a follower in the second.
    for leads in [true, false] {
        cluster.wait_caught_up();
        let (input, end_of_input) = std::io::pipe().expect("pipe");
        let program = Process::spawn(
            Command::new(foreign("bin/clientv3"))
                .arg("-failover")
                .arg("-endpoints")
                .arg(cluster.endpoints().join(","))
                .stdin(input),
        );
        program.line_with("writing");
        let killed = if leads {
            cluster.leader()
        } else {
            cluster.follower()
        };
        cluster.kill(killed);
        drop(end_of_input);
        program.line_with("every acknowledged write is there");
        assert!(program.wait().success());
        cluster.start_member(killed);
        cluster.wait_serving(killed);
    }
}

#[test]
fn the_load_shape_of_kubernetes() {
    compare_with_etcd(|cluster| {
        transcript(Command::new(foreign("bin/kubernetes")).arg(cluster.endpoints().join(",")))
    });
}

#[test]
fn debian_etcdctl_on_keys() {
    compare_with_etcd(|cluster| etcdctl(cluster, Path::new("etcdctl"), "keys.sh"));
}

#[test]
fn current_etcdctl_on_keys() {
    compare_with_etcd(|cluster| etcdctl(cluster, &foreign("bin/etcdctl"), "keys.sh"));
}

#[test]
fn debian_etcdctl_on_the_cluster() {
    compare_with_etcd(|cluster| etcdctl(cluster, Path::new("etcdctl"), "cluster.sh"));
}

#[test]
fn current_etcdctl_on_the_cluster() {
    compare_with_etcd(|cluster| etcdctl(cluster, &foreign("bin/etcdctl"), "cluster.sh"));
}

#[test]
fn curl_on_the_json_gateway() {
    compare_with_etcd(|cluster| {
        let directory = tempfile::tempdir().expect("temporary directory");
        transcript(
            Command::new(scenario("gateway/scenario.sh"))
                .env("ENDPOINTS", cluster.endpoints().join(","))
                .env("WORK_DIR", directory.path()),
        )
    });
}

#[test]
fn jetcd() {
    compare_with_etcd(|cluster| transcript(java("Scenario").arg(cluster.endpoints().join(","))));
}

#[test]
fn python_etcd3() {
    compare_with_etcd(|cluster| transcript(python("scenario.py").arg(cluster.endpoints().join(","))));
}
