//! The files through which a container's entrypoint, its PHP and its agent exchange facts.
//!
//! The *entrypoint* (`cfgctl entrypoint`) starts the container's command. The *agent* is the container's local server,
//! which reports to the cluster whether the container has the current variables. Both need to know what PHP and its
//! queue workers are doing.
//!
//! The container's directory has three such files:
//!
//! - A page of [notes](crate::notes), which are small records of events, for PHP. On a host, that page lies beside the
//!   *mirror*, the copy of the store in shared memory. But a container may start before it has a mirror, or share that
//!   of its node.
//! - `entrypoint-notes`, with the entrypoint's own facts. They are kept apart, because every user may write and lock
//!   the page.
//! - `outranked`, with the stored variables to which the container gives other values.
//!
//! Nobody needs a lock to read. An *environment* is an application's set of variables, and an [`EnvironmentTag`] is a
//! hash of its name. A queue worker *leaves* when it exits because its variables have changed.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::container;
use cfgstore_client::environment::Name;
use cfgstore_links::Link;
use cfgstore_mirror::notes::{PAGE_NAME, Page, create_for_all};

use crate::notes::{ContainerFact, Event, Note, Stage, lock_page_or_open, read_notes};
use crate::{EnvironmentTag, ValuesId};

/// The file with the entrypoint's own facts.
const ENTRYPOINT_NOTES_FILE: &str = "entrypoint-notes";
/// The file with the stored variables to which the container itself gives other values.
const OVERRIDDEN_VARIABLES_FILE: &str = "outranked";
/// The longest wait for a worker's start. A limit is needed, because a worker that blocks on its queue never reports
/// that it works.
pub(crate) const WORKER_START_TIMEOUT: Duration = Duration::from_secs(30);
/// A supervisor starts a worker again within this time.
pub(crate) const WORKER_RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// A worker that exits within this time of its start has probably failed because of its variables.
pub const EARLY_EXIT_WINDOW: Duration = Duration::from_secs(60);

/// Creates the page of notes, and lets all users write it, because a start script may run PHP as any of them.
pub fn create_notes_page() -> io::Result<()> {
    create_for_all(&container::dir()?).map_err(io::Error::other)
}

/// Returns the directory of the page, if this process runs in a container with an entrypoint.
pub fn notes_dir() -> Option<PathBuf> {
    container::file(PAGE_NAME)?.parent().map(Into::into)
}

/// Writes a fact of the entrypoint in place of an earlier one about the same subject.
///
/// It fails if `/dev/shm` is full. The agent reports that condition.
pub fn write_entrypoint_fact(environment: Option<&Name>, fact: ContainerFact) -> io::Result<()> {
    let note = to_note(environment, fact);
    let mut notes = read_entrypoint_notes();
    notes.retain(|earlier| earlier.key() != note.key());
    notes.push(note);

    replace_public_file(ENTRYPOINT_NOTES_FILE, &serde_json::to_vec(&notes)?)
}

/// Writes facts of PHP into the page.
pub fn write_php_facts(facts: Vec<ContainerFact>) -> io::Result<()> {
    let page = lock_page_or_open(&container::dir()?)?;
    facts
        .into_iter()
        .try_for_each(|fact| to_note(None, fact).write_to(&page))
}

/// Wraps a fact in a note. `environment` is `None` for a fact that concerns no single one.
fn to_note(environment: Option<&Name>, fact: ContainerFact) -> Note {
    // Every note names a directory and an environment. A container's note has `/`, and the name may be empty.
    let link = Link::for_all_scripts(environment.map_or("", Name::as_str));
    Note::new(&link, Event::Container(fact))
}

/// Reads the entrypoint's file. Each note is parsed on its own, so that one of a later version spoils no other.
fn read_entrypoint_notes() -> Vec<Note> {
    let content = container::file(ENTRYPOINT_NOTES_FILE).and_then(|file| fs::read(file).ok());
    let items: Vec<serde_json::Value> =
        serde_json::from_slice(&content.unwrap_or_default()).unwrap_or_default();
    items.into_iter().flat_map(serde_json::from_value).collect()
}

