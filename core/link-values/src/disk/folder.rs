//! A folder of *saved copies*, the files from which a host's sites get their variables during an outage.
//!
//! Programs normally read a *mirror*, a copy of the store in shared memory. A host has several mirrors, each for the
//! users with certain rights. Each mirror has one such folder, which admits the same users, because a copy holds the
//! keys of its secrets.
//!
//! A folder has one file for each *environment*, which is an application's set of variables. Beside that, a second file
//! may keep the values that a restore from a backup has *displaced*.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::host::{HostPaths, Process};
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_os::StagedFile;
use cfgstore_os::data_dir::{MIRROR, PRIVATE_COPIES, SAVED};

use super::{DisplacedValues, FallbackReason, SavedEnvironment, file};

/// Each file has this much spare room, so that an environment can grow while the disk is full.
const PADDING_BYTES: usize = 4 << 10;
/// The mode of the folder that holds the folders of all mirrors.
const PARENT_MODE: u32 = 0o711;

/// The users who may read a mirror, apart from its owner. They may enter its folder of saved copies too.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AllowedReaders {
    /// Those whom this mode admits.
    Mode(u32),
    /// One user or group.
    Only(Grantee),
}

/// The folder with the saved copies for the readers of one mirror. It need not exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SavedFolder(PathBuf);

impl SavedFolder {
    /// Returns the folder for one mirror. `link` is the symbolic link in the data directory that leads to the mirror.
    /// The folder has the same name, and lies in the subdirectory [`SAVED`].
    pub fn of_mirror(link: &Path) -> SavedFolder {
        SavedFolder(
            link.with_file_name(SAVED)
                .join(link.file_name().unwrap_or_default()),
        )
    }

    /// Returns the folder of a container's server. No program starts from these copies, which serve only to find the
    /// values that a restore displaces.
    pub fn for_container_server(paths: &HostPaths) -> SavedFolder {
        SavedFolder(paths.data_dir().join(PRIVATE_COPIES).join(MIRROR))
    }

    /// Returns the folder for the mirror that this process would read. That is the first of these:
    ///
    /// - the mirror of an access rule that applies to the process,
    /// - the host's main mirror, if the process may enter its folder,
    /// - the mirror for the process's unix user.
    pub fn for_current_process(paths: &HostPaths) -> SavedFolder {
        let process = Process::current();
        let main = SavedFolder::of_mirror(&paths.mirror_link());
        match paths.rule_link_of(&process) {
            Some(link) => SavedFolder::of_mirror(&link),
            // The `.` exists only for a process that may enter the folder.
            None if main.0.join(".").exists() => main,
            None => SavedFolder::of_mirror(&paths.site_link(process.uid)),
        }
    }

