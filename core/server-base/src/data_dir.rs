//! Creates the data directory with restrictive permissions and locks it while the server runs.

use std::fs::{DirBuilder, File, Metadata, OpenOptions};
use std::io::{Read, Seek, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, Instant};

use cfgstore_client::host::HostPaths;
use cfgstore_client::trust;
use cfgstore_os::data_dir::{OLD_LOG, WAL, read_host_role};

use crate::placed::TrackedFile;
use crate::start_error::StartError;

/// An existing directory keeps its mode, with which an administrator can admit the server's group.
const DIR_MODE: u32 = 0o700;

/// How long a start waits for a server that has lost its lock file to notice that and exit.
const PREDECESSOR_EXIT: Duration = Duration::from_secs(3);

/// Subdirectories that identify the data directories of other stores.
const OTHER_STORES: [(&str, &str); 3] = [("member", "etcd"), ("version-2", "ZooKeeper"), ("serf", "Consul")];

/// An exclusive lock on a data directory, released on drop.
#[derive(Debug)]
pub struct DataDirLock {
    file: File,
    /// See [`lock_directory`].
    directory: Option<File>,
    /// The lock excludes other servers only while its file stays in place.
    pub placed: TrackedFile,
}

impl Drop for DataDirLock {
    fn drop(&mut self) {
        self.directory.iter().for_each(cfgstore_os::unlock);
        cfgstore_os::unlock(&self.file);
    }
}

/// Creates the directory and its parents if needed, and locks it.
pub(crate) fn open(paths: &HostPaths) -> Result<DataDirLock, StartError> {
    let data_dir = paths.data_dir();
    check_content(data_dir)?;
    DirBuilder::new()
        .recursive(true)
        .mode(DIR_MODE)
        .create(data_dir)
        .map_err(|error| StartError::io("create the data directory", data_dir, error))?;
    trust::check(data_dir).map_err(StartError::Untrusted)?;
    let lock = lock(&paths.lock(), data_dir)?;
    check_user(paths)?;
    make_private(paths)?;
    Ok(lock)
}

/// Keeps root from leaving files in a store that another user's clients start, because that user could not open
/// them. A foreign directory alone is only worth a warning: it is usual for the volume of a container.
fn check_user(paths: &HostPaths) -> Result<(), StartError> {
    let owner = paths.data_dir().metadata().map_or(0, |found| found.uid());
    if owner == 0 || !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let reason = format!(
        "{} belongs to user {owner}, who cannot open the files that root creates: run cfgstored as that user",
        paths.data_dir().display()
    );
    if paths.autostart_lock().exists() {
        return Err(StartError::config("--data-dir", reason));
    }
    tracing::warn!("{reason}");
    Ok(())
}

/// Closes the files that earlier releases left readable for the group, which may include users with a rule.
fn make_private(paths: &HostPaths) -> Result<(), StartError> {
    for path in [
        paths.last_copy(),
        paths.log(),
        paths.data_dir().join(OLD_LOG),
        paths.lock(),
    ] {
        let is_own_file =
            |found: Metadata| found.is_file() && found.uid() == cfgstore_os::effective_user_id();
        if path.symlink_metadata().is_ok_and(is_own_file) {
            std::fs::set_permissions(&path, PermissionsExt::from_mode(0o600))
                .map_err(|error| StartError::io("change the mode of", &path, error))?;
        }
    }
    Ok(())
}

/// Rejects a path that is not a directory or that contains another store's data. Serving an empty store there
/// would look like data loss.
pub fn check_content(data_dir: &Path) -> Result<(), StartError> {
    if std::fs::metadata(data_dir).is_ok_and(|found| !found.is_dir()) {
        return Err(StartError::NotADirectory(data_dir.to_path_buf()));
    }
    let other = OTHER_STORES
        .into_iter()
        .find(|(name, _)| data_dir.join(name).is_dir());
    let Some((_, program)) = other else {
        return Ok(());
    };
    if read_host_role(data_dir).has_store {
        // The directory also contains a member, which must remain usable.
        tracing::warn!(data_dir = %data_dir.display(), program, "the data directory also holds another program's data, which is not served");
        return Ok(());
    }
    Err(StartError::OtherStore {
        data_dir: data_dir.to_path_buf(),
        program,
    })
}

