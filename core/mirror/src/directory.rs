//! Creates or takes over a mirror's directory, locks it and cleans up after a crashed publisher.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::control::{CONTROL_NAME, Control, FileId, Fixed};
use crate::recent::is_copy_name;
use crate::sys::{self, LockedFile};
use crate::trust::{self, Directory};
use crate::{Location, PublishError, PublisherOptions, ReadError, acl, journal, releases, workers};

pub(crate) const LOCK_NAME: &str = "lock";
/// Temporary name of a generation file while it is written.
pub(crate) const NEXT_NAME: &str = "next.tmp";
const CONTROL_NEW_NAME: &str = "control.tmp";
const SNAPSHOT_SUFFIX: &str = ".snap";
pub(crate) const DIR_PREFIX: &str = "cfgstore-";
const MAX_NEW_DIR_ATTEMPTS: u32 = 8;
/// The type that `statfs` reports for a tmpfs.
pub(crate) const TMPFS: u32 = 0x0102_1994;

/// A directory that only this process publishes to.
#[derive(Debug)]
pub(crate) struct Claimed {
    pub directory: Directory,
    /// The path that readers open: the link if there is one, otherwise the directory.
    pub public_path: PathBuf,
    pub control: Control,
    /// Held for its `flock`.
    _lock: LockedFile,
}

/// Opens and locks the mirror's directory, creating it if necessary.
pub(crate) fn claim(options: &PublisherOptions) -> Result<Claimed, PublishError> {
    match &options.location {
        Location::Directory(dir) => {
            create_dir(dir, options)?;
            claim_dir(dir, dir, None, options)
        }
        Location::Linked { link, root } => claim_linked(link, root, options),
    }
}

fn claim_linked(link: &Path, root: &Path, options: &PublisherOptions) -> Result<Claimed, PublishError> {
    let home = std::path::absolute(link).map_err(|error| PublishError::io(link, "resolve", error))?;
    match std::fs::symlink_metadata(link) {
        // An administrator may put a real directory, or a mount, where the link would be.
        Ok(metadata) if metadata.is_dir() => return claim_dir(link, link, None, options),
        Ok(metadata) if !metadata.is_symlink() => {
            return Err(unusable(link, "it is neither a directory nor a symbolic link"));
        }
        Ok(_) if belongs_to_another_link(link) => {}
        Ok(_) => match claim_dir(link, link, Some(&home), options) {
            Ok(claimed) => return Ok(claimed),
            // The target vanished in a reboot or belongs to another user. Create a new directory instead.
            Err(PublishError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
            Err(
                PublishError::Unusable { .. } | PublishError::NotAMirror { .. } | PublishError::Denied { .. },
            ) => {}
            Err(other) => return Err(other),
        },
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(PublishError::io(link, "stat", error)),
    }
    crate::sweep::remove_abandoned(root);
    let claimed = new_dir(link, root, &home, options)?;
    point_link(link, &claimed.directory.path)?;
    Ok(claimed)
}

/// Returns whether `link` points to a mirror that was created for another link. This happens when a data
/// directory is copied.
fn belongs_to_another_link(link: &Path) -> bool {
    let path = link.join(CONTROL_NAME);
    let control = trust::open_file(&path, None)
        .and_then(|(file, metadata)| Control::map(&file, &metadata, false, &path));
    let id = |link: &Path| std::fs::symlink_metadata(link).ok().map(|link| FileId::of(&link));
    // Compare file ids, because several paths can lead to the same link. An unreadable page counts as ours.
    control
        .ok()
        .and_then(|control| control.fixed.home)
        .is_some_and(|home| id(&home) != id(link))
}

fn new_dir(
    link: &Path,
    root: &Path,
    home: &Path,
    options: &PublisherOptions,
) -> Result<Claimed, PublishError> {
    for _ in 0..MAX_NEW_DIR_ATTEMPTS {
        let id = sys::random_u64().map_err(|error| PublishError::io(root, "generate a name in", error))?;
        let dir = root.join(format!("{DIR_PREFIX}{id:016x}"));
        match DirBuilder::new().mode(0o700).create(&dir) {
            Ok(()) => {}
            Err(error) if error.kind() == ErrorKind::AlreadyExists => continue,
            Err(error) => return Err(PublishError::io(&dir, "create the directory", error)),
        }
        match claim_dir(&dir, link, Some(home), options) {
            // Another publisher's sweep locked the new directory first.
            Err(PublishError::Locked { .. }) => continue,
            Err(other) => {
                // No link points to the directory yet, so it has no readers.
                remove_our_files(&dir);
                return Err(other);
            }
            Ok(claimed) => return Ok(claimed),
        }
    }
    Err(unusable(root, "no new directory could be created in it"))
}

/// Replaces the link atomically, so that readers see either the old or the new directory.
fn point_link(link: &Path, dir: &Path) -> Result<(), PublishError> {
    let mut temporary = link.as_os_str().to_os_string();
    temporary.push(".tmp");
    let temporary = PathBuf::from(temporary);
    remove_if_exists(&temporary)?;
    std::os::unix::fs::symlink(dir, &temporary)
        .and_then(|()| std::fs::rename(&temporary, link))
        .map_err(|error| PublishError::io(link, "set the link", error))
}

fn create_dir(dir: &Path, options: &PublisherOptions) -> Result<(), PublishError> {
    match DirBuilder::new().mode(options.dir_mode & 0o777).create(dir) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(PublishError::io(dir, "create the directory", error))
        }
        _ => Ok(()),
    }
}

