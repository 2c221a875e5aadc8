//! Runs the commands in docs/other/snapshots.md with etcd. tests/guides follows the page on hosts with the unit.

use std::process::{Command, Stdio};

use cfgstore_tests::{Cluster, Kind, build_dir};

const GUIDE: &str = include_str!("../../docs/other/snapshots.md");

/// Returns the commands under `<!-- run: name -->`.
fn documented(name: &str) -> &'static str {
    let (_, after) = GUIDE
        .split_once(&format!("<!-- run: {name} -->\n```sh\n"))
        .unwrap_or_else(|| panic!("docs/other/snapshots.md has no commands named {name}"));
    after.split_once("\n```").expect("the end of the commands").0
}

/// A working directory, and replacements for the guide's addresses and paths.
struct Host {
    directory: tempfile::TempDir,
    replacements: Vec<(String, String)>,
    endpoints: String,
}

impl Host {
    /// The cluster's members are a at 10.0.0.1, and so on.
    fn of(cluster: &Cluster) -> Host {
        let directory = tempfile::tempdir().unwrap();
        let mut replacements = vec![(
            "--initial-cluster-token restored-1".to_owned(),
            format!("--initial-cluster-token {}", cluster.token()),
        )];
        let mut endpoints = Vec::new();
        for index in cluster.present() {
            let (member, name) = (cluster.member(index), ["a", "b", "c"][index]);
            replacements.push((
                format!("{name}=https://10.0.0.{}:2380", index + 1),
                format!("{}={}", member.name(), member.peer_url()),
            ));
            endpoints.push(member.client_url());
        }
        Host {
            directory,
            replacements,
            endpoints: endpoints.join(","),
        }
    }

    fn with(mut self, from: &str, to: &str) -> Host {
        self.replacements.push((from.to_owned(), to.to_owned()));
        self
    }

    /// Runs commands of the guide; returns their output.
    fn run(&self, name: &str) -> String {
        self.run_changed(documented(name))
    }

