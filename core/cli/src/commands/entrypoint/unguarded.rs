//! Laravel's commands that handle no signal, and whose work a stop must wait for.
//!
//! Process 1 would ignore the signal. Below the entrypoint they would die at once, and their job or task with them.
//! The mutex of such a task then blocks its next runs for a day.

use std::ffi::c_int;
use std::thread::sleep;
use std::time::{Duration, Instant};

use cfgstore_links::Command;
use cfgstore_links::frameworks::laravel::{
    ONE_JOB, QUEUE_LISTENER, QUEUE_WORKER, SCHEDULE_LOOP, SCHEDULER, TASK_END,
};
use cfgstore_os::{lineage, parent_process};
use libc::{SIGCONT, SIGSTOP};

use super::tree::{command_line, descendants, is_still, only_children, program_name};
use crate::sys::send_signal;

const SHELLS: [&str; 4] = ["ash", "bash", "dash", "sh"];
/// A suspended listener runs for a moment this often, or its job would block once its output has filled the pipe.
const BREATH_EVERY: Duration = Duration::from_millis(250);
const BREATH: Duration = Duration::from_millis(2);
const MAX_SUSPENSION_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// It ends with its tasks or its job.
    OneRun,
    ScheduleLoop,
    Listener,
}

impl Kind {
    fn of(process: u32) -> Option<Kind> {
        let command = Command::of_process(process)?;
        match command.subcommand() {
            SCHEDULER => Some(Kind::OneRun),
            QUEUE_WORKER if command.arguments.iter().any(|word| word == ONE_JOB) => Some(Kind::OneRun),
            SCHEDULE_LOOP => Some(Kind::ScheduleLoop),
            QUEUE_LISTENER => Some(Kind::Listener),
            _ => None,
        }
    }
}

/// Such a command, which begins no further work.
pub struct Unguarded {
    process: u32,
    kind: Kind,
    suspended: Instant,
}

impl Unguarded {
    /// Returns the one that a process is, or that it wraps as `tini` and `su` do.
    pub fn hold(outer: u32) -> Option<Unguarded> {
        // A shell would begin its next command meanwhile. If it dies of the signal, its commands come here themselves.
        if SHELLS.contains(&program_name(outer).as_str()) {
            return None;
        }

        let mut inner = only_children(outer).into_iter();
        let (process, kind) = inner.find_map(|process| Some((process, Kind::of(process)?)))?;
        let mut found = Unguarded {
            process,
            kind,
            suspended: Instant::now(),
        };
        // A loop would start further work, which the grace period does not allow for.
        if kind != Kind::OneRun {
            found.suspend();
        }
        Some(found)
    }

    pub fn is_busy(&self) -> bool {
        let has_children = || !descendants(self.process).is_empty();
        match self.kind {
            _ if parent_process(self.process).is_none() => false,
            Kind::OneRun => true,
            Kind::Listener => has_children(),
            Kind::ScheduleLoop => has_children() || has_background_task(),
        }
    }

    /// Lets a listener pass on the output of its job.
    pub fn breathe(&mut self) {
        if self.kind == Kind::Listener && self.suspended.elapsed() >= BREATH_EVERY && self.is_busy() {
            send_signal(self.process, SIGCONT);
            sleep(BREATH);
            self.suspend();
        }
    }

    /// Returns once the process can fork no more.
    fn suspend(&mut self) {
        send_signal(self.process, SIGSTOP);
        self.suspended = Instant::now();
        while !is_still(self.process) && self.suspended.elapsed() < MAX_SUSPENSION_DELAY {
            sleep(BREATH);
        }
    }

    /// Ends a suspended loop, and continues `su`, which suspends itself together with its child.
    pub fn release(self, signal: c_int) {
        if self.kind == Kind::OneRun {
            return;
        }

        // The loop would start more work before a wrapper has passed the signal on.
        let line = lineage(self.process).take_while(|process| ![0, std::process::id()].contains(process));
        let line = Vec::from_iter(line);
        if line.len() > 1 {
            send_signal(self.process, signal);
        }
        for process in line {
            send_signal(process, SIGCONT);
        }
    }
}

fn has_background_task() -> bool {
    let all = descendants(std::process::id());
    all.into_iter()
        .any(|process| command_line(process).contains(TASK_END))
}