fn unusable(path: &Path, why: &'static str) -> PublishError {
    PublishError::Unusable {
        path: path.to_path_buf(),
        why,
    }
}

pub(crate) fn remove_if_exists(path: &Path) -> Result<(), PublishError> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(PublishError::io(path, "remove", error)),
        _ => Ok(()),
    }
}

/// Locks the existing directory `dir`, sets its permissions, and opens or replaces its control page.
fn claim_dir(
    dir: &Path,
    public_path: &Path,
    home: Option<&Path>,
    options: &PublisherOptions,
) -> Result<Claimed, PublishError> {
    let fail = |error| PublishError::io(dir, "stat", error);
    let path = std::fs::canonicalize(dir).map_err(fail)?;
    let directory = File::open(&path).map_err(fail)?;
    let metadata = directory.metadata().map_err(fail)?;
    if !metadata.is_dir() {
        return Err(unusable(&path, "it is not a directory"));
    }
    if metadata.uid() != cfgstore_os::effective_user_id() {
        return Err(unusable(&path, "it belongs to another user"));
    }
    check_contents(&path)?;
    let lock = lock_dir(&path)?;
    match options.reader {
        // Setting the mode first would exclude the reader for a moment at every restart.
        Some(reader) => acl::set(&path, options.dir_mode, reader, acl::READ | acl::SEARCH)
            .map_err(|error| PublishError::io(&path, "set the access control list of", error))?,
        None => set_permissions(&directory, &path, options.dir_mode, options.gid)?,
    }
    // Remove temporary files of a crashed publisher.
    remove_if_exists(&path.join(NEXT_NAME))?;
    remove_if_exists(&path.join(CONTROL_NEW_NAME))?;
    remove_copies(&path);
    let control_path = path.join(CONTROL_NAME);
    let owner = metadata.uid();
    let directory = Directory { path, owner };
    let control = match open_control(&control_path, owner, options) {
        Ok(control) => control,
        Err(ReadError::NotFound { .. }) => new_control(&directory, home, options)?,
        Err(
            ReadError::Foreign { .. }
            | ReadError::OtherVersion { .. }
            | ReadError::Truncated { .. }
            | ReadError::Damaged { .. }
            | ReadError::Untrusted { .. },
        ) => {
            let old = trust::open_file_writable(&control_path, owner);
            let old = old
                .ok()
                .and_then(|(file, metadata)| Control::map_to_retire(&file, &metadata));
            let control = new_control(&directory, home, options)?;
            // Retire the old page last, so that its readers find the new one when they reopen.
            if let Some(old) = old {
                old.retire();
            }
            control
        }
        Err(other) => return Err(other.into()),
    };
    Ok(Claimed {
        directory,
        public_path: public_path.to_path_buf(),
        control,
        _lock: lock,
    })
}

