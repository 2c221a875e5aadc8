//! Finds out how a queue worker in a container was started, which decides what its end means for the container.
//!
//! A script's shell makes each background command ignore SIGQUIT, so an ignored SIGQUIT reveals the `&`.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use cfgstore_link_values::notes::Notes;
use cfgstore_links::Role;
use cfgstore_os::{is_signal_in_mask, parent_process, process_and_ancestors};
use libc::SIGQUIT;

use super::{left_out, restart, wording};

/// Where a worker is among the processes of a container.
#[derive(Clone, Copy, Default)]
pub struct ProcessTreePosition {
    /// The entrypoint's child that the worker is or descends from. It is `None` on a host, and under `docker exec`.
    pub command: Option<u32>,
    /// Whether a script has started the worker with `&`.
    pub is_in_background: bool,
    /// Whether the container's command is the worker, or waits for it without a supervisor in between.
    pub is_main: bool,
}

/// Returns the child of the entrypoint that this process is, or descends from.
pub fn find_entrypoint_child(entrypoint: u32) -> Option<u32> {
    process_and_ancestors(std::process::id()).find(|process| parent_process(*process) == Some(entrypoint))
}

/// Returns the position of a worker, and warns it if it will not follow a change.
pub fn inspect_process_tree(role: Role) -> ProcessTreePosition {
    let Some(entrypoint) = Notes::of_container().entrypoint_pid() else {
        return ProcessTreePosition::default();
    };
    if role == Role::WithoutPcntl {
        warn_in_container_log(&wording::worker_without_pcntl());
    }

    // The entrypoint gives its command a process group, and a supervisor gives each child another. So no supervisor is
    // in between if the leader of this group is the entrypoint's child.
    // SAFETY: the call has no arguments.
    let leader = unsafe { libc::getpgrp() }.cast_unsigned();
    // If the entrypoint ignores SIGQUIT too, the worker has only inherited that.
    let is_in_background =
        restart::was_ignored_at_start(SIGQUIT) && !is_signal_in_mask(entrypoint, "SigIgn:", SIGQUIT);
    ProcessTreePosition {
        command: find_entrypoint_child(entrypoint),
        is_in_background,
        is_main: !is_in_background && parent_process(leader) == Some(entrypoint),
    }
}

/// Writes a warning to the standard error. If a start script discards that, as in `nohup … >/dev/null 2>&1 &`, the line
/// also goes to the container's log, which is the standard error of process 1.
fn warn_in_container_log(line: &str) {
    left_out::print_to_stderr(line);
    let is_discarded = std::fs::read_link("/proc/self/fd/2").is_ok_and(|file| file == Path::new("/dev/null"));
    if is_discarded
        && let Ok(mut log) = File::options()
            .append(true)
            .custom_flags(libc::O_NONBLOCK)
            .open("/proc/1/fd/2")
    {
        let _ = writeln!(log, "{line}");
    }
}
