//! Restarts a queue worker in place, so that it needs no supervisor to get changed variables.
//!
//! The worker's loop is stopped in good order, and PHP shuts down as usual. But instead of exiting, the process
//! executes its original command again. This *successor* has the same id, parent and output, and gets a [`Handover`].
//!
//! A successor that fails its [`Trial`] tries again. A worker that has any other reason to end does end.

mod loops;
mod origin;
mod progress;
mod readiness;
mod signals;
pub mod sys;
mod trial;

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::sync::{Mutex, OnceLock};

use serde::{Deserialize, Serialize};

use super::facts::{SAPI, Sapi};
use super::sys::cfg_exit_status;
use super::{left_out, wording};
use crate::engine::sys::cfg_has_exception;
use crate::failure::{Result, ignore_panic};
pub use loops::{Loop, MESSENGER_CLASS, add_listeners, is_in_outermost_command};
use origin::{Origin, StandardStreams};
use progress::Progress;
pub use readiness::{REDIS_CONNECTION_CLASS, Readiness, Sign, is_about_to_block};
pub use trial::{Retry, Trial};

/// The variable that holds the [`Handover`] as JSON. The application never sees it.
const HANDOVER_VARIABLE: &str = "CFGSTORE_WORKER_HANDOVER";

/// It is empty in a web server.
static ORIGIN: OnceLock<Origin> = OnceLock::new();
/// The handover as JSON, and the streams for the successor, once the restart is certain.
static DUE_RESTART: Mutex<Option<(String, StandardStreams)>> = Mutex::new(None);

/// What a worker tells its successor.
#[derive(Serialize, Deserialize)]
struct Handover {
    process: u32,
    blocked_signals: Vec<c_int>,
    progress: Progress,
    retry: Option<Retry>,
}

/// A worker whose loop was stopped for a restart.
struct Departure {
    process: u32,
    progress: Progress,
    streams: StandardStreams,
}

/// The state of a command's restarts.
#[derive(Default)]
pub struct Restart {
    /// `None` in a web server.
    progress: RefCell<Option<Progress>>,
    is_successor: Cell<bool>,
    /// Whether signals are recorded until the loop begins.
    awaits_loop: Cell<bool>,
    departure: Cell<Option<Departure>>,
    trial: RefCell<Option<Trial>>,
}

impl Restart {
    /// Runs at module startup, before anything else reads or changes the process's variables.
    pub fn startup(&self) {
        if *SAPI != Sapi::CommandLine {
            return;
        }
        let text = std::env::var(HANDOVER_VARIABLE).ok();
        // SAFETY: only one thread runs.
        unsafe { std::env::remove_var(HANDOVER_VARIABLE) };
        if let Ok(origin) = Origin::capture() {
            let _ = ORIGIN.set(origin);
        }

        let handover = text.and_then(|text| serde_json::from_str::<Handover>(&text).ok());
        let progress = match handover {
            Some(handover) if handover.process == std::process::id() => {
                signals::resume_after_exec(&handover.blocked_signals);
                self.is_successor.set(true);
                self.trial.replace(Some(Trial::begin(&handover)));
                handover.progress
            }
            _ => Progress::of_new_process(),
        };
        self.progress.replace(Some(progress));
    }

    /// Keeps a successor's signals until its loop begins. Messenger installs its handlers before it has a worker, and
    /// some versions drop a stop that arrives in between.
    pub fn keep_signals_until_loop(&self) {
        if self.is_successor.get() {
            self.awaits_loop.set(true);
            signals::start_recording(&[]);
        }
    }

    /// Runs at each sign of life from the loop.
    pub fn on_loop(&self, worker_loop: Loop, has_come_up: bool, is_quitting: bool) {
        if let Some(progress) = self.progress.borrow_mut().as_mut() {
            progress.restore();
            let mut trial = self.trial.borrow_mut();
            trial.take_if(|trial| !trial.on_loop(worker_loop, has_come_up, is_quitting, progress));
        }
        if self.awaits_loop.take() {
            signals::stop_recording();
        }
    }