/// Rejects a directory that has unrelated files and no control page.
fn check_contents(path: &Path) -> Result<(), PublishError> {
    let mut only_ours = true;
    for entry in std::fs::read_dir(path).map_err(|error| PublishError::io(path, "list", error))? {
        let name = entry
            .map_err(|error| PublishError::io(path, "list", error))?
            .file_name();
        if name == CONTROL_NAME {
            return Ok(());
        }
        only_ours &= name.to_str().is_some_and(is_our_name);
    }
    if only_ours {
        Ok(())
    } else {
        Err(PublishError::NotAMirror {
            path: path.to_path_buf(),
        })
    }
}

fn is_our_name(name: &str) -> bool {
    [
        CONTROL_NAME,
        CONTROL_NEW_NAME,
        crate::keys::KEYS_NAME,
        LOCK_NAME,
        NEXT_NAME,
        crate::notes::PAGE_NAME,
        releases::PAGE_NAME,
        releases::RESPONSES_NAME,
    ]
    .contains(&name)
        || workers::is_page_name(name)
        || generation_of_name(name).is_some()
        || is_copy_name(name)
}

fn generation_of_name(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SNAPSHOT_SUFFIX)?;
    let generation = digits.parse().ok()?;
    // Accept only the canonical form, without a sign or leading zeros.
    (format!("{generation}") == digits).then_some(generation)
}

/// Opens a file for reading and writing, or creates it with mode 0600. A symbolic link is refused, and a FIFO
/// does not block.
pub(crate) fn open_or_create(path: &Path) -> std::io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)
}

fn lock_dir(path: &Path) -> Result<LockedFile, PublishError> {
    let lock_path = path.join(LOCK_NAME);
    let fail = |error| PublishError::io(&lock_path, "lock", error);
    // Mode 0600: a flock needs only a descriptor, so a reader that could open the file could keep publishers
    // out.
    let file = open_or_create(&lock_path).map_err(fail)?;
    let mut lock = match LockedFile::try_lock(file).map_err(fail)? {
        Ok(lock) => lock,
        Err(held) => {
            let mut text = String::new();
            // The process id is only used in the error message.
            let pid = held
                .take(32)
                .read_to_string(&mut text)
                .ok()
                .and_then(|_| text.trim().parse().ok());
            return Err(PublishError::Locked {
                path: path.to_path_buf(),
                pid,
            });
        }
    };
    // A sweep may have removed the file after it was opened. The lock would then exclude no other publisher.
    let at_path = match std::fs::symlink_metadata(&lock_path) {
        Ok(metadata) => Some(FileId::of(&metadata)),
        Err(error) if error.kind() == ErrorKind::NotFound => None,
        Err(error) => return Err(fail(error)),
    };
    let locked = FileId::of(&lock.file().metadata().map_err(fail)?);
    if at_path != Some(locked) {
        return Err(PublishError::Locked {
            path: path.to_path_buf(),
            pid: None,
        });
    }
    let file = lock.file();
    let noted = file
        .set_len(0)
        .and_then(|()| writeln!(file, "{}", std::process::id()));
    match noted {
        // The process id is only informational. A full file system must not prevent a restart.
        Err(error) if !matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            Err(fail(error))
        }
        _ => Ok(lock),
    }
}

/// Sets the mode and group, regardless of the umask.
pub(crate) fn set_permissions(
    file: &File,
    path: &Path,
    mode: u32,
    gid: Option<u32>,
) -> Result<(), PublishError> {
    let set = || {
        if gid.is_some() {
            fchown(file, None, gid)?;
        }
        file.set_permissions(Permissions::from_mode(mode & 0o777))
    };
    set().map_err(|error| PublishError::io(path, "set the permissions of", error))
}

