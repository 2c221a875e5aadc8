//! Carries a worker's progress over a restart, so that `--max-jobs`, `--time-limit`, `queue:restart` and the like act
//! as if there had been none. The frameworks keep it in local variables and private properties.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::time::UNIX_EPOCH;

use cfgstore_links::frameworks::laravel::QUEUE_WORKER_CLASS;
use serde::{Deserialize, Serialize};

use super::loops::{MESSENGER_CLASS, laravel_limit};
use super::sys::{Variable, number_in};
use crate::read::now_ms;

/// The variable in which Laravel's loop keeps the time of the last `queue:restart` before its start. The loop ends when
/// the cache has another time.
const RESTART_MARK: &CStr = c"lastRestart";
/// A mark that differs from every real one.
const OUTDATED_MARK: f64 = -1.0;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Count,
    /// It is 0 or undefined until the framework has set it.
    Time,
}

/// The classes and their variables. No version has all of them.
const CARRIED: [(&[u8], &CStr, Kind); 8] = [
    (QUEUE_WORKER_CLASS, c"jobsProcessed", Kind::Count),
    (QUEUE_WORKER_CLASS, c"startTime", Kind::Time),
    (QUEUE_WORKER_CLASS, c"lastJobProcessedAt", Kind::Time),
    (MESSENGER_CLASS, c"endTime", Kind::Time),
    (
        br"Symfony\Component\Messenger\EventListener\StopWorkerOnTimeLimitListener",
        c"endTime",
        Kind::Time,
    ),
    (
        br"Symfony\Component\Messenger\EventListener\StopWorkerOnRestartSignalListener",
        c"workerStartedAt",
        Kind::Time,
    ),
    (
        br"Symfony\Component\Messenger\EventListener\StopWorkerOnMessageLimitListener",
        c"receivedMessages",
        Kind::Count,
    ),
    (
        br"Symfony\Component\Messenger\EventListener\StopWorkerOnFailureLimitListener",
        c"failedMessages",
        Kind::Count,
    ),
];

/// What a successor has yet to take over.
#[derive(Clone, Serialize, Deserialize)]
pub struct Progress {
    /// The unix time at which the process first started.
    started_secs: u64,
    /// The values of [`CARRIED`], by their names. A successor may have a later version of this extension.
    values: BTreeMap<String, f64>,
    /// The value of [`RESTART_MARK`], which is 0 if `queue:restart` has never run.
    restart_mark: Option<f64>,
    /// The unix time at which `--max-time` or `--time-limit` ends the worker.
    end_secs: Option<f64>,
}

impl Progress {
    pub fn of_new_process() -> Progress {
        Progress {
            started_secs: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
            values: BTreeMap::new(),
            restart_mark: None,
            end_secs: None,
        }
    }

    /// Reads the progress of the running loop.
    pub fn for_successor(&self) -> Progress {
        let value_of =
            |(class, name, _): (&[u8], &CStr, Kind)| Some((key(class, name), number_in(class, name)?));
        let mark = Variable::of(QUEUE_WORKER_CLASS, RESTART_MARK);
        let mut values = BTreeMap::from_iter(CARRIED.into_iter().filter_map(value_of));
        // The loop has not taken these over yet.
        values.extend(self.values.clone());
        Progress {
            started_secs: self.started_secs,
            values,
            restart_mark: mark.map(|mark| mark.number().unwrap_or_default()),
            end_secs: self.end_secs.or_else(read_end_secs),
        }
    }

    /// Returns whether the loop has been found to be older than the last `queue:restart`.
    pub fn is_told_to_end(&self) -> bool {
        self.restart_mark == Some(OUTDATED_MARK)
    }

    pub fn is_past_time_limit(&self) -> bool {
        self.end_secs.is_some_and(|end_secs| unix_secs() >= end_secs)
    }

    /// Writes the values into the running loop, each one as soon as the framework has created its variable.
    pub fn restore(&mut self) {
        if let Some(earlier_mark) = self.restart_mark.take() {
            self.restore_restart_mark(earlier_mark);
        }
        if self.values.is_empty() {
            return;
        }

        for (class, name, kind) in CARRIED {
            let key = key(class, name);
            let Some(&earlier) = self.values.get(&key) else {
                continue;
            };
            let Some(variable) = Variable::of(class, name) else {
                continue;
            };
            match kind {
                Kind::Count => variable.set(earlier + variable.number().unwrap_or_default()),
                Kind::Time if variable.number() == Some(0.0) => continue,
                Kind::Time => variable.set(earlier),
            }
            self.values.remove(&key);
        }
    }

    /// Ends the loop if `queue:restart` has run since the predecessor read its mark. That mark cannot just be copied:
    /// if the change has selected another cache, the marks differ although nobody has asked for a restart.
    fn restore_restart_mark(&self, earlier_mark: f64) {
        if let Some(variable) = Variable::of(QUEUE_WORKER_CLASS, RESTART_MARK)
            && let Some(mark) = variable.number()
            && mark > earlier_mark
            && mark >= self.started_secs as f64
        {
            variable.set(OUTDATED_MARK);
        }
    }
}

/// Reads the time limit of the running loop. Messenger keeps it as a unix time, and Laravel uses the monotonic clock.
fn read_end_secs() -> Option<f64> {
    if let Some(limit) = laravel_limit(c"maxTime") {
        let elapsed = now_ms() as f64 / 1e3 - number_in(QUEUE_WORKER_CLASS, c"startTime")?;
        return Some(unix_secs() + limit - elapsed);
    }
    let ends = CARRIED.into_iter().filter(|(_, name, _)| *name == c"endTime");
    ends.filter_map(|(class, name, _)| number_in(class, name))
        .find(|end| *end > 0.0)
}

fn unix_secs() -> f64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64()
}

fn key(class: &[u8], name: &CStr) -> String {
    format!("{}::{}", String::from_utf8_lossy(class), name.to_string_lossy())
}
