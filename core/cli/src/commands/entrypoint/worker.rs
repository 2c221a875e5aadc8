//! Decides whether to run a container's command again, because it was a queue worker that has left to get changed
//! variables.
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
use cfgstore_link_values::notes::{ContainerFact, EARLY_EXIT_WINDOW, Notes, Stage, save_facts};
use cfgstore_link_values::{Fingerprint, ValuesId};

use super::wording::Notice;

/// The longest time from a background worker's exit to that of a script which waits for it.
const MAX_BACKGROUND_DELAY: Duration = Duration::from_secs(2);
/// The longest time from a worker's exit to the command's exit for which the worker still counts as the cause. A script
/// or supervisor that runs on for longer has ended for another reason.
const MAX_DELAY_AFTER_WORKER: Duration = Duration::from_secs(30);

/// How the container's command has ended.
pub struct CommandExit {
    /// The command's process id.
    pub command: u32,
    pub status: ExitStatus,
    pub lifetime: Duration,
    /// A hash of the stored values with which the command started.
    pub stored: Fingerprint,
}

/// How the container treats its queue worker.
pub struct WorkerPolicy {
    environment: Option<Name>,
    /// Whether the container has asked for its worker to be restarted after a change.
    restarts_workers: bool,
}

impl WorkerPolicy {
    pub fn new(environment: Option<Name>, restarts_workers: bool) -> WorkerPolicy {
        WorkerPolicy {
            environment,
            restarts_workers,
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
            expects_worker: self.restarts_workers && !command_line.iter().any(is_php),
        };
        let _ = save_facts(self.environment.as_ref(), [launched]);
    }

    /// Announces a failed worker for a command that could not start, if that is meant to be a worker.
    pub fn announce_failure(&self, stored: Fingerprint) {
        if self.restarts_workers {
            self.announce_end(stored, |values| ContainerFact::WorkerFailed { values });
        }
    }

    /// Returns whether to start the command again. If not, announces what has become of its worker, for the agent's last
    /// report.
    pub fn should_restart_after(&self, exit: &CommandExit) -> bool {
        let stage = stage_of_last_worker(exit.command);
        if stage == Some(Stage::Left) && exit.status.success() {
            if !self.restarts_workers {
                Notice::WorkerNotRestarted.log();
                self.announce_end(exit.stored, |values| ContainerFact::WorkerLeft { values });
            }
            return self.restarts_workers;
        }

        // A worker that ends soon after its start has probably failed on its values. The exit code does not suffice,
        // because Laravel's worker exits with 0 if its database refuses the login.
        let has_given_up = self.restarts_workers && matches!(stage, Some(Stage::Starting | Stage::Failed));
        let is_worker = self.restarts_workers || stage.is_some();
        let has_ended_early = exit.lifetime < EARLY_EXIT_WINDOW;
        if is_worker && has_ended_early && (!exit.status.success() || has_given_up) {
            self.announce_end(exit.stored, |values| ContainerFact::WorkerFailed { values });
        }

        if self.restarts_workers && stage.is_none() && exit.status.success() {
            Notice::NoKnownWorker.log();
        }
        false
    }

    /// Announces how the worker has ended. `fact` gets a number that identifies the environment and the worker's
    /// values.
    fn announce_end(&self, fingerprint: Fingerprint, fact: fn(u64) -> ContainerFact) {
        if let Some(name) = &self.environment {
            let _ = save_facts(Some(name), [fact(ValuesId::of(name, fingerprint).pack())]);
        }
    }
}

/// Returns the stage of the worker that explains why the process `command` has ended, or `None` if there is none. That
/// is a worker which has just left, or else the foreground worker with the newest note.
fn stage_of_last_worker(command: u32) -> Option<Stage> {
    let notes = Notes::of_container();
    let all = notes.iter().filter_map(|note| Some((note.age(), note.worker()?)));
    let own = Vec::from_iter(all.filter(|(_, worker)| worker.command == Some(command)));

    if own
        .iter()
        .any(|(age, worker)| worker.stage == Stage::Left && *age < MAX_BACKGROUND_DELAY)
    {
        return Some(Stage::Left);
    }

    let awaited = own.iter().filter(|(_, worker)| !worker.is_in_background);
    let (age, last) = awaited.min_by_key(|(age, _)| *age)?;
    // This worker left too long ago to be the cause, so the command's end counts as an ordinary one.
    if last.stage == Stage::Left && *age >= MAX_DELAY_AFTER_WORKER {
        return Some(Stage::Working);
    }
    Some(last.stage)
}
