//! A unix user, and what the kernel lets it do.
//!
//! Root must often know whether a site's user could read or change a file. Modes, groups and access lists all decide
//! that, so this does not work it out. It tries the access in a thread that has only that user's rights.

use std::fs::File;
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_os::{User, effective_user_id};
use rustix::fs::{Access, AtFlags, CWD, accessat};
use rustix::process::{Gid, Uid};
use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};
use serde::{Deserialize, Serialize};

use super::sys::{self, Credentials};
use super::thread::spawn_with_result;

/// The id of the user `nobody`.
const NOBODY_UID: u32 = 65_534;
/// The time limit for work with a user's rights. The files may be on a file system that hangs.
const FILE_ACCESS_TIMEOUT: Duration = Duration::from_secs(20);

/// Returns the id of the user who owns a file or folder. It follows symbolic links.
pub fn owner_of(path: &Path) -> Option<u32> {
    path.metadata().ok().map(|metadata| metadata.uid())
}

/// A unix user and its primary group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub name: String,
    pub home: Option<String>,
    /// Groups that its running processes have, and that the user database may lack.
    #[serde(skip)]
    pub extra_groups: Vec<u32>,
    /// A group that it is about to leave, and so acts without.
    #[serde(skip)]
    pub dropped_group: Option<u32>,
}

impl Account {
    /// Returns the user with this id, which needs no entry in the user database.
    pub fn with_id(uid: u32) -> Account {
        User::with_id(uid)
            .map(Account::from_user)
            .unwrap_or_else(|| Account {
                uid,
                gid: uid,
                name: uid.to_string(),
                home: None,
                extra_groups: Vec::new(),
                dropped_group: None,
            })
    }

    /// Finds a user by its name or id.
    pub fn find_by_name_or_id(name: &str) -> Option<Account> {
        match name.parse() {
            Ok(uid) => Some(Account::with_id(uid)),
            Err(_) => User::named(name).map(Account::from_user),
        }
    }

    /// Returns the user `nobody`, who can access only what is open to all users.
    pub fn nobody() -> Account {
        Account::with_id(NOBODY_UID)
    }

    fn from_user(user: User) -> Account {
        Account {
            uid: user.uid,
            gid: user.gid,
            name: user.name,
            home: Some(user.home),
            extra_groups: Vec::new(),
            dropped_group: None,
        }
    }

    pub(super) fn credentials(&self) -> Credentials {
        let mut groups = sys::lookup_groups(&self.name, self.gid);
        groups.extend(&self.extra_groups);
        groups.retain(|group| Some(*group) != self.dropped_group);
        Credentials {
            uid: self.uid,
            gid: self.gid,
            groups,
        }
    }

    /// Switches this whole process permanently to this user and its groups. Only root can do that.
    pub fn switch_process_user(&self) -> io::Result<()> {
        sys::switch_credentials(&self.credentials())
    }

    /// Runs `task` in a thread that has only this user's rights, so the kernel decides what it can open.
    ///
    /// # Errors
    /// Fails unless this process is root or that user, and after a time limit.
    pub fn run_as_user<T: Send + 'static>(&self, task: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        // No switch is needed if this process is that user already.
        let credentials = (self.uid != effective_user_id()).then(|| self.credentials());
        let receiver = spawn_with_result(move || {
            let restricted = credentials.as_ref().map_or(Ok(()), restrict_this_thread);
            restricted.map(|()| task())
        });
        receiver
            .recv_timeout(FILE_ACCESS_TIMEOUT)
            .map_err(|_| io::ErrorKind::TimedOut)?
    }

    /// Asks the kernel whether this user can read a file or folder. Returns `None` if there is no answer: after the
    /// time limit, or because only root can ask about another user. The same holds for the other `can_` methods.
    pub fn can_read(&self, path: &Path) -> Option<bool> {
        self.can_read_any(vec![path.to_owned()])
    }

    /// Like [`Account::can_read`], for at least one of several paths.
    pub fn can_read_any(&self, paths: Vec<PathBuf>) -> Option<bool> {
        let can_open = |path: &PathBuf| {
            // To open a pipe or a device could have an effect.
            let is_file_or_dir = path
                .metadata()
                .is_ok_and(|metadata| metadata.is_file() || metadata.is_dir());
            let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
            is_file_or_dir && File::options().read(true).custom_flags(flags).open(path).is_ok()
        };
        self.run_as_user(move || paths.iter().any(can_open)).ok()
    }

    /// Asks the kernel whether this user can reach the entries of a folder.
    pub fn can_enter(&self, folder: &Path) -> Option<bool> {
        // Looking up `folder/.` needs the right to search the folder, and no right to list it.
        let inside = folder.join(".");
        self.run_as_user(move || inside.metadata().is_ok()).ok()
    }

    /// Asks the kernel whether this user can change a file, or add one to a folder.
    pub fn can_write(&self, path: &Path) -> Option<bool> {
        let path = path.to_owned();
        let can_open = move || {
            if path.is_dir() {
                return accessat(CWD, &path, Access::WRITE_OK, AtFlags::EACCESS).is_ok();
            }
            let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
            path.is_file() && File::options().write(true).custom_flags(flags).open(path).is_ok()
        };
        self.run_as_user(can_open).ok()
    }
}

/// Gives this thread the user's effective ids and groups. The real and the saved user stay root, so that user can
/// neither signal nor trace this process.
fn restrict_this_thread(credentials: &Credentials) -> io::Result<()> {
    let groups = Vec::from_iter(credentials.groups.iter().map(|gid| Gid::from_raw(*gid)));
    set_thread_groups(&groups)?;
    set_thread_res_gid(None, Gid::from_raw(credentials.gid), None)?;
    Ok(set_thread_res_uid(None, Uid::from_raw(credentials.uid), None)?)
}
