//! What outlasts a process: *notes* about events, such as a served request or a worker's exit.
//!
//! A process writes one with [`Note::save`], or with [`save_facts`] if it concerns a whole container. [`Notes`] reads
//! them all. Only the values in a [`kept_cache`] are noted elsewhere, because that cache outlasts a reboot too.

mod container;
mod files;
pub mod kept_cache;
mod worker;

use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_common::fnv1a;
use cfgstore_links::Link;
use cfgstore_mirror::boot_ms;
use serde::{Deserialize, Serialize};

use crate::EnvironmentTag;

pub use container::ContainerFact;
pub use files::{Notes, container_dir, create_container_page, save_facts};
pub use worker::{EARLY_EXIT_WINDOW, Stage, WorkerStatus, mark_ancestors_working};
pub(crate) use worker::{WORKER_RESTART_TIMEOUT, WORKER_START_TIMEOUT};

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
    /// A process has given stored variables other values in a dotenv file.
    Edited {
        /// The file.
        file: PathBuf,
        /// Its [`file_version`] afterwards.
        version: String,
        /// The revision whose values the process had.
        revision: i64,
        /// The names in those lines.
        names: Vec<String>,
        /// Whether the site gets these values, as after the edit of a settings page.
        #[serde(default)]
        is_applied: bool,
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

    /// Returns whether the note was written under this link.
    pub fn belongs_to(&self, link: &Link) -> bool {
        self.directory == link.directory && self.environment == link.environment().trim_matches('/')
    }

    /// Returns the tag of its environment, if it has one.
    fn tag(&self) -> Option<EnvironmentTag> {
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

    /// Returns whether the file that the note is about is still as the note describes it, or `None` if this user cannot
    /// tell.
    pub fn is_file_unchanged(&self) -> Option<bool> {
        match &self.event {
            Event::OwnCache { file } => file.try_exists().ok(),
            Event::Edited { file, version, .. } | Event::Broken { file, version } => match file_version(file)
            {
                Ok(current) => Some(current == *version),
                Err(error) if error.kind() == ErrorKind::NotFound => Some(false),
                Err(_) => None,
            },
            _ => None,
        }
    }

    /// Returns the note's key in the page. Notes about the same subject under the same link have the same one, and so
    /// replace each other.
    fn key(&self) -> u64 {
        let subject = match &self.event {
            Event::Served { server, .. } => format!("served {server}"),
            Event::Worker(worker) => format!("worker {}", worker.seat),
            Event::Container(fact) => fact.dedup_key(),
            Event::Edited { file, is_applied, .. } => {
                let kind = if *is_applied { "applied" } else { "edited" };
                format!("{kind} {}", file.display())
            }
            Event::Broken { file, .. } => format!("broken {}", file.display()),
            Event::OwnCache { .. } => "own_cache".into(),
        };
        fnv1a(format!("{}\n{}\n{subject}", self.environment, self.directory.display()).as_bytes())
    }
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
