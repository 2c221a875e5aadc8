//! Tells from the notes of queue workers why the container's command has ended, whatever has wrapped them.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_link_usage::container::{Notes, TRIAL, announce};
use cfgstore_link_usage::notes::{Fact, Stage};
use cfgstore_link_usage::{Fingerprint, Tag, Values};

use crate::stderr;

/// A script that waits for a worker in its background ends within this time after it.
const ECHO: Duration = Duration::from_secs(2);
/// A script that goes on for longer after its worker has left, or a supervisor, ends for another reason.
const MAX_EPILOGUE: Duration = Duration::from_secs(30);

/// How the container's command has ended.
pub struct Exit {
    pub command: u32,
    pub status: ExitStatus,
    pub lifetime: Duration,
    /// The stored values at its start.
    pub stored: Fingerprint,
}

pub struct Worker {
    environment: Option<Name>,
    restarts: bool,
}

impl Worker {
    pub fn new(environment: Option<Name>, restarts: bool) -> Worker {
        Worker {
            environment,
            restarts,
        }
    }

    /// PHP announces a worker at once, but a start script may first spend seconds on a value, and then fail.
    pub fn announce_launch(&self, line: &[OsString]) {
        let is_php = |word: &OsString| {
            let name = Path::new(word).file_name();
            name.is_some_and(|name| name.as_encoded_bytes().starts_with(b"php"))
        };

        let launched = Fact::Launched {
            entrypoint: std::process::id(),
            expects_worker: self.restarts && !line.iter().any(is_php),
        };
        let _ = announce(self.environment.as_ref(), launched);
    }

    /// Speaks for a command that could not start, if it is meant to be a worker.
    pub fn announce_failure(&self, stored: Fingerprint) {
        if self.restarts {
            self.announce_end(stored, |values| Fact::WorkerFailed { values });
        }
    }

    /// Returns whether to start the command again. Otherwise the agent's last report says what has become of its worker.
    pub fn judge(&self, exit: &Exit) -> bool {
        let stage = decisive_stage(exit.command);
        if stage == Some(Stage::Left) && exit.status.success() {
            if !self.restarts {
                stderr::say(
                    "warning: the container ends, because its worker has left for a change; set CFGSTORE_RESTART_WORKERS=1, since `--restart on-failure` would not start it again, and Kubernetes only after growing delays",
                );
                self.announce_end(exit.stored, |values| Fact::WorkerLeft { values });
            }
            return self.restarts;
        }

        // Laravel's worker exits with 0 if its database refuses the login.
        let has_given_up = self.restarts && matches!(stage, Some(Stage::Starting | Stage::Failed));
        let is_worker = self.restarts || stage.is_some();
        if is_worker && exit.lifetime < TRIAL && (!exit.status.success() || has_given_up) {
            self.announce_end(exit.stored, |values| Fact::WorkerFailed { values });
        }

        if self.restarts && stage.is_none() && exit.status.success() {
            stderr::say(
                "warning: the container ends despite CFGSTORE_RESTART_WORKERS, which restarts only queue:work, messenger:consume and Horizon after a change; run another worker in a loop, or with `cfgctl env run ENV --watch`",
            );
        }
        false
    }

    fn announce_end(&self, fingerprint: Fingerprint, fact: fn(u64) -> Fact) {
        if let Some(name) = &self.environment {
            let tag = Tag::of(name);
            let _ = announce(Some(name), fact(Values { tag, fingerprint }.word()));
        }
    }
}

/// Returns the stage of the worker that has ended a command: one that has just left, or else the last that it waited for.
fn decisive_stage(command: u32) -> Option<Stage> {
    let notes = Notes::read();
    let all = notes
        .0
        .iter()
        .filter_map(|note| Some((note.age(), note.worker()?)));
    let own = Vec::from_iter(all.filter(|(_, worker)| worker.command == Some(command)));

    if own
        .iter()
        .any(|(age, worker)| worker.stage == Stage::Left && *age < ECHO)
    {
        return Some(Stage::Left);
    }

    let awaited = own.iter().filter(|(_, worker)| !worker.is_in_background);
    let (age, last) = awaited.min_by_key(|(age, _)| *age)?;
    if last.stage == Stage::Left && *age >= MAX_EPILOGUE {
        return Some(Stage::Working);
    }
    Some(last.stage)
}
