//! Writes the small files in which an agent, the server of a host without a store, saves information from the cluster's
//! members for its next start.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Durably replaces the content of a file. After a failure, the old content does not remain.
pub(super) fn replace(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)?;

    // Overwrite first and truncate afterwards. Truncating first would free the file's block, which another program
    // could take on a full disk. After a failed write, the file is emptied before the error is returned.
    let written = file.write_all(content);
    let length = if written.is_ok() { content.len() as u64 } else { 0 };
    file.set_len(length)?;
    written?;

    file.sync_all()?;
    let directory = File::open(path.with_file_name("."))?;
    directory.sync_all()
}
