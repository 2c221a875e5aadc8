//! Users, permissions and file systems of this host.

use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use cfgstore_os::User;
use serde::{Deserialize, Serialize};

/// A unix user and its primary group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Account {
    pub uid: u32,
    pub gid: u32,
    pub name: String,
    pub home: Option<String>,
}

impl Account {
    /// Returns the user with this id, which needs no entry in the user database.
    pub fn with_id(uid: u32) -> Account {
        User::with_id(uid).map(Account::of).unwrap_or_else(|| Account {
            uid,
            gid: uid,
            name: uid.to_string(),
            home: None,
        })
    }

    /// Finds a user by its name or id.
    pub fn named(name: &str) -> Option<Account> {
        match name.parse() {
            Ok(uid) => Some(Account::with_id(uid)),
            Err(_) => User::named(name).map(Account::of),
        }
    }

    fn of(user: User) -> Account {
        Account {
            uid: user.uid,
            gid: user.gid,
            name: user.name,
            home: Some(user.home),
        }
    }

    /// Makes a child of root run as that user, without supplementary groups and without access to root's terminal.
    pub fn apply_to(&self, command: &mut Command) {
        let leave_terminal = || Ok(rustix::process::setsid().map(drop)?);
        // SAFETY: `leave_terminal` makes one async-signal-safe call and allocates nothing.
        unsafe { command.uid(self.uid).gid(self.gid).pre_exec(leave_terminal) };
    }

    /// Like [`Account::apply_to`], with the user's other groups, as php-fpm gives them to its workers.
    pub fn apply_with_groups(&self, command: &mut Command) {
        const MAX_GROUPS: libc::c_int = 65_536;
        let (name, uid, gid) = (
            CString::new(self.name.as_str()).unwrap_or_default(),
            self.uid,
            self.gid,
        );
        let (mut groups, mut count) = (vec![gid; MAX_GROUPS as usize], MAX_GROUPS);
        // SAFETY: `name` is a C string, and `groups` has room for `count` ids.
        unsafe { libc::getgrouplist(name.as_ptr(), gid, groups.as_mut_ptr(), &raw mut count) };
        groups.truncate(count.unsigned_abs() as usize);
        // SAFETY: the closure only makes system calls, with a list and its length.
        unsafe {
            command.pre_exec(move || {
                rustix::process::setsid()?;
                match libc::setgroups(groups.len(), groups.as_ptr()) == 0
                    && libc::setgid(gid) == 0
                    && libc::setuid(uid) == 0
                {
                    true => Ok(()),
                    false => Err(io::Error::last_os_error()),
                }
            });
        }
    }

    /// Makes this process that user for good, with the user's groups. Only root can do that.
    pub fn assume(&self) -> io::Result<()> {
        let name = CString::new(self.name.as_str())?;
        // SAFETY: `name` is a C string, and the other arguments are numbers.
        let failed = unsafe {
            libc::initgroups(name.as_ptr(), self.gid) != 0
                || libc::setgid(self.gid) != 0
                || libc::setuid(self.uid) != 0
        };
        if failed {
            Err(io::Error::last_os_error())
        } else {
            Ok(())
        }
    }
}

/// Returns the sorted paths that match a shell pattern. It fails if a directory cannot be read.
pub fn glob(pattern: &Path) -> io::Result<Vec<PathBuf>> {
    let pattern = CString::new(pattern.as_os_str().as_bytes())?;
    let mut found = MaybeUninit::<libc::glob_t>::zeroed();
    // SAFETY: the pattern is a C string, and a zeroed struct is a valid empty result. The call stores `gl_pathc` C
    // strings, which are copied before they are freed.
    unsafe {
        let status = libc::glob(pattern.as_ptr(), libc::GLOB_ERR, None, found.as_mut_ptr());
        let error = io::Error::last_os_error();
        let found = found.assume_init_mut();
        let path = |index| OsStr::from_bytes(CStr::from_ptr(*found.gl_pathv.add(index)).to_bytes()).into();
        let paths = (0..found.gl_pathc).map(path).collect();
        libc::globfree(found);
        match status {
            0 | libc::GLOB_NOMATCH => Ok(paths),
            _ => Err(error),
        }
    }
}
