//! What a linked process has seen or done, for those who ask after it has ended.
//!
//! A process writes into the notes page of its mirror. A note counts only if that mirror has its environment, so a site
//! cannot speak for a neighbour.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_common::fnv1a;
use cfgstore_links::Link;
use cfgstore_mirror::notes::{MAX_CONTENT_BYTES, Page};
use cfgstore_mirror::{Snapshot, boot_ms};
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};
use serde::{Deserialize, Serialize};

/// How long a writer waits for another one, unless it would delay an ordinary request.
const PATIENCE: Duration = Duration::from_millis(200);

/// One event under one link.
#[derive(Clone, Serialize, Deserialize)]
pub struct Note {
    /// The link's environment.
    pub environment: String,
    /// The link's directory.
    pub directory: PathBuf,
    /// The time of the event, in milliseconds since the boot.
    pub boot_ms: u64,
    /// What has happened.
    pub event: Event,
}

/// What a note says.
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
    /// A worker has stopped because its variables have changed.
    Left(Departure),
    /// A process has written lines that the link outranks into a dotenv file.
    Edited {
        /// The file.
        file: PathBuf,
        /// Its [`version_of`] afterwards.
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
        /// Its [`version_of`].
        version: String,
    },
    /// Laravel has loaded a cache of its own, although the link has told it to look elsewhere.
    OwnCache {
        /// That cache.
        file: PathBuf,
    },
}

/// A worker that has left for a change.
#[derive(Clone, Serialize, Deserialize)]
pub struct Departure {
    /// Its name for people, such as `artisan queue:work`.
    pub name: String,
    /// A hash of its arguments, by which a successor recognises it.
    pub arguments: u64,
    /// Its process.
    pub process: u32,
    /// The last process that has started in its place.
    pub successor: Option<u32>,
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

    /// Returns the notes of a mirror that has this snapshot. It fails if an older server has created no page.
    pub fn read_all(mirror_dir: &Path, snapshot: &Snapshot) -> io::Result<Vec<Note>> {
        let notes = notes_in(&Page::open(mirror_dir)?)?.into_iter();
        Ok(notes.filter_map(|note| note.checked_against(snapshot)).collect())
    }

    fn checked_against(mut self, snapshot: &Snapshot) -> Option<Note> {
        let environment: Name = self.environment.parse().ok()?;
        if !snapshot.covers_prefix(environment.folder().as_bytes()) || self.boot_ms > boot_ms() {
            return None;
        }

        // Whoever has changed or deleted a variable since an edit has dealt with it.
        if let Event::Edited { revision, names, .. } = &mut self.event {
            names.retain(|name| {
                let entry = snapshot.get(environment.key(name).as_bytes()).ok().flatten();
                entry.is_some_and(|entry| entry.mod_revision <= *revision)
            });
        }
        Some(self)
    }

    /// Returns whether it was written under this link.
    pub fn is_of(&self, link: &Link) -> bool {
        self.directory == link.directory && self.environment == link.environment().trim_matches('/')
    }

    /// Returns the time since the event.
    pub fn age(&self) -> Duration {
        Duration::from_millis(boot_ms().saturating_sub(self.boot_ms))
    }

    /// Writes it in place of an earlier one about the same subject.
    pub fn save(self, mirror_dir: &Path) -> io::Result<()> {
        let is_routine = !matches!(self.event, Event::Left(_) | Event::Edited { .. });
        let patience = if is_routine { Duration::ZERO } else { PATIENCE };
        self.put_into(&Page::lock(mirror_dir, patience)?)
    }

    /// Removes the note about the same subject.
    pub fn remove(&self, mirror_dir: &Path) -> io::Result<()> {
        Page::lock(mirror_dir, PATIENCE)?.remove(self.key())
    }

    /// Makes this process the successor of a worker that has left with the same arguments. Returns that worker's note,
    /// which the caller removes once it has shown that it works.
    pub fn succeed(mirror_dir: &Path, link: &Link, arguments: u64) -> io::Result<Option<Note>> {
        let page = Page::lock(mirror_dir, PATIENCE)?;
        for mut note in notes_in(&page)?.into_iter().filter(|note| note.is_of(link)) {
            if let Event::Left(departure) = &mut note.event
                && departure.arguments == arguments
                && !departure.successor.is_some_and(is_running)
            {
                departure.successor = Some(std::process::id());
                note.clone().put_into(&page)?;
                return Ok(Some(note));
            }
        }
        Ok(None)
    }

    fn put_into(mut self, page: &Page) -> io::Result<()> {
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

    fn key(&self) -> u64 {
        let subject = match &self.event {
            Event::Served { server, .. } => format!("served {server}"),
            Event::Left(departure) => format!("left {}", departure.process),
            Event::Edited { file, .. } => format!("edited {}", file.display()),
            Event::Broken { file, .. } => format!("broken {}", file.display()),
            Event::OwnCache { .. } => "own_cache".into(),
        };
        fnv1a(format!("{}\n{}\n{subject}", self.environment, self.directory.display()).as_bytes())
    }
}

/// A note of a later version is skipped.
fn notes_in(page: &Page) -> io::Result<Vec<Note>> {
    let contents = page.notes()?;
    Ok(contents
        .iter()
        .flat_map(|content| serde_json::from_slice(content))
        .collect())
}

fn is_running(process: u32) -> bool {
    let id = i32::try_from(process).ok().and_then(Pid::from_raw);
    id.is_some_and(|id| test_kill_process(id) != Err(Errno::SRCH))
}

/// Returns a text that changes whenever a file is written.
pub fn version_of(file: &Path) -> io::Result<String> {
    let found = file.metadata()?;
    Ok(format!(
        "{}.{:09} {}",
        found.mtime(),
        found.mtime_nsec(),
        found.len()
    ))
}
