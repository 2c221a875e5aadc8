//! Finds out what restarts a queue worker in a container, and tells the entrypoint how its own worker fares.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::LazyLock;

use cfgstore_links::frameworks::laravel::ENDING_OPTIONS;
use cfgstore_links::{Command, Role, log_line};
use cfgstore_os::{has_signal, parent_process};
use cfgstore_usage::Values;
use cfgstore_usage::container::{MainWorker, Stage};

use super::left_out;

/// A script ignores SIGQUIT for the commands that it starts with `&`. PHP replaces that before it runs any code.
static IGNORED_QUIT: LazyLock<bool> = LazyLock::new(|| {
    // SAFETY: zeros are a valid action, and without a new one the call only reads.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGQUIT, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
});

pub fn startup() {
    LazyLock::force(&IGNORED_QUIT);
}

/// Returns the announcement of the container's main worker, and warns any other that nothing restarts.
pub fn begin(command: &Command, role: Role, values: Values) -> Option<MainWorker> {
    // Horizon supervises its own children.
    if !role.is_queue_worker() || command.subcommand().starts_with("horizon:") || !MainWorker::is_expected() {
        return None;
    }
    if command
        .arguments
        .iter()
        .any(|it| ENDING_OPTIONS.contains(&it.as_str()))
    {
        return None;
    }
    let warn = |cause: &str, remedy| tell_container(&log_line(&format!("warning: {cause}"), remedy));
    if role == Role::WithoutPcntl {
        warn(
            "without PHP's extension pcntl, this worker follows no change of its variables, and a stop cuts its job short",
            "add `RUN docker-php-ext-install pcntl` to the image",
        );
    }
    // If the parent ignores the signal too, it is a loop in the background.
    let parent = std::os::unix::process::parent_id();
    if parent == 0 || *IGNORED_QUIT && !has_signal(parent, "SigIgn:", libc::SIGQUIT) {
        if role.follows_changes() {
            warn(
                "this worker exits after a change of its variables, but was started with & or `docker exec`",
                "unless your script restarts it, give it its own container with CFGSTORE_RESTART_WORKERS=1, or add no-restart to CFGSTORE_ENVIRONMENT",
            );
        }
        return None;
    }
    // The entrypoint gives its command a process group, and a supervisor gives each child another.
    // SAFETY: the call has no arguments.
    let starter = parent_process(unsafe { libc::getpgrp() }.cast_unsigned())?;
    let is_main = std::fs::read(format!("/proc/{starter}/comm")).is_ok_and(|it| it == b"cfgctl\n")
        && *IGNORED_QUIT == has_signal(starter, "SigIgn:", libc::SIGQUIT);
    is_main
        .then_some(MainWorker {
            stage: Stage::Starting,
            values,
        })
        .inspect(|it| it.announce())
}

/// A start script may discard a worker's output, as in `nohup … >/dev/null 2>&1 &`. The line then goes to the container's log.
fn tell_container(line: &str) {
    left_out::tell_user(line);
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
