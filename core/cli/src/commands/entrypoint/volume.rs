//! Chooses the data directory of a container's server, in a volume that other containers may use too.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use cfgstore_client::{cause, trust};
use cfgstore_mirror::Snapshot;
use cfgstore_os::data_dir::{
    AUTOSTART_LOCK, CONTAINER, LAST_COPY, LAST_KEYS, LAST_RIGHTS, LOCK, SET_ASIDE, check_room, role,
};
use cfgstore_os::{create_dirs, effective_user_id, open_without_waiting, replace_file, try_lock};

use crate::failure::Failure;
use crate::stderr;
use crate::steps::local::failed;
use cfgstore_site::access::{Account, is_fixed_by_root};

/// Of the unused folders of other tokens, the newest stay for a rollback and for other services.
const MAX_UNUSED: usize = 16;

pub struct Volume {
    pub path: PathBuf,
    /// Set if root runs the server as the directory's owner.
    pub owner: Option<u32>,
}

impl Volume {
    /// Falls back to a temporary directory, unless that would lose the only copy of a store.
    pub fn open(wanted: &Path, is_standalone: bool, last_resort: &Path) -> Result<Volume, Failure> {
        let error = match Volume::at(wanted.to_owned()) {
            Ok(volume) => return Ok(volume),
            Err(error) => error,
        };
        let (user, device) = (effective_user_id(), |path: &Path| {
            path.metadata().ok().map(|it| it.dev())
        });
        let is_mounted = device(wanted).is_some_and(|it| Some(it) != wanted.parent().and_then(device));
        let problem = format!("user {user} cannot write {}: {error}", wanted.display());
        let remedy = "give the volume to that user, or give it mode 1777";
        if is_standalone && (is_mounted || role(wanted).has_store) {
            return Err(Failure::invalid(cause!("{problem}").hint(remedy)));
        } else if is_mounted {
            stderr::say(&format!(
                "warning: no copy is kept for an outage, because {problem}; {remedy}"
            ));
        }
        Volume::temporary(last_resort)
    }

    pub fn temporary(last_resort: &Path) -> Result<Volume, Failure> {
        Volume::at(format!("/tmp/cfgstore-{}", effective_user_id()).into())
            .or_else(|_| Volume::at(last_resort.to_owned()))
            .map_err(failed(last_resort))
    }

    pub fn at(path: PathBuf) -> io::Result<Volume> {
        create_dirs(&path, 0o711)?;
        trust::check(&path)?;
        tempfile::tempfile_in(&path)?;
        let found = path.metadata()?;
        let owner = Some(found.uid()).filter(|it| *it != 0 && effective_user_id() == 0);
        // The image's directory was given to one user, whose files nobody trusts while all may write there.
        if owner.is_some() && found.mode() & 0o1777 == 0o1777 {
            fs::set_permissions(&path, Permissions::from_mode(0o711))?;
        }
        Ok(Volume { path, owner })
    }

    /// Keeps a standalone store of root's from locking out PHP's pools. Returns whether the server is to admit all users.
    pub fn admit_pools(&mut self) -> bool {
        let set_mode = |mode| fs::set_permissions(&self.path, Permissions::from_mode(mode)).is_ok();
        let mut files = self.path.read_dir().into_iter().flatten().flatten();
        let is_new = files.all(|it| {
            [AUTOSTART_LOCK, "lost+found"]
                .iter()
                .any(|name| it.file_name() == *name)
        });
        if (self.owner, effective_user_id()) != (None, 0) {
            return false;
        }
        // The image's directory is meant for all. A folder of the host lacks the sticky bit, and has other users there.
        if self.path.metadata().is_ok_and(|it| it.mode() & 0o1001 == 0o1001) {
            return !is_new || set_mode(0o1755);
        }
        if let Some(php) = Account::named("www-data")
            && is_new
            && is_fixed_by_root(&self.path)
            && chown(&self.path, Some(php.uid), Some(php.gid)).is_ok()
        {
            set_mode(0o700);
            self.owner = Some(php.uid);
        }
        false
    }

