//! Operating system helpers. All unsafe code of this program is in this module.

pub mod init;
pub mod job_control;

use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitCode, ExitStatus};

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, kill_process, kill_process_group, set_parent_process_death_signal, setsid,
    test_kill_process_group, waitpgid,
};

/// Sends a signal to a process that this one has started and not yet waited for.
pub fn send_signal(process: u32, signal: libc::c_int) {
    if let Ok(process) = libc::pid_t::try_from(process) {
        // SAFETY: the call takes no pointers. The child has not been reaped, so its id cannot have been
        // reused.
        unsafe { libc::kill(process, signal) };
    }
}

/// Sends SIGTERM to one process. It is no error if that has already exited.
pub fn terminate(process: u32) -> io::Result<()> {
    let process = i32::try_from(process).ok().and_then(Pid::from_raw);
    match kill_process(process.ok_or(io::ErrorKind::InvalidInput)?, Signal::TERM) {
        Err(Errno::SRCH) => Ok(()),
        sent => Ok(sent?),
    }
}

/// Makes the child receive SIGTERM when this process dies, so that it does not keep running unsupervised.
pub fn terminate_with_parent(command: &mut Command) {
    let set_signal = || Ok(set_parent_process_death_signal(Some(Signal::TERM))?);
    // SAFETY: `set_signal` makes one async-signal-safe call and allocates nothing.
    unsafe { command.pre_exec(set_signal) };
}

/// Gives the child its own process group. In a group of this session, reading the terminal would stop it.
pub fn start_in_new_session(command: &mut Command) {
    // SAFETY: the closure makes one async-signal-safe call and allocates nothing.
    unsafe { command.pre_exec(|| Ok(setsid().map(drop)?)) };
}

/// Returns whether this process ignores a signal, as it does with SIGHUP under `nohup`.
pub fn is_ignored(signal: libc::c_int) -> bool {
    // SAFETY: zeros are a valid `sigaction`, and without a new action the call only fills it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

/// Makes the child start with SIGHUP ignored.
pub fn ignore_hangup(command: &mut Command) {
    let ignore = || {
        // SAFETY: this installs no handler.
        unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) };
        Ok(())
    };
    // SAFETY: `ignore` makes one async-signal-safe call and allocates nothing.
    unsafe { command.pre_exec(ignore) };
}

/// Sends a signal to the process group of a child, which may be empty.
pub fn signal_group(group: u32, signal: libc::c_int) {
    if let Some((group, signal)) = Pid::from_raw(group.cast_signed()).zip(Signal::from_named_raw(signal)) {
        let _ = kill_process_group(group, signal);
    }
}

/// Returns whether the group of a child that has been waited for has further processes.
pub fn has_processes(group: u32) -> bool {
    if let Some(group) = Pid::from_raw(group.cast_signed()) {
        // The first process of a container inherits them.
        while let Ok(Some(_)) = waitpgid(group, WaitOptions::NOHANG) {}
    }
    group_exists(group)
}

/// Returns whether a group has a process, even if that is a zombie or belongs to another user.
pub fn group_exists(group: u32) -> bool {
    Pid::from_raw(group.cast_signed()).is_some_and(|group| test_kill_process_group(group) != Err(Errno::SRCH))
}

/// Returns the exit code that a shell gives to a program's status.
pub fn exit_code(status: ExitStatus) -> ExitCode {
    let code = status
        .code()
        .or(status.signal().map(|signal| 128 + signal))
        .unwrap_or(1);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Runs `read` while the terminal on standard input shows only the line breaks of what is typed.
pub fn without_echo<T>(read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let check = |result| match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    };
    let mut saved = std::mem::MaybeUninit::<libc::termios>::zeroed();
    // SAFETY: the pointer is valid, and the struct consists of integers.
    let saved = unsafe {
        check(libc::tcgetattr(libc::STDIN_FILENO, saved.as_mut_ptr()))?;
        saved.assume_init()
    };
    // SAFETY: the call only reads the struct.
    let set =
        |mode: &libc::termios| check(unsafe { libc::tcsetattr(libc::STDIN_FILENO, libc::TCSANOW, mode) });
    let mut silent = saved;
    silent.c_lflag = (saved.c_lflag & !libc::ECHO) | libc::ECHONL;
    set(&silent)?;
    let result = read();
    set(&saved).and(result)
}

/// Returns whether this process leads its process group, and would not be stopped for reading standard input.
pub fn leads_foreground_job() -> bool {
    // SAFETY: the call takes no pointer. It returns -1 unless the descriptor is the controlling terminal.
    let foreground = unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) };
    // SAFETY: the call takes no argument. It returns 0 if the group is in another namespace, as after `nsenter`.
    let group = unsafe { libc::getpgrp() };
    let own = rustix::process::getpid().as_raw_nonzero().get();
    group == own && [-1, own].contains(&foreground)
}
