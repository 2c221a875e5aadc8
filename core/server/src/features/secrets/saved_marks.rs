//! Marks each file of master keys that a saved recovery key covers.
//!
//! A package's purge runs without a server, and keeps the data directory if one of those files has no mark. A new key
//! is a new file, so a crash or a full disk can only lose a mark, and never leave a wrong one.

use std::io;
use std::path::Path;
use std::sync::Arc;

use cfgstore_client::seal::master::{CHECKS_KEY, MasterKeys};
use cfgstore_os::data_dir::{MASTER_KEYS, SAVED_MASTER_KEYS, set_marker_file};

use crate::context::Context;
use crate::secrets::{SAVED_CHECK_KEY, current_master_key_check, key_record_value};

pub(super) async fn keep_marking(ctx: Arc<Context>) {
    let mut changes = ctx.secrets.changes.subscribe();
    changes.mark_changed();
    while changes.changed().await.is_ok() {
        let state = ctx.member.state();
        let current = current_master_key_check(&state);
        if current.is_empty() || key_record_value(&state, SAVED_CHECK_KEY) != current {
            continue;
        }

        let checks = key_record_value(&state, CHECKS_KEY).to_vec();
        let data_dir = ctx.config.data_dir.clone();
        let _ = tokio::task::spawn_blocking(move || mark_files(&data_dir, &checks)).await;
    }
}

/// Marks the files that have no other keys than those of these checks.
fn mark_files(data_dir: &Path, checks: &[u8]) -> io::Result<()> {
    let marks = data_dir.join(SAVED_MASTER_KEYS);
    for file in data_dir.join(MASTER_KEYS).read_dir()?.flatten() {
        if MasterKeys::read(&file.path()).is_ok_and(|keys| keys.except(checks).is_empty()) {
            cfgstore_os::create_dirs(&marks, 0o700)?;
            set_marker_file(&marks.join(file.file_name()), true);
        }
    }
    Ok(())
}
