//! The system calls with which the server raises its limit on open files, gives its children the original limit, and
//! ends a child's process group.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The soft limit before it was raised. As in [`Rlimit`], `None` means unlimited.
static ORIGINAL_LIMIT: OnceLock<Option<u64>> = OnceLock::new();

/// Raises the soft limit on open files to the hard limit. The usual soft limit of 1,024 exists only for
/// programs that use `select`.
pub fn raise_open_files_limit() {
    let before = getrlimit(Resource::Nofile);
    match set_open_files_limit(before.maximum) {
        Ok(()) => drop(ORIGINAL_LIMIT.set(before.current)),
        Err(error) => {
            tracing::warn!(target: "cfgstore_server::net::open_files", %error, "the limit on open files cannot be raised to the hard limit")
        }
    }
}

/// Gives a child process the soft limit that this one was started with.
pub(crate) fn restore_open_files_limit(command: &mut Command) {
    if let Some(&before) = ORIGINAL_LIMIT.get() {
        // SAFETY: the closure only makes two system calls. It neither allocates nor locks, so it is safe after a fork.
        unsafe { command.pre_exec(move || set_open_files_limit(before)) };
    }
}

/// Sets the soft limit, and keeps the hard one.
fn set_open_files_limit(current: Option<u64>) -> io::Result<()> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current, maximum })?)
}

/// Kills a process group. `id` must be the pid of a child that leads the group, or has just been reaped.
pub(crate) fn kill_process_group(id: u32) {
    let Ok(id) = libc::pid_t::try_from(id) else {
        return;
    };
    // SAFETY: sending a signal is memory-safe. The kernel does not reuse the id while the group has a process, nor in
    // the moment after its last one was reaped.
    let has_members = unsafe { libc::kill(-id, libc::SIGKILL) } == 0;
    // The first process of a container inherits the orphans, which would stay as zombies. A thread reaps them.
    if has_members && std::process::id() == 1 {
        // SAFETY: the status may be null.
        let reap = move || while unsafe { libc::waitpid(-id, std::ptr::null_mut(), 0) } > 0 {};
        let _ = std::thread::Builder::new().spawn(reap);
    }
}
