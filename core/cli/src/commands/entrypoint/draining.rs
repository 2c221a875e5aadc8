//! Lets migrations, and Laravel's commands that handle no signal, finish their work before the container stops.
//!
//! If such a command were the container's process 1, the kernel would drop the stop signal. As a child of the
//! entrypoint, it would die at once, in the middle of its migration, job or scheduled task. A killed task also keeps its
//! mutex, which blocks its next runs for a day. So the entrypoint holds the signal back until the work is done.
//! Meanwhile it suspends a command that loops, so that no new work begins.

use std::ffi::c_int;
use std::thread::sleep;
use std::time::{Duration, Instant};

use cfgstore_links::PhpCommand;
use cfgstore_links::frameworks::is_migration;
use cfgstore_links::frameworks::laravel::{
    ONCE_OPTION, QUEUE_LISTEN_COMMAND, QUEUE_WORK_COMMAND, SCHEDULE_FINISH_COMMAND, SCHEDULE_RUN_COMMAND,
    SCHEDULE_WORK_COMMAND,
};
use cfgstore_os::{parent_process, process_and_ancestors};
use libc::{SIGCONT, SIGSTOP};

use super::tree::{command_line, descendants, is_stopped_or_ended, program_name, single_child_chain};
use crate::sys::send_signal;

const SHELLS: [&str; 4] = ["ash", "bash", "dash", "sh"];
/// How often a suspended listener is resumed for [`SIGNAL_DELAY`]. Otherwise its job would block once its output has
/// filled the pipe.
const RESUME_INTERVAL: Duration = Duration::from_millis(250);
/// The time that a process gets to act on a signal.
const SIGNAL_DELAY: Duration = Duration::from_millis(2);
/// How long to wait for SIGSTOP to take effect.
const SUSPEND_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, PartialEq)]
enum CommandKind {
    /// It ends by itself with its work, as a migration, `schedule:run` and `queue:work --once` do.
    OneRun,
    /// `schedule:work`, which starts the scheduler every minute.
    ScheduleLoop,
    /// `queue:listen`, which starts a process for each job.
    Listener,
}

impl CommandKind {
    fn of(process: u32) -> Option<CommandKind> {
        let command = PhpCommand::of_process(process)?;
        match command.subcommand() {
            SCHEDULE_RUN_COMMAND => Some(CommandKind::OneRun),
            QUEUE_WORK_COMMAND if command.arguments.iter().any(|word| word == ONCE_OPTION) => {
                Some(CommandKind::OneRun)
            }
            SCHEDULE_WORK_COMMAND => Some(CommandKind::ScheduleLoop),
            QUEUE_LISTEN_COMMAND => Some(CommandKind::Listener),
            _ if is_migration(&command) => Some(CommandKind::OneRun),
            _ => None,
        }
    }
}

/// A running command without a signal handler, which has been kept from beginning further work.
pub struct DrainingCommand {
    process: u32,
    kind: CommandKind,
    /// When it was last suspended.
    suspended_at: Instant,
}

impl DrainingCommand {
    /// If the process `outer_process` is such a command, or wraps one as `tini` and `su` do, keeps that command from
    /// beginning further work, and returns it.
    pub fn start_draining(outer_process: u32) -> Option<DrainingCommand> {
        // A shell is not drained, because it would begin its next command meanwhile. If it dies of the signal, its
        // commands get the signal in turn, and are drained then.
        if SHELLS.contains(&program_name(outer_process).as_str()) {
            return None;
        }

        let mut inner = single_child_chain(outer_process).into_iter();
        let (process, kind) = inner.find_map(|process| Some((process, CommandKind::of(process)?)))?;
        let mut command = DrainingCommand {
            process,
            kind,
            suspended_at: Instant::now(),
        };
        // A loop would start further work, which the grace period does not allow for.
        if kind != CommandKind::OneRun {
            command.suspend();
        }
        Some(command)
    }

    /// Returns whether a job or a task is still running.
    pub fn is_busy(&self) -> bool {
        let has_ended = parent_process(self.process).is_none();
        if has_ended {
            return false;
        }

        let has_children = || !descendants(self.process).is_empty();
        match self.kind {
            CommandKind::OneRun => true,
            CommandKind::Listener => has_children(),
            CommandKind::ScheduleLoop => has_children() || has_background_task(),
        }
    }

    /// Resumes a suspended listener for a moment, so that it passes on the output of its job.
    pub fn flush_job_output(&mut self) {
        if self.kind == CommandKind::Listener
            && self.suspended_at.elapsed() >= RESUME_INTERVAL
            && self.is_busy()
        {
            send_signal(self.process, SIGCONT);
            sleep(SIGNAL_DELAY);
            self.suspend();
        }
    }

    /// Suspends the process, and returns once it can fork no more.
    fn suspend(&mut self) {
        send_signal(self.process, SIGSTOP);
        self.suspended_at = Instant::now();
        while !is_stopped_or_ended(self.process) && self.suspended_at.elapsed() < SUSPEND_TIMEOUT {
            sleep(SIGNAL_DELAY);
        }
    }

    /// Resumes a suspended loop, so that the stop `signal` can end it. The caller has sent that signal to the outermost
    /// process. The wrappers are resumed too, because `su` suspends itself together with its child.
    pub fn resume(self, signal: c_int) {
        if self.kind == CommandKind::OneRun {
            return;
        }

        let is_below_entrypoint = |process: &u32| ![0, std::process::id()].contains(process);
        let loop_and_wrappers =
            Vec::from_iter(process_and_ancestors(self.process).take_while(is_below_entrypoint));
        // The loop would start more work before a wrapper has passed the signal on, so it gets the signal directly.
        if loop_and_wrappers.len() > 1 {
            send_signal(self.process, signal);
        }
        for process in loop_and_wrappers {
            send_signal(process, SIGCONT);
        }
    }
}

/// Returns whether a scheduled task with `runInBackground` is running. Such a task is not a child of `schedule:work`.
/// It is recognised by the command line of its shell, which contains [`SCHEDULE_FINISH_COMMAND`], the command that
/// Laravel runs after a task.
fn has_background_task() -> bool {
    let all = descendants(std::process::id());
    all.into_iter()
        .any(|process| command_line(process).contains(SCHEDULE_FINISH_COMMAND))
}
