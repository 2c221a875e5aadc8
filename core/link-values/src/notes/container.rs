//! The facts that a container's entrypoint, its PHP and its agent exchange, and what follows from them.
//!
//! The entrypoint starts the container's command, and the agent reports whether the container has the current
//! variables. Both need to know what PHP and its queue workers are doing.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Event, Note, Notes, Stage, WORKER_RESTART_TIMEOUT, WORKER_START_TIMEOUT};
use crate::{EnvironmentTag, ValuesId};

/// A message between a container's entrypoint, its PHP and its agent.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ContainerFact {
    /// The entrypoint starts its command.
    Launched {
        /// Its process.
        entrypoint: u32,
        /// Whether the command is a script that will start a worker.
        expects_worker: bool,
    },
    /// The container ends, because its worker has failed to start.
    WorkerFailed {
        /// A hash of the stored values at that start, as [`ValuesId::pack`] packs it.
        values: u64,
    },
    /// The container ends, because its worker has left for a change.
    WorkerLeft {
        /// The same kind of hash, of the stored values at the worker's start.
        values: u64,
    },
    /// The entrypoint stops the agent.
    Stopping {
        /// How long the agent may try to tell the cluster that the container ends.
        sign_off_ms: u64,
    },
    /// The configuration of a PHP below the entrypoint names a variable, as in `${NAME}`.
    Expanded {
        /// The variable.
        name: String,
    },
    /// Some [`Expanded`](ContainerFact::Expanded) variables have changed in the store since the entrypoint passed them
    /// on, so PHP's settings have old values.
    OldSettings {
        /// The variables, separated by commas. It is empty if there are none.
        names: String,
    },
    /// The container was started with other values for some stored variables. This fact is not stored as JSON.
    #[serde(skip)]
    OwnVariables {
        /// Their environment.
        tag: EnvironmentTag,
        /// The variables, separated by commas. It is empty if there are none.
        names: String,
    },
}

impl ContainerFact {
    /// Returns whether PHP writes it. Only the entrypoint may write the others.
    pub(super) fn is_from_php(&self) -> bool {
        matches!(self, ContainerFact::Expanded { .. })
    }

    /// Returns what the fact is about. A new fact replaces an earlier one with the same subject.
    pub(super) fn dedup_key(&self) -> String {
        match self {
            ContainerFact::Launched { .. } => "launched".into(),
            ContainerFact::WorkerFailed { .. } | ContainerFact::WorkerLeft { .. } => "ended".into(),
            ContainerFact::Stopping { .. } => "stopping".into(),
            ContainerFact::Expanded { name } => format!("expanded {name}"),
            ContainerFact::OldSettings { .. } => "old_settings".into(),
            ContainerFact::OwnVariables { .. } => "own_variables".into(),
        }
    }
}

impl Notes {
    fn facts(&self) -> impl Iterator<Item = (&Note, &ContainerFact)> {
        self.of_container.iter().filter_map(|note| match &note.event {
            Event::Container(fact) => Some((note, fact)),
            _ => None,
        })
    }

    /// Returns the process of the entrypoint, once it has started its command.
    pub fn entrypoint_pid(&self) -> Option<u32> {
        self.facts().find_map(|(_, fact)| match fact {
            ContainerFact::Launched { entrypoint, .. } => Some(*entrypoint),
            _ => None,
        })
    }

    /// If the container has ended because its worker failed to start, returns the id of the values that the worker had.
    pub fn failed_worker_values(&self) -> Option<ValuesId> {
        self.facts().find_map(|(_, fact)| match fact {
            ContainerFact::WorkerFailed { values } => Some(ValuesId::unpack(*values)),
            _ => None,
        })
    }

    /// If the container has ended because its worker left for a change, returns the id of the worker's old values.
    pub fn exited_worker_values(&self) -> Option<ValuesId> {
        self.facts().find_map(|(_, fact)| match fact {
            ContainerFact::WorkerLeft { values } => Some(ValuesId::unpack(*values)),
            _ => None,
        })
    }

    /// If the container is ending, returns how long the agent may still try to tell the cluster so.
    pub fn remaining_shutdown_time(&self) -> Option<Duration> {
        self.facts().find_map(|(note, fact)| match fact {
            ContainerFact::Stopping { sign_off_ms } => {
                Some(Duration::from_millis(*sign_off_ms).saturating_sub(note.age()))
            }
            _ => None,
        })
    }

    /// Returns the *expanded* variables: those that PHP's configuration uses as `${NAME}`, and so reads only at its
    /// start.
    pub fn expanded_variables(&self) -> impl Iterator<Item = &str> {
        self.facts().filter_map(|(_, fact)| match fact {
            ContainerFact::Expanded { name } => Some(name.as_str()),
            _ => None,
        })
    }

    /// Returns the [expanded](Notes::expanded_variables) variables that have changed in an environment,
    /// separated by commas. Returns `None` if there are none.
    pub(crate) fn outdated_setting_variables(&self, tag: EnvironmentTag) -> Option<&str> {
        self.facts().find_map(|(note, fact)| match fact {
            ContainerFact::OldSettings { names } if !names.is_empty() && note.tag() == Some(tag) => {
                Some(names.as_str())
            }
            _ => None,
        })
    }

    /// Returns the stored variables of an environment to which the container gives its own values.
    pub(crate) fn overridden_variables(&self, environment: EnvironmentTag) -> Option<&str> {
        self.facts().find_map(|(_, fact)| match fact {
            ContainerFact::OwnVariables { tag, names } if !names.is_empty() && *tag == environment => {
                Some(names.as_str())
            }
            _ => None,
        })
    }

    /// Returns whether the container is still waiting for a queue worker to show that it works with the values of an
    /// environment.
    pub(crate) fn is_waiting_for_worker(&self, tag: EnvironmentTag) -> bool {
        let notes = Vec::from_iter(self.of_container.iter().filter(|note| note.tag() == Some(tag)));
        let has_worked_since = |boot_ms: u64| {
            let later = notes.iter().filter(|note| note.boot_ms >= boot_ms);
            later
                .filter_map(|note| note.worker())
                .any(|worker| worker.stage == Stage::Working)
        };

        notes.iter().any(|note| match &note.event {
            // The entrypoint has just started a script, whose worker has not worked yet.
            Event::Container(ContainerFact::Launched { expects_worker, .. }) => {
                *expects_worker && note.age() < WORKER_START_TIMEOUT && !has_worked_since(note.boot_ms)
            }
            // Only the workers that descend from the entrypoint count.
            Event::Worker(worker) if worker.command.is_some() => match worker.stage {
                Stage::Working => false,
                // A start after a working predecessor is routine, as after `--max-jobs`.
                Stage::Starting if worker.predecessor == Some(Stage::Working) => false,
                // A start is awaited only for the container's main worker, or after a change of the variables. Any
                // other start says nothing about new values, so its failure is only a warning.
                Stage::Starting | Stage::Failed => {
                    (worker.is_main || worker.is_after_change) && note.age() < WORKER_START_TIMEOUT
                }
                // The worker has exited for a change, and its successor is due.
                Stage::Left => note.age() < WORKER_RESTART_TIMEOUT,
            },
            _ => false,
        })
    }
}