/// Refuses to create a member above the directory of another, as after a restore into a subdirectory. It would
/// serve an empty store without authentication.
pub fn check_no_member_below(data_dir: &Path) -> Result<(), StartError> {
    let is_member = |dir: &Path| read_host_role(dir).has_store && dir.join(WAL).is_dir();
    let entries = data_dir.read_dir().into_iter().flatten().flatten();
    let Some(below) = entries.map(|entry| entry.path()).find(|dir| is_member(dir)) else {
        return Ok(());
    };
    if is_member(data_dir) {
        tracing::warn!(directory = %below.display(), "a subdirectory holds the data of another member, which is not served");
        return Ok(());
    }
    Err(StartError::config(
        "--data-dir",
        format!(
            "{dir} holds no store, but its subdirectory {below} does: move the contents of that up into {dir}, or \
             name it as the data directory. For an empty store, choose another directory",
            dir = data_dir.display(),
            below = below.display()
        ),
    ))
}

fn lock(path: &Path, data_dir: &Path) -> Result<DataDirLock, StartError> {
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .open(path)
        .map_err(|error| StartError::io("write the lock file", path, error))?;
    if !cfgstore_os::try_lock(&file).map_err(|error| StartError::io("lock", path, error))? {
        return Err(StartError::InUse {
            data_dir: data_dir.to_path_buf(),
            pid: holder(&file),
        });
    }
    let directory = lock_directory(data_dir)?;
    let found = file
        .metadata()
        .map_err(|error| StartError::io("lock", path, error))?;
    let placed = TrackedFile::of(path.to_path_buf(), &found);
    // The pid is used only in the error message of a second process.
    let written = file
        .set_len(0)
        .and_then(|()| file.rewind())
        .and_then(|()| writeln!(file, "{}", std::process::id()));
    match written {
        // A full disk must not prevent the store from serving its existing data.
        Err(error) if !cfgstore_os::is_out_of_space(&error) => {
            Err(StartError::io("write the lock file", path, error))
        }
        _ => Ok(DataDirLock {
            file,
            directory,
            placed,
        }),
    }
}

/// Locks the directory itself. A server whose lock file was removed then cannot write into the log of a
/// successor, even if it is paused and has noticed nothing. Returns `None` on a file system without such locks.
fn lock_directory(data_dir: &Path) -> Result<Option<File>, StartError> {
    let Ok(directory) = File::open(data_dir) else {
        return Ok(None);
    };
    let deadline = Instant::now() + PREDECESSOR_EXIT;
    loop {
        match cfgstore_os::try_lock(&directory) {
            Ok(false) => {}
            locked => return Ok(locked.is_ok().then_some(directory)),
        }
        if Instant::now() >= deadline {
            return Err(StartError::config(
                "--data-dir",
                format!(
                    "{dir} is still used by a server whose lock file was removed: find its process with `lslocks`, \
                     and end it",
                    dir = data_dir.display()
                ),
            ));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

fn holder(file: &File) -> Option<u32> {
    let mut text = String::new();
    file.take(32).read_to_string(&mut text).ok()?;
    text.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_is_private_and_locked_exclusively() {
        let temp = tempfile::tempdir().unwrap();
        let paths = HostPaths::new(temp.path().join("a/b"));
        let first = open(&paths).unwrap();
        let mode = std::fs::metadata(paths.data_dir()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o700);

        let second = open(&paths).unwrap_err();
        match &second {
            StartError::InUse { pid, .. } => assert_eq!(*pid, Some(std::process::id())),
            other => panic!("{other}"),
        }
        assert!(
            second
                .to_string()
                .contains(&format!("process {}", std::process::id())),
            "{second}"
        );
        drop(first);
        open(&paths).unwrap();
    }

    #[test]
    fn a_file_instead_of_the_directory_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("file");
        std::fs::write(&file, b"").unwrap();
        let error = open(&HostPaths::new(&file)).unwrap_err().to_string();
        assert!(
            error.contains(&file.display().to_string()) && error.contains("is not a directory"),
            "{error}"
        );
    }

    #[test]
    fn the_data_directory_of_another_store_is_refused_and_left_alone() {
        for (content, program, advice) in [
            ("member/snap", "etcd", "member/snap/db"),
            ("version-2", "ZooKeeper", "another directory"),
            ("serf", "Consul", "another directory"),
        ] {
            let temp = tempfile::tempdir().unwrap();
            std::fs::create_dir_all(temp.path().join(content)).unwrap();
            let error = open(&HostPaths::new(temp.path())).unwrap_err().to_string();
            assert!(error.contains(program) && error.contains(advice), "{error}");
            assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 1);

            // An existing member in the same directory still starts.
            std::fs::write(temp.path().join(cfgstore_os::data_dir::IDENTITY), b"").unwrap();
            open(&HostPaths::new(temp.path())).unwrap();
        }
    }
}
