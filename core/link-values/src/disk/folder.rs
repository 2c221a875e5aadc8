//! Reads, writes and removes the copies for the readers of one mirror.
//!
//! Each mirror has its own folder, which admits the same users, because a copy holds the keys of its secrets. A folder
//! has one copy of each environment. The files of other purposes may lie [beside](Place::Beside) it.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cfgstore_client::environment::Name;
use cfgstore_client::host::{HostPaths, Process};
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_mirror::acl::{self, Grantee};
use cfgstore_os::data_dir::{MIRROR, PRIVATE_COPIES, SAVED};
use cfgstore_os::{StagedFile, replace_public_file};

use super::purpose::Place;
use super::{DiskCopy, FallbackReason, Purpose, file};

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
pub struct SavedFolder {
    path: PathBuf,
    purpose: Purpose,
}

impl SavedFolder {
    /// Returns the folder for one mirror. `link` is the symbolic link in the data directory that leads to the mirror.
    /// The folder has the same name, and lies in the subdirectory [`SAVED`].
    pub fn of_mirror(link: &Path) -> SavedFolder {
        let name = link.file_name().unwrap_or_default();
        SavedFolder {
            path: link.with_file_name(SAVED).join(name),
            purpose: Purpose::Saved,
        }
    }

    /// Returns the folder of a container's server.
    pub fn for_container_server(paths: &HostPaths) -> SavedFolder {
        SavedFolder {
            path: paths.data_dir().join(PRIVATE_COPIES).join(MIRROR),
            purpose: Purpose::Private,
        }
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
            None if main.path.join(".").exists() => main,
            None => SavedFolder::of_mirror(&paths.site_link(process.uid)),
        }
    }

    /// Lists the existing folders, for root and the server's user.
    pub fn list_all(paths: &HostPaths) -> Vec<SavedFolder> {
        let mut folders = Vec::new();
        for purpose in Purpose::ALL {
            let Place::FolderBelow(parent) = purpose.storage().place else {
                continue;
            };
            for entry in readable_entries(&paths.data_dir().join(parent)) {
                if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    let path = entry.path();
                    folders.push(SavedFolder { path, purpose });
                }
            }
        }
        folders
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
            .flat_map(|folder| readable_entries(&folder.path));
        files
            .filter_map(|entry| file::environment_of_any_file(&entry.file_name()))
            .collect()
    }

    /// Lists the environments that have a copy.
    pub fn environments(&self) -> Vec<Name> {
        file::list_environments(&self.path)
    }

    /// Returns the purpose of its copies, apart from those that lie beside them.
    pub fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// Returns the path of a file. It fails if the copies of that purpose belong elsewhere, where other users read them.
    fn file_path(&self, purpose: Purpose, environment: &Name) -> io::Result<PathBuf> {
        let suffix = match purpose.suffix() {
            Some(suffix) => suffix,
            None if purpose == self.purpose => "",
            None => return Err(io::Error::other("this kind of copy belongs in another folder")),
        };
        Ok(self.path.join(file::to_file_name(environment) + suffix))
    }

    /// Reads an environment's copy for one purpose. Returns `None` if there is none, or none for this process. A damaged
    /// file fails with [`io::ErrorKind::InvalidData`].
    pub fn read_file(&self, purpose: Purpose, environment: &Name) -> io::Result<Option<DiskCopy>> {
        let Some(bytes) = file::read_trusted(&self.file_path(purpose, environment)?)? else {
            return Ok(None);
        };
        DiskCopy::decode(purpose, environment, &bytes)
            .map(Some)
            .map_err(|reason| io::Error::new(io::ErrorKind::InvalidData, reason))
    }

    /// Returns whether an environment has a file for one purpose.
    pub fn has_file(&self, purpose: Purpose, environment: &Name) -> bool {
        self.file_path(purpose, environment)
            .is_ok_and(|path| path.exists())
    }

    /// Like [`SavedFolder::read_file`] for the folder's own purpose, with an error for users.
    pub fn read(&self, environment: &Name) -> Result<Option<DiskCopy>> {
        self.read_file(self.purpose, environment).map_err(|error| {
            let path = self.path.join(file::to_file_name(environment));
            let message = cause!("cannot use the saved copy {}: {error}", path.display());
            Error::new(
                ErrorKind::Internal,
                message.hint("start cfgstored, which writes it again; see `cfgctl doctor`"),
            )
        })
    }

    /// Creates the folder. It is private until [`SavedFolder::set_readers`].
    pub fn create(&self) -> io::Result<()> {
        file::create_folder(&self.path.with_file_name(""), PARENT_MODE)?;
        file::create_folder(&self.path, 0o700)
    }

    /// Writes a copy into the file for its purpose.
    pub fn write(&self, copy: &DiskCopy) -> io::Result<()> {
        let path = self.file_path(copy.purpose, &copy.environment)?;
        let content = copy.encode().map_err(io::Error::other)?.into_bytes();
        if copy.purpose != self.purpose {
            return write_for_owner(&path, &content);
        }
        self.create()?;
        write_with_spare_room(&path, content)
    }

    /// Prepares the copies for a change of store, as when the host joins a cluster. Programs then keep using each copy
    /// until the new store has its environment. An unreadable copy is skipped. The server must be stopped.
    pub fn mark_copies_as_fallback(&self) -> io::Result<()> {
        for environment in self.environments() {
            if let Ok(Some(mut copy)) = self.read(&environment) {
                copy.stands_in = Some(FallbackReason::Environment);
                self.write(&copy)?;
            }
        }
        Ok(())
    }

    /// Sets the folder's permissions so that only its owner and `readers` may enter. It does nothing if the folder is
    /// missing.
    pub fn set_readers(&self, readers: AllowedReaders) -> io::Result<()> {
        if !self.path.exists() {
            return Ok(());
        }
        // A crash may have left the parent with the mode that the umask gives.
        file::open_folder(&self.path.with_file_name(""))?
            .set_permissions(Permissions::from_mode(PARENT_MODE))?;
        match readers {
            AllowedReaders::Mode(mode) => fs::set_permissions(&self.path, Permissions::from_mode(mode))?,
            AllowedReaders::Only(grantee) => acl::grant(&self.path, [grantee], acl::SEARCH)?,
        }
        File::open(&self.path)?.sync_all()
    }

    /// Removes all files of an environment. It goes on after a failure, and returns the first error.
    pub fn remove(&self, environment: &Name) -> io::Result<()> {
        let beside = Purpose::ALL
            .into_iter()
            .filter(|purpose| purpose.suffix().is_some());
        let mut result = Ok(());
        for purpose in beside.chain([self.purpose]) {
            result = result.and(self.remove_file(purpose, environment));
        }
        result
    }

    /// Removes an environment's copy for one purpose.
    pub fn remove_file(&self, purpose: Purpose, environment: &Name) -> io::Result<()> {
        let path = self.file_path(purpose, environment)?;
        if purpose != self.purpose {
            // A crash may have left the temporary file of a write, which `retain` does not remove.
            let mut temporary = path.clone().into_os_string();
            temporary.push("~");
            let _ = fs::remove_file(temporary);
        }
        file::remove_durably(&path)
    }

    /// Keeps the copies of the environments that `should_keep` accepts, and removes all other files, including the
    /// temporary ones of interrupted writes. It leaves alone what lies beside the copies, which another thread writes.
    pub fn retain(&self, should_keep: impl Fn(&Name) -> bool) -> io::Result<()> {
        let is_kept = |name: &OsStr| {
            let mut suffixes = Purpose::ALL.into_iter().filter_map(Purpose::suffix);
            suffixes.any(|suffix| name.to_string_lossy().contains(suffix))
                || file::parse_file_name(name).is_some_and(|name| should_keep(&name))
        };
        readable_entries(&self.path)
            .filter(|entry| !is_kept(&entry.file_name()))
            .try_for_each(|entry| file::remove_durably(&entry.path()))
    }

    /// Removes the folder with its copies.
    pub fn remove_all(&self) -> io::Result<()> {
        file::sync_after_removal(&self.path, fs::remove_dir_all(&self.path))
    }
}

/// Returns the entries of a folder, and skips all errors. A missing folder has none.
fn readable_entries(folder: &Path) -> impl Iterator<Item = fs::DirEntry> + use<> {
    let entries = folder.read_dir().into_iter().flatten();
    entries.filter_map(|entry| entry.ok())
}

/// Writes a file that only its owner can read.
fn write_for_owner(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut staged = StagedFile::with_suffix(path, "~", 0o600)?;
    staged.file.write_all(content)?;
    staged.commit()
}

/// Writes a file for all whom the folder admits, even on a full disk. After a failure, the old file does not remain,
/// because it may have a revoked key or a redacted value.
fn write_with_spare_room(path: &Path, content: Vec<u8>) -> io::Result<()> {
    let padded = [&content[..], &[b'\n'; PADDING_BYTES]].concat();
    if replace_public_file(path, &padded).is_ok() {
        return Ok(());
    }

    // The disk is probably full, so reuse the blocks of the old file. If that fails too, remove it.
    overwrite_in_place(path, content).inspect_err(|_| _ = file::remove_durably(path))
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
