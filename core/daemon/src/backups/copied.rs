//! Remembers the newest revision that a backup on another machine has. A backup counts once the command of
//! `--on-backup` has succeeded for it, or somebody has run `cfgctl backup confirm-copy`.

use std::io;
use std::path::Path;

use cfgstore_os::data_dir::COPIED_BACKUP;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;

/// The content of the file [`COPIED_BACKUP`], as JSON.
#[derive(Serialize, Deserialize)]
struct CopiedBackup {
    version: u32,
    /// The cluster id, in hexadecimal. The file may outlast its store in a directory that was partly emptied.
    store: String,
    revision: i64,
}

/// Returns the revision, or 0 if no backup of this store is known to have left.
pub(super) fn load(data_dir: &Path, store: &str) -> i64 {
    let content = std::fs::read(data_dir.join(COPIED_BACKUP)).unwrap_or_default();
    match serde_json::from_slice::<CopiedBackup>(&content) {
        Ok(copied) if copied.version == VERSION && copied.store == store => copied.revision,
        _ => 0,
    }
}

pub(super) fn save(data_dir: &Path, store: String, revision: i64) -> io::Result<()> {
    let copied = CopiedBackup {
        version: VERSION,
        store,
        revision,
    };
    cfgstore_os::replace_file(
        &data_dir.join(COPIED_BACKUP),
        &serde_json::to_vec(&copied)?,
        0o600,
    )
}
