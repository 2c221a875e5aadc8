//! Starts a process that is detached from this one, and inherits as little of its state as possible.
//!
//! A client starts the host's server in this way, from inside an application such as a PHP worker. It forks twice: the
//! first child, the [`Starter`], opens a new session and forks the daemon.
//!
//! ```text
//! client ── starter ── daemon
//! ```
//!
//! The starter waits for the daemon, so the client can tell whether the start has failed. The client then kills the
//! starter, and the daemon passes to init. If the client is itself init or a subreaper, it adopts the daemon, and has
//! to reap it later.

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::ptr;
use std::sync::atomic::{AtomicI32, Ordering};

use super::inherited::{self, CloseWhen};
use super::{User, check};

/// The process groups of daemons that this process has adopted, because it is the first process of a container
/// or a subreaper. Free slots are 0. Daemons that do not fit are not reaped.
static ADOPTED_GROUPS: [AtomicI32; 16] = [const { AtomicI32::new(0) }; 16];

/// The process between this one and a daemon. It reaps a daemon that fails to start, which the first process of
/// a container may never do. Dropping it ends it, and the daemon is then reparented.
pub(crate) struct Starter(Child);

impl Starter {
    /// Starts `command` as a daemon in a new session. See [`inherited::reset`] for its state.
    pub fn spawn(command: &mut Command, user: Option<User>) -> io::Result<Starter> {
        Starter::spawn_with_reset(command, move || inherited::reset(user))
    }

    fn spawn_with_reset(
        command: &mut Command,
        reset: impl Fn() -> io::Result<()> + Send + Sync + 'static,
    ) -> io::Result<Starter> {
        reap_adopted();
        let client_pid = std::process::id().cast_signed();
        // SAFETY: both functions make nothing but async-signal-safe calls and allocate nothing.
        unsafe { command.pre_exec(move || fork_daemon(client_pid).and_then(|()| reset())) };
        command.spawn().map(Starter)
    }

    /// Returns whether the daemon has exited and is reaped.
    pub fn has_ended(&mut self) -> bool {
        // The call fails if the program ignores SIGCHLD or has reaped the starter itself.
        !matches!(self.0.try_wait(), Ok(None))
    }
}

impl Drop for Starter {
    fn drop(&mut self) {
        if self.has_ended() {
            return;
        }
        // The errors are ignored, because the starter may have ended, and been reaped, in the meantime.
        let _ = self.0.kill();
        let _ = self.0.wait();

        // If the daemon has become this process's own child, its group is kept in a free slot, to be reaped later.
        // The starter has called `setsid`, so its process id is also the id of the daemon's process group.
        let group = self.0.id().cast_signed();
        if reap_and_check_running(group) {
            for slot in &ADOPTED_GROUPS {
                if slot
                    .compare_exchange(0, group, Ordering::Relaxed, Ordering::Relaxed)
                    .is_ok()
                {
                    break;
                }
            }
        }
    }
}

/// Starts a job that outlasts this process, and that nobody must wait for. It has only the descriptors 0 to 2.
pub fn start_in_background(command: &mut Command) -> io::Result<()> {
    Starter::spawn_with_reset(command, inherited::reset_for_job).map(drop)
}

/// Reaps the adopted daemons that have exited, and frees their slots.
fn reap_adopted() {
    for slot in &ADOPTED_GROUPS {
        let group = slot.load(Ordering::Relaxed);
        if group != 0 && !reap_and_check_running(group) {
            let _ = slot.compare_exchange(group, 0, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Reaps the children in a process group that have exited, and returns whether one still runs.
fn reap_and_check_running(group: libc::pid_t) -> bool {
    loop {
        // `waitpid` returns 0 if children still run, -1 if there are none, and otherwise the id of one that it has
        // reaped.
        //
        // SAFETY: the status is not asked for.
        match unsafe { libc::waitpid(-group, ptr::null_mut(), libc::WNOHANG) } {
            0 => return true,
            ..0 => return false,
            _ => {}
        }
    }
}

/// Runs in the starter, and forks the daemon. It returns only in the daemon, while the starter waits for that to end.
fn fork_daemon(client_pid: libc::pid_t) -> io::Result<()> {
    // The program's handlers must not run in its copies.
    cfgstore_os::block_all_signals();
    // SAFETY: the calls take no pointers, and `clone` without flags copies the process as `fork` does.
    let daemon = unsafe {
        check(libc::setsid())?;
        // If the program ignores SIGCHLD, the kernel discards the daemon's status, so the default action is restored.
        libc::signal(libc::SIGCHLD, libc::SIG_DFL);
        // `fork` would run the program's fork handlers again. One that sets a parent-death signal, as
        // FrankenPHP's does, would make the daemon end with the starter.
        let none: libc::c_long = 0;
        let flags = libc::c_long::from(libc::SIGCHLD);
        check(libc::syscall(libc::SYS_clone, flags, none, none, none, none) as libc::pid_t)?
    };
    if daemon == 0 {
        return Ok(());
    }

    // The starter closes all its descriptors. `Command::spawn` and the reader of the daemon's output each wait for the
    // end of a pipe, which would never come while the starter holds a copy.
    inherited::close_descriptors(0, CloseWhen::Now);
    // SAFETY: the calls are async-signal-safe, and the status is not asked for.
    unsafe {
        // The starter holds a copy of the program's memory, so it must not outlive the program.
        libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong);
        // If the program has ended before that call, no signal will come, so the starter exits at once.
        if libc::getppid() == client_pid {
            libc::waitpid(daemon, ptr::null_mut(), 0);
        }
        libc::_exit(0)
    }
}
