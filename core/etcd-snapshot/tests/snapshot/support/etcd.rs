//! The commands of etcdctl that concern snapshots.

use std::path::{Path, PathBuf};

use cfgstore_test_support::{Etcd, etcdctl};

/// Returns the hash of all records up to `revision`, where 0 means the current one.
pub fn hash_kv(etcd: &Etcd, revision: i64) -> serde_json::Value {
    let response = etcd.ctl(&["endpoint", "hashkv", "--rev", &revision.to_string(), "-w", "json"]);
    let response: serde_json::Value = serde_json::from_str(&response).unwrap();
    response[0]["HashKV"]["hash"].clone()
}

pub fn save(etcd: &Etcd, directory: &Path) -> PathBuf {
    let path = directory.join("etcd.db");
    etcd.ctl(&["snapshot", "save", path.to_str().unwrap()]);
    path
}

/// Returns the output of `etcdctl snapshot status`.
pub fn status(snapshot: &Path) -> serde_json::Value {
    serde_json::from_str(&etcdctl(&[
        "snapshot",
        "status",
        "-w",
        "json",
        snapshot.to_str().unwrap(),
    ]))
    .unwrap()
}
