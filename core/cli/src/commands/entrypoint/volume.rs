//! Chooses the data directory of a container's server, in a volume that other containers may use too.
//!
//! A standalone store uses the volume itself. Each agent gets a numbered folder in it, where it keeps a copy of the
//! store for a start during an outage. The folder's name has the unix user and the agent's *source id*, which stands
//! for its token or its members and credentials.
//!
//! A container locks a file in the directory, so that no other runs a server there.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use cfgstore_client::host::HostPaths;
use cfgstore_client::{cause, trust};
use cfgstore_link_values::disk::{Purpose, SavedFolder};
use cfgstore_mirror::Snapshot;
use cfgstore_os::data_dir::{
    self, AUTOSTART_LOCK, CONTAINER, LAST_COPY, LAST_KEYS, LAST_RIGHTS, LOCK, SET_ASIDE, check_free_space,
    read_host_role,
};
use cfgstore_os::{create_dirs, effective_user_id, open_nonblocking, replace_file, try_lock};

use crate::failure::Failure;
use crate::stderr;
use crate::steps::local::path_failure;
use cfgstore_site::access::{Account, can_only_root_redirect};

/// How many unused folders of other sources are kept. A rollback to an earlier token, or another service with the same
/// volume, may need them again.
const MAX_UNUSED_FOLDERS: usize = 16;

pub struct Volume {
    pub path: PathBuf,
    /// The user id of the directory's owner, if this process is root and will run the server as that user.
    pub owner: Option<u32>,
}

impl Volume {
    /// Opens `wanted_dir`. If that is not writable, falls back to a temporary one, unless that would lose the
    /// only copy of a standalone store.
    pub fn open(wanted_dir: &Path, is_standalone: bool, fallback_dir: &Path) -> Result<Volume, Failure> {
        let error = match Volume::at(wanted_dir.to_owned()) {
            Ok(volume) => return Ok(volume),
            Err(error) => error,
        };
        let device = |path: &Path| path.metadata().ok().map(|metadata| metadata.dev());
        // A directory on another device than its parent is a mounted volume, which was meant to last.
        let is_mounted =
            device(wanted_dir).is_some_and(|own| Some(own) != wanted_dir.parent().and_then(device));
        let user = effective_user_id();
        let problem = format!("user {user} cannot write {}: {error}", wanted_dir.display());
        let remedy = "give the volume to that user, or give it mode 1777";
        if is_standalone && (is_mounted || read_host_role(wanted_dir).has_store) {
            return Err(Failure::invalid(cause!("{problem}").hint(remedy)));
        }
        if is_mounted {
            stderr::say(&format!(
                "warning: no copy is kept for an outage, because {problem}; {remedy}"
            ));
        }
        Volume::temporary(fallback_dir)
    }

    /// Opens a directory in `/tmp`, or else `fallback_dir`.
    pub fn temporary(fallback_dir: &Path) -> Result<Volume, Failure> {
        Volume::at(format!("/tmp/cfgstore-{}", effective_user_id()).into())
            .or_else(|_| Volume::at(fallback_dir.to_owned()))
            .map_err(path_failure(fallback_dir))
    }

    /// Creates the directory if needed. Fails if it cannot be trusted or written.
    pub fn at(path: PathBuf) -> io::Result<Volume> {
        create_dirs(&path, 0o711)?;
        trust::check(&path)?;
        // Creating a nameless file tests whether the directory is writable.
        tempfile::tempfile_in(&path)?;
        let metadata = path.metadata()?;
        let runs_as_owner = metadata.uid() != 0 && effective_user_id() == 0;
        let owner = runs_as_owner.then_some(metadata.uid());
        // The image ships the directory with mode 1777. If the directory has been given to one user since, it must stop
        // being writable for all, or clients would not trust that user's files.
        if runs_as_owner && metadata.mode() & 0o1777 == 0o1777 {
            fs::set_permissions(&path, Permissions::from_mode(0o711))?;
        }
        Ok(Volume { path, owner })
    }

