//! The system calls with which `cfgctl entrypoint` acts as the first process of a container: it waits for signals,
//! reaps orphans, and hands the terminal to its children. That process has only one thread.

use std::ffi::{CString, c_int};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::process::{
    Signal, WaitOptions, getpid, kill_process, kill_process_group, set_child_subreaper, wait,
};

/// Blocks all signals, so that they wait for [`next_signal`], and makes orphans become this process's children.
pub fn become_init() {
    cfgstore_os::block_all_signals();
    // An ignored SIGCHLD is inherited, and would make the kernel discard the children's exit codes. So it is reset.
    // SAFETY: this installs no handler.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
    // The error is ignored: an emulator may lack the call, and process 1 adopts orphans even without it.
    let _ = set_child_subreaper(Some(getpid()));
}

/// Waits for any signal, and returns its number. Returns `None` after the timeout.
pub fn next_signal(timeout: Duration) -> Option<c_int> {
    // SAFETY: both structs consist of integers, and the signal's details are optional.
    let number = unsafe {
        let mut all_signals: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&raw mut all_signals);
        let mut limit: libc::timespec = std::mem::zeroed();
        limit.tv_sec = timeout.as_secs() as _;
        limit.tv_nsec = timeout.subsec_nanos().into();
        libc::sigtimedwait(&raw const all_signals, std::ptr::null_mut(), &raw const limit)
    };
    (number > 0).then_some(number)
}

/// Reaps a child that has exited, and returns its id and status, or `None` if there is none. On the way, it resumes the
/// children that Ctrl-Z has suspended, because no shell would.
pub fn reap_child() -> Option<(u32, ExitStatus)> {
    loop {
        // This returns `None` both if there are no children, and if none of them has exited or stopped.
        let (id, status) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED).ok()??;
        match status.stopping_signal() {
            None => {
                return Some((
                    id.as_raw_nonzero().get().cast_unsigned(),
                    ExitStatus::from_raw(status.as_raw()),
                ));
            }
            Some(libc::SIGTSTP) => {
                _ = kill_process_group(id, Signal::CONT).or_else(|_| kill_process(id, Signal::CONT))
            }
            Some(_) => {}
        }
    }
}

/// Starts a child in its own process group. If the child's standard input is this process's terminal, its group takes
/// the terminal over, so that Ctrl-C reaches it only once.
pub fn spawn(command: &mut Command) -> io::Result<u32> {
    // SAFETY: the closure makes only async-signal-safe calls, and zeros are an empty set.
    unsafe {
        command.pre_exec(|| {
            let has_terminal = libc::tcgetpgrp(libc::STDIN_FILENO) == libc::getpgrp();
            if libc::setpgid(0, 0) == 0 && has_terminal {
                libc::tcsetpgrp(libc::STDIN_FILENO, libc::getpid());
            }
            // The child must not inherit the signals that `become_init` has blocked.
            libc::sigprocmask(libc::SIG_SETMASK, &std::mem::zeroed(), std::ptr::null_mut());
            Ok(())
        })
    };
    Ok(command.spawn()?.id())
}

/// Removes an environment variable, and overwrites its value, which `/proc` would otherwise still show to the
/// application.
pub fn erase_variable(name: &str) {
    let name = CString::new(name).unwrap_or_default();
    // SAFETY: only one thread runs, and the values that the kernel has passed are writable C strings.
    unsafe {
        let value = libc::getenv(name.as_ptr());
        if !value.is_null() {
            value.write_bytes(0, libc::strlen(value));
            libc::unsetenv(name.as_ptr());
        }
    }
}