/// Replaces a file of the entrypoint. Every user can read it at every moment, whatever the umask is.
fn replace_public_file(name: &str, content: &[u8]) -> io::Result<()> {
    let path = container::dir()?.join(name);
    let staged = path.with_extension("new");

    // The umask may have narrowed the mode, so it is corrected before the file gets its real name.
    cfgstore_os::replace_file(&staged, content, 0o644)?;
    fs::set_permissions(&staged, Permissions::from_mode(0o644))?;
    fs::rename(staged, path)
}

/// The notes of this container at one moment. There are none on a host.
#[derive(Default)]
pub struct ContainerNotes(pub Vec<Note>);

impl ContainerNotes {
    /// Reads the page and the entrypoint's file.
    pub fn read() -> ContainerNotes {
        let Some(dir) = notes_dir() else {
            return ContainerNotes::default();
        };

        let mut notes = Page::open(&dir)
            .and_then(|page| read_notes(&page))
            .unwrap_or_default();
        // Any user can write into the page, so a fact of the entrypoint does not count there.
        notes.retain(|note| !matches!(&note.event, Event::Container(fact) if !fact.is_from_php()));
        notes.extend(read_entrypoint_notes());
        ContainerNotes(notes)
    }

    fn facts(&self) -> impl Iterator<Item = (&Note, &ContainerFact)> {
        self.0.iter().filter_map(|note| match &note.event {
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

    /// Returns the [expanded](ContainerNotes::expanded_variables) variables that have changed in an environment,
    /// separated by commas. Returns `None` if there are none.
    pub(crate) fn outdated_setting_variables(&self, tag: EnvironmentTag) -> Option<&str> {
        self.facts().find_map(|(note, fact)| match fact {
            ContainerFact::OldSettings { names, .. } if !names.is_empty() && note.tag() == Some(tag) => {
                Some(names.as_str())
            }
            _ => None,
        })
    }

    /// Returns the [expanded](ContainerNotes::expanded_variables) variables that have changed in an environment, but
    /// for which the container sets its own values.
    pub(crate) fn overridden_setting_variables(&self, tag: EnvironmentTag) -> Option<&str> {
        self.facts().find_map(|(note, fact)| match fact {
            ContainerFact::OldSettings { own_names, .. }
                if !own_names.is_empty() && note.tag() == Some(tag) =>
            {
                Some(own_names.as_str())
            }
            _ => None,
        })
    }

    /// Returns whether the container runs PHP commands, other than those with which a script prepares a web server.
    pub(crate) fn runs_commands(&self) -> bool {
        self.was_last_php_a_server() == Some(false)
    }

    /// Returns whether the PHP that has started last is a web server, or `None` until one has started.
    pub fn was_last_php_a_server(&self) -> Option<bool> {
        let starts = self.facts().filter_map(|(note, fact)| match fact {
            ContainerFact::PhpStarted { is_server } => Some((note.boot_ms, *is_server)),
            _ => None,
        });
        starts.max().map(|(_, is_server)| is_server)
    }

    /// Returns whether the container is still waiting for a queue worker to show that it works with the values of an
    /// environment.
    pub(crate) fn is_waiting_for_worker(&self, tag: EnvironmentTag) -> bool {
        let notes = Vec::from_iter(self.0.iter().filter(|note| note.tag() == Some(tag)));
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

/// Records the stored variables to which the container itself gives other values.
pub fn write_overridden_variables(tag: EnvironmentTag, names: &str) -> io::Result<()> {
    replace_public_file(OVERRIDDEN_VARIABLES_FILE, format!("{} {names}", tag.0).as_bytes())
}

/// Reads the environment and the names that [`write_overridden_variables`] has written. Returns `None` if there are no
/// names.
pub(crate) fn read_overridden_variables() -> Option<(EnvironmentTag, String)> {
    let text = fs::read_to_string(container::file(OVERRIDDEN_VARIABLES_FILE)?).ok()?;
    let (tag, names) = text.split_once(' ')?;
    if names.is_empty() {
        return None;
    }
    Some((EnvironmentTag(tag.parse().ok()?), names.into()))
}
