//! Removes large files without stalling the log.
//!
//! A file system frees, and may discard, all blocks of a removed file at once, and the syncs of other files
//! wait for that. The file is therefore shortened in steps after its name is gone.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

const STEP_BYTES: u64 = 1 << 20;
/// The libc crate does not define this command of `fcntl` for all targets.
const F_SETSIG: libc::c_int = 10;

/// Removes a file's name. Other names and open descriptors keep the whole content.
pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    let is_large = fs::symlink_metadata(path)?.len() > STEP_BYTES;
    let file = is_large.then(|| OpenOptions::new().write(true).open(path));
    fs::remove_file(path)?;
    if let (Some(Ok(file)), Some(dir)) = (file, path.parent()) {
        // After an error, closing the file frees the rest.
        let _ = shorten_if_unused(&file, dir);
    }
    Ok(())
}

fn shorten_if_unused(file: &File, dir: &Path) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 || !is_only_descriptor(file) {
        return Ok(());
    }
    // A power loss must not bring back the name with a part of the content.
    File::open(dir)?.sync_all()?;
    let steps = metadata.len().div_ceil(STEP_BYTES);
    (0..steps)
        .rev()
        .try_for_each(|step| file.set_len(step * STEP_BYTES))
}

/// Returns whether the file is certainly not open elsewhere, for example in a transfer or a backup program.
/// Linux grants a write lease only then.
fn is_only_descriptor(file: &File) -> bool {
    // SAFETY: these commands take only integers, and the descriptor stays open while `file` is borrowed.
    let set = |command, value: libc::c_int| unsafe { libc::fcntl(file.as_raw_fd(), command, value) == 0 };
    // A concurrent `open` signals the holder of the lease. Unlike the default signal, SIGURG is harmless.
    set(F_SETSIG, libc::SIGURG)
        && set(libc::F_SETLEASE, libc::F_WRLCK)
        && set(libc::F_SETLEASE, libc::F_UNLCK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_without_names_and_readers_is_shortened() {
        let dir = tempfile::tempdir().unwrap();
        let (path, link) = (dir.path().join("file"), dir.path().join("link"));
        let len = 2 * STEP_BYTES + 1;
        File::create(&path).unwrap().set_len(len).unwrap();
        fs::hard_link(&path, &link).unwrap();
        remove_file(&path).unwrap();
        let reader = OpenOptions::new().read(true).write(true).open(&link).unwrap();
        remove_file(&link).unwrap();
        assert!(!path.exists() && !link.exists());
        assert_eq!(reader.metadata().unwrap().len(), len);
        // A process that another test starts holds copies of the closed descriptors for a moment.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(30);
        while reader.metadata().unwrap().len() > 0 {
            assert!(std::time::Instant::now() < deadline);
            shorten_if_unused(&reader, dir.path()).unwrap();
        }
    }
}
