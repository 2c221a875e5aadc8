//! Removes abandoned mirrors. When a data directory is deleted, its mirror would otherwise use memory until
//! the next boot.

use std::fs::{File, Metadata, OpenOptions};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use crate::ReadError;
use crate::control::{CONTROL_NAME, Control};
use crate::directory::{DIR_PREFIX, LOCK_NAME, remove_our_files};
use crate::sys::LockedFile;
use crate::trust;

/// A directory without a control page is assumed to be under construction until it reaches this age.
const MAX_SETUP_TIME: Duration = Duration::from_secs(60);

/// Removes this user's abandoned mirrors under `root`. Directories that cannot be read or locked are skipped.
pub(crate) fn remove_abandoned(root: &Path) {
    let Ok(entries) = std::fs::read_dir(root) else {
        return;
    };
    for entry in entries.flatten() {
        if !entry
            .file_name()
            .to_str()
            .is_some_and(|name| name.starts_with(DIR_PREFIX))
        {
            continue;
        }
        let path = entry.path();
        let Ok(metadata) = std::fs::symlink_metadata(&path) else {
            continue;
        };
        if metadata.is_dir() && metadata.uid() == cfgstore_os::effective_user_id() {
            remove_if_abandoned(&path, &metadata);
        }
    }
}

fn remove_if_abandoned(dir: &Path, metadata: &Metadata) {
    // Look without the lock first. Holding it even for a moment could refuse the mirror's restarting publisher.
    if matches!(Page::of(dir, metadata), Page::Kept) {
        return;
    }
    if let Some(candidate) = Candidate::inspect(dir) {
        remove_unless_used(dir, metadata, &candidate);
    }
}

/// The state of a directory that no publisher has locked.
struct Candidate {
    /// Whether the control page existed before the lock file was checked. A publisher creates the lock file
    /// first. If that was missing, a page that appears later belongs to a live publisher, while an earlier
    /// one is left over from an interrupted removal.
    had_page: bool,
    /// Keeps publishers out during the removal. `None` if there was no lock file.
    lock: Option<LockedFile>,
}

impl Candidate {
    /// Returns `None` if the directory may be in use.
    fn inspect(dir: &Path) -> Option<Candidate> {
        let had_page = dir.join(CONTROL_NAME).symlink_metadata().is_ok();
        let lock: std::io::Result<File> = OpenOptions::new()
            .read(true)
            .write(true)
            .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
            .open(dir.join(LOCK_NAME));
        let lock = match lock {
            Ok(lock) => Some(LockedFile::try_lock(lock).ok()?.ok()?),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(_) => return None,
        };
        Some(Candidate { had_page, lock })
    }
}

fn remove_unless_used(dir: &Path, metadata: &Metadata, candidate: &Candidate) {
    let old = || {
        let modified = metadata.modified().ok();
        modified
            .and_then(|at| at.elapsed().ok())
            .is_some_and(|age| age > MAX_SETUP_TIME)
    };
    match Page::of(dir, metadata) {
        Page::Unlinked(control) if candidate.lock.is_some() || candidate.had_page => {
            control.retire();
            remove_our_files(dir);
        }
        Page::Missing if old() => remove_our_files(dir),
        _ => {}
    }
}

/// What the control page says about a directory.
enum Page {
    /// The link for which the mirror was created no longer leads to it.
    Unlinked(Control),
    Missing,
    /// The mirror has its link, or its page is unreadable, for example because it has another version.
    Kept,
}

impl Page {
    fn of(dir: &Path, metadata: &Metadata) -> Page {
        let path = dir.join(CONTROL_NAME);
        let (file, metadata) = match trust::open_file_writable(&path, metadata.uid()) {
            Ok(opened) => opened,
            Err(ReadError::NotFound { .. }) => return Page::Missing,
            Err(_) => return Page::Kept,
        };
        let is_unlinked = |control: &Control| {
            let home = control.fixed.home.as_deref();
            home.is_some_and(|home| matches!(control.is_at(home), Ok(false)))
        };
        let control = Control::map(&file, &metadata, true, &path).ok();
        control.filter(is_unlinked).map_or(Page::Kept, Page::Unlinked)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Location, Publisher, PublisherOptions};

    /// Returns a publisher whose directory has no link yet, with the directory's path and metadata.
    fn new_dir(root: &Path) -> (Publisher, std::path::PathBuf, Metadata) {
        let link = root.join("link");
        let location = Location::Linked {
            link: link.clone(),
            root: root.to_path_buf(),
        };
        let publisher = Publisher::open(PublisherOptions {
            location,
            ..PublisherOptions::linked("")
        })
        .unwrap();
        std::fs::remove_file(link).unwrap();
        let dir = publisher.dir().to_path_buf();
        let metadata = dir.metadata().unwrap();
        (publisher, dir, metadata)
    }

    /// The sweep checks for the lock file just before the publisher creates it.
    #[test]
    fn a_publisher_that_starts_during_the_sweep_keeps_its_directory() {
        let root = tempfile::tempdir().unwrap();
        let empty = tempfile::tempdir().unwrap();
        let before = Candidate::inspect(empty.path()).unwrap();
        let (_publisher, dir, metadata) = new_dir(root.path());
        remove_unless_used(&dir, &metadata, &before);
        assert!(dir.join(CONTROL_NAME).exists());
    }

    #[test]
    fn a_sweep_never_refuses_a_restarting_publisher() {
        let root = tempfile::tempdir().unwrap();
        let open = || {
            Publisher::open(PublisherOptions {
                location: Location::Linked {
                    link: root.path().join("link"),
                    root: root.path().to_path_buf(),
                },
                ..PublisherOptions::linked("")
            })
        };
        drop(open().unwrap());
        std::thread::scope(|scope| {
            let restarts = scope.spawn(|| (0..300).for_each(|_| drop(open().unwrap())));
            while !restarts.is_finished() {
                remove_abandoned(root.path());
            }
        });
    }

    #[test]
    fn an_interrupted_removal_is_completed() {
        let root = tempfile::tempdir().unwrap();
        let (publisher, dir, metadata) = new_dir(root.path());
        drop(publisher);
        std::fs::remove_file(dir.join(LOCK_NAME)).unwrap();
        remove_if_abandoned(&dir, &metadata);
        assert!(!dir.exists());
    }
}