    /// Makes sure that php-fpm's pools, which do not run as root, can use a standalone store that root would run.
    ///
    /// Returns `true` if the server is to admit all users, which is done only in the image's own directory. Any other
    /// new volume is given to `www-data` if possible, and the result is `false`.
    pub fn grant_access_to_pools(&mut self) -> bool {
        let set_mode = |mode| fs::set_permissions(&self.path, Permissions::from_mode(mode)).is_ok();
        let mut files = self.entries();
        let is_new = files.all(|file| file.file_name() == AUTOSTART_LOCK || file.file_name() == "lost+found");
        let runs_as_root = self.owner.is_none() && effective_user_id() == 0;
        if !runs_as_root {
            return false;
        }

        // The image's own directory has the sticky bit, and is meant for all users. A folder that is mounted from the
        // host lacks that bit, and must not be opened to the host's other users.
        let is_of_image = self
            .path
            .metadata()
            .is_ok_and(|metadata| metadata.mode() & 0o1001 == 0o1001);
        if is_of_image {
            // A new store's directory must first stop being writable for all.
            return !is_new || set_mode(0o1755);
        }

        // Any other new volume is given to PHP's usual user, as whom the server then runs.
        if let Some(php) = Account::find_by_name_or_id("www-data")
            && is_new
            && can_only_root_redirect(&self.path)
            && chown(&self.path, Some(php.uid), Some(php.gid)).is_ok()
        {
            set_mode(0o700);
            self.owner = Some(php.uid);
        }
        false
    }

    /// Lists the volume's entries, without any that cannot be read.
    fn entries(&self) -> impl Iterator<Item = fs::DirEntry> + use<> {
        let listing = self.path.read_dir().into_iter().flatten();
        listing.filter_map(Result::ok)
    }

    /// Lists the folders of agents.
    pub fn agent_folders(&self) -> Vec<PathBuf> {
        let folders = self
            .entries()
            .filter(|entry| entry.file_name().to_string_lossy().starts_with(CONTAINER));
        folders.map(|entry| entry.path()).collect()
    }

    /// Returns the start of the names of this user's folders for `source_id`. A number follows.
    fn folder_name_prefix(&self, source_id: &str) -> String {
        let user = self.owner.unwrap_or_else(effective_user_id);
        format!("{CONTAINER}{user}-{source_id}-")
    }

    /// Returns the trustworthy folders of agents: those of this user and `source_id`, and the others.
    fn partition_folders(&self, source_id: &str) -> (Vec<PathBuf>, Vec<PathBuf>) {
        let name_prefix = self.folder_name_prefix(source_id);
        let mut folders = self.agent_folders();
        folders.retain(|folder| !folder.is_symlink() && trust::check(folder).is_ok());
        folders
            .into_iter()
            .partition(|folder| folder.to_string_lossy().contains(&name_prefix))
    }

    /// Locks a folder for an agent, and returns it with its lock. Only agents of this `source_id` have used the folder,
    /// so that no container gets another's cluster or rights.
    ///
    /// The folder gets the newest copy of that source. If this volume is a temporary substitute for a full one, the
    /// copy may come from there too.
    pub fn lock_agent_folder(
        &self,
        source_id: &str,
        full_volume: Option<&Volume>,
    ) -> io::Result<(PathBuf, File)> {
        let name_prefix = self.folder_name_prefix(source_id);
        cfgstore_client::autostart::as_owner_of(&self.path, || {
            let (mut own, others) = self.partition_folders(source_id);
            if let Some(full) = full_volume {
                let (own_in_full, _) = full.partition_folders(source_id);
                own.extend(own_in_full);
            }
            remove_oldest_unused(others);

            // Take the first folder that no running container has locked.
            let mut number = 0;
            loop {
                number += 1;
                let folder = self.path.join(format!("{name_prefix}{number}"));
                // Other users may enter the folder, because a program that holds one of the store's locks records that
                // in a file there. The other files are private.
                create_dirs(&folder, 0o711)?;
                trust::check(&folder)?;
                let Some(start_lock) = try_lock_dir(&folder)? else {
                    continue;
                };

                if let Err(error) = import_newest_copy(&folder, &own) {
                    stderr::say(&format!(
                        "warning: cannot take the newest copy in the volume: {error}"
                    ));
                }
                // An agent that has yet to join needs room for its identity.
                if !read_host_role(&folder).has_joined {
                    check_free_space(&folder).map_err(|data_dir::Error(_, error)| error)?;
                }
                return Ok((folder, start_lock));
            }
        })
    }
}

