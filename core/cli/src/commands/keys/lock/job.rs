//! Passes signals and the terminal on to a job, so that it behaves as if the shell had started it.
//!
//! The job has its own process group, and a terminal serves only one group at a time. A simple command at a prompt gets
//! the terminal from the start. In a pipeline or a script, other processes share the group of `cfgctl` and may need the
//! terminal too. It then goes to whichever side the kernel stops for using it.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;

use libc::{SIGCONT, SIGINT, SIGSTOP, SIGTSTP, SIGTTIN, SIGTTOU, c_int};

use super::groups::Groups;
use crate::steps::process_group::Processes;
use crate::sys;
use crate::sys::job_control::{self, Terminal};

/// The signals with which a terminal stops a process group.
pub const STOP_SIGNALS: [c_int; 3] = [SIGTSTP, SIGTTIN, SIGTTOU];

/// A request to stop this process as well, because its job or its pipeline has been stopped.
pub struct Suspension {
    signal: c_int,
    /// Whether the rest of this process's group has yet to get the signal.
    with_own_group: bool,
}

pub struct Job {
    pub groups: Groups,
    terminal: Option<Terminal>,
    /// Whether the job is to have the terminal whenever the shell gives it to this process.
    wants_terminal: bool,
    has_lent_terminal: bool,
    is_frozen: bool,
    has_passed_on_stop: bool,
    has_passed_on_interrupt: bool,
}

impl Job {
    pub fn start(command: Command) -> io::Result<Job> {
        let terminal = Terminal::open();
        // A job that ignores SIGTTIN would get an error from the terminal, instead of being stopped until it has it.
        let wants_terminal = is_simple_command() || (io::stdin().is_terminal() && sys::is_ignored(SIGTTIN));
        let lent = terminal
            .as_ref()
            .filter(|terminal| wants_terminal && is_in_foreground(terminal));
        let groups = Groups::start(command, lent).inspect_err(|_| {
            if let Some(terminal) = lent {
                terminal.set_foreground(job_control::own_group());
            }
        })?;
        Ok(Job {
            groups,
            has_lent_terminal: lent.is_some(),
            terminal,
            wants_terminal,
            is_frozen: false,
            has_passed_on_stop: false,
            has_passed_on_interrupt: false,
        })
    }

    /// Handles a signal that this process has received.
    pub fn pass_on(&mut self, signal: c_int) -> Option<Suspension> {
        if !matches!(signal, SIGTTIN | SIGTTOU) {
            self.has_passed_on_stop |= signal == SIGTSTP;
            self.has_passed_on_interrupt |= signal == SIGINT;
            self.groups.signal(signal);
            return None;
        }

        // Another process of this group, such as a pager, has been stopped for using the terminal.
        self.wants_terminal = false;
        self.reclaim_terminal();
        if is_in_foreground(self.terminal.as_ref()?) {
            job_control::signal_own_group(SIGCONT);
            return None;
        }
        Some(Suspension {
            signal,
            with_own_group: false,
        })
    }

    /// Handles the children that have ended or stopped.
    pub fn follow_children(&mut self) -> Option<Suspension> {
        let was_running = self.groups.status.is_none();
        let stop_signal = self.groups.reap();
        if was_running && self.groups.status.is_some() {
            self.after_end_of_program();
        }
        if self.is_frozen {
            return None;
        }
        self.after_stop(stop_signal?)
    }

    fn after_end_of_program(&mut self) {
        // Ctrl-C has reached only the job, but is also meant for the script or pipeline around this process.
        let was_interrupted = self
            .groups
            .status
            .is_some_and(|status| status.signal() == Some(SIGINT));
        if was_interrupted && !self.has_passed_on_interrupt && self.has_terminal() {
            job_control::signal_own_group(SIGINT);
        }
        self.wants_terminal = false;
        self.reclaim_terminal();
    }

    fn after_stop(&mut self, signal: c_int) -> Option<Suspension> {
        if matches!(signal, SIGTTIN | SIGTTOU) {
            self.wants_terminal = true;
            if is_in_foreground(self.terminal.as_ref()?) {
                self.continue_job();
                return None;
            }
            return Some(Suspension {
                signal,
                with_own_group: true,
            });
        }

        // A stop that came neither from the terminal nor through this process concerns the job alone.
        let was_passed_on = std::mem::take(&mut self.has_passed_on_stop);
        if !was_passed_on && !self.has_terminal() {
            return None;
        }
        Some(Suspension {
            signal: SIGTSTP,
            with_own_group: !was_passed_on,
        })
    }

    /// Stops the job and this process, and returns when the shell continues this process. The job stays frozen.
    pub fn suspend(&mut self, suspension: &Suspension) {
        self.freeze();
        self.reclaim_terminal();
        job_control::stop_self(suspension.signal, suspension.with_own_group);
    }

    pub fn is_frozen(&self) -> bool {
        self.is_frozen
    }

    /// Stops all processes of the job, even those that ignore Ctrl-Z.
    pub fn freeze(&mut self) {
        if !std::mem::replace(&mut self.is_frozen, true) {
            self.groups.signal(SIGSTOP);
        }
    }

    pub fn thaw(&mut self) {
        if std::mem::take(&mut self.is_frozen) {
            self.continue_job();
        }
    }

    fn continue_job(&mut self) {
        if let Some(terminal) = &self.terminal
            && self.wants_terminal
            && is_in_foreground(terminal)
        {
            terminal.set_foreground(self.groups.group_of_program());
            self.has_lent_terminal = true;
        }
        self.groups.signal(SIGCONT);
    }

    fn has_terminal(&mut self) -> bool {
        let Some(group) = self.terminal.as_ref().and_then(Terminal::foreground) else {
            return false;
        };
        if group == job_control::own_group() {
            return false;
        }
        // A shell in the job may have passed the terminal on to a further group, which may have ended since.
        self.groups.search();
        group == self.groups.group_of_program()
            || self.groups.contains(group)
            || (self.has_lent_terminal && !sys::group_exists(group))
    }

    fn reclaim_terminal(&mut self) {
        if self.has_terminal()
            && let Some(terminal) = &self.terminal
        {
            terminal.set_foreground(job_control::own_group());
        }
        self.has_lent_terminal = false;
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.reclaim_terminal();
    }
}

fn is_in_foreground(terminal: &Terminal) -> bool {
    terminal.foreground() == Some(job_control::own_group())
}

/// Returns whether this process reads the terminal, and is neither part of a script nor of a pipeline.
fn is_simple_command() -> bool {
    io::stdin().is_terminal()
        && job_control::own_group() == std::process::id()
        && !is_pipe(io::stdout().as_fd())
        && !is_pipe(io::stderr().as_fd())
}

fn is_pipe(descriptor: BorrowedFd<'_>) -> bool {
    let metadata = descriptor
        .try_clone_to_owned()
        .and_then(|copy| File::from(copy).metadata());
    metadata.is_ok_and(|metadata| metadata.file_type().is_fifo())
}
