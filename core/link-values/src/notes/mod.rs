//! *Notes*: small records of events in PHP processes, which outlast those processes. `cfgctl env status` reads them.
//!
//! Each note belongs to a link. A *link* gives the PHP scripts in a directory the variables of an *environment*, an
//! application's set of variables in the store.
//!
//! The notes are in a *page*, a small file in shared memory. It lies beside the process's *mirror*, the copy of the
//! store that the process reads. A note counts only if that mirror has the note's environment, so a site cannot forge
//! notes about a neighbour. A [container](crate::container) has one more page, which needs no mirror.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_common::fnv1a;
use cfgstore_links::Link;
use cfgstore_mirror::notes::{MAX_CONTENT_BYTES, Page};
use cfgstore_mirror::{Snapshot, boot_ms};
use serde::{Deserialize, Serialize};

use crate::EnvironmentTag;

/// How long the writer of an [`Event::Edited`] waits for the page's lock. Routine notes do not wait at all, because
/// that would delay an ordinary request.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);
/// How long the writer of a note that must not get lost waits for the page's lock.
const CRITICAL_LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// One event under one link.
#[derive(Clone, Serialize, Deserialize)]
pub struct Note {
    /// The link's environment.
    pub environment: String,
    /// The link's directory.
    pub directory: PathBuf,
    /// The time of the event, in milliseconds since the boot.
    pub boot_ms: u64,
    /// The event.
    pub event: Event,
}

/// The content of a note.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// A web server has given the variables to a request.
    Served {
        /// Its name for people, such as `pool www of php-fpm8.2`.
        server: String,
        /// Whether it is PHP's own server for development.
        is_built_in: bool,
    },
    /// A queue worker has reached a stage.
    Worker(WorkerStatus),
    /// Something that concerns a whole container.
    Container(ContainerFact),
    /// A process has edited a dotenv file, but the new lines have no effect, because the link's variables outrank them.
    Edited {
        /// The file.
        file: PathBuf,
        /// Its [`file_version`] afterwards.
        version: String,
        /// The revision whose values the process had.
        revision: i64,
        /// The names in those lines.
        names: Vec<String>,
    },
    /// Requests keep their cached configuration, because the application does not start with its dotenv file.
    Broken {
        /// The file.
        file: PathBuf,
        /// Its [`file_version`].
        version: String,
    },
    /// Laravel has loaded a configuration cache from disk, although the link has pointed it elsewhere.
    OwnCache {
        /// That cache.
        file: PathBuf,
    },
}

/// A queue worker's report about itself. A worker exits when its variables change, and its supervisor should then start
/// a *successor*.
#[derive(Clone, Serialize, Deserialize)]
pub struct WorkerStatus {
    /// Its name for people, such as `artisan queue:work`.
    pub name: String,
    /// A hash of its arguments, by which a successor recognises it.
    pub arguments: u64,
    /// The id of its [`WorkerSlot`](crate::WorkerSlot): the note that passes from each worker to its successor.
    pub seat: u64,
    /// Its process.
    pub process: u32,
    /// How far it has come.
    pub stage: Stage,
    /// The last stage of the worker whose slot it has taken, or `None` if it is the first.
    pub predecessor: Option<Stage>,
    /// In a container, the process id of the command that `cfgctl entrypoint` has started. That is the worker itself or
    /// one of its ancestors. It is `None` if no entrypoint is above the worker.
    pub command: Option<u32>,
    /// Whether a script has started it with `&`, and so may go on without it.
    pub is_in_background: bool,
    /// Whether it is the container's command, or a start script waits for it without a supervisor in between.
    pub is_main: bool,
    /// Whether a worker in its slot has left for a change, and none has worked there since.
    pub is_after_change: bool,
}

/// How far a [`WorkerStatus`] has come.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// A value may still make it fail.
    Starting,
    /// It has run its loop for some seconds, or has ended in good order.
    Working,
    /// It has stopped, because its variables have changed.
    Left,
    /// It has given up soon after its start.
    Failed,
}

/// A message between a container's entrypoint, its PHP, and its *agent*, the local server that reports to the cluster.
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
        /// A hash of the stored values at that start, as [`ValuesId::pack`](crate::ValuesId::pack) packs it.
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
    /// PHP has started below the entrypoint, and so with the container's own variables.
    PhpStarted {
        /// Whether it is a web server, whose requests get the stored ones anyway.
        is_server: bool,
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
        /// The changed variables that no restart renews, because the container sets them itself.
        own_names: String,
    },
}

impl ContainerFact {
    /// Returns whether PHP writes it. Only the entrypoint may write the others.
    pub(crate) fn is_from_php(&self) -> bool {
        matches!(
            self,
            ContainerFact::PhpStarted { .. } | ContainerFact::Expanded { .. }
        )
    }

    /// Returns what the fact is about. A new fact replaces an earlier one with the same subject.
    fn dedup_key(&self) -> String {
        match self {
            ContainerFact::Launched { .. } => "launched".into(),
            ContainerFact::WorkerFailed { .. } | ContainerFact::WorkerLeft { .. } => "ended".into(),
            ContainerFact::Stopping { .. } => "stopping".into(),
            ContainerFact::PhpStarted { is_server } => format!("php_started {is_server}"),
            ContainerFact::Expanded { name } => format!("expanded {name}"),
            ContainerFact::OldSettings { .. } => "old_settings".into(),
        }
    }
}