/// Removes all but the newest [`MAX_UNUSED_FOLDERS`] of these folders, except those that a running container has
/// locked.
fn remove_oldest_unused(mut folders: Vec<PathBuf>) {
    folders.sort_by_cached_key(|folder| folder.metadata().and_then(|metadata| metadata.modified()).ok());
    for old in folders.iter().rev().skip(MAX_UNUSED_FOLDERS) {
        if let Ok(Some(_lock)) = try_lock_dir(old) {
            let _ = fs::remove_dir_all(old);
        }
    }
}

/// Gives `folder` the newest copy of the store among `candidates`. The folder may be new, or unused since a deployment
/// long ago, and the cluster may be down.
fn import_newest_copy(folder: &Path, candidates: &[PathBuf]) -> io::Result<()> {
    // A join moves the copy that it finds into `set-aside`. Delete the one from last time, so that they do not pile up.
    let _ = fs::remove_dir_all(folder.join(SET_ASIDE));

    // A folder without a readable copy has the time `None`, which is less than any other.
    let time_of = |folder: &Path| {
        let copy = Snapshot::open_file(&folder.join(LAST_COPY)).ok()?;
        Some(copy.published_unix_ms())
    };
    let Some((newest_time, newest)) = candidates.iter().map(|other| (time_of(other), other)).max() else {
        return Ok(());
    };
    if newest_time <= time_of(folder) {
        return Ok(());
    }

    // The agent that owns `newest` may be writing to it now. It saves an encryption key before the secrets that need
    // the key. So the copy is read first and the keys afterwards, and no key can be missing.
    let mut files = Vec::new();
    for name in [LAST_COPY, LAST_KEYS, LAST_RIGHTS] {
        let file = newest.join(name);
        if file.exists() {
            files.push((name, fs::read(file)?));
        }
    }

    // The copy may show variables that the agent holds on to since a restore.
    let [from, to] =
        [newest.as_path(), folder].map(|dir| SavedFolder::for_container_server(&HostPaths::new(dir)));
    for name in SavedFolder::environments_with_any_file(&HostPaths::new(newest)) {
        if let Some(displaced) = from.read_file(Purpose::Displaced, &name)? {
            to.create()?;
            to.write(&displaced)?;
        }
    }

    // Write in the reverse order, with the copy last, as the agent does. The folder then stays usable if the volume
    // fills up halfway.
    for (name, bytes) in files.iter().rev() {
        replace_file(&folder.join(name), bytes, 0o600)?;
    }
    Ok(())
}

/// Takes the right to start the server of a directory, or returns `None` if somebody else has it. Clients then wait for
/// that server instead of starting one.
pub fn try_lock_dir(dir: &Path) -> io::Result<Option<File>> {
    let mut options = File::options();
    options
        .write(true)
        .create(true)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let start_lock = options.open(dir.join(AUTOSTART_LOCK))?;
    if !try_lock(&start_lock)? {
        return Ok(None);
    }

    // A server that was started in another way holds only its own lock.
    if let Ok(server_lock) = open_nonblocking(&dir.join(LOCK))
        && !try_lock(&server_lock)?
    {
        return Ok(None);
    }
    Ok(Some(start_lock))
}
