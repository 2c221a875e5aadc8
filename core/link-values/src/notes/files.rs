//! Writes notes into their files, and reads them.
//!
//! Most notes are in a *page*, a small file in shared memory beside the process's mirror. A container has a page of its
//! own, because it may start before it has a mirror, or share that of its node. Every user may write and lock that
//! page, so the entrypoint keeps its facts in files that only it can write. Nobody needs a lock to read.

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use cfgstore_client::container;
use cfgstore_client::environment::Name;
use cfgstore_links::Link;
use cfgstore_mirror::notes::{MAX_CONTENT_BYTES, PAGE_NAME, Page, create_for_all};
use cfgstore_mirror::{Snapshot, boot_ms};
use cfgstore_os::replace_public_file;

use super::{ContainerFact, Event, Note};
use crate::EnvironmentTag;

/// The file with the entrypoint's facts.
const ENTRYPOINT_NOTES_FILE: &str = "entrypoint-notes";
/// The file with one more of its facts, [`ContainerFact::OwnVariables`].
const OWN_VARIABLES_FILE: &str = "outranked";
/// How long the writer of an [`Event::Edited`] waits for the page's lock. Routine notes do not wait at all, because
/// that would delay an ordinary request.
const LOCK_TIMEOUT: Duration = Duration::from_millis(200);
/// How long the writer of a note that must not get lost waits for the page's lock.
const CRITICAL_LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The notes of a host at one moment.
#[derive(Default)]
pub struct Notes {
    of_mirrors: Vec<Note>,
    /// Only these may say anything about the container.
    pub(super) of_container: Vec<Note>,
}

impl Notes {
    /// Reads the notes of this container. There are none on a host.
    pub fn of_container() -> Notes {
        let Some(dir) = container_dir() else {
            return Notes::default();
        };

        let mut notes = read_page(&dir);
        // Any user can write into the page, so a fact of the entrypoint does not count there.
        notes.retain(|note| !matches!(&note.event, Event::Container(fact) if !fact.is_from_php()));
        notes.extend(read_entrypoint_notes(&dir));
        notes.extend(read_own_variables(&dir));
        Notes {
            of_mirrors: Vec::new(),
            of_container: notes,
        }
    }

    /// Adds the notes beside a mirror that still count according to its `snapshot`.
    pub fn add_mirror(&mut self, mirror_dir: &Path, snapshot: &Snapshot) {
        let notes = read_page(mirror_dir).into_iter();
        self.of_mirrors
            .extend(notes.filter_map(|note| note.validate_against(snapshot)));
    }

    /// Returns all notes.
    pub fn iter(&self) -> impl Iterator<Item = &Note> {
        self.of_mirrors.iter().chain(&self.of_container)
    }
}

impl Note {
    /// Writes the note in place of an earlier one about the same subject.
    pub fn save(self, mirror_dir: &Path) -> io::Result<()> {
        let is_routine = !matches!(self.event, Event::Edited { .. });
        let lock_timeout = if is_routine { Duration::ZERO } else { LOCK_TIMEOUT };
        self.write_to(&Page::lock(mirror_dir, lock_timeout)?)
    }

    /// Writes the note into a page. If an edit has too many names to fit, their list is halved until it does.
    pub(super) fn write_to(mut self, page: &Page) -> io::Result<()> {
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

    /// Returns the part of a note that still counts. A note about an environment that the mirror lacks is dropped, so
    /// that a site cannot forge notes about a neighbour. So is one from the future.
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
}

/// Creates the container's page, and lets all users write it, because a start script may run PHP as any of them.
pub fn create_container_page() -> io::Result<()> {
    create_for_all(&container::dir()?).map_err(io::Error::other)
}

/// Returns the directory of the container's page, if this process runs in a container with an entrypoint.
pub fn container_dir() -> Option<PathBuf> {
    container::file(PAGE_NAME)?.parent().map(Into::into)
}

/// Writes facts about this container, each in place of an earlier one about the same subject. `environment` is `None`
/// if they concern no single one.
///
/// It fails if `/dev/shm` is full. The agent reports that condition.
pub fn save_facts(
    environment: Option<&Name>,
    facts: impl IntoIterator<Item = ContainerFact>,
) -> io::Result<()> {
    let dir = container::dir()?;
    let (of_php, of_entrypoint): (Vec<_>, Vec<_>) = facts.into_iter().partition(ContainerFact::is_from_php);

    if !of_php.is_empty() {
        let page = lock_page_or_open(&dir)?;
        for fact in of_php {
            to_note(environment, fact).write_to(&page)?;
        }
    }
    for fact in of_entrypoint {
        write_entrypoint_note(&dir, to_note(environment, fact))?;
    }
    Ok(())
}

fn to_note(environment: Option<&Name>, fact: ContainerFact) -> Note {
    // Every note names a directory and an environment. A container's note has `/`, and the name may be empty.
    let link = Link::for_all_scripts(environment.map_or("", Name::as_str));
    Note::new(&link, Event::Container(fact))
}

fn write_entrypoint_note(dir: &Path, note: Note) -> io::Result<()> {
    if let Event::Container(ContainerFact::OwnVariables { tag, names }) = &note.event {
        return replace_public_file(
            &dir.join(OWN_VARIABLES_FILE),
            format!("{} {names}", tag.0).as_bytes(),
        );
    }

    let mut notes = read_entrypoint_notes(dir);
    notes.retain(|earlier| earlier.key() != note.key());
    notes.push(note);
    replace_public_file(&dir.join(ENTRYPOINT_NOTES_FILE), &serde_json::to_vec(&notes)?)
}

/// Each note is parsed on its own, so that one of a later version spoils no other.
fn read_entrypoint_notes(dir: &Path) -> Vec<Note> {
    let content = fs::read(dir.join(ENTRYPOINT_NOTES_FILE)).unwrap_or_default();
    let items: Vec<serde_json::Value> = serde_json::from_slice(&content).unwrap_or_default();
    items.into_iter().flat_map(serde_json::from_value).collect()
}

fn read_own_variables(dir: &Path) -> Option<Note> {
    let text = fs::read_to_string(dir.join(OWN_VARIABLES_FILE)).ok()?;
    let (tag, names) = text.split_once(' ')?;
    let fact = ContainerFact::OwnVariables {
        tag: EnvironmentTag(tag.parse().ok()?),
        names: names.into(),
    };
    Some(to_note(None, fact))
}

/// Returns the notes of the page in a directory, or none if it cannot be read.
fn read_page(dir: &Path) -> Vec<Note> {
    Page::open(dir)
        .and_then(|page| read_notes(&page))
        .unwrap_or_default()
}

/// Opens a page for a note that must not get lost. If the lock is not free within [`CRITICAL_LOCK_TIMEOUT`], the page
/// is opened without it, because a real writer never holds it for so long.
pub(super) fn lock_page_or_open(dir: &Path) -> io::Result<Page> {
    Page::lock(dir, CRITICAL_LOCK_TIMEOUT).or_else(|_| Page::open(dir))
}

/// Returns the notes in a page. A note of a later version is skipped.
pub(super) fn read_notes(page: &Page) -> io::Result<Vec<Note>> {
    let contents = page.notes()?;
    Ok(contents
        .iter()
        .flat_map(|content| serde_json::from_slice(content))
        .collect())
}
