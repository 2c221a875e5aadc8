//! The system calls with which `cfgctl lock` controls a job: its process groups, its terminal, and what the kernel does
//! for this process when it cannot act itself.

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use rustix::process::{WaitOptions, getpid, set_child_subreaper, wait};

/// The command of `fcntl` that chooses the signal for `O_ASYNC`. The crate libc lacks it.
const F_SETSIG: c_int = 10;

fn check(result: c_int) -> io::Result<()> {
    if result == -1 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

/// Makes the orphans among this process's descendants become its children.
pub fn adopt_orphans() {
    // The error is ignored, because an emulator may lack the call.
    let _ = set_child_subreaper(Some(getpid()));
}

/// Returns the id and the status of a child that has ended or stopped since the last call.
pub fn next_child_event() -> Option<(u32, ExitStatus)> {
    let (id, status) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED).ok()??;
    Some((
        id.as_raw_nonzero().get().cast_unsigned(),
        ExitStatus::from_raw(status.as_raw()),
    ))
}

/// Returns the process group of a process. It is 0 if the group's leader is outside this PID namespace.
pub fn group_of(process: u32) -> Option<u32> {
    // SAFETY: the call takes no pointers.
    unsafe { libc::getpgid(process.cast_signed()) }.try_into().ok()
}

/// Returns the session of a process. It is 0 if the session's leader is outside this PID namespace.
pub fn session_of(process: u32) -> Option<u32> {
    // SAFETY: the call takes no pointers.
    unsafe { libc::getsid(process.cast_signed()) }.try_into().ok()
}

pub fn own_group() -> u32 {
    // SAFETY: the call takes no pointers, and cannot fail.
    unsafe { libc::getpgrp() }.cast_unsigned()
}

pub fn signal_own_group(signal: c_int) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::kill(0, signal) };
}

/// Gives a signal its default action again.
pub fn reset_signal(signal: c_int) {
    // SAFETY: this installs no handler.
    unsafe { libc::signal(signal, libc::SIG_DFL) };
}

/// Stops this process with a signal that it may otherwise catch, and returns once it is continued. The kernel does not
/// stop a process that no shell could continue.
pub fn stop_self(signal: c_int, with_own_group: bool) {
    // SAFETY: zeros are the default action, and the saved action is restored as it was.
    unsafe {
        let mut saved: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, &std::mem::zeroed(), &raw mut saved);
        libc::kill(if with_own_group { 0 } else { libc::getpid() }, signal);
        libc::sigaction(signal, &raw const saved, std::ptr::null_mut());
    }
}

/// Runs `act` with SIGTTOU blocked, so that it may use the terminal from the background. It allocates nothing.
pub fn despite_background<T>(act: impl FnOnce() -> T) -> T {
    // SAFETY: the sets consist of integers, and the pointers are valid.
    let saved = unsafe {
        let mut blocked: libc::sigset_t = std::mem::zeroed();
        let mut saved: libc::sigset_t = std::mem::zeroed();
        libc::sigaddset(&raw mut blocked, libc::SIGTTOU);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut saved);
        saved
    };
    let result = act();
    // SAFETY: the call only reads the set.
    unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const saved, std::ptr::null_mut()) };
    result
}

/// The controlling terminal of this process.
pub struct Terminal(File);

impl Terminal {
    /// Returns `None` if the process has no terminal.
    pub fn open() -> Option<Terminal> {
        File::open("/dev/tty").ok().map(Terminal)
    }

    /// Returns the process group that may read the terminal, and that gets the signals of its keys.
    pub fn foreground(&self) -> Option<u32> {
        // SAFETY: the call takes no pointers.
        unsafe { libc::tcgetpgrp(self.0.as_raw_fd()) }.try_into().ok()
    }

    pub fn set_foreground(&self, group: u32) {
        set_foreground(self.0.as_raw_fd(), group);
    }
}

/// This fails, harmlessly, if the terminal has hung up or the group has ended.
fn set_foreground(terminal: RawFd, group: u32) {
    // SAFETY: the call takes no pointers.
    despite_background(|| unsafe { libc::tcsetpgrp(terminal, group.cast_signed()) });
}

/// Makes the kernel kill a process group when this value is dropped, or this process ends in any way, even by SIGKILL.
///
/// It consists of both ends of a pipe. When one is closed, Linux signals the owner of the other, which is the group.
pub struct KillSwitch([OwnedFd; 2]);

