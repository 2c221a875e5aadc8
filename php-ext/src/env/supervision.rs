//! Finds out how a queue worker in a container was started, and warns if nothing would restart it.
//!
//! A worker exits after a change of its variables. That is fine if it is the container's command, or has a supervisor.
//! But one that a start script has put into the background with `&` would be gone for good.
//!
//! A script's shell makes each background command ignore SIGQUIT, so an ignored SIGQUIT reveals the `&`.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::LazyLock;

use cfgstore_link_values::notes::Notes;
use cfgstore_links::Role;
use cfgstore_os::{is_signal_in_mask, parent_process, process_and_ancestors};
use libc::SIGQUIT;

use super::{left_out, wording};

/// Whether this process was started with SIGQUIT ignored, as a script does for the commands that it starts with `&`.
static IS_SIGQUIT_IGNORED: LazyLock<bool> = LazyLock::new(|| {
    // SAFETY: zeros are a valid action, and without a new one the call only reads.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(SIGQUIT, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
});

/// Records the action of SIGQUIT at module startup, because PHP replaces it before it runs any code.
pub fn startup() {
    LazyLock::force(&IS_SIGQUIT_IGNORED);
}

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

    // Nothing restarts a worker in two cases:
    //
    // - It runs under `docker exec`. Its parent is then outside of the container, and has the id 0.
    // - It was started with `&` itself. If its parent ignores SIGQUIT too, the `&` was for that parent instead, which
    //   is probably a loop that restarts the worker.
    let parent = std::os::unix::process::parent_id();
    let is_unsupervised =
        parent == 0 || (*IS_SIGQUIT_IGNORED && !is_signal_in_mask(parent, "SigIgn:", SIGQUIT));
    if is_unsupervised && role.picks_up_changes() {
        warn_in_container_log(&wording::worker_without_supervisor());
    }

    // The entrypoint gives its command a process group, and a supervisor gives each child another. So no supervisor is
    // in between if the leader of this group is the entrypoint's child.
    // SAFETY: the call has no arguments.
    let leader = unsafe { libc::getpgrp() }.cast_unsigned();
    // If the entrypoint ignores SIGQUIT too, the worker has only inherited that.
    let is_in_background = *IS_SIGQUIT_IGNORED && !is_signal_in_mask(entrypoint, "SigIgn:", SIGQUIT);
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
