//! Decides which signal a container's command gets for one that the container has received, and when.
//!
//! Most signals are passed on at once. There are two exceptions. Apache stops with SIGWINCH, which a script around it
//! and other commands in its image would ignore, so they get SIGTERM. And a stop is held back while a migration, or a
//! Laravel command that has no signal handler, finishes its work.

use std::ffi::c_int;
use std::io::IsTerminal;
use std::{env, fs};

use cfgstore_links::{PhpCommand, ProcessEnv, Role};
use cfgstore_os::{is_signal_in_mask, parent_process};
use libc::{SIGINT, SIGQUIT, SIGTERM, SIGWINCH};

use super::core_files;
use super::draining::DrainingCommand;
use super::tree::{descendants, program_name};
use crate::stderr;
use crate::sys::send_signal;

const STOP_SIGNALS: [c_int; 3] = [SIGINT, SIGQUIT, SIGTERM];
/// These init programs pass every signal on to their child, although `/proc` shows no handler.
const INIT_PROGRAMS: [&str; 5] = ["catatonit", "docker-init", "dumb-init", "tini", "tini-static"];
const APACHE_PROGRAMS: [&str; 2] = ["apache2", "httpd"];

/// Returns whether a signal asks the container to stop.
///
/// SIGWINCH is the stop signal of Apache's image. But Docker also sends it when a window is resized, even to a
/// container without a terminal. So SIGWINCH counts as a stop only in Apache's image.
pub fn is_stop_signal(signal: c_int) -> bool {
    STOP_SIGNALS.contains(&signal) || may_be_apache_stop_signal(signal) && is_apache_image()
}

/// Returns whether a signal is a SIGWINCH that cannot come from a terminal of this process.
fn may_be_apache_stop_signal(signal: c_int) -> bool {
    signal == SIGWINCH && !std::io::stdout().is_terminal()
}

fn is_apache_image() -> bool {
    let has = |program: &str| which::which(program).is_ok();
    env::var_os("APACHE_CONFDIR").is_some() || has("apache2-foreground") || has("httpd-foreground")
}

/// Returns the processes at which a signal to `process` finally arrives, after wrappers have passed it on.
fn final_receivers(process: u32) -> Vec<u32> {
    let program = |id: u32| fs::read_link(format!("/proc/{id}/exe")).ok();
    // The wrappers are init programs, and cfgctl itself, which with --watch catches a signal only to pass it on.
    let passes_on = program(process) == program(std::process::id())
        || INIT_PROGRAMS.contains(&program_name(process).as_str());

    let mut children = descendants(process);
    children.retain(|child| parent_process(*child) == Some(process));
    if passes_on && !children.is_empty() {
        children.into_iter().flat_map(final_receivers).collect()
    } else {
        vec![process]
    }
}

/// Returns whether `process` should get SIGTERM in place of SIGWINCH.
///
/// Only a process that handles SIGTERM but not SIGWINCH is concerned. In Apache's image, SIGWINCH is the stop signal,
/// which that process would ignore until it is killed. In another image, SIGWINCH probably means a resized window.
/// There a queue worker gets SIGTERM, because it finishes its job before it exits. So does a script or a supervisor that
/// runs Apache, because such a container is configured with Apache's stop signal.
fn needs_sigterm_for_sigwinch(process: u32) -> bool {
    // `SigCgt` in `/proc` lists the signals for which a process has a handler.
    let would_miss_it = |receiver: u32| {
        let catches = |signal| is_signal_in_mask(receiver, "SigCgt:", signal);
        catches(SIGTERM) && !catches(SIGWINCH)
    };
    let finishes_its_job = |receiver: u32| {
        let role = PhpCommand::of_process(receiver).map(|command| Role::of(&command, &ProcessEnv::default()));
        role.is_some_and(Role::is_queue_worker)
    };

    let runs_apache = |receiver: u32| {
        let mut programs = descendants(receiver).into_iter().map(program_name);
        programs.any(|program| APACHE_PROGRAMS.contains(&program.as_str()))
    };

    final_receivers(process).into_iter().any(|receiver| {
        would_miss_it(receiver) && (is_apache_image() || finishes_its_job(receiver) || runs_apache(receiver))
    })
}

/// A signal that waits for the end of a job or a task.
struct HeldSignal {
    process: u32,
    signal: c_int,
    command: DrainingCommand,
}

/// Passes signals on to the container's command, and keeps those that must wait.
#[derive(Default)]
pub struct SignalForwarder {
    /// Whether the container was asked to stop.
    pub is_stopping: bool,
    held: Vec<HeldSignal>,
}

impl SignalForwarder {
    /// Sends the signal, or holds it back until [`Self::deliver_due_signals`] finds that the process has finished its
    /// work.
    pub fn forward(&mut self, process: u32, mut signal: c_int) {
        if may_be_apache_stop_signal(signal) && needs_sigterm_for_sigwinch(process) {
            stderr::say("sending SIGTERM for SIGWINCH, which is the stop signal of Apache's image");
            signal = SIGTERM;
            self.is_stopping = true;
        }
        if !STOP_SIGNALS.contains(&signal) {
            return send_signal(process, signal);
        }

        if signal == SIGQUIT {
            // By default, SIGQUIT writes a core file, which would contain the secrets.
            core_files::disable_core_dumps();
        }

        // A second stop is delivered at once.
        let earlier = self.held.extract_if(.., |held| held.process == process).next();
        if let Some(earlier) = earlier {
            return HeldSignal { signal, ..earlier }.deliver();
        }

        // Only a few commands need the delay. `start_draining` keeps them from starting new work.
        let Some(command) = DrainingCommand::start_draining(process) else {
            return send_signal(process, signal);
        };
        if command.is_busy() {
            stderr::say("stopping after the running work has finished; a second signal stops at once");
        }
        self.held.push(HeldSignal {
            process,
            signal,
            command,
        });
    }

    /// Sends the signals that need wait no longer, and returns whether others remain.
    pub fn deliver_due_signals(&mut self) -> bool {
        self.held
            .iter_mut()
            .for_each(|held| held.command.flush_job_output());
        let due = self.held.extract_if(.., |held| !held.command.is_busy());
        due.for_each(HeldSignal::deliver);
        !self.held.is_empty()
    }
}

impl HeldSignal {
    fn deliver(self) {
        send_signal(self.process, self.signal);
        self.command.resume(self.signal);
    }
}