fn open_control(path: &Path, owner: u32, options: &PublisherOptions) -> Result<Control, ReadError> {
    let (file, metadata) = trust::open_file_writable(path, owner)?;
    let control = Control::map(&file, &metadata, true, path)?;
    if control.is_retired() {
        // Retirement is permanent, because readers may already have left this page.
        return Err(ReadError::damaged(path, 64, "the mirror is retired"));
    }
    let permissions = Permissions::from_mode(options.file_mode & 0o777);
    file.set_permissions(permissions)
        .map_err(|error| ReadError::io(path, "set the permissions of", error))?;
    Ok(control)
}

/// Creates a control page at generation 0 and renames it into place.
fn new_control(
    directory: &Directory,
    home: Option<&Path>,
    options: &PublisherOptions,
) -> Result<Control, PublishError> {
    let temporary = directory.path.join(CONTROL_NEW_NAME);
    let path = directory.path.join(CONTROL_NAME);
    let mirror_id =
        sys::random_u64().map_err(|error| PublishError::io(&path, "generate an id for", error))?;
    let fixed = Fixed {
        mirror_id,
        home: home.map(Path::to_path_buf),
    };
    let page = fixed.encode();
    let created = OpenOptions::new()
        .read(true)
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(&temporary);
    let mut file = created.map_err(|error| PublishError::io(&temporary, "create", error))?;
    file.write_all(&page).map_err(|error| match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => PublishError::NoSpace {
            path: directory.path.clone(),
            needed_bytes: page.len() as u64,
        },
        _ => PublishError::io(&temporary, "write", error),
    })?;
    set_permissions(&file, &temporary, options.file_mode, options.gid)?;
    let metadata = file
        .metadata()
        .map_err(|error| PublishError::io(&temporary, "stat", error))?;
    let control = Control::map(&file, &metadata, true, &temporary)?;
    std::fs::rename(&temporary, &path).map_err(|error| PublishError::io(&path, "rename to", error))?;
    Ok(control)
}

/// Removes the copies of generations, whose files are never reused. A failure only wastes memory.
pub(crate) fn remove_copies(dir: &Path) {
    for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
        // The journal may have the only copy of the last changes.
        if entry.file_name().to_str().is_some_and(is_copy_name) && entry.file_name() != journal::NAME {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

/// Returns whether the file system of `path` has `bytes` of free space. `path` need not exist. Use this cheap
/// check after [`PublishError::NoSpace`] before building the generation again.
pub fn has_free_space(path: &Path, bytes: u64) -> bool {
    let free = path.ancestors().find_map(|path| File::open(path).ok());
    let free = free.and_then(|directory| sys::free_bytes(&directory).ok());
    free.is_some_and(|free| free.is_none_or(|free| free >= bytes))
}

/// Returns whether `dir` is on a tmpfs, where no write waits for a disk.
pub(crate) fn is_in_memory(dir: &Path) -> bool {
    rustix::fs::statfs(dir).is_ok_and(|found| found.f_type as u32 == TMPFS)
}

/// Lists the generations that have a file in `dir`.
pub(crate) fn generations(dir: &Path) -> Result<Vec<u64>, PublishError> {
    let fail = |error| PublishError::io(dir, "list", error);
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(fail)? {
        found.extend(
            entry
                .map_err(fail)?
                .file_name()
                .to_str()
                .and_then(generation_of_name),
        );
    }
    Ok(found)
}

/// Removes a mirror's files and then its directory, if nothing else is in it.
pub(crate) fn remove_our_files(dir: &Path) {
    let Ok(entries) = std::fs::read_dir(dir) else {
        return;
    };
    for entry in entries.flatten() {
        if entry.file_name().to_str().is_some_and(is_our_name) {
            // The next sweep retries failed removals.
            let _ = std::fs::remove_file(entry.path());
        }
    }
    let _ = std::fs::remove_dir(dir);
}