    /// Lists the existing folders, for root and the server's user.
    pub fn list_all(paths: &HostPaths) -> Vec<SavedFolder> {
        let parents = [SAVED, PRIVATE_COPIES].map(|name| paths.data_dir().join(name));
        let entries = parents.iter().flat_map(|parent| readable_entries(parent));
        entries
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| SavedFolder(entry.path()))
            .collect()
    }

    /// Lists the environments that have a copy in any folder.
    pub fn all_environments(paths: &HostPaths) -> BTreeSet<Name> {
        SavedFolder::list_all(paths)
            .iter()
            .flat_map(SavedFolder::environments)
            .collect()
    }

    /// Lists the environments that have a copy or displaced values in any folder.
    pub fn environments_with_any_file(paths: &HostPaths) -> BTreeSet<Name> {
        let files = SavedFolder::list_all(paths)
            .into_iter()
            .flat_map(|folder| readable_entries(&folder.0));
        files
            .filter_map(|entry| file::environment_of_any_file(&entry.file_name()))
            .collect()
    }

    /// Lists the environments that have a copy.
    pub fn environments(&self) -> Vec<Name> {
        file::list_environments(&self.0)
    }

    fn copy_path(&self, environment: &Name) -> PathBuf {
        self.0.join(file::to_file_name(environment))
    }

    fn displaced_path(&self, environment: &Name) -> PathBuf {
        self.0
            .join(file::to_file_name(environment) + file::DISPLACED_SUFFIX)
    }

    /// Reads the displaced values, or returns `None` if there are none. A damaged file fails with
    /// [`io::ErrorKind::InvalidData`].
    pub fn read_displaced(&self, environment: &Name) -> io::Result<Option<DisplacedValues>> {
        let Some(bytes) = file::read_trusted(&self.displaced_path(environment))? else {
            return Ok(None);
        };
        DisplacedValues::decode(&bytes, environment)
            .map(Some)
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))
    }

    /// Writes the values that a restore has displaced. Only the server's user can read the file, so it does not matter
    /// whom the folder admits later.
    pub fn write_displaced(&self, environment: &Name, displaced: &DisplacedValues) -> io::Result<()> {
        let mut staged = StagedFile::with_suffix(&self.displaced_path(environment), "~", 0o600)?;
        staged.file.write_all(&displaced.encode())?;
        staged.commit()
    }

    /// Removes an environment's displaced values.
    pub fn remove_displaced(&self, environment: &Name) -> io::Result<()> {
        file::remove_durably(&self.displaced_path(environment))
    }

    /// Reads an environment's copy. Returns `None` if there is none, or none for this process.
    pub fn read(&self, environment: &Name) -> Result<Option<SavedEnvironment>> {
        let path = self.copy_path(environment);
        let decode = |bytes: Vec<u8>| SavedEnvironment::decode(&bytes, environment).map_err(io::Error::other);
        file::read_trusted(&path)
            .and_then(|content| content.map(decode).transpose())
            .map_err(|error| {
                let message = cause!("cannot use the saved copy {}: {error}", path.display());
                Error::new(
                    ErrorKind::Internal,
                    message.hint("start cfgstored, which writes it again; see `cfgctl doctor`"),
                )
            })
    }

    /// Creates the folder. It is private until [`SavedFolder::set_readers`].
    pub fn create(&self) -> io::Result<()> {
        file::create_folder(&self.0.with_file_name(""), PARENT_MODE)?;
        file::create_folder(&self.0, 0o700)
    }

    /// Writes an environment's copy. After a failure, the old copy does not remain, because it may have a revoked key
    /// or a redacted value.
    pub fn write(&self, environment: &Name, copy: &SavedEnvironment) -> io::Result<()> {
        self.create()?;
        let path = self.copy_path(environment);
        let content = copy.encode();

        let padded = [&content[..], &[b'\n'; PADDING_BYTES]].concat();
        if file::replace_atomically(&path, &padded).is_ok() {
            return Ok(());
        }

        // The disk is probably full, so reuse the blocks of the old file. If that fails too, remove it.
        overwrite_in_place(&path, content).inspect_err(|_| _ = file::remove_durably(&path))
    }

    /// Prepares the copies for a change of store, as when the host joins a cluster. Programs then keep using each copy
    /// until the new store has its environment. An unreadable copy is skipped. The server must be stopped.
    pub fn mark_copies_as_fallback(&self) -> io::Result<()> {
        for environment in self.environments() {
            if let Ok(Some(mut copy)) = self.read(&environment) {
                copy.stands_in = Some(FallbackReason::Environment);
                self.write(&environment, &copy)?;
            }
        }
        Ok(())
    }

    /// Sets the folder's permissions so that only its owner and `readers` may enter. It does nothing if the folder is
    /// missing.
    pub fn set_readers(&self, readers: AllowedReaders) -> io::Result<()> {
        if !self.0.exists() {
            return Ok(());
        }
        // A crash may have left the parent with the mode that the umask gives.
        file::open_folder(&self.0.with_file_name(""))?
            .set_permissions(Permissions::from_mode(PARENT_MODE))?;
        match readers {
            AllowedReaders::Mode(mode) => fs::set_permissions(&self.0, Permissions::from_mode(mode))?,
            AllowedReaders::Only(grantee) => acl::grant(&self.0, [grantee], acl::SEARCH)?,
        }
        File::open(&self.0)?.sync_all()
    }

    /// Removes an environment's copy and its displaced values. It tries both, even if one removal fails.
    pub fn remove(&self, environment: &Name) -> io::Result<()> {
        self.remove_displaced(environment)
            .and(self.remove_copy(environment))
    }

    /// Removes an environment's copy, and keeps its displaced values.
    pub fn remove_copy(&self, environment: &Name) -> io::Result<()> {
        file::remove_durably(&self.copy_path(environment))
    }

    /// Keeps the files of the environments that `should_keep` accepts, and removes all others, including the temporary
    /// files of interrupted writes.
    pub fn retain(&self, should_keep: impl Fn(&Name) -> bool) -> io::Result<()> {
        let entries = readable_entries(&self.0);
        entries
            .filter(|entry| {
                !file::environment_of_any_file(&entry.file_name()).is_some_and(|name| should_keep(&name))
            })
            .try_for_each(|entry| file::remove_durably(&entry.path()))
    }

    /// Removes the folder with its copies.
    pub fn remove_all(&self) -> io::Result<()> {
        file::sync_after_removal(&self.0, fs::remove_dir_all(&self.0))
    }
}

/// Returns the entries of a folder, and skips all errors. A missing folder has none.
fn readable_entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    let entries = folder.read_dir().into_iter().flatten();
    entries.filter_map(|entry| entry.ok())
}

/// Writes over an existing file, which needs no free block or inode. This is not atomic, but programs read the mirror
/// meanwhile, and the checksum reveals a half-written file.
fn overwrite_in_place(path: &Path, mut content: Vec<u8>) -> io::Result<()> {
    let mut old = File::options()
        .write(true)
        .custom_flags(libc::O_NOFOLLOW)
        .open(path)?;

    // Line breaks cover the rest of the old content, and keep the spare room.
    let old_length = old.metadata()?.len() as usize;
    content.resize(content.len().max(old_length), b'\n');
    old.write_all(&content)?;
    old.sync_data()
}