    /// Runs when a command gets its link, which is usually before its script starts.
    pub fn remember_command() {
        if let Some(origin) = ORIGIN.get() {
            // After a failure, the worker keeps running at a change, and the status asks for its restart.
            let _ = origin.read_command();
        }
    }

    /// Returns whether the command can be executed again.
    pub fn is_possible() -> bool {
        ORIGIN.get().is_some_and(Origin::exists)
    }

    /// Prepares a restart, after which the caller stops the loop. Returns false if the loop is about to stop anyway.
    pub fn prepare(&self, worker_loop: Loop) -> Result<bool> {
        // Each signal is either recorded, or has come early enough for the loop to show its effect.
        signals::start_recording(&signals::handled()?);
        let dispatched = worker_loop.dispatch_signals();
        if dispatched.is_err() || cfg_has_exception() || worker_loop.is_stopping() {
            signals::stop_recording();
            return dispatched.map(|()| false);
        }

        self.trial.take();
        signals::pass_stops_on();
        let progress = self.progress.borrow().as_ref().map(Progress::for_successor);
        self.departure.set(Some(Departure {
            process: std::process::id(),
            progress: progress.unwrap_or_else(Progress::of_new_process),
            streams: StandardStreams::save(),
        }));
        Ok(true)
    }

    /// Returns what the previous attempt has left, if this one follows a failure.
    pub fn retry(&self) -> Option<Retry> {
        self.trial.borrow().as_ref()?.retry
    }

    /// Runs after the script, before PHP may close the standard streams.
    pub fn end_script(&self) {
        if let Some(trial) = self.trial.borrow_mut().as_mut() {
            trial.save_streams();
        }
    }

    /// Runs after all PHP code, and returns the trial if this is a successor that has failed it.
    pub fn take_failed_trial(&self) -> Option<Trial> {
        self.trial
            .take()
            .filter(|trial| trial.has_failed(cfg_exit_status()))
    }

    /// Runs after all PHP code, and schedules a prepared restart. Returns whether a stop has cancelled it.
    pub fn end_command(&self) -> bool {
        let Some(departure) = self.departure.take() else {
            return false;
        };
        // The last job may have forked.
        if departure.process != std::process::id() {
            return false;
        }

        let was_stopped = signals::block_for_exec();
        let handover = Handover {
            process: departure.process,
            blocked_signals: signals::recorded(),
            progress: departure.progress,
            retry: None,
        };
        if !was_stopped && cfg_exit_status() == 0 {
            schedule(&handover, departure.streams);
        }
        was_stopped
    }
}

/// Makes the process execute its command again instead of exiting.
fn schedule(handover: &Handover, streams: StandardStreams) {
    if let Ok(text) = serde_json::to_string(handover)
        && let Ok(mut due) = DUE_RESTART.lock()
    {
        *due = Some((text, streams));
        // Other extensions must first shut down, as to send their traces and close their connections.
        // SAFETY: this library is never unloaded.
        unsafe { libc::atexit(execute_again) };
    }
}

/// Returns whether this command was started with a signal ignored.
pub fn was_ignored_at_start(signal: c_int) -> bool {
    ORIGIN
        .get()
        .is_some_and(|origin| origin.ignored_signals.contains(&signal))
}

extern "C" fn execute_again() {
    ignore_panic(|| {
        let due = DUE_RESTART.lock().ok().and_then(|mut due| due.take());
        if let (Some(origin), Some((handover, streams))) = (ORIGIN.get(), due) {
            let Err(error) = origin.execute(&streams, (HANDOVER_VARIABLE, &handover));
            left_out::print_to_stderr(&wording::restart_failed(&error));
        }
    });
    // A supervisor starts a failed program again.
    // SAFETY: the process is exiting anyway.
    unsafe { libc::_exit(1) }
}
