//! Resets the state that a daemon would inherit from the program that starts it.
//!
//! Everything here runs between `fork` and `exec`, so it makes only async-signal-safe calls and allocates nothing.
//! A setting that this process may not change does not prevent the start.

use std::io;
use std::ptr;

use super::{User, check};

/// Resets signals, umask, resource limits and priorities, and keeps only the descriptors 0 to 2 across `exec`.
/// Passing a `user` to run as requires root.
pub(super) fn reset(user: Option<User>) -> io::Result<()> {
    reset_signals_and_descriptors();
    // SAFETY: the call has no precondition.
    unsafe { libc::umask(0o027) };
    raise_limits();
    reset_scheduling();
    reset_oom_score(user.is_some());
    user.map_or_else(set_real_ids_to_effective, become_user)
}

/// The same for a job that works for this program alone, and so keeps its umask, limits and priorities.
pub(super) fn reset_for_job() -> io::Result<()> {
    reset_signals_and_descriptors();
    set_real_ids_to_effective()
}

fn reset_signals_and_descriptors() {
    // SAFETY: `none` is filled before it is read, and the other calls take no pointers.
    unsafe {
        for signal in 1..=64 {
            libc::signal(signal, libc::SIG_DFL);
        }
        let mut none = std::mem::zeroed();
        libc::sigemptyset(&mut none);
        libc::pthread_sigmask(libc::SIG_SETMASK, &none, ptr::null_mut());
    }
    // The descriptors stay open until `exec`, because one of them reports its failure to the parent.
    close_descriptors(3, CloseWhen::AtExec);
}

/// Lifts inherited limits on time, memory, file size and threads. Limits meant for a short job would kill the
/// long-running server. The server raises its limit on open files by itself.
fn raise_limits() {
    for resource in [
        libc::RLIMIT_CPU,
        libc::RLIMIT_RTTIME,
        libc::RLIMIT_FSIZE,
        libc::RLIMIT_DATA,
        libc::RLIMIT_AS,
        libc::RLIMIT_NPROC,
    ] {
        let mut limit = libc::rlimit {
            rlim_cur: libc::RLIM_INFINITY,
            rlim_max: libc::RLIM_INFINITY,
        };
        // The hard limit on threads protects the host, so even root keeps it.
        let keeps_hard_limit = resource == libc::RLIMIT_NPROC;
        // SAFETY: `limit` is valid for each call. Only root may raise the hard limit; others raise the soft
        // limit to it.
        unsafe {
            if (keeps_hard_limit || libc::setrlimit(resource, &limit) != 0)
                && libc::getrlimit(resource, &raw mut limit) == 0
            {
                limit.rlim_cur = limit.rlim_max;
                libc::setrlimit(resource, &limit);
            }
        }
    }
}

/// Resets the scheduling policy, the CPU and I/O priorities, and the CPU affinity. The server serves the whole host, so
/// it must not keep the priority of a background job or the core of one worker.
fn reset_scheduling() {
    const IOPRIO_WHO_PROCESS: libc::c_long = 1;
    let this_process: libc::c_long = 0;
    let default: libc::c_long = 0;
    // SAFETY: both structs consist of integers, and outlive the calls that read them.
    unsafe {
        let parameters: libc::sched_param = std::mem::zeroed();
        // This is a raw system call, because musl's `sched_setscheduler` always fails.
        let normal = libc::c_long::from(libc::SCHED_OTHER);
        libc::syscall(
            libc::SYS_sched_setscheduler,
            this_process,
            normal,
            &raw const parameters,
        );
        libc::setpriority(libc::PRIO_PROCESS, 0, 0);
        libc::syscall(libc::SYS_ioprio_set, IOPRIO_WHO_PROCESS, this_process, default);
        // Allow all cores. The kernel limits the set to those of the control group.
        let mut cores: libc::cpu_set_t = std::mem::zeroed();
        ptr::write_bytes(&raw mut cores, 0xff, 1);
        libc::sched_setaffinity(0, size_of_val(&cores), &cores);
    }
}

/// Resets `oom_score_adj`. A negative value, which protects from the OOM killer, is kept unless the daemon will run as
/// another user.
fn reset_oom_score(is_for_another_user: bool) {
    // The first byte of the file shows whether the value is negative.
    let mut first_byte = 0_u8;
    // SAFETY: a valid path, a local byte to read into, and a constant to write.
    unsafe {
        let file = libc::open(
            c"/proc/self/oom_score_adj".as_ptr(),
            libc::O_RDWR | libc::O_CLOEXEC,
        );
        if file < 0 {
            return;
        }
        if libc::read(file, (&raw mut first_byte).cast(), 1) == 1
            && (first_byte != b'-' || is_for_another_user)
        {
            libc::pwrite(file, b"0".as_ptr().cast(), 1, 0);
        }
        libc::close(file);
    }
}

/// Drops real and saved ids that differ from the effective ones. After `seteuid`, the server could otherwise
/// become root again.
fn set_real_ids_to_effective() -> io::Result<()> {
    // SAFETY: the calls take no pointers. `exec` sets the saved ids to the effective ones.
    unsafe {
        let user = libc::geteuid();
        let group = libc::getegid();
        if libc::getgid() != group {
            check(libc::setresgid(group, group, group))?;
        }
        if libc::getuid() != user {
            check(libc::setresuid(user, user, user))?;
        }
    }
    Ok(())
}

/// Switches from root to `user`, dropping root's groups and session keyring.
fn become_user(user: User) -> io::Result<()> {
    const KEYCTL_JOIN_SESSION_KEYRING: libc::c_long = 1;
    // SAFETY: the arguments are integers and null pointers. The groups are set first, because that requires
    // root. A container may forbid `keyctl`, in which case it has no keyring.
    unsafe {
        check(libc::setgroups(0, ptr::null()))?;
        check(libc::setgid(user.group))?;
        check(libc::setuid(user.id))?;
        libc::syscall(
            libc::SYS_keyctl,
            KEYCTL_JOIN_SESSION_KEYRING,
            ptr::null::<libc::c_char>(),
        );
    }
    Ok(())
}

/// The time at which descriptors are closed.
#[derive(Clone, Copy)]
pub(super) enum CloseWhen {
    Now,
    AtExec,
}

/// Closes every descriptor from `first_fd` on.
pub(super) fn close_descriptors(first_fd: libc::c_int, when: CloseWhen) {
    let flags = match when {
        CloseWhen::Now => 0,
        CloseWhen::AtExec => libc::CLOSE_RANGE_CLOEXEC,
    };
    // SAFETY: takes no pointers.
    if unsafe { libc::syscall(libc::SYS_close_range, first_fd, u32::MAX, flags) } == 0 {
        return;
    }
    // Fallback for kernels before 5.11.
    // SAFETY: `sysconf` accepts any name.
    let open_max = unsafe { libc::sysconf(libc::_SC_OPEN_MAX) };
    for fd in first_fd..open_max.clamp(256, 1 << 20) as libc::c_int {
        // SAFETY: both calls fail with EBADF where nothing is open.
        unsafe {
            match when {
                CloseWhen::Now => libc::close(fd),
                CloseWhen::AtExec => libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC),
            }
        };
    }
}
