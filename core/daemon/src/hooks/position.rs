//! Saves a hook's position in the data directory: the revision up to which it has processed all changes.

use std::io;
use std::path::{Path, PathBuf};

use cfgstore_client::StoreRevision;
use serde_json::{Value, json};

use super::Hook;

/// Returns the path of a hook's file. The name is a hash of the prefix and the command, so a modified hook
/// counts as new.
pub(super) fn path(data_dir: &Path, hook: &Hook) -> PathBuf {
    let mut bytes = hook.prefix.clone().into_bytes();
    for part in &hook.command {
        bytes.push(0);
        bytes.extend(part.as_bytes());
    }
    data_dir
        .join(cfgstore_os::data_dir::HOOKS)
        .join(format!("{:016x}.json", cfgstore_common::fnv1a(&bytes)))
}

/// Reads a position. `NotFound` means that the hook is new. After any other error, its progress is unknown.
pub(super) fn load(path: &Path) -> io::Result<StoreRevision> {
    let json: Value = serde_json::from_slice(&std::fs::read(path)?)?;
    match (json["cluster_id"].as_u64(), json["revision"].as_i64()) {
        (Some(cluster_id), Some(revision)) => Ok(StoreRevision { cluster_id, revision }),
        _ => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            "the file contains no position",
        )),
    }
}

/// Saves a position. If this fails, the changes are delivered again after a restart.
pub(super) async fn save(path: &Path, position: &StoreRevision) {
    let text = json!({ "cluster_id": position.cluster_id, "revision": position.revision }).to_string();
    let target = path.to_owned();
    // The thread of the runtime must not wait for the disk.
    let saved = tokio::task::spawn_blocking(move || write_durably(&target, &text)).await;
    if let Err(error) = saved.unwrap_or_else(|error| Err(error.into())) {
        tracing::warn!(target: "cfgstore_server::hooks::position", path = %path.display(), %error, "on-change: the position could not be saved");
    }
}

/// Replaces the file atomically. If a power loss removed it, the hook would be treated as new.
fn write_durably(path: &Path, text: &str) -> io::Result<()> {
    cfgstore_os::create_dirs(path.parent().unwrap_or(path), 0o700)?;
    cfgstore_os::replace_file(path, text.as_bytes(), 0o666)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn each_hook_has_a_position_that_is_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let file = |text: &str| path(dir.path(), &Hook::parse(text, Duration::ZERO).unwrap());
        let (one, other) = (file("a=x y"), file("a=x"));
        assert_ne!(one, other);
        let refused = |path: &Path| load(path).unwrap_err().kind();
        assert_eq!(refused(&one), io::ErrorKind::NotFound);
        let position = StoreRevision {
            cluster_id: u64::MAX,
            revision: 7,
        };
        save(&one, &position).await;
        assert_eq!(load(&one).unwrap(), position);
        assert_eq!(refused(&other), io::ErrorKind::NotFound);
        for text in ["", "{", "{}"] {
            std::fs::write(&one, text).unwrap();
            assert_ne!(refused(&one), io::ErrorKind::NotFound, "{text:?}");
        }
    }
}
