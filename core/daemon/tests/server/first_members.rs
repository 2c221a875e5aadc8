//! How the initial members of a cluster discover and reach each other.

use std::path::Path;
use std::process::Command;

use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_test_support::{Etcd, free_port};
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::transport::Endpoint;

use crate::binary::{Process, command, refusal};
use crate::common::put;

/// The directory and flags of a member.
struct MemberSetup {
    dir: TempDir,
    flags: Vec<String>,
}

impl MemberSetup {
    fn new(name: &str, peer_url: &str, flags: &[(&str, &str)]) -> MemberSetup {
        let common = [
            ("name", name),
            ("listen-client-urls", "http://127.0.0.1:0"),
            ("listen-peer-urls", peer_url),
            ("initial-advertise-peer-urls", peer_url),
        ];
        let flags = common.iter().chain(flags);
        MemberSetup {
            dir: tempfile::tempdir().unwrap(),
            flags: flags.map(|(flag, value)| format!("--{flag}={value}")).collect(),
        }
    }

    fn command(&self) -> Command {
        let flags: Vec<&str> = self.flags.iter().map(String::as_str).collect();
        command(&self.dir, &flags)
    }
}

/// Starts both members concurrently in this working directory, because neither serves without the other.
fn start_both(directory: &Path, members: [&MemberSetup; 2]) -> [Process; 2] {
    let start = |member: &MemberSetup| {
        let mut command = member.command();
        command.current_dir(directory);
        Process::of(command)
    };
    let [a, b] = members;
    std::thread::scope(|scope| {
        let b = scope.spawn(|| start(b));
        [start(a), b.join().unwrap()]
    })
}

async fn names_of_members(process: &Process) -> Vec<String> {
    let channel = Endpoint::new(process.url().to_owned())
        .unwrap()
        .connect()
        .await
        .unwrap();
    let request = pb::MemberListRequest { linearizable: false };
    let list = ClusterClient::new(channel).member_list(request).await.unwrap();
    let mut names: Vec<_> = list
        .into_inner()
        .members
        .into_iter()
        .map(|member| member.name)
        .collect();
    names.sort();
    names
}

#[tokio::test]
async fn the_discovery_store_is_needed_only_for_the_first_start() {
    let store = Etcd::start();
    let url = store.url();
    let flags = [
        ("discovery-endpoints", url.as_str()),
        ("discovery-token", "token"),
    ];
    let [a, b, c] = ["a", "b", "c"]
        .map(|name| MemberSetup::new(name, &format!("http://127.0.0.1:{}", free_port()), &flags));
    let text = refusal(a.command());
    assert!(text.contains("/_etcd/registry/token/_config/size"), "{text}");

    let size = put("/_etcd/registry/token/_config/size", "2");
    let channel = Channel::from_shared(store.url()).unwrap().connect_lazy();
    KvClient::new(channel).put(size).await.unwrap();
    let directory = tempfile::tempdir().unwrap();
    let both = start_both(directory.path(), [&a, &b]);
    assert_eq!(names_of_members(&both[0]).await, ["a", "b"]);

    let text = refusal(c.command());
    assert!(text.contains("has its 2 members already"), "{text}");

    drop((both, store));
    let both = start_both(directory.path(), [&a, &b]);
    assert_eq!(names_of_members(&both[1]).await, ["a", "b"]);
}

#[tokio::test]
async fn members_of_one_host_reach_each_other_at_unix_sockets() {
    let directory = tempfile::tempdir().unwrap();
    let urls = ["unix://localhost:1", "unix://localhost:2"];
    let flags = [("initial-cluster", &*format!("a={},b={}", urls[0], urls[1]))];
    let [a, b] = [("a", urls[0]), ("b", urls[1])].map(|(name, url)| MemberSetup::new(name, url, &flags));
    // Simulate the stale socket of a killed member.
    drop(std::os::unix::net::UnixListener::bind(directory.path().join("localhost:1")).unwrap());
    let mut both = start_both(directory.path(), [&a, &b]);
    assert_eq!(names_of_members(&both[0]).await, ["a", "b"]);
    for process in &mut both {
        process.signal("-TERM");
    }
    for process in &mut both {
        assert_eq!(process.wait().code(), Some(0));
    }
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
}