impl Note {
    /// Describes an event that is happening now.
    pub fn new(link: &Link, event: Event) -> Note {
        Note {
            environment: link.environment().trim_matches('/').into(),
            directory: link.directory.clone(),
            boot_ms: boot_ms(),
            event,
        }
    }

    /// Reads the notes beside a mirror, and keeps those that still count according to the mirror's `snapshot`. It fails
    /// if the page of notes cannot be read.
    pub fn read_all(mirror_dir: &Path, snapshot: &Snapshot) -> io::Result<Vec<Note>> {
        let notes = read_notes(&Page::open(mirror_dir)?)?.into_iter();
        Ok(notes.filter_map(|note| note.validate_against(snapshot)).collect())
    }

    /// Returns the part of a note that still counts. A note about an environment that the mirror lacks is dropped, and
    /// so is one from the future.
    fn validate_against(mut self, snapshot: &Snapshot) -> Option<Note> {
        let environment: Name = self.environment.parse().ok()?;
        if !snapshot.covers_prefix(environment.folder().as_bytes()) || self.boot_ms > boot_ms() {
            return None;
        }

        // An edit is reported only for the variables that are unchanged in the store. For example, once somebody has
        // stored the edited `DB_HOST` with `cfgctl env set`, that name needs no more attention.
        if let Event::Edited { revision, names, .. } = &mut self.event {
            names.retain(|name| {
                let entry = snapshot.get(environment.key(name).as_bytes()).ok().flatten();
                entry.is_some_and(|entry| entry.mod_revision <= *revision)
            });
        }
        Some(self)
    }

    /// Returns whether the note was written under this link.
    pub fn belongs_to(&self, link: &Link) -> bool {
        self.directory == link.directory && self.environment == link.environment().trim_matches('/')
    }

    /// Returns the tag of its environment, if it has one.
    pub(crate) fn tag(&self) -> Option<EnvironmentTag> {
        self.environment.parse().ok().as_ref().map(EnvironmentTag::of)
    }

    /// Returns the content of a worker's note.
    pub fn worker(&self) -> Option<&WorkerStatus> {
        match &self.event {
            Event::Worker(worker) => Some(worker),
            _ => None,
        }
    }

    /// Returns the time since the event.
    pub fn age(&self) -> Duration {
        Duration::from_millis(boot_ms().saturating_sub(self.boot_ms))
    }

    /// Writes the note in place of an earlier one about the same subject.
    pub fn save(self, mirror_dir: &Path) -> io::Result<()> {
        let is_routine = !matches!(self.event, Event::Edited { .. });
        let lock_timeout = if is_routine { Duration::ZERO } else { LOCK_TIMEOUT };
        self.write_to(&Page::lock(mirror_dir, lock_timeout)?)
    }

    /// Writes the note into a page. If an edit has too many names to fit, their list is halved until it does.
    pub(crate) fn write_to(mut self, page: &Page) -> io::Result<()> {
        loop {
            let content = serde_json::to_vec(&self)?;
            match &mut self.event {
                Event::Edited { names, .. } if content.len() > MAX_CONTENT_BYTES && names.len() > 1 => {
                    names.truncate(names.len() / 2);
                }
                _ => return page.put(self.key(), &content),
            }
        }
    }

    /// Returns the note's key in the page. Notes about the same subject under the same link have the same one, and so
    /// replace each other.
    pub(crate) fn key(&self) -> u64 {
        let subject = match &self.event {
            Event::Served { server, .. } => format!("served {server}"),
            Event::Worker(worker) => format!("worker {}", worker.seat),
            Event::Container(fact) => fact.dedup_key(),
            Event::Edited { file, .. } => format!("edited {}", file.display()),
            Event::Broken { file, .. } => format!("broken {}", file.display()),
            Event::OwnCache { .. } => "own_cache".into(),
        };
        fnv1a(format!("{}\n{}\n{subject}", self.environment, self.directory.display()).as_bytes())
    }
}

/// Opens a page for a note that must not get lost. If the lock is not free within [`CRITICAL_LOCK_TIMEOUT`], the page
/// is opened without it, because a real writer never holds it for so long.
pub(crate) fn lock_page_or_open(dir: &Path) -> io::Result<Page> {
    Page::lock(dir, CRITICAL_LOCK_TIMEOUT).or_else(|_| Page::open(dir))
}

/// Returns the notes in a page. A note of a later version is skipped.
pub(crate) fn read_notes(page: &Page) -> io::Result<Vec<Note>> {
    let contents = page.notes()?;
    Ok(contents
        .iter()
        .flat_map(|content| serde_json::from_slice(content))
        .collect())
}

/// Returns a text that changes whenever a file is written.
pub fn file_version(file: &Path) -> io::Result<String> {
    let metadata = file.metadata()?;
    Ok(format!(
        "{}.{:09} {}",
        metadata.mtime(),
        metadata.mtime_nsec(),
        metadata.len()
    ))
}
