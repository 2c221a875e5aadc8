//! Decides which signal a command gets for one that the container has received, and when.

use std::ffi::c_int;
use std::io::IsTerminal;
use std::{env, fs};

use cfgstore_links::frameworks::laravel::{SCHEDULE_LOOP, SCHEDULER, TASK_END};
use cfgstore_links::{Command, Process, Role};
use cfgstore_os::{has_signal, parent_process};
use libc::{SIGCONT, SIGINT, SIGQUIT, SIGSTOP, SIGTERM, SIGWINCH};

use super::tree::{command_line, descendants};
use crate::stderr;
use crate::sys::send_signal;

const STOPS: [c_int; 3] = [SIGINT, SIGQUIT, SIGTERM];

/// Docker passes on the SIGWINCH of a resized window even without a terminal, so the image must tell the two apart.
pub fn is_stop(signal: c_int) -> bool {
    STOPS.contains(&signal) || may_be_apaches_stop(signal) && is_apaches_image()
}

fn may_be_apaches_stop(signal: c_int) -> bool {
    signal == SIGWINCH && !std::io::stdout().is_terminal()
}

fn is_apaches_image() -> bool {
    let has = |program: &str| {
        env::split_paths(&env::var_os("PATH").unwrap_or_default()).any(|it| it.join(program).exists())
    };
    env::var_os("APACHE_CONFDIR").is_some() || has("apache2-foreground") || has("httpd-foreground")
}

/// A worker in Apache's image gets that image's stop signal, and would ignore it until it is killed.
fn would_miss_stop(process: u32) -> bool {
    let catches = |signal| has_signal(process, "SigCgt:", signal);
    let program = |id: u32| fs::read_link(format!("/proc/{id}/exe")).ok();
    // With --watch, cfgctl catches the signal only to pass it on.
    let child_would = || {
        program(process) == program(std::process::id())
            && descendants(process)
                .into_iter()
                .any(|it| parent_process(it) == Some(process) && would_miss_stop(it))
    };
    catches(SIGTERM) && (!catches(SIGWINCH) || child_would())
}

/// PHP always catches SIGTERM, but only a queue worker is known to finish its work then.
fn would_lose_work(process: u32) -> bool {
    let is_php = |id: &u32| {
        let line = command_line(*id);
        let program = line.split(['\0', ' ']).next().unwrap_or_default();
        program.rsplit('/').next().is_some_and(|it| it.contains("php"))
    };
    let is_worker =
        |id| Command::of_process(id).is_some_and(|it| Role::of(&it, &Process::default()).is_queue_worker());
    descendants(process)
        .into_iter()
        .chain([process])
        .filter(is_php)
        .any(|it| !is_worker(it))
}

/// Laravel's scheduler would die at once, and its task with it, whose mutex then blocks the next runs for a day.
fn has_scheduled_task(process: u32) -> bool {
    let has_background_task = || {
        descendants(std::process::id())
            .into_iter()
            .any(|it| command_line(it).contains(TASK_END))
    };
    match Command::of_process(process).as_ref().map(Command::subcommand) {
        Some(SCHEDULER) => true,
        Some(SCHEDULE_LOOP) => !descendants(process).is_empty() || has_background_task(),
        _ => false,
    }
}

#[derive(Default)]
pub struct Forwarder {
    /// Whether the container was asked to stop.
    pub is_stopping: bool,
    /// The signals that wait for the end of a scheduled task, with their processes.
    held: Vec<(u32, c_int)>,
}

impl Forwarder {
    pub fn forward(&mut self, process: u32, mut signal: c_int) {
        if may_be_apaches_stop(signal)
            && would_miss_stop(process)
            && (is_apaches_image() || !would_lose_work(process))
        {
            stderr::say("sending SIGTERM for SIGWINCH, which is the stop signal of Apache's image");
            (signal, self.is_stopping) = (SIGTERM, true);
        }
        if STOPS.contains(&signal)
            && self.held.iter().all(|it| it.0 != process)
            && has_scheduled_task(process)
        {
            stderr::say("stopping after the scheduled tasks have finished; a second signal stops at once");
            self.held.push((process, signal));
            // The loop would start further tasks, which the grace period does not allow for.
            if Command::of_process(process).is_some_and(|it| it.subcommand() == SCHEDULE_LOOP) {
                send_signal(process, SIGSTOP);
            }
        } else {
            send_signal(process, signal);
            if STOPS.contains(&signal) && self.held.iter().any(|it| it.0 == process) {
                send_signal(process, SIGCONT);
            }
        }
    }

    /// Sends the signals that need wait no longer, and returns whether others remain.
    pub fn release(&mut self) -> bool {
        for (process, signal) in self.held.extract_if(.., |it| !has_scheduled_task(it.0)) {
            send_signal(process, signal);
            send_signal(process, SIGCONT);
        }
        !self.held.is_empty()
    }
}