impl KillSwitch {
    /// Returns a switch that has no group yet.
    pub fn new() -> io::Result<KillSwitch> {
        let (reader, writer) = io::pipe()?;
        let switch = KillSwitch([reader.into(), writer.into()]);
        for end in switch.ends() {
            // SAFETY: the calls take no pointers.
            unsafe {
                check(libc::fcntl(end, F_SETSIG, libc::SIGKILL))?;
                check(libc::fcntl(end, libc::F_SETFL, libc::O_ASYNC))?;
            }
        }
        Ok(switch)
    }

    pub fn for_group(group: u32) -> io::Result<KillSwitch> {
        let switch = KillSwitch::new()?;
        set_owner(switch.ends(), group)?;
        Ok(switch)
    }

    /// Drops the switch without killing its group.
    pub fn disarm(self) {
        // The call cannot fail, because the descriptors are open and the owner 0 is nobody.
        let _ = set_owner(self.ends(), 0);
    }

    fn ends(&self) -> [RawFd; 2] {
        self.0.each_ref().map(AsRawFd::as_raw_fd)
    }
}

fn set_owner(descriptors: [RawFd; 2], group: u32) -> io::Result<()> {
    for descriptor in descriptors {
        // SAFETY: the call takes no pointers.
        check(unsafe { libc::fcntl(descriptor, libc::F_SETOWN, -group.cast_signed()) })?;
    }
    Ok(())
}

/// A process group without a running process, which others can join. Its leader is a child that has ended, and that is
/// reaped when this value is dropped.
pub struct EmptyGroup(libc::pid_t);

impl EmptyGroup {
    pub fn new() -> io::Result<EmptyGroup> {
        // SAFETY: the child makes only an async-signal-safe call.
        let leader = unsafe { libc::fork() };
        if leader == 0 {
            // SAFETY: the call takes no pointers.
            unsafe { libc::_exit(0) };
        }
        check(leader)?;
        let group = EmptyGroup(leader);
        // SAFETY: the call takes no pointers.
        check(unsafe { libc::setpgid(leader, leader) })?;
        Ok(group)
    }

    pub fn id(&self) -> u32 {
        self.0.cast_unsigned()
    }
}

impl Drop for EmptyGroup {
    fn drop(&mut self) {
        // SAFETY: the status may be null.
        unsafe { libc::waitpid(self.0, std::ptr::null_mut(), 0) };
    }
}

/// Starts a child in the process group of `joined`, or else in a new one, and returns its id.
///
/// Before the program runs, its group is in the foreground of `terminal`, and `switch` is set for the group that it
/// leads, now or later.
pub fn spawn_in_group(
    mut command: Command,
    joined: Option<&EmptyGroup>,
    switch: &KillSwitch,
    terminal: Option<&Terminal>,
) -> io::Result<u32> {
    let ends = switch.ends();
    let terminal = terminal.map(|terminal| terminal.0.as_raw_fd());
    let prepare = move || {
        if let Some(terminal) = terminal {
            set_foreground(terminal, own_group());
        }
        set_owner(ends, std::process::id())
    };
    command.process_group(joined.map_or(0, |group| group.0));
    // SAFETY: `prepare` makes only async-signal-safe calls and allocates nothing.
    unsafe { command.pre_exec(prepare) };
    Ok(command.spawn()?.id())
}

/// A timer that continues this process if something has stopped it, even with SIGSTOP.
pub struct WakeUpTimer(libc::timer_t);

impl WakeUpTimer {
    pub fn new() -> io::Result<WakeUpTimer> {
        // SAFETY: zeros are valid for both values, and the pointers are valid.
        unsafe {
            let mut event: libc::sigevent = std::mem::zeroed();
            event.sigev_notify = libc::SIGEV_SIGNAL;
            event.sigev_signo = libc::SIGCONT;
            let mut timer: libc::timer_t = std::mem::zeroed();
            check(libc::timer_create(
                libc::CLOCK_MONOTONIC,
                &raw mut event,
                &raw mut timer,
            ))?;
            Ok(WakeUpTimer(timer))
        }
    }

    /// Makes the timer fire once, after `delay`. Zero turns it off.
    pub fn set(&self, delay: Duration) {
        // SAFETY: the struct consists of integers, and the timer exists.
        unsafe {
            let mut setting: libc::itimerspec = std::mem::zeroed();
            setting.it_value.tv_sec = delay.as_secs() as _;
            setting.it_value.tv_nsec = delay.subsec_nanos().into();
            libc::timer_settime(self.0, 0, &raw const setting, std::ptr::null_mut());
        }
    }
}

impl Drop for WakeUpTimer {
    fn drop(&mut self) {
        // SAFETY: the timer exists, and is not used again.
        unsafe { libc::timer_delete(self.0) };
    }
}