    /// Lists the folders of agents.
    pub fn folders(&self) -> Vec<PathBuf> {
        let all = self.path.read_dir().into_iter().flatten().flatten();
        let folders = all.filter(|it| it.file_name().to_string_lossy().starts_with(CONTAINER));
        folders.map(|it| it.path()).collect()
    }

    fn stem(&self, source: &str) -> String {
        let user = self.owner.unwrap_or_else(effective_user_id);
        format!("{CONTAINER}{user}-{source}-")
    }

    fn own_and_other_folders(&self, source: &str) -> (Vec<PathBuf>, Vec<PathBuf>) {
        let (stem, all) = (self.stem(source), self.folders().into_iter());
        all.filter(|it| !it.is_symlink() && trust::check(it).is_ok())
            .partition(|it| it.to_string_lossy().contains(&stem))
    }

    /// Claims a folder that only agents of this `source` have used, so that no container gets another's cluster or rights.
    /// It gets the newest copy of that source, from this volume or from the `full` one that this replaces.
    pub fn claim_folder(&self, source: &str, full: Option<&Volume>) -> io::Result<(PathBuf, File)> {
        let stem = self.stem(source);
        cfgstore_client::autostart::as_owner_of(&self.path, || {
            let (mut own, mut others) = self.own_and_other_folders(source);
            own.extend(full.iter().flat_map(|it| it.own_and_other_folders(source).0));
            others.sort_by_cached_key(|it| it.metadata().and_then(|it| it.modified()).ok());
            for old in others.iter().rev().skip(MAX_UNUSED) {
                if let Ok(Some(_claim)) = claim(old) {
                    let _ = fs::remove_dir_all(old);
                }
            }
            let mut number = 0;
            loop {
                number += 1;
                let folder = self.path.join(format!("{stem}{number}"));
                // A lock's holder marks it in a file there. The others are private.
                create_dirs(&folder, 0o711)?;
                trust::check(&folder)?;
                if let Some(claim) = claim(&folder)? {
                    if let Err(error) = take_newest_copy(&folder, &own) {
                        stderr::say(&format!(
                            "warning: cannot take the newest copy in the volume: {error}"
                        ));
                    }
                    if !role(&folder).has_joined {
                        check_room(&folder).map_err(|it| it.1)?;
                    }
                    return Ok((folder, claim));
                }
            }
        })
    }
}

/// A folder may be new, or unused since a deployment long ago, and the cluster may be down.
fn take_newest_copy(folder: &Path, all: &[PathBuf]) -> io::Result<()> {
    let time_of = |it: &Path| {
        Snapshot::open_file(&it.join(LAST_COPY))
            .ok()
            .map(|it| it.published_unix_ms())
    };
    // The last join has put the borrowed copy there.
    let _ = fs::remove_dir_all(folder.join(SET_ASIDE));
    let newest = all.iter().map(|it| (time_of(it), it)).max();
    let Some((_, newest)) = newest.filter(|it| it.0 > time_of(folder)) else {
        return Ok(());
    };
    // Their agent may be running. It saves a key before the secrets that need it.
    let files = [LAST_COPY, LAST_KEYS, LAST_RIGHTS]
        .into_iter()
        .filter(|it| newest.join(it).exists())
        .map(|name| Ok((name, fs::read(newest.join(name))?)));
    // Writing in the agent's order leaves a usable copy if the volume fills up halfway.
    for (name, bytes) in files.collect::<io::Result<Vec<_>>>()?.iter().rev() {
        replace_file(&folder.join(name), bytes, 0o600)?;
    }
    Ok(())
}

/// Takes the right to start the server of a directory. Clients then wait for that server instead of starting one.
pub fn claim(dir: &Path) -> io::Result<Option<File>> {
    let mut options = File::options();
    options
        .write(true)
        .create(true)
        .mode(0o600)
        .custom_flags(libc::O_NOFOLLOW | libc::O_NONBLOCK);
    let claim = options.open(dir.join(AUTOSTART_LOCK))?;
    let is_free =
        try_lock(&claim)? && open_without_waiting(&dir.join(LOCK)).map_or(Ok(true), |it| try_lock(&it))?;
    Ok(is_free.then_some(claim))
}
