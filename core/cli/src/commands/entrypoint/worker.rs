//! Reports whether a container's command was a queue worker that has failed on its variables.
//!
//! The exit code does not show that, and a script may have wrapped the worker. So PHP's extension leaves *notes* in
//! shared memory about each worker's [`Stage`]: `Starting`, `Working`, `Left` (for changed variables), or `Failed`. The
//! entrypoint *announces* its own facts there too, which the container's server passes on to `cfgctl env status`. Those
//! are only reports, so a failure to write one is ignored.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_link_values::notes::{ContainerFact, EARLY_EXIT_WINDOW, Notes, Stage, WorkerStatus, save_facts};
use cfgstore_link_values::{Fingerprint, ValuesId};
use cfgstore_links::frameworks::{self, laravel};

/// How the container's command has ended.
pub struct CommandExit {
    /// The command's process id.
    pub command: u32,
    pub status: ExitStatus,
    pub lifetime: Duration,
    /// A hash of the stored values with which the command started.
    pub stored: Fingerprint,
    /// Whether the container's own variables differ from those, so that PHP refuses its commands.
    pub has_conflicts: bool,
}

/// The reports about a container's queue worker.
pub struct WorkerReports {
    environment: Option<Name>,
    /// Whether the command line names a worker that is meant to keep running.
    names_worker: bool,
}

impl WorkerReports {
    pub fn new(environment: Option<Name>, command_line: &[OsString]) -> WorkerReports {
        // An argument may be a whole script, as after `sh -c`.
        let arguments = command_line.iter().filter_map(|argument| argument.to_str());
        let words = Vec::from_iter(arguments.flat_map(|argument| argument.split([' ', '\n', ';'])));
        let ends_soon = words
            .iter()
            .any(|word| laravel::SHORT_LIVED_OPTIONS.contains(word));
        WorkerReports {
            environment,
            names_worker: !ends_soon && words.into_iter().any(frameworks::restarts_after_change),
        }
    }

    /// Announces that the command starts, and whether a worker is still expected. If the command is PHP, the extension
    /// announces the worker at once. A start script, however, may run for seconds, and fail on a changed value before
    /// it starts any worker.
    pub fn announce_launch(&self, command_line: &[OsString]) {
        let is_php = |word: &OsString| {
            let name = Path::new(word).file_name();
            name.is_some_and(|name| name.as_encoded_bytes().starts_with(b"php"))
        };

        let launched = ContainerFact::Launched {
            entrypoint: std::process::id(),
            expects_worker: self.names_worker && !command_line.iter().any(is_php),
        };
        let _ = save_facts(self.environment.as_ref(), [launched]);
    }

    /// Announces a failed worker for a command that could not start, if that is meant to be a worker.
    pub fn announce_failure(&self, stored: Fingerprint) {
        if self.names_worker {
            self.announce_end(stored, |values| ContainerFact::WorkerFailed { values });
        }
    }

    /// Announces what has become of the command's worker, for the agent's last report. `read_stored` returns
    /// a hash of the values that are stored now.
    pub fn announce_exit(&self, exit: &CommandExit, read_stored: impl FnOnce() -> Option<Fingerprint>) {
        let worker = last_worker(exit.command);
        let stage = worker.as_ref().map(|worker| worker.stage);
        if stage == Some(Stage::Left) {
            return self.announce_end(exit.stored, |values| ContainerFact::WorkerLeft { values });
        }

        // A worker that has restarted for a change is younger than the command, and has newer values.
        if let Some(worker) = &worker
            && worker.stage == Stage::Failed
            && matches!(worker.predecessor, Some(Stage::Left | Stage::Failed))
        {
            let stored = read_stored().unwrap_or(exit.stored);
            return self.announce_end(stored, |values| ContainerFact::WorkerFailed { values });
        }

        // A worker that ends soon after its start has probably failed on its values. The exit code does not suffice,
        // because Laravel's worker exits with 0 if its database refuses the login.
        let has_given_up = matches!(stage, Some(Stage::Starting | Stage::Failed));
        let is_worker = self.names_worker || stage.is_some();
        let has_ended_early = exit.lifetime < EARLY_EXIT_WINDOW;
        if is_worker && has_ended_early && (!exit.status.success() || has_given_up) {
            if exit.has_conflicts && stage.is_none() {
                // The worker has never got the stored values, so the status must not ask to correct them.
                self.announce_end(exit.stored, |values| ContainerFact::WorkerLeft { values });
            } else {
                self.announce_end(exit.stored, |values| ContainerFact::WorkerFailed { values });
            }
        }
    }

    /// Announces how the worker has ended. `fact` gets a number that identifies the environment and the worker's
    /// values.
    fn announce_end(&self, fingerprint: Fingerprint, fact: fn(u64) -> ContainerFact) {
        if let Some(name) = &self.environment {
            let _ = save_facts(Some(name), [fact(ValuesId::of(name, fingerprint).pack())]);
        }
    }
}

/// Returns the worker that explains why the process `command` has ended, or `None` if there is none. That is the
/// foreground worker with the newest note.
fn last_worker(command: u32) -> Option<WorkerStatus> {
    let notes = Notes::of_container();
    let all = notes.iter().filter_map(|note| Some((note.age(), note.worker()?)));
    let awaited = all.filter(|(_, worker)| worker.command == Some(command) && !worker.is_in_background);
    let (_, last) = awaited.min_by_key(|(age, _)| *age)?;
    Some(last.clone())
}