    fn run_changed(&self, commands: &str) -> String {
        let mut script = commands.to_owned();
        for (from, to) in &self.replacements {
            script = script.replace(from, to);
        }
        assert!(!script.contains("10.0.") && !script.contains("/var/"), "{script}");
        let path = std::env::var("PATH").unwrap();
        let output = Command::new("bash")
            .args(["-euc", &script])
            .current_dir(self.directory.path())
            .env("PATH", format!("{}:{path}", build_dir().display()))
            .env("ETCDCTL_API", "3")
            .env("CFGSTORE_ENDPOINTS", &self.endpoints)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{script}\n{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Adapts the commands of a restore to the member with this index.
fn for_member(commands: &str, cluster: &Cluster, index: usize) -> String {
    let member = cluster.member(index);
    commands
        .replace(
            ". /etc/cfgstore/member.env",
            &format!("ETCD_NAME={}", member.name()),
        )
        .replace("/var/lib/cfgstore", member.data_dir().to_str().unwrap())
}

fn start_all(cluster: &mut Cluster) {
    for index in cluster.present() {
        cluster.start_member(index);
    }
    for index in cluster.present() {
        cluster.wait_serving(index);
    }
}

/// Returns all keys at a revision, with their values and metadata.
fn everything(cluster: &Cluster, revision: &str) -> serde_json::Value {
    let got = cluster.etcdctl(&["get", "--prefix", "", "--rev", revision, "-w", "json"]);
    serde_json::from_str::<serde_json::Value>(&got).unwrap()["kvs"].clone()
}

fn fill(etcd: &Cluster) -> String {
    let granted = etcd.etcdctl(&["lease", "grant", "5000"]);
    let lease = granted.split_whitespace().nth(1).unwrap().to_owned();
    etcd.etcdctl(&["put", "app/leased", "v", "--lease", &lease]);
    for value in ["1", "2", "3"] {
        etcd.etcdctl(&["put", "app/often", value]);
        etcd.etcdctl(&["put", "gone", value]);
        etcd.etcdctl(&["del", "gone"]);
    }
    lease
}

fn hashes(hashkv: &str) -> Vec<&str> {
    hashkv
        .lines()
        .filter_map(|line| line.split_once(", "))
        .filter_map(|(_, hash)| hash.parse::<u32>().is_ok().then_some(hash))
        .collect()
}

/// From etcd to a cluster of three, with all its history, and back to etcd.
#[test]
fn a_cluster_is_restored_from_etcd_and_goes_back() {
    let etcd = Cluster::start(1, Kind::Etcd);
    let lease = fill(&etcd);
    let from_etcd = Host::of(&etcd);
    let output = from_etcd.run("save");
    assert!(
        output.starts_with("Snapshot saved at backup.db\n") && output.contains(", 11, "),
        "{output}"
    );

    let mut cluster = Cluster::not_started(3, Kind::Cfgstored, &[], None);
    let host = Host::of(&cluster);
    copy(&from_etcd, &host, "backup.db");
    for index in 0..3 {
        let output = host.run_changed(&for_member(documented("restore"), &cluster, index));
        assert!(output.contains("2 keys at revision 11"), "{output}");
    }
    start_all(&mut cluster);
    for revision in ["5", "8", "11"] {
        assert_eq!(
            everything(&cluster, revision),
            everything(&etcd, revision),
            "at {revision}"
        );
    }
    let left = cluster.etcdctl(&["lease", "timetolive", &lease, "--keys"]);
    assert!(
        left.contains("granted with TTL(5000s)") && left.contains("[app/leased]"),
        "{left}"
    );
    let report = host.run("look");
    assert_eq!(report.matches(" is healthy: ").count(), 3, "{report}");
    let hashes = hashes(&report);
    assert!(
        hashes.len() == 3 && hashes.iter().all(|hash| *hash == hashes[0]),
        "{report}"
    );

    cluster.etcdctl(&["put", "new", "n"]);
    let back = Cluster::not_started(1, Kind::Etcd, &[], None);
    let peer = back.member(0).peer_url();
    let data_dir = back.member(0).data_dir();
    let host = host
        .with("--name e1 ", &format!("--name {} ", back.member(0).name()))
        .with("/var/lib/etcd/e1", data_dir.to_str().unwrap())
        .with("e1=http", &format!("{}=http", back.member(0).name()))
        .with("http://10.0.1.1:2380", peer)
        .with("from-cfgstore", back.token());
    host.run("back");
    let mut back = back;
    start_all(&mut back);
    for revision in ["5", "11", "12"] {
        assert_eq!(
            everything(&back, revision),
            everything(&cluster, revision),
            "at {revision}"
        );
    }
}

/// Keys are copied from a running etcd, then from a file.
#[test]
fn keys_are_copied_into_a_running_cluster() {
    let etcd = Cluster::start(1, Kind::Etcd);
    let lease = fill(&etcd);
    let cluster = Cluster::start(1, Kind::Cfgstored);
    let host = Host::of(&cluster).with("http://etcd.example:2379", etcd.member(0).client_url());
    let output = host.run("migrate");
    assert!(
        output.contains("would copy 2 keys and 1 leases") && output.contains("\ncopied 2 keys and 1 leases"),
        "{output}"
    );
    assert_eq!(
        cluster.etcdctl(&["get", "--prefix", ""]),
        etcd.etcdctl(&["get", "--prefix", ""])
    );
    assert!(
        cluster
            .etcdctl(&["lease", "timetolive", &lease, "--keys"])
            .contains("[app/leased]")
    );

    host.run("save");
    cluster.etcdctl(&["del", "app/often"]);
    let output = host.run("migrate-file");
    assert!(output.starts_with("copied 1 keys"), "{output}");
    assert_eq!(
        cluster.etcdctl(&["get", "--prefix", ""]),
        etcd.etcdctl(&["get", "--prefix", ""])
    );
}

fn copy(from: &Host, to: &Host, name: &str) {
    std::fs::copy(from.directory.path().join(name), to.directory.path().join(name)).unwrap();
}
