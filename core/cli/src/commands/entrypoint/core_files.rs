//! Keeps the stop of a container from writing its secrets to a core file.
//!
//! The image of php-fpm stops with SIGQUIT, on which a process without a handler dumps its memory. PHP and bash catch
//! the signal only to raise it again, so no process is known to be safe, and all get a limit before the signal.

use std::collections::BTreeSet;

use rustix::io::Errno;
use rustix::process::{Gid, Pid, Resource, Rlimit, Uid, getgid, getuid, prlimit};
use rustix::thread::{set_thread_res_gid, set_thread_res_uid};

use super::tree::descendants;

/// No core file fits into one byte. Unlike 0, this limit also keeps the kernel from piping the memory to a program.
const NO_CORE_DUMPS: Rlimit = Rlimit {
    current: Some(1),
    maximum: Some(1),
};
/// How often [`disable_core_dumps`] looks for new processes at most.
const MAX_SCANS: usize = 4;

/// Forbids core files to the application's processes, and so to their later children. This process must have one thread.
pub fn disable_core_dumps() {
    let mut done = BTreeSet::new();
    // A process may fork before it gets the limit, so look again until no new one appears.
    for _ in 0..MAX_SCANS {
        let mut found = descendants(std::process::id());
        found.retain(|process| done.insert(*process));
        if found.is_empty() {
            return;
        }

        for process in found {
            disable_core_dumps_of(process);
        }
    }
}

/// Sets the limit of one process, as far as that is possible.
fn disable_core_dumps_of(process: u32) {
    let limit = || {
        prlimit(
            Pid::from_raw(process.cast_signed()),
            Resource::Core,
            NO_CORE_DUMPS,
        )
    };
    if limit() != Err(Errno::PERM) {
        return;
    }

    // The process belongs to another user, as after `gosu`. A container's root lacks CAP_SYS_RESOURCE, so it may set
    // the limit only while it has that process's real ids.
    let Some((user, group)) = real_id(process, "Uid:").zip(real_id(process, "Gid:")) else {
        return;
    };
    let own_user = getuid();
    let own_group = getgid();
    let set_real_ids = |user: Uid, group: Gid| {
        set_thread_res_gid(group, None, None).and(set_thread_res_uid(user, None, None))
    };

    if set_real_ids(Uid::from_raw(user), Gid::from_raw(group)).is_ok() {
        let _ = limit();
    }
    // The effective ids have not changed, so the way back succeeds whenever the change has.
    let _ = set_real_ids(own_user, own_group);
}

/// Reads a process's real user or group id from `/proc`. `field` is `Uid:` or `Gid:`.
fn real_id(process: u32, field: &str) -> Option<u32> {
    cfgstore_os::process_status_ids(process, field).first().copied()
}
