//! Turns the [notes](crate::notes) that PHP has left about one environment into findings for the host's status.
//!
//! A note outlasts its process, and may outlast its cause too. So each function checks that the note still holds: that
//! its link exists, that its file is unchanged, or that no other worker has taken over.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A finding is a [`Laggard`] if it may keep old values in use, and a [`Remark`] if it only informs or
//! warns.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use cfgstore_links::Link;

use crate::container::WORKER_START_TIMEOUT;
use crate::notes::{Event, Note, Stage, file_version};
use crate::{Cause, EnvironmentTag, Laggard, Remark, RemarkKind, UsageSnapshot, new_laggard};

/// How long a missing worker is reported. The same limit applies to a note about a file that the server cannot see.
const MAX_NOTE_AGE: Duration = Duration::from_secs(24 * 3_600);
const MAX_TEXT_CHARS: usize = 120;
const MAX_SERVERS_PER_LINK: usize = 3;

/// The notes and the links of one environment on one host.
pub struct EnvironmentNotes<'a> {
    /// The notes.
    pub notes: Vec<&'a Note>,
    /// The environment's links in the host's file of links. It can be empty, because a php-fpm pool may name the
    /// environment in the setting `cfgstore.environment` instead.
    pub links: &'a [&'a Link],
}

impl EnvironmentNotes<'_> {
    /// Returns the notes whose link still exists.
    fn notes_of_existing_links(&self) -> impl Iterator<Item = &Note> {
        let link_exists = |note: &&Note| {
            // A link from `cfgstore.environment` has the directory `/`. It is in no file, and so always counts.
            let is_from_ini_setting = note.directory.parent().is_none();
            is_from_ini_setting || self.links.iter().any(|link| note.belongs_to(link))
        };
        self.notes.iter().copied().filter(link_exists)
    }

    /// Returns the configuration caches of Laravel that requests have loaded from disk, except those that the link
    /// permits with `keep-config-cache`.
    pub fn unexpected_caches(&self) -> Vec<Laggard> {
        let mut found = Vec::new();
        for note in self.notes_of_existing_links() {
            let Event::OwnCache { file } = &note.event else {
                continue;
            };
            let is_kept = |link: &&Link| note.belongs_to(link) && link.keeps_cache_at(file);
            if self.links.iter().any(is_kept) {
                continue;
            }
            // If the server cannot see the file, the note counts for a while.
            if file.try_exists().unwrap_or(note.age() < MAX_NOTE_AGE) {
                found.push(new_laggard(Cause::OwnCache, &file.to_string_lossy()));
            }
        }
        found
    }

    /// Returns the queue workers that have exited for a change or failed to start, and that no working successor has
    /// replaced. `survey` has the running processes, and `tag` is the hash of the environment's name.
    pub fn missing_workers(&self, survey: &UsageSnapshot, tag: EnvironmentTag) -> Vec<Remark> {
        let mut by_name = BTreeMap::<(&str, bool), Remark>::new();
        for note in self
            .notes_of_existing_links()
            .filter(|note| note.age() < MAX_NOTE_AGE)
        {
            let Some(worker) = note.worker() else {
                continue;
            };

            // The snapshot of the processes cannot know a worker that has started after it was taken, so such a worker
            // counts as running.
            let is_running = survey.has_record(worker.process, tag)
                || (worker.stage == Stage::Starting && note.boot_ms >= survey.boot_ms);
            // A worker in a crash loop is often seen running, in the middle of its next start. It still counts as
            // missing.
            let is_retry = worker.stage == Stage::Starting
                && matches!(worker.predecessor, Some(Stage::Starting | Stage::Failed))
                && note.age() < WORKER_START_TIMEOUT;
            if (is_running && !is_retry) || worker.stage == Stage::Working {
                continue;
            }

            let has_failed = worker.stage != Stage::Left;
            // Workers with the same name and fate are counted in one remark.
            let new_group = Remark {
                has_failed,
                ..new_remark(RemarkKind::WorkerLeft, &worker.name, "", note.age())
            };
            let group = by_name.entry((&worker.name, has_failed)).or_insert(new_group);
            group.count += 1;
        }
        by_name.into_values().collect()
    }

    /// Returns the edits of dotenv files that have no effect, because the link outranks them or they have broken the
    /// file. Each is listed until its file changes again.
    pub fn ignored_edits(&self) -> Vec<Remark> {
        let mut found = Vec::new();
        for note in self.notes_of_existing_links() {
            let (kind, file, version, names) = match &note.event {
                Event::Edited {
                    file, version, names, ..
                } if !names.is_empty() => (RemarkKind::IgnoredEdit, file, version, names.join(", ")),
                Event::Broken { file, version } => (RemarkKind::BrokenFile, file, version, String::new()),
                _ => continue,
            };
            // A deleted file ends the remark. If the server may not look at the file, the note counts for a while.
            let is_unchanged = match file_version(file) {
                Ok(current) => current == *version,
                Err(error) => error.kind() != ErrorKind::NotFound && note.age() < MAX_NOTE_AGE,
            };
            if is_unchanged {
                found.push(new_remark(kind, &file.to_string_lossy(), &names, note.age()));
            }
        }
        found
    }

    /// Says for each link which servers have answered its last requests, or that none has been seen.
    pub fn request_remarks(&self) -> Vec<Remark> {
        let mut by_directory = BTreeMap::<_, Vec<_>>::new();
        by_directory.extend(self.links.iter().map(|link| (&link.directory, Vec::new())));
        for note in self.notes_of_existing_links() {
            if let Event::Served { server, .. } = &note.event {
                let servers = by_directory.entry(&note.directory).or_default();
                servers.push((note.age(), server));
            }
        }

        let has_one_link = by_directory.len() == 1;
        let mut found = Vec::new();
        for (directory, mut servers) in by_directory {
            // The directory is named only where it tells links apart.
            let directory = if has_one_link {
                Default::default()
            } else {
                directory.to_string_lossy()
            };
            if servers.is_empty() {
                found.push(new_remark(RemarkKind::Unserved, &directory, "", Duration::ZERO));
            }

            servers.sort();
            for (age, server) in servers.into_iter().take(MAX_SERVERS_PER_LINK) {
                found.push(new_remark(RemarkKind::Served, &directory, server, age));
            }
        }
        found
    }
}

/// Builds a remark, and shortens its texts. `name` is its subject, such as a file. `detail` may be empty.
fn new_remark(kind: RemarkKind, name: &str, detail: &str, age: Duration) -> Remark {
    Remark {
        kind: kind.into(),
        name: name.chars().take(MAX_TEXT_CHARS).collect(),
        detail: detail.chars().take(MAX_TEXT_CHARS).collect(),
        age_secs: age.as_secs() as u32,
        ..Remark::default()
    }
}
