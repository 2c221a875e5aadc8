//! Runs Debian's etcd and etcdctl. The server is killed on drop.

#[path = "../../../../../tests/src/etcd_command.rs"]
mod etcd_command;

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

const START_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Etcd {
    child: Child,
    pub endpoint: String,
    _directory: Option<TempDir>,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().port()
}

impl Etcd {
    pub fn start() -> Etcd {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("etcd");
        Etcd::start_on(&data, Some(directory), &format!("http://127.0.0.1:{}", port()))
    }

    /// Restores a snapshot with `etcdctl snapshot restore` and starts etcd on the result.
    pub fn restored(snapshot: &Path) -> Etcd {
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("etcd");
        let peer = format!("http://127.0.0.1:{}", port());
        let restored = Command::new("etcdctl")
            .env("ETCDCTL_API", "3")
            .args(["snapshot", "restore"])
            .arg(snapshot)
            .args(["--name", "m", "--initial-cluster", &format!("m={peer}")])
            .args(["--initial-advertise-peer-urls", &peer, "--data-dir"])
            .arg(&data)
            .output()
            .unwrap();
        assert!(restored.status.success(), "{restored:?}");
        Etcd::start_on(&data, Some(directory), &peer)
    }

    fn start_on(data: &Path, directory: Option<TempDir>, peer: &str) -> Etcd {
        let endpoint = format!("http://127.0.0.1:{}", port());
        let child = etcd_command::etcd_command(data, &endpoint, peer)
            .args(["--max-txn-ops", "10000"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("these tests need Debian's etcd-server");
        let etcd = Etcd {
            child,
            endpoint,
            _directory: directory,
        };
        let deadline = Instant::now() + START_TIMEOUT;
        // etcd serves clients only after its election. This call also works with authentication enabled.
        while !etcd.try_ctl(&["endpoint", "status"]).0 {
            assert!(Instant::now() < deadline, "etcd does not serve");
            std::thread::sleep(Duration::from_millis(20));
        }
        etcd
    }

    /// Runs etcdctl, and returns whether it succeeded and its output.
    pub fn try_ctl(&self, arguments: &[&str]) -> (bool, String) {
        let output = Command::new("etcdctl")
            .env("ETCDCTL_API", "3")
            .args(["--endpoints", &self.endpoint])
            .args(arguments)
            .output()
            .unwrap();
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    }

    /// Runs etcdctl and returns its output.
    pub fn ctl(&self, arguments: &[&str]) -> String {
        let (success, output) = self.try_ctl(arguments);
        assert!(success, "etcdctl {arguments:?}: {output}");
        output
    }

    /// Returns the hash of all records up to `revision`, where 0 means the current one.
    pub fn hash_kv(&self, revision: i64) -> serde_json::Value {
        let revision = revision.to_string();
        let response = self.ctl(&["endpoint", "hashkv", "--rev", &revision, "-w", "json"]);
        let response: serde_json::Value = serde_json::from_str(&response).unwrap();
        response[0]["HashKV"]["hash"].clone()
    }

    pub fn save(&self, directory: &Path) -> PathBuf {
        let path = directory.join("etcd.db");
        self.ctl(&["snapshot", "save", path.to_str().unwrap()]);
        path
    }
}

/// Returns the output of `etcdctl snapshot status`.
pub fn status(snapshot: &Path) -> serde_json::Value {
    let output = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args(["snapshot", "status", "-w", "json"])
        .arg(snapshot)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}
