//! All unsafe code of this crate: the calls to the C library that change a process's user, prepare a child and set
//! variables.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use rustix::process::{Signal, chdir, set_parent_process_death_signal, setsid};

/// Linux's limit on the groups of one process.
const MAX_GROUPS: libc::c_int = 65_536;

/// The ids by which the kernel checks a process's access.
#[derive(Clone)]
pub(super) struct Credentials {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
}

/// Returns `gid` and the other groups of a user, as php-fpm gives them to its workers.
pub(super) fn lookup_groups(name: &str, gid: u32) -> Vec<u32> {
    let name = CString::new(name).unwrap_or_default();
    let mut groups = vec![gid; MAX_GROUPS as usize];
    let mut count = MAX_GROUPS;
    // SAFETY: `name` is a C string, and `groups` has room for `count` ids.
    unsafe { libc::getgrouplist(name.as_ptr(), gid, groups.as_mut_ptr(), &raw mut count) };
    groups.truncate(count.unsigned_abs() as usize);
    groups
}

/// Switches this whole process permanently to other credentials. It only makes system calls, so it is safe between
/// `fork` and `exec`.
pub(super) fn switch_credentials(credentials: &Credentials) -> io::Result<()> {
    let Credentials { uid, gid, groups } = credentials;
    // SAFETY: the calls take numbers, and a list with its length.
    let has_failed = unsafe {
        libc::setgroups(groups.len(), groups.as_ptr()) != 0
            || libc::setgid(*gid) != 0
            || libc::setuid(*uid) != 0
    };
    if has_failed {
        Err(io::Error::last_os_error())
    } else {
        Ok(())
    }
}

/// Prepares a child so that it starts in `directory`, and is terminated when this process ends. With `credentials`, it
/// also runs as that user, in a new session without this terminal.
///
/// The child enters `directory` only after it has changed its user. Otherwise root's rights could take it into a folder
/// that is closed to that user.
pub(super) fn configure_child(
    command: &mut Command,
    credentials: Option<Credentials>,
    directory: &Path,
) -> io::Result<()> {
    let directory = CString::new(directory.as_os_str().as_bytes())?;
    let prepare = move || {
        if let Some(credentials) = &credentials {
            setsid()?;
            switch_credentials(credentials)?;
        }
        chdir(directory.as_c_str())?;
        // This comes last, because a change of the user clears the setting.
        Ok(set_parent_process_death_signal(Some(Signal::TERM))?)
    };
    // SAFETY: `prepare` only makes system calls, and allocates nothing.
    unsafe { command.pre_exec(prepare) };
    Ok(())
}

/// Adds variables to this process. It fails once the process has a second thread, which could be reading them.
pub fn set_variables(variables: &BTreeMap<String, String>) -> io::Result<()> {
    if Path::new("/proc/self/task").read_dir()?.count() != 1 {
        return Err(io::Error::other("the process has several threads"));
    }
    for (name, value) in variables {
        if name.is_empty() || name.contains(['=', '\0']) || value.contains('\0') {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        // SAFETY: this is the only thread.
        unsafe { std::env::set_var(name, value) };
    }
    Ok(())
}
